"""The balancer over the API servers, in virtual time."""

import asyncio
import contextlib

import pytest

from kcore.sim import World
from kubeling.cluster.machines.balancer import Balancer

SERVERS = [('a', 6443), ('b', 6443)]


class Site:
    """Servers that answer each line with their name, after as many seconds as the line says."""

    def __init__(self):
        self.world = World(1)
        self.env = self.world.host('here').env
        self.accepted = 0

    async def start(self):
        for address in SERVERS:
            await self.world.host(address[0]).env.net.listen(lambda name=address[0]: Answerer(self, name), *address)
        self.balancer = Balancer(self.env)
        self.balancer.update(SERVERS)
        await self.env.net.listen(self.balancer.connection, 'here', 6443)
        self.running = self.world.host('here').start(self.balancer.run())
        await self.connect()

    async def connect(self):
        self.reader = asyncio.StreamReader()
        self.transport, _ = await self.env.net.connect(lambda: asyncio.StreamReaderProtocol(self.reader), 'here', 6443)

    async def ask(self, seconds=0):
        """Send a request and return the server's name; empty if the connection ends."""
        self.transport.write(b'%d\n' % seconds)
        with contextlib.suppress(ConnectionError):
            return await self.reader.read(1)
        return b''


class Answerer(asyncio.Protocol):
    def __init__(self, site, name):
        site.accepted += 1
        self.name = name.encode()

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        asyncio.get_running_loop().call_later(int(data), self.transport.write, self.name)


def simulate(scenario):
    async def main():
        await site.start()
        assert await site.ask() == b'a'
        await scenario(site)

    site = Site()
    site.world.run(main())


@pytest.mark.parametrize(
    'fault',
    [
        lambda site: site.world.net.cut('here', 'a'),
        lambda site: site.world.net.kill('a'),
        lambda site: site.balancer.update(SERVERS, unhealthy=SERVERS[:1]),
        lambda site: site.balancer.update(SERVERS[1:]),
    ],
    ids=['cable', 'killed', 'hangs', 'removed'],
)
def test_one_retry_reaches_another_server_within_a_second_and_a_half(fault):
    async def scenario(site):
        fault(site)
        async with asyncio.timeout(1.5):
            assert await site.ask() == b''
            await site.connect()
            assert await site.ask() == b'b'

    simulate(scenario)


def test_a_slow_answer_arrives_and_an_idle_connection_causes_no_traffic():
    async def scenario(site):
        await asyncio.sleep(600)
        assert site.accepted == 1
        assert await site.ask(30) == b'a'

    simulate(scenario)


def test_a_server_that_leaves_a_handshake_unanswered_loses_it_and_new_ones_but_keeps_its_connections():
    async def scenario(site):
        old = site.reader, site.transport
        await site.connect()
        assert await site.ask(3) == b'b'  # which is as slow, but there is no better one
        site.balancer.update(SERVERS, doubted=SERVERS[:1])
        await site.connect()
        assert await site.ask() == b'b'
        site.reader, site.transport = old
        assert await site.ask() == b'a'

    simulate(scenario)


def test_connections_survive_an_outage_of_the_only_server():
    async def scenario(site):
        site.balancer.update(SERVERS[:1])
        site.world.net.cut('here', 'a')
        asyncio.get_running_loop().call_later(3, site.world.net.heal)
        assert await site.ask() == b'a'

    simulate(scenario)
