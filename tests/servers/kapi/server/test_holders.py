"""The user who holds the most connections is refused first, and the others are served."""

import asyncio
import contextlib
import ssl
from functools import partial
from types import SimpleNamespace

import httpx
import pytest

from kapi.server.listener import Listener
from tests.lab.waiting import until

NAMESPACES = '/api/v1/namespaces'
WATCH = f'{NAMESPACES}?watch=true'
CONNECTIONS_MAX = 16
SHARE = 12
MASTERS = 'system:masters'
PROTOCOLS = pytest.mark.parametrize('http2', [False, True], ids=['HTTP/1.1', 'HTTP/2'])


def _abort(writer):
    writer.transport.abort()


class Users:
    def __init__(self, authority, base, listener):
        self._authority = authority
        self._base = base
        self.listener = listener
        self.held = contextlib.AsyncExitStack()

    def _tls(self, name):
        tls = ssl.create_default_context(cafile=self._authority.directory / 'ca.crt')
        tls.load_cert_chain(*self._authority.issue(f'holder-{name.replace(":", "-")}', name, MASTERS))
        return tls

    async def client(self, name, *, http2=False):
        made = httpx.AsyncClient(base_url=self._base, verify=self._tls(name), http2=http2, timeout=20, trust_env=False)
        return await self.held.enter_async_context(made)

    async def watch(self, client, **headers):
        return await self.held.enter_async_context(client.stream('GET', WATCH, headers=headers))

    async def new_watch(self, name, *, http2=False, **headers):
        """A watch on a connection of its own."""
        return await self.watch(await self.client(name, http2=http2), **headers)

    async def leak(self, name, path):
        """Send a request on a new connection, which is never read again or closed. Returns the status."""
        port = int(self._base.rpartition(':')[2])
        reader, writer = await asyncio.open_connection('127.0.0.1', port, ssl=self._tls(name))
        self.held.callback(_abort, writer)
        writer.write(f'GET {path} HTTP/1.1\r\nHost: x\r\n\r\n'.encode())
        return int((await reader.readline()).split()[1])

    async def until_open(self, count):
        await until(lambda: len(self.listener.transports()) == count)


@pytest.fixture
async def users(serve, authority, monkeypatch):
    def small(*args, **options):
        made.append(Listener(*args, **options, connections_max=CONNECTIONS_MAX))
        return made[0]

    made = []
    monkeypatch.setattr('tests.support.kapi.fixtures.Listener', small)
    async with serve() as world:
        found = Users(authority, world.base, made[0])
        async with found.held:
            yield found


@PROTOCOLS
async def test_a_user_who_leaks_watches_is_refused_while_others_are_served_until_the_leak_ends(users, http2):
    watch = partial(users.new_watch, http2=http2)
    assert [(await watch('leaker')).status_code for _ in range(SHARE)] == [200] * SHARE
    for _ in range(5):
        refused = await watch('leaker')
        assert refused.status_code == 429
        assert f'this user has its share of {SHARE} connections' in (await refused.aread()).decode()
        await users.until_open(SHARE)
    assert (await watch('admin')).status_code == 200
    await users.held.aclose()
    await users.until_open(0)
    assert [(await watch('leaker')).status_code for _ in range(SHARE)] == [200] * SHARE


async def test_idle_connections_count_and_a_surplus_one_serves_a_short_request_and_ends(users, monkeypatch):
    monkeypatch.setattr('kapi.server.pipeline.RESERVE_S', 0.01)
    assert [await users.leak('leaker', NAMESPACES) for _ in range(SHARE + 1)] == [200] * (SHARE + 1)
    await users.until_open(SHARE)
    assert await users.leak('leaker', WATCH) == 429
    await users.until_open(SHARE)
    short = await (await users.client('leaker')).get(NAMESPACES)
    assert (short.status_code, short.headers['Connection']) == (200, 'close')
    assert await users.leak('admin', WATCH) == 200


async def test_a_watch_whose_client_has_left_keeps_no_place_among_the_connections(users):
    for _ in range(CONNECTIONS_MAX + 1):
        assert await users.leak('admin', f'{WATCH}&fieldSelector=metadata.name=none') == 200
        await users.held.aclose()
        await until(lambda: not users.listener.connections)


async def test_impersonation_gives_no_further_share(users):
    watches = [
        await users.new_watch('leaker', **{'Impersonate-User': f'u{n}', 'Impersonate-Group': MASTERS})
        for n in range(SHARE + 1)
    ]
    assert [watch.status_code for watch in watches] == [200] * SHARE + [429]


async def test_connections_count_although_their_requests_are_refused_before_flow_control(users, monkeypatch):
    monkeypatch.setattr('kapi.server.pipeline.RESERVE_S', 0.01)
    for _ in range(SHARE + 1):
        refused = await (await users.client('leaker')).get(NAMESPACES, headers={'Impersonate-Group': 'no user'})
    assert (refused.is_error, refused.headers['Connection']) == (True, 'close')


async def test_the_clusters_components_have_no_share(users):
    statuses = [await users.leak('system:kube-controller-manager', WATCH) for _ in range(CONNECTIONS_MAX)]
    assert statuses == [200] * CONNECTIONS_MAX


async def test_the_largest_holder_is_refused_before_the_descriptors_run_out(users, monkeypatch):
    assert [await users.leak('leaker', WATCH) for _ in range(6)] == [200] * 6
    two_left = SimpleNamespace(SHORTAGE='lacks files', client_descriptors=lambda: newest(users) + 2)
    monkeypatch.setattr('kcore.network.holders.openfiles', two_left)
    refused = await users.new_watch('leaker')
    assert refused.status_code == 429
    assert 'its share of 6 connections, and the API server lacks files' in (await refused.aread()).decode()
    await users.until_open(6)
    assert await users.leak('admin', WATCH) == 200


def newest(users):
    """The descriptor of the last connection."""
    return users.listener.transports()[-1].get_extra_info('socket').fileno()


async def test_many_http2_connections_of_one_user_leave_another_more_than_the_share_of_a_connection(users):
    leaking = [await users.client('leaker', http2=True) for _ in range(8)]
    for client in leaking * 2:
        assert (await users.watch(client)).status_code == 200
    admin = await users.client('admin', http2=True)
    assert [(await users.watch(admin)).status_code for _ in range(8)] == [200] * 8
    for client in (admin, leaking[0]):
        with pytest.raises(httpx.RemoteProtocolError, match=r'error_code:(7|ErrorCodes.REFUSED_STREAM)'):
            await users.watch(client)
