"""A client's watches share HTTP/2 connections, and each still begins, waits and ends by itself."""

import asyncio
import contextlib
from dataclasses import replace

import pytest

from kapi.app import tls_context
from kapi.server.listener import Listener
from kclient.api import Client
from kclient.errors import BadRequest, Unavailable
from kclient.kubeconfig import ClientConfig
from kcore import tasks
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, SECRETS
from kcore.network import http, shared_route
from kcore.network.dialer import Dialer
from kcore.network.http2 import frames
from kcore.network.http2.streams import STREAMS_MAX
from kcore.network.streamed import Streamed
from tests.lab.waiting import until

pytestmark = pytest.mark.both_loops

EVENT = b'{"type": "ADDED", "object": {}}\n'


def client_of(authority, base):
    certificate, key = authority.issue('user-admin-system-masters', 'admin', 'system:masters')
    trusted = (authority.directory / 'ca.crt').read_bytes()
    config = ClientConfig((base,), trusted, certificate.read_bytes(), key.read_bytes())
    return Client(config, Env.real(seed=1), user_agent='test')


class Watched:
    """A server that sends one event on each watch, and keeps it open."""

    def __init__(self):
        self.peers = []
        """The client's address, for each request."""
        self.transports = []
        self.is_silent = False

    async def answer(self, request):
        self.peers.append(request.transport.get_extra_info('peername'))
        self.transports.append(request.transport)
        if not self.is_silent:
            response = Streamed()
            await response.prepare(request)
            await response.write(EVENT)
        await asyncio.Event().wait()


@contextlib.asynccontextmanager
async def connected(world, authority, answer, *, protocols=('h2', 'http/1.1')):
    """Yield a server's listener, and a client of it."""
    listener = Listener(answer)
    tls = tls_context(world.config, world.server.env)
    tls.sni_callback = None  # it would exchange the context for one that offers both protocols
    tls.set_alpn_protocols(protocols)
    with contextlib.closing(await world.server.env.net.listen(listener, '127.0.0.1', 0, tls=tls)) as server:
        async with client_of(authority, f'https://127.0.0.1:{server.address[1]}') as client:
            yield listener, client
    await listener.shutdown(0.01)  # to aiohttp, 0 means no limit


async def begun(client, count=1):
    """Watches that were opened at the same time, after their first event."""
    watches = [client.watch(CONFIGMAPS) for _ in range(count)]
    await asyncio.gather(*map(anext, watches))
    return watches


async def end(*watches):
    for watch in watches:
        await watch.aclose()


async def test_watches_fill_one_connection_after_another_and_the_last_one_closes_it(aiohttp_way, world, authority):
    server = Watched()
    async with connected(world, authority, server.answer) as (listener, client):
        first, *others = await begun(client, STREAMS_MAX + 1)
        assert len(set(server.peers)) == 2
        await end(first)
        await until(lambda: sum(transport.is_closing() for transport in server.transports) == 1)
        await end(*others)
        await until(lambda: all(connection.transport.is_closing() for connection in listener._http2.connections))


async def test_each_watch_has_a_connection_if_the_server_has_no_http2(world, authority):
    server = Watched()
    async with connected(world, authority, server.answer, protocols=['http/1.1']) as (_, client):
        await end(*await begun(client, 3))
    assert len(set(server.peers)) == 3


async def test_a_watch_that_is_not_read_holds_up_only_itself_and_loses_nothing(world, authority):
    size = 500_000
    names = [f'big-{number}' for number in range(12)]
    start = str(world.server.cache.revision)
    async with client_of(authority, world.base) as client:
        unread = client.watch(CONFIGMAPS, 'default', resource_version=start)
        other = client.watch(SECRETS, 'default', resource_version=start)
        await client.create(CONFIGMAPS, {'metadata': {'name': 'first', 'namespace': 'default'}})
        await anext(unread)
        for name in names:
            await client.create(
                CONFIGMAPS, {'metadata': {'name': name, 'namespace': 'default'}, 'data': {'a': 'x' * size}}
            )
        await client.create(SECRETS, {'metadata': {'name': 'other', 'namespace': 'default'}})
        assert (await anext(other)).object['metadata']['name'] == 'other'
        buffered = len(unread.ag_frame.f_locals['response'].content._unread)
        assert buffered < 2 * shared_route.LIMITS.window < len(names) * size
        assert [(await anext(unread)).object['metadata']['name'] for _ in names] == names
        await end(unread, other)


async def test_a_refused_watch_raises_the_servers_status_and_a_finished_one_ends(world, authority):
    async with client_of(authority, world.base) as client:
        with pytest.raises(BadRequest, match='nonsense'):
            await anext(client.watch(CONFIGMAPS, field_selector='nonsense=1'))
        assert [event async for event in client.watch(SECRETS, 'default', timeout_s=1, bookmarks=False)] == []


async def test_a_reset_breaks_one_watch_and_a_lost_connection_all(world, authority):
    server = Watched()
    async with connected(world, authority, server.answer) as (listener, client):
        [reset] = await begun(client)
        others = await begun(client, 2)
        server.transports[0].abort()
        with pytest.raises(Unavailable, match='the stream was reset'):
            await anext(reset)
        [connection] = listener._http2.connections
        connection.abort('the test breaks it')
        for watch in others:
            with pytest.raises(Unavailable, match='the connection was closed'):
                await anext(watch)
        await end(*await begun(client))


async def test_a_silent_connection_lives_while_it_answers_pings(world, authority):
    async with connected(world, authority, Watched().answer) as (_, client):
        [watch] = await begun(client)
        connection = watch.ag_frame.f_locals['response']._connection

        def pass_periods(count):
            for _ in range(count):
                connection._silence.cancel()
                connection._check_silence()

        pass_periods(2)
        await until(lambda: connection._silent_periods == 0)
        pass_periods(2)
        assert not connection.failure
        pass_periods(1)  # the server shares this loop, so it could not answer meanwhile
        with pytest.raises(Unavailable, match='did not answer a ping'):
            await anext(watch)


async def test_closing_the_client_breaks_its_watches(world, authority):
    async with connected(world, authority, Watched().answer) as (_, client):
        [watch] = await begun(client)
    with pytest.raises(Unavailable, match='watch broke'):
        await anext(watch)


@pytest.mark.parametrize('reason', ['an unanswered request', 'its age'])
async def test_a_connection_keeps_its_watches_but_gets_no_new_ones_after(world, authority, monkeypatch, reason):
    server = Watched()
    async with connected(world, authority, server.answer) as (_, client):
        [old] = await begun(client)
        if reason == 'its age':
            monkeypatch.setattr(shared_route, 'AGE_S_MAX', 0)
        else:
            server.is_silent = True
            waiting = asyncio.create_task(begun(client))
            await until(lambda: len(server.peers) == 2)
            await tasks.stop(waiting)  # as its deadline would
            server.is_silent = False
        [new] = await begun(client)
        assert server.peers[-1] != server.peers[0]
        assert not server.transports[0].is_closing()
        await end(old, new)


async def test_watches_that_wait_for_a_connection_share_its_failure(authority, monkeypatch):
    monkeypatch.setattr('kclient.transport.RETRIES_MAX', 0)
    accepted = []

    def refuse(_, writer):
        accepted.append(writer)
        writer.transport.abort()

    async with (
        await asyncio.start_server(refuse, '127.0.0.1', 0) as server,
        client_of(authority, f'https://127.0.0.1:{server.sockets[0].getsockname()[1]}') as client,
    ):
        ends = await asyncio.gather(*(begun(client) for _ in range(5)), return_exceptions=True)
    assert ([type(error) for error in ends], len(accepted)) == ([Unavailable] * 5, 1)


@pytest.mark.parametrize('wrong', [{'server_name': 'another.example'}, {'ca_data': b''}], ids=['name', 'authority'])
async def test_a_watch_verifies_the_certificate_of_its_server(world, authority, wrong):
    config = replace(client_of(authority, world.base).config, **wrong)
    async with Client(config, Env.real(), user_agent='test') as client:
        with pytest.raises(Unavailable, match='failed to verify certificate'):
            await begun(client)


async def test_the_bytes_that_directly_follow_the_handshake_are_not_lost(world, authority):
    env = Env.real()
    tls = client_of(authority, world.base).config.ssl_context()
    async with http.session(env) as session:
        dialled = await Dialer(session, env.clock, world.base, tls=tls, server_name='').dial()
        await until(lambda: dialled._early)
        reader = asyncio.StreamReader()
        dialled.hand_over(asyncio.StreamReaderProtocol(reader))
    frame_type = (await reader.read())[3]
    assert frame_type == frames.SETTINGS
