"""Bytes through the proxy: real sockets on addresses of this test's own."""

import asyncio
import contextlib
import errno
import os
import socket
from collections.abc import AsyncIterator, Callable
from itertools import pairwise
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from kcore.env import Env
from knode.network.proxy.model import NOTHING, Backend, Frontend, Plan, Target
from knode.network.proxy.plan import API_SERVICE, DNS_SERVICE
from knode.network.proxy.ports import Ports
from knode.network.proxy.work import CHUNK_BYTES, Work
from knode.node.linux.loopback import UNKNOWN_CLIENT
from tests.lab.waiting import until

NET = f'127.{40 + os.getpid() % 20}.{os.getpid() // 20 % 250}'
VIP = f'{NET}.1'
OTHER = f'{NET}.2'
PORT = 18080
TCP = Frontend('TCP', VIP, PORT)
UDP = Frontend('UDP', VIP, PORT)
WITHIN_S = 30.0


def backend(n: int) -> Backend:
    return Backend(f'{NET}.{n}', PORT, 'n1')


def to(*numbers: int, frontends: tuple[Frontend, ...] = (TCP,), **more: Any) -> Plan:
    target = Target('d/s', 'd/s:x', tuple(backend(n) for n in numbers), **more)
    return Plan(dict.fromkeys(frontends, target), {})


@pytest.fixture
async def proxy() -> AsyncIterator[SimpleNamespace]:
    work = Work(Env.real(), lambda: 24)
    work.rng = Random(1)
    told = []
    ports = Ports(work, lambda *said: told.append(said))
    yield SimpleNamespace(work=work, ports=ports, told=told, set=lambda plan: ports.set('d/s', plan))
    ports.close()
    for relay in [*work.relays]:
        relay.abort()
    await until(lambda: not work.connections)


class Echo:
    """Answers each connection and datagram with its own number, the peer's address, and then all that it is sent."""

    def __init__(self, n: int) -> None:
        self.n = n
        self.peers = []

    async def __call__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.peers.append(writer.get_extra_info('peername')[0])
        writer.write(f'{self.n}\n'.encode())
        with contextlib.suppress(ConnectionError):
            while data := await reader.read(65536):
                writer.write(data)
                await writer.drain()
        writer.close()


@pytest.fixture
async def serve() -> AsyncIterator[Callable[..., Any]]:
    async with contextlib.AsyncExitStack() as stack:

        async def start(n: int) -> SimpleNamespace:
            echo = Echo(n)
            server = await asyncio.start_server(echo, backend(n).ip, PORT)
            stack.callback(server.close)

            class Datagrams(asyncio.DatagramProtocol):
                def connection_made(self, transport: Any) -> None:
                    self.transport = transport

                def datagram_received(self, data: bytes, addr: Any) -> None:
                    self.transport.sendto(f'{n} {addr[0]} '.encode() + data, addr)

            loop = asyncio.get_running_loop()
            transport, _ = await loop.create_datagram_endpoint(Datagrams, (backend(n).ip, PORT))
            stack.callback(transport.close)
            return SimpleNamespace(echo=echo, close=server.close, close_udp=transport.close)

        yield start


async def who(ip: str = VIP, source: str | None = None) -> str:
    reader, writer = await asyncio.open_connection(ip, PORT, local_addr=(source, 0) if source else None)
    async with asyncio.timeout(WITHIN_S):
        line = await reader.readline()
    writer.close()
    return line.decode().strip()


async def test_connections_get_their_backends_at_random_and_those_see_the_clients_address(proxy, serve):
    first = await serve(10)
    second = await serve(11)
    proxy.set(to(10, 11))
    answers = [await who(source=f'{NET}.77') for _ in range(20)]
    assert {*pairwise(answers)} == {('10', '10'), ('10', '11'), ('11', '10'), ('11', '11')}
    assert {*first.echo.peers, *second.echo.peers} == {f'{NET}.77'}


async def test_a_half_closed_connection_still_carries_data_the_other_way(proxy, serve):
    await serve(10)
    proxy.set(to(10))
    reader, writer = await asyncio.open_connection(VIP, PORT)
    payload = os.urandom(5_000_000)
    writer.write(payload)
    writer.write_eof()
    async with asyncio.timeout(WITHIN_S):
        assert await reader.read() == b'10\n' + payload
    writer.close()
    await until(lambda: not proxy.work.connections)


@pytest.mark.parametrize('broken', [backend(10), Backend('255.255.255.255', PORT)], ids=['refusing', 'unroutable'])
@pytest.mark.parametrize(
    ('service', 'outcomes'), [('d/s', {'11', 'reset'}), (API_SERVICE, {'11'}), (DNS_SERVICE, {'11'})]
)
async def test_only_the_clusters_own_services_try_another_backend(proxy, serve, broken, service, outcomes):
    async def outcome():
        try:
            return await who()
        except ConnectionResetError:
            return 'reset'

    await serve(11)
    proxy.set(Plan({TCP: Target(service, 'd/s:x', (broken, backend(11)))}, {}))
    assert {await outcome() for _ in range(10)} == outcomes
    assert proxy.work.failed


async def test_a_service_without_endpoints_has_no_listener(proxy, serve):
    await serve(10)
    proxy.set(to(10))
    assert await who() == '10'
    proxy.set(NOTHING)
    with pytest.raises(ConnectionRefusedError):
        await who()


async def test_established_connections_outlive_their_endpoint_and_their_service(proxy, serve):
    await serve(10)
    proxy.set(to(10))
    reader, writer = await asyncio.open_connection(VIP, PORT)
    assert await reader.readline() == b'10\n'
    for plan in (to(11), NOTHING):
        proxy.set(plan)
        writer.write(b'still here\n')
        assert await reader.readline() == b'still here\n'
    writer.close()


async def test_a_slow_reader_slows_only_its_own_writer(proxy, serve):
    """The writer can hand over what kernel and proxy hold, and no more; others are served meanwhile."""
    await serve(10)
    proxy.set(to(10))
    _, writer = await asyncio.open_connection(VIP, PORT, limit=1024)
    writer.transport.set_write_buffer_limits(high=CHUNK_BYTES)
    sent = 0

    async def flood() -> None:
        nonlocal sent
        while True:
            writer.write(b'x' * CHUNK_BYTES)
            await writer.drain()
            sent += CHUNK_BYTES

    flooding = asyncio.ensure_future(flood())
    before = -1
    while sent != before:
        before = sent
        for _ in range(20):
            assert await who() == '10'
    flooding.cancel()
    held = sum(end.held_bytes for relay in proxy.work.relays for end in relay._ends)
    assert 0 < held <= 2 * CHUNK_BYTES
    writer.transport.abort()
    await until(lambda: not proxy.work.relays)


async def test_clients_keep_their_backend_while_affinity_is_on(proxy, serve):
    for n in (10, 11, 12):
        await serve(n)
    proxy.set(to(10, 11, 12, affinity_s=100))
    homes = {c: await who(source=f'{NET}.{c}') for c in range(50, 80)}
    assert {*homes.values()} == {'10', '11', '12'}
    proxy.set(to(10, 11, 12, 13, affinity_s=100))
    assert {c: await who(source=f'{NET}.{c}') for c in homes} == homes
    proxy.set(to(10, 11, 12))
    assert {await who(source=f'{NET}.50') for _ in range(20)} == {'10', '11', '12'}


async def test_policy_local_resets_a_client_whose_node_has_no_endpoint(proxy, serve):
    await serve(10)
    proxy.set(to(10, near=True))
    assert await who(source=f'{NET}.50') == '10'
    with pytest.raises(ConnectionResetError):
        await who(source='127.63.9.9')
    assert proxy.work.refused == 1


async def test_beyond_the_limit_connections_are_reset(proxy, serve):
    await serve(10)
    proxy.work.connections_max = 1
    proxy.set(to(10))
    reader, writer = await asyncio.open_connection(VIP, PORT)
    assert await reader.readline() == b'10\n'
    with pytest.raises(ConnectionResetError):
        await who()
    writer.close()
    await until(lambda: not proxy.work.connections)
    assert await who() == '10'


async def ask(client: socket.socket, text: bytes) -> list[str]:
    loop = asyncio.get_running_loop()
    await loop.sock_sendall(client, text)
    async with asyncio.timeout(WITHIN_S):
        return (await loop.sock_recv(client, 65536)).decode().split(' ', 2)


def datagrams(source: str = '127.0.0.1') -> socket.socket:
    client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    client.setblocking(False)
    client.bind((source, 0))
    client.connect((VIP, PORT))
    return client


async def test_datagrams_of_a_client_go_to_one_endpoint_until_it_is_removed(proxy, serve):
    await serve(10)
    await serve(11)
    proxy.work.rng.choice = lambda backends: backends[0]
    proxy.set(to(10, 11, frontends=(UDP,)))
    with datagrams(f'{NET}.60') as one, datagrams(f'{NET}.61') as two:
        assert [(await ask(one, b'a'))[0] for _ in range(3)] == ['10'] * 3
        proxy.set(to(11, 10, frontends=(UDP,)))
        assert {(await ask(one, b'a'))[0] for _ in range(10)} == {'10'}
        assert await ask(two, b'b c') == ['11', f'{NET}.61', 'b c']
        assert proxy.work.flows == 2
        proxy.set(to(11, frontends=(UDP,)))
        assert proxy.work.flows == 1
        assert (await ask(one, b'a'))[0] == '11'
        proxy.set(NOTHING)
        assert proxy.work.flows == 0
        with pytest.raises(ConnectionRefusedError):
            await ask(one, b'a')


async def test_the_first_datagrams_that_a_name_server_refuses_go_to_the_next_one(proxy, serve):
    await serve(11)
    proxy.work.rng.choice = lambda backends: backends[0]
    proxy.set(Plan({UDP: Target(DNS_SERVICE, 'd/s:x', (backend(10), backend(11)))}, {}))
    with datagrams() as client:
        client.send(b'a')
        assert (await ask(client, b'b'))[2] == 'a'
        assert (await ask(client, b'c'))[2] == 'b'


async def test_a_datagram_that_an_endpoint_refuses_is_lost_and_the_next_one_begins_a_new_flow(proxy, serve):
    await serve(11)
    proxy.work.rng.choice = lambda backends: backends[proxy.work.failed]
    proxy.set(to(10, 11, frontends=(UDP,)))
    with datagrams() as client:
        client.send(b'lost')
        await until(lambda: proxy.work.failed)
        assert await ask(client, b'b') == ['11', '127.0.0.1', 'b']


async def test_a_new_flow_keeps_its_datagrams_while_it_waits_for_a_socket(proxy, serve, monkeypatch):
    await serve(10)
    waiting = []
    toward = proxy.work.toward
    monkeypatch.setattr(proxy.work, 'toward', lambda *arguments: waiting.append(arguments))
    proxy.set(to(10, frontends=(UDP,)))
    sent = [b'a', b'', b'b' * 9_000]
    with datagrams() as client:
        for data in sent:
            client.send(data)
        await until(lambda: proxy.work.bytes == len(b''.join(sent)))
        toward(*waiting.pop())
        assert [(await ask(client, b'later'))[2].encode() for _ in sent] == sent


async def test_idle_flows_end_and_beyond_the_limit_the_longest_idle_one_ends(proxy, serve, monkeypatch):
    from knode.network.proxy import udp

    await serve(10)
    monkeypatch.setattr(udp, 'SILENT_FLOW_CHECK_S', 0.01)
    proxy.work.flows_max = 1
    proxy.set(to(10, frontends=(UDP,)))
    with datagrams() as one, datagrams() as two:
        assert (await ask(one, b'a'))[0] == '10'
        monkeypatch.setattr(udp, 'IDLE_S', 0.0)
        await until(lambda: proxy.work.flows == 0)
        monkeypatch.setattr(udp, 'IDLE_S', 100.0)
        assert (await ask(one, b'a'))[0] == '10'
        proxy.work.flows_max = 2
        assert (await ask(two, b'b'))[0] == '10'
        assert (await ask(one, b'a'))[0] == '10'
        with datagrams() as three:
            assert (await ask(three, b'c'))[0] == '10'
            [port] = proxy.ports._open.values()
            assert [*port._flows] == [one.getsockname(), three.getsockname()]
        assert proxy.work.refused == 0


async def test_a_client_at_its_share_loses_its_own_flow_whichever_port_has_that(proxy, serve):
    await serve(10)
    proxy.work.flows_max = 3
    proxy.set(to(10, frontends=(UDP, Frontend('UDP', OTHER, PORT))))
    with contextlib.ExitStack() as stack:
        modest, *greedy = (stack.enter_context(datagrams(f'{NET}.{n}')) for n in (77, 60, 60, 60, 60))
        for client in greedy[:2]:
            client.connect((OTHER, PORT))
        for client in (modest, *greedy[:2], greedy[0], greedy[2]):
            await ask(client, b'a')
        assert {flow.client for flow in proxy.work.flowing} == {s.getsockname() for s in (modest, greedy[0], greedy[2])}
        await ask(greedy[3], b'a')
        assert {flow.client for flow in proxy.work.flowing} == {s.getsockname() for s in (modest, *greedy[2:])}


async def test_a_failure_to_listen_is_reported_once_and_retried(proxy, serve):
    await serve(10)
    with socket.create_server((VIP, PORT)) as taken:
        proxy.set(to(10))
        proxy.set(to(10, 11))
        [(service, frontend, why)] = proxy.told
        assert (service, frontend) == ('d/s', TCP)
        assert 'another process has taken the port' in why.text
        taken.close()
    proxy.ports.settle(TCP)
    assert not proxy.ports.closed
    assert await who() == '10'


async def test_privileged_ports_and_unsupported_protocols_are_reported(proxy, monkeypatch):
    def refuse(*_: Any) -> None:
        raise OSError(errno.EACCES, 'Permission denied')

    monkeypatch.setattr('knode.network.proxy.listeners.listen_tcp', refuse)
    proxy.set(to(10, frontends=(TCP, Frontend('SCTP', VIP, PORT))))
    assert [why.text for _, _, why in proxy.told] == [
        'ports below net.ipv4.ip_unprivileged_port_start take privilege that the node agent does not have',
        'SCTP is not served',
    ]


async def test_an_address_that_two_services_claim_belongs_to_the_first_until_it_is_deleted(proxy, serve):
    await serve(10)
    await serve(11)
    proxy.set(to(10))
    proxy.ports.set('d/other', Plan({TCP: Target('d/other', 'd/other:x', (backend(11),))}, {}))
    assert await who() == '10'
    proxy.set(NOTHING)
    assert await who() == '11'


async def test_agents_that_share_a_port_share_new_connections_and_take_over_from_each_other(proxy, serve):
    """With session affinity the first agent gets all connections, because only its table of clients is exact."""
    await serve(10)
    other = Ports(Work(Env.real(), lambda: 24), lambda *_: None)
    taken = [0, 0]

    async def count() -> list[int]:
        for works, i in ((proxy.work, 0), (other._work, 1)):
            taken[i] = works.bytes
        for c in range(40):
            assert await who(source=f'{NET}.{50 + c}') == '10'
        return [int(proxy.work.bytes > taken[0]), int(other._work.bytes > taken[1])]

    proxy.set(to(10))
    other.set('d/s', to(10))
    assert await count() == [1, 1]
    proxy.set(to(10, affinity_s=9))
    other.set('d/s', to(10, affinity_s=9))
    assert await count() == [1, 0]
    proxy.set(NOTHING)
    assert await count() == [0, 1]
    other.set('d/s', NOTHING)
    for ports in (proxy.ports, other):
        ports.set('d/s', to(10, affinity_s=9))
    assert await count() == [1, 0]
    other.close()


async def test_the_first_of_the_agents_that_share_a_port_gets_all_udp_flows_until_it_stops(proxy, serve):
    await serve(10)
    other = Ports(Work(Env.real(), lambda: 24), lambda *_: None)
    for ports in (proxy.ports, other):
        ports.set('d/s', to(10, frontends=(UDP,)))

    async def ask_often() -> None:
        for n in range(20):
            with datagrams(f'{NET}.{60 + n}') as client:
                assert (await ask(client, b'a'))[0] == '10'

    await ask_often()
    assert (proxy.work.flows, other._work.flows) == (20, 0)
    proxy.set(NOTHING)
    await ask_often()
    assert other._work.flows == 20
    other.close()


def two_services(proxy) -> list[tuple[str, str, str]]:
    """Serve `d/s` at VIP and `d/other` at OTHER. Returns the list of the reported limits."""
    proxy.set(to(10, frontends=(TCP, UDP)))
    target = Target('d/other', 'd/other:x', (backend(11),))
    proxy.ports.set('d/other', Plan({Frontend(protocol, OTHER, PORT): target for protocol in ('TCP', 'UDP')}, {}))
    reported = []
    proxy.work.on_limit = lambda *said: reported.append(said)
    return reported


async def test_a_service_that_has_all_connections_or_flows_of_a_client_yields_to_another(proxy, serve):
    await serve(10)
    await serve(11)
    proxy.work.connections_max = proxy.work.flows_max = 3
    reported = two_services(proxy)
    client = f'{NET}.77'
    with contextlib.ExitStack() as stack:
        for _ in range(3):
            reader, writer = await asyncio.open_connection(VIP, PORT, local_addr=(client, 0))
            stack.callback(writer.close)
            await reader.readline()
            await ask(stack.enter_context(datagrams(client)), b'a')
        with pytest.raises(ConnectionResetError):
            await who(source=client)
        assert await who(OTHER, source=client) == '11'
        with pytest.raises(ConnectionResetError):
            await reader.read()
        modest = stack.enter_context(datagrams(client))
        modest.connect((OTHER, PORT))
        assert (await ask(modest, b'a'))[0] == '11'
    assert reported == [(limit, client, 'd/s') for limit in ('3 TCP connections', '3 TCP connections', '3 UDP flows')]


async def test_clients_that_wait_for_a_silent_backend_leave_room_for_another_service(proxy, serve, monkeypatch):
    await serve(11)
    monkeypatch.setattr('knode.network.proxy.work.DIALLING_MIN', 1)
    proxy.work.connections_max = 4
    reported = two_services(proxy)
    waiting = []
    silent = SimpleNamespace(connect=lambda client, server, wait_s, then: waiting.append(then))
    proxy.work.carrier_to = {backend(10).ip: silent}.get
    with contextlib.ExitStack() as stack:
        for _ in range(4):
            stack.enter_context(socket.create_connection((VIP, PORT), source_address=(f'{NET}.77', 0)))
        await until(lambda: len(waiting) + proxy.work.refused == 4)
        stack.callback(lambda: [then(None) for then in waiting])
        assert await who(OTHER) == '11'
    assert reported == [('3 TCP connections that wait for a backend', f'{NET}.77', 'd/s')]
    assert not proxy.work.dialling


async def test_a_client_that_holds_all_connections_or_flows_yields_to_another(proxy, serve):
    await serve(10)
    proxy.work.connections_max = proxy.work.flows_max = 3
    other = Frontend('UDP', OTHER, PORT)
    proxy.set(to(10, frontends=(TCP, UDP, other)))
    with contextlib.ExitStack() as stack:
        for _ in range(3):
            reader, writer = await asyncio.open_connection(VIP, PORT)
            stack.callback(writer.close)
            await reader.readline()
            await ask(stack.enter_context(datagrams()), b'a')
        assert await who(source=f'{NET}.77') == '10'
        with pytest.raises(ConnectionResetError):
            await reader.read()
        modest = stack.enter_context(datagrams(f'{NET}.77'))
        modest.connect((OTHER, PORT))
        assert (await ask(modest, b'a'))[0] == '10'
        assert proxy.work.flows == 3


@pytest.mark.parametrize('kind', [socket.SOCK_STREAM, socket.SOCK_DGRAM])
async def test_a_client_of_another_machine_does_not_arrive_as_localhost(proxy, kind):
    made = []
    proxy.work.toward(kind, '198.51.100.1', backend(10).address, made.append)
    with made[0] as sock:
        assert sock.getsockname()[0] == UNKNOWN_CLIENT


@pytest.mark.parametrize('kind', [socket.SOCK_STREAM, socket.SOCK_DGRAM])
async def test_only_a_socket_that_is_bound_to_the_address_itself_sees_a_loopback_client(proxy, kind):
    """Any other answer would come from a program that listens on 0.0.0.0."""
    proxy.work.address = OTHER
    client = f'{NET}.77'
    made = []
    with socket.socket(type=kind) as server, socket.socket(type=kind) as program:
        for sock, host in ((server, backend(10).ip), (program, '')):
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            sock.bind((host, backend(10).port))
            if kind == socket.SOCK_STREAM:
                sock.listen()
        for n in (10, 11):
            proxy.work.toward(kind, client, backend(n).address, made.append)
    with made[0] as exact, made[1] as other:
        assert (exact.getsockname()[0], other.getsockname()[0]) == (client, OTHER)
