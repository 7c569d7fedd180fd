"""When a client leaves its server, and when it stays. Time is virtual."""

import asyncio
from pathlib import Path

import pytest
from aiohttp import web

from kclient.api import Client
from kclient.errors import Timeout, Unavailable
from kclient.kubeconfig import ClientConfig, load
from kcore.env import Env
from kcore.meta.gvk import NODES
from kcore.network.serving import serving_app
from kcore.sim import World
from kubeling.cluster.pki.credentials import kubeconfig


class Server:
    """Answers with its name. A node's name is the status of the answer, or `slow`. A watch gets one event."""

    def __init__(self, host):
        self.host = host
        self.url = f'http://{host.name}:80'
        self.probes = []
        self.probe_status = 200
        self.probe_s = 0

    async def run(self):
        app = web.Application()
        app.router.add_route('*', '/{path:.*}', self.answer)
        async with serving_app(self.host.env.net, app, f'{self.host.name}:80'):
            await asyncio.Event().wait()

    async def answer(self, request):
        name = request.url.name
        if name in ('readyz', 'livez'):
            self.probes.append(name)
            await asyncio.sleep(self.probe_s)
            return web.Response(status=self.probe_status)
        if name.isdigit():
            return web.json_response({'from': self.host.name}, status=int(name))
        if 'watch' in request.query:
            response = web.StreamResponse()
            await response.prepare(request)
            await response.write(b'{"type": "ADDED", "object": {}}\n')
        return await asyncio.Event().wait()


def simulated(scenario):
    """Make a test of a scenario. It gets a client, a task that awaits the next event of a watch, and three servers."""

    async def main(world):
        servers = [Server(world.host(name)) for name in 'abc']
        running = [server.host.start(server.run()) for server in servers]
        await asyncio.sleep(1)
        config = ClientConfig(tuple(server.url for server in servers))
        async with Client(config, world.host('client').env, user_agent='test') as client:
            watch = client.watch(NODES)
            await anext(watch)
            watching = asyncio.ensure_future(anext(watch))
            await scenario(client, watching, *servers)
            for task in (watching, *running):
                task.cancel()

    def test():
        world = World(1)
        world.run(main(world))

    return test


async def expect_break(work, within_s):
    with pytest.raises(Unavailable, match='was left for another server'):
        await asyncio.wait_for(work, within_s)


async def keep_asking(client):
    for _ in range(30):
        assert await client.get(NODES, '200') == {'from': 'a'}
        await asyncio.sleep(2)


@simulated
async def test_a_frozen_server_is_left_with_all_requests_and_watches(client, watching, a, b, c):
    a.host.pause()
    read = asyncio.ensure_future(client.get(NODES, '200'))
    await expect_break(client.lane('other').patch(NODES, '200', {}), within_s=5.1)
    await expect_break(watching, within_s=0.1)
    assert await read == {'from': 'b'}


@simulated
async def test_a_client_that_only_watches_passes_over_two_frozen_servers(client, watching, a, b, c):
    a.host.pause()
    b.host.pause()
    await expect_break(watching, within_s=13)
    assert client.server == c.url


@simulated
async def test_watches_follow_a_request_that_has_missed_a_short_deadline(client, watching, a, b, c):
    a.host.pause()
    with pytest.raises(Timeout):
        await client.within(0.5).get(NODES, '200')
    await expect_break(watching, within_s=6)


@simulated
async def test_after_a_503_a_server_is_left_only_if_it_is_not_ready_and_another_is(client, watching, a, b, c):
    for statuses, expected in (((200, 200, 200), a), ((500, 500, 500), a), ((500, 500, 200), c)):
        a.probe_status, b.probe_status, c.probe_status = statuses
        with pytest.raises(Unavailable):
            await client.get(NODES, '503')
        await asyncio.sleep(2)
        assert client.server == expected.url
    await expect_break(watching, within_s=0.1)


@simulated
async def test_a_server_is_kept_when_only_one_request_is_slow(client, watching, a, b, c):
    with pytest.raises(Timeout):
        await client.get(NODES, 'slow')
    assert client.server == a.url
    assert not watching.done()


@simulated
async def test_a_busy_server_is_kept_while_it_answers_anything(client, watching, a, b, c):
    a.probe_s = 20
    slow = asyncio.ensure_future(client.within(600).get(NODES, 'slow'))
    await keep_asking(client)
    assert a.probes
    assert not watching.done()
    slow.cancel()


@simulated
async def test_a_client_that_renews_a_lease_sends_no_probes(client, watching, a, b, c):
    await keep_asking(client)
    assert a.probes + b.probes + c.probes == []


@pytest.mark.parametrize(('context', 'hosts'), [('kubeling', ['all', 'b', 'c']), ('kubeling-1', ['a', 'b', 'c'])])
def test_the_common_address_is_used_only_if_the_context_names_it(context, hosts):
    env = Env.sim(1)
    urls = ['https://all', 'https://b', 'https://c']
    env.disk.replace(Path('/config'), kubeconfig(urls, b'', b'', b'', 'me', first_alone='https://a', common=urls[0]))
    assert load(Path('/config'), env, context).failover_servers == tuple(f'https://{host}' for host in hosts)


@simulated
async def test_a_client_that_only_watches_probes_its_server_every_six_seconds(client, watching, a, b, c):
    await asyncio.sleep(33)
    assert (a.probes, b.probes, c.probes) == (['livez'] * 5, [], [])
