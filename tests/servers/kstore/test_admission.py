"""Which connections a member keeps: at its limits of connections and of open files, and after a machine's removal."""

import asyncio
from types import SimpleNamespace

import orjson
import pytest

from kcore.contracts import revocation
from kstore.etcdapi.frontend import Frontend
from kstore.member.connection import IN_RESERVE_S
from kstore.wire import Hello, Role, refusal
from tests.support.kstore.etcdapi.simulated import simulated

CLIENT = Hello(Role.CLIENT, 0, 0).encode()
MEMBER = Hello(Role.CLIENT, 0, 2).encode()
NO_FILES = 'the store member has reached its limit of open files: see `ulimit -Hn`'
RESERVE = 75
"""The first descriptor of the reserve, at a limit of 100 open files."""
REMOVED = orjson.dumps({'data': {'server.gone': '2026-01-01T00:00:00Z'}})


class Socket(asyncio.Transport):
    """An accepted connection with a chosen descriptor and certificate. It keeps what is written to it."""

    def __init__(self, protocol, greeting=b'', *, descriptor=3, certificate=None, host='127.0.0.1'):
        sock = SimpleNamespace(fileno=lambda: descriptor)
        super().__init__({'socket': sock, 'peercert': certificate, 'peername': (host, 1)})
        self._protocol = protocol
        self.received = b''
        self.is_open = True
        protocol.connection_made(self)
        if greeting and self.is_open:
            protocol.data_received(greeting)

    def write(self, data):
        self.received += data

    def set_write_buffer_limits(self, high=None, low=None):
        pass

    def is_closing(self):
        return not self.is_open

    def close(self):
        if self.is_open:
            self.is_open = False
            asyncio.get_running_loop().call_soon(self._protocol.connection_lost, None)

    abort = close


@pytest.fixture
def open_files(monkeypatch):
    limit = SimpleNamespace(soft=100)
    monkeypatch.setattr('kcore.env.openfiles._limit', lambda: limit.soft)
    return limit


def of_server(uid):
    subject = [[('organizationName', revocation.SERVER_GROUP + uid)], [('commonName', 'store')]]
    return {'subject': subject, 'notBefore': 'Jan  1 00:00:00 2025 GMT'}


@simulated()
async def test_beyond_the_limit_of_connections_only_members_get_the_further_places(store, monkeypatch):
    monkeypatch.setattr('kstore.member.member.CONNECTIONS_MAX', 1)
    monkeypatch.setattr('kstore.member.member.MEMBER_CONNECTIONS_MAX', 2)
    sockets = [Socket(store.member.connection(), hello) for hello in (CLIENT, MEMBER, MEMBER, MEMBER)]
    await asyncio.sleep(2 * IN_RESERVE_S)
    assert [socket.is_open for socket in sockets] == [True, True, True, False]
    assert sockets[-1].received == b''


def named(name):
    return {'certificate': {'subject': [[('commonName', name)]]}}


@pytest.mark.parametrize(
    ('leaker', 'other', 'kept'),
    [(named('ann'), named('bob'), 6), ({'host': '192.0.2.1'}, {'host': '192.0.2.2'}, 6), ({}, {}, 8)],
    ids=['by certificate', 'by machine', 'programs of this machine'],
)
@simulated()
async def test_the_client_with_the_most_connections_is_refused_first(store, open_files, leaker, other, kept):
    def connect(who, hello=CLIENT):
        return Socket(store.member.connection(), hello, descriptor=RESERVE - 2, **who)

    for _ in range(2):
        leaked = [connect(leaker) for _ in range(8)]
        others = [connect(other), connect(leaker, MEMBER)]
        await asyncio.sleep(2 * IN_RESERVE_S)
        assert [socket.is_open for socket in leaked] == [True] * kept + [False] * (8 - kept)
        assert all(b'this user has its share of' in socket.received for socket in leaked[kept:])
        assert [socket.is_open for socket in others] == [True, True]
        for socket in leaked + others:
            socket.close()
        await asyncio.sleep(0)


@pytest.mark.parametrize(
    ('greeting', 'farewell'),
    [
        (CLIENT, refusal(NO_FILES)),
        (
            b'GET /health HTTP/1.1\r\n\r\n',
            b'HTTP/1.1 503 Service Unavailable\r\nContent-Length: 71\r\n\r\n%b\n' % NO_FILES.encode(),
        ),
        (b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', b''),
        (b'', b''),
    ],
    ids=['native', 'http1', 'http2', 'silent'],
)
@simulated()
async def test_a_client_in_the_reserve_of_descriptors_is_turned_away_in_its_own_protocol(
    store, open_files, greeting, farewell
):
    socket = Socket(store.member.connection(), greeting, descriptor=RESERVE)
    await asyncio.sleep(IN_RESERVE_S + 0.1)
    assert (socket.is_open, socket.received) == (False, farewell)


@pytest.mark.parametrize(
    ('greeting', 'descriptor', 'for_clients'),
    [(CLIENT, RESERVE - 1, True), (MEMBER, RESERVE, True), (CLIENT, RESERVE, False)],
    ids=['a client below it', 'a member', 'anyone at the port for peers'],
)
@simulated()
async def test_the_reserve_of_descriptors_does_not_keep_out(store, open_files, greeting, descriptor, for_clients):
    socket = Socket(store.member.connection(clients=for_clients), greeting, descriptor=descriptor)
    await asyncio.sleep(IN_RESERVE_S + 0.1)
    assert socket.is_open
    assert Hello.decode(socket.received[4:]).member == 1


@simulated(3)
async def test_a_lowered_limit_of_open_files_closes_only_the_clients_in_the_new_reserve(store, open_files):
    greetings = (CLIENT, 29), (CLIENT, 30), (MEMBER, 31)
    sockets = [Socket(store.member.connection(), hello, descriptor=number) for hello, number in greetings]
    open_files.soft = 40
    await asyncio.sleep(1)
    assert [socket.is_open for socket in sockets] == [True, False, True]


@simulated()
async def test_a_probe_beyond_a_limit_stays_only_long_enough_for_a_health_check(store, open_files, monkeypatch):
    monkeypatch.setattr('kstore.etcdapi.frontend.CONNECTIONS_MAX', 2)
    frontend = Frontend(store.member, store.leader().host.env, lambda _, handler: handler)
    sockets = [Socket(frontend.probe_connection(), descriptor=number) for number in (RESERVE, 3, 4)]
    await asyncio.sleep(IN_RESERVE_S - 0.1)
    assert [socket.is_open for socket in sockets] == [True, True, True]
    await asyncio.sleep(0.2)
    assert [socket.is_open for socket in sockets] == [False, True, False]


@simulated(revoked_key=revocation.KEY)
async def test_a_removed_machine_loses_its_connections_and_gets_no_new_one(store):
    def connect():
        certificates = of_server('gone'), of_server('stays'), None
        return [Socket(store.member.connection(), MEMBER, certificate=one) for one in certificates]

    client = await store.native()
    earlier = connect()
    await client.put(b'/another/key', REMOVED)
    assert [socket.is_open for socket in earlier] == [True, True, True]
    await client.put(revocation.KEY.encode(), REMOVED)
    assert [socket.is_open for socket in earlier] == [False, True, True]
    assert [socket.is_open for socket in connect()] == [False, True, True]
    await client.delete(revocation.KEY.encode())
    assert [socket.is_open for socket in connect()] == [True, True, True]


@simulated(3, revoked_key=revocation.KEY)
async def test_a_member_that_learns_of_a_removal_from_a_snapshot_closes_that_machines_connections(store):
    behind = store.follower
    socket = Socket(behind.member.connection(), MEMBER, certificate=of_server('gone'))
    store.isolate(behind)
    etcd = await store.etcd()
    await etcd.call('KV/Put', key=revocation.KEY.encode(), value=REMOVED)
    for _ in range(40):
        await etcd.call('KV/Put', key=b'a')
    await asyncio.sleep(15)
    assert socket.is_open
    store.world.net.break_connections(behind.host.name)  # they still hold the entries
    store.world.net.heal()
    await asyncio.sleep(5)
    assert not socket.is_open


@simulated(revoked_key=revocation.KEY)
async def test_an_unreadable_list_of_removed_machines_closes_nothing_and_the_member_serves_on(store):
    client = await store.native()
    socket = Socket(store.member.connection(), MEMBER, certificate=of_server('gone'))
    for value in (b'\xff', b'[]', b'{}', b'{"data": null}', b'{"data": 7}', b'{"data": "server.gone"}'):
        await client.put(revocation.KEY.encode(), value)
        assert (await client.get(revocation.KEY.encode())).kv.value == value
    assert socket.is_open
