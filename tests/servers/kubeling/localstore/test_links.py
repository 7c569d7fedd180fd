"""The proxies between the members of a local store."""

import asyncio
import ssl
from contextlib import closing

import pytest

from kcore.env.faulty import WireQuality
from kubeling.cluster.directory.faults import Fault
from kubeling.localstore.links import Links
from kubeling.localstore.member import _Network
from kubeling.localstore.ports import HOST
from tests.support.ports import free_ports, is_unused


class Ends:
    """A server, and connections to it."""

    def __init__(self):
        self.accepted = asyncio.Queue()
        self.writers = []

    def accept(self, reader, writer):
        self.writers.append(writer)
        self.accepted.put_nowait((reader, writer))

    async def send(self, port, data):
        reader, writer = await asyncio.open_connection(HOST, port)
        self.writers.append(writer)
        writer.write(data)
        return reader, writer

    async def next_line(self):
        reader, _ = await self.accepted.get()
        return await reader.readline()


@pytest.fixture
async def ends():
    ends = Ends()
    async with await asyncio.start_server(ends.accept, HOST, 0) as server:
        ends.port = server.sockets[0].getsockname()[1]
        yield ends
        for writer in ends.writers:
            writer.close()


@pytest.fixture
async def links(ends):
    links = Links()
    yield links
    await links.close()


async def test_a_link_carries_both_directions_and_the_end_of_a_connection(links, ends):
    reader, writer = await ends.send(await links.lay('a', 'b', ends.port), b'ping\n')
    far_reader, far_writer = await ends.accepted.get()
    assert await far_reader.readline() == b'ping\n'
    far_writer.write(b'pong\n')
    assert await reader.readline() == b'pong\n'
    writer.close()
    assert await far_reader.read() == b''


async def test_a_shared_link_holds_back_only_the_member_that_is_cut_off_until_that_ends(links, ends):
    port = await links.lay_shared('c', ends.port, lambda head: head.decode().strip())
    with links.suffering(Fault('cut', 'a')):
        await ends.send(port, b'a\r\n\r\n\n')
        await ends.send(port, b'b\r\n\r\n\n')
        assert await ends.next_line() == b'b\r\n'
        assert ends.accepted.empty()
    assert await ends.next_line() == b'a\r\n'


async def test_a_member_dials_the_proxy_of_a_port_and_keeps_its_tls(ends):
    network = _Network({'0': ends.port}, 0, 0, None)
    dialling = asyncio.create_task(
        network.connect(asyncio.Protocol, HOST, 0, tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    )
    reader, writer = await ends.accepted.get()
    writer.write_eof()
    with pytest.raises(ConnectionError):
        await dialling
    assert await reader.read(1) == b'\x16'  # a record of the handshake


async def test_a_port_for_probes_is_not_cut_with_the_clients():
    outer, inner, probes = free_ports(3)
    network = _Network({}, outer, inner, None)
    network.clients.incoming.set(WireQuality(is_cut=True))
    received = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(received)
    with closing(await network.listen(lambda: protocol, HOST, probes)):
        _, writer = await asyncio.open_connection(HOST, probes)
        writer.write(b'probe')
        writer.close()
        assert await received.read() == b'probe'
    protocol._transport.close()
    assert is_unused((HOST, inner))
