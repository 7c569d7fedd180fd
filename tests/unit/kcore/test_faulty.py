"""Wires and disks with faults. The connections are simulated, so that time is virtual."""

import asyncio
import time

import pytest

from kcore.env import Env, RealNetwork
from kcore.env.faulty import SOUND, FaultyLink, FaultyNetwork, SlowDisk, Wire, WireQuality
from kcore.sim import World

CUT = WireQuality(is_cut=True)
ADDRESS = ('127.0.0.1', 80)


class End(asyncio.Protocol):
    def __init__(self):
        self.pieces = []
        self.is_lost = False
        self.has_eof = False

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.pieces.append(data)

    def eof_received(self):
        self.has_eof = True

    def connection_lost(self, exc):
        self.is_lost = True

    @property
    def got(self):
        return b''.join(self.pieces)


@pytest.fixture
def on_a_link(monkeypatch):
    """Runs a function with a link, and with a function that gives both ends of a new connection over it."""

    async def main(test):
        net = Env.sim(1).net
        monkeypatch.setattr(RealNetwork, 'connect', lambda _, *args, **options: net.connect(*args, **options))
        link = FaultyLink(Wire(), Wire())
        accepted = asyncio.Queue()

        def accept():
            end = End()
            accepted.put_nowait(end)
            return end

        async def connect():
            _, near = await FaultyNetwork({ADDRESS: link}).connect(End, *ADDRESS)
            await asyncio.sleep(1)  # until the other end has its transport too
            return near, await accepted.get()

        await net.listen(accept, *ADDRESS)
        await test(link, connect)

    return lambda test: World(1).run(main(test))


def test_a_cut_wire_holds_bytes_dials_and_the_close_until_it_is_healed(on_a_link):
    @on_a_link
    async def _(link, connect):
        near, far = await connect()
        link.outgoing.set(CUT)
        near.transport.write(b'held')
        far.transport.write(b'back')
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(connect(), 60)
        assert (near.got, far.got, near.transport.get_write_buffer_size()) == (b'back', b'', 4)
        near.transport.close()
        await asyncio.sleep(60)
        assert near.is_lost
        assert not far.is_lost
        link.outgoing.set(SOUND)
        await asyncio.sleep(1)
        assert far.got == b'held'
        assert far.is_lost


@pytest.mark.parametrize('quality', [SOUND, CUT], ids=['sound', 'cut'])
@pytest.mark.parametrize('end', ['close', 'abort'])
def test_a_connection_is_closing_as_soon_as_its_owner_ends_it(on_a_link, quality, end):
    @on_a_link
    async def _(link, connect):
        near, _ = await connect()
        link.outgoing.set(quality)
        assert not near.transport.is_closing()
        getattr(near.transport, end)()
        assert near.transport.is_closing()


def test_new_bytes_do_not_overtake_those_that_waited(on_a_link):
    @on_a_link
    async def _(link, connect):
        near, far = await connect()
        link.outgoing.set(CUT)
        near.transport.write(b'1')
        link.outgoing.set(SOUND)
        near.transport.write(b'2')
        await asyncio.sleep(1)
        assert far.got == b'12'


def test_a_delay_applies_to_all_messages_at_once_and_to_the_end(on_a_link):
    @on_a_link
    async def _(link, connect):
        near, far = await connect()
        link.incoming.set(WireQuality(delay_s=1))
        far.transport.write(b'1')
        far.transport.write(b'2')
        far.transport.close()
        await asyncio.sleep(0.9)
        assert near.got == b''
        assert not near.is_lost
        await asyncio.sleep(0.2)
        assert near.got == b'12'
        assert near.is_lost


@pytest.mark.parametrize('quality', [SOUND, CUT], ids=['sound', 'cut'])
def test_the_end_of_the_input_comes_behind_its_bytes(on_a_link, quality):
    @on_a_link
    async def _(link, connect):
        near, far = await connect()
        link.incoming.set(quality)
        near.transport.writelines([b'1', b'2'])
        await asyncio.sleep(1)
        far.transport.write(far.got)
        await asyncio.sleep(1)
        near.transport.eof_received()  # as a real transport does before `connection_lost`; a simulated one does not
        far.transport.close()
        await asyncio.sleep(1)
        assert near.has_eof == near.transport.is_closing() == (quality == SOUND)
        link.incoming.set(SOUND)
        await asyncio.sleep(1)
        assert (near.got, near.has_eof) == (b'12', True)


def test_connections_share_a_bandwidth_and_get_their_bytes_steadily(on_a_link):
    @on_a_link
    async def _(link, connect):
        pairs = [await connect(), await connect()]
        link.incoming.set(WireQuality(bits_per_s=8e6))
        message = bytes(range(250)) * 4000
        for _, far in pairs:
            far.transport.write(message)
        await asyncio.sleep(1)
        assert [len(near.got) for near, _ in pairs] == pytest.approx([500_000] * 2, rel=0.05)
        await asyncio.sleep(1.1)
        for near, _ in pairs:
            assert near.got == message
            assert max(map(len, near.pieces)) < 3000


def test_a_slow_disk_delays_the_syncs_of_a_file_that_is_open_already(tmp_path, monkeypatch):
    slept = []
    monkeypatch.setattr(time, 'sleep', slept.append)
    disk = SlowDisk()
    file = disk.open_append(tmp_path / 'log')
    file.sync()
    disk.sync_delay_s = 0.3
    file.sync()
    file.close()
    assert slept == [0.3]
