"""What pods with their own networks can reach, apart from each other."""

import asyncio
import contextlib
import errno
import os
import socket
from collections.abc import AsyncIterator, Callable
from ipaddress import IPv4Network
from types import SimpleNamespace
from typing import Any

import pytest

from kcore.env import Env
from kcore.ip import IPV4
from knode.network.netns.networks import PodNetworks
from knode.network.netns.pool import awaited
from knode.network.proxy.gate import Gate, may_reach
from knode.network.proxy.model import Backend, Frontend, Plan, Target
from knode.network.proxy.ports import Ports
from knode.network.proxy.work import Work
from tests.lab.waiting import until
from tests.support.knode.network.netns.echo import HOST, A, B, Echo
from tests.support.tcp_steps import compare_with_direct

pytestmark = pytest.mark.needs('userns')
SERVICE = Frontend('TCP', '127.96.0.9', 80)
REFUSED = str(errno.ECONNREFUSED)


@pytest.fixture
async def gate(networks: PodNetworks) -> AsyncIterator[SimpleNamespace]:
    work = Work(Env.real(), lambda: 24, networks)
    ports = Ports(work, lambda *_: None)

    async def open_() -> Gate:
        gate = Gate(await networks.outlet(IPv4Network('127.64.0.0/24')), networks.between, ports.route, work)
        ports.on_change = gate.follow
        return gate

    made = SimpleNamespace(work=work, ports=ports, open=open_, gate=await open_())
    yield made
    for relay in [*work.relays]:
        relay.abort()
    made.gate.close()
    ports.close()
    assert not work.connections


@pytest.fixture
async def serve() -> AsyncIterator[Callable[..., Any]]:
    """Starts servers on the host's network that answer with the client's address."""
    async with contextlib.AsyncExitStack() as stack:

        async def start(host: str, port: int = 0) -> int:
            async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                writer.write(writer.get_extra_info('peername')[0].encode())
                writer.close()

            server = await asyncio.start_server(answer, host, port)
            stack.callback(server.close)
            return int(server.sockets[0].getsockname()[1])

        yield start


async def test_programs_of_the_host_see_the_pods_address(networks, pod, gate, serve) -> None:
    a = await pod(networks, A)
    port = await serve(HOST)
    assert await a.do('connect', 'it', HOST, port) == A


async def test_datagrams_reach_programs_of_the_host_and_services(networks, pod, gate) -> None:
    a = await pod(networks, A)
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(Echo, (HOST, 5353))
    for question in ('one', 'two'):
        assert await a.do('ask', HOST, 5353, question) == f'{A} {question}'
    service = Frontend('UDP', SERVICE.ip, 53)
    gate.ports.set('d/s', Plan({service: Target('d/s', 'd/s:x', (Backend(HOST, 5353),))}, {}))
    assert await a.do('ask', service.ip, 53, 'three') == f'{A} three'
    gate.ports.set('d/s', Plan({}, {}))
    assert not gate.gate._datagrams._ports.get((service.ip, 53))
    transport.close()


async def test_the_name_server_has_its_own_socket_beside_the_gate(networks, pod, gate) -> None:
    a = await pod(networks, A)
    sock = await networks.listen('127.96.0.10', 53, kind=socket.SOCK_DGRAM)
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(Echo, sock=sock)
    assert await a.do('ask', '127.96.0.10', 53, 'who?') == f'{A} who?'
    assert not gate.gate._datagrams._ports
    transport.close()


async def test_a_pods_connection_is_refused_when_the_destination_refuses(networks, pod, gate) -> None:
    a = await pod(networks, A)
    with pytest.raises(OSError, match=REFUSED):
        await a.do('connect', 'it', HOST, 1)
    assert not gate.work.connections


async def test_a_program_of_the_host_that_is_bound_only_to_localhost_is_not_reached(networks, pod, gate, serve) -> None:
    a = await pod(networks, A)
    port = await serve('127.0.0.1')
    for address in ('127.0.0.1', '127.1.0.1'):
        with pytest.raises(OSError, match=REFUSED):
            await a.do('connect', 'it', address, port)


@pytest.mark.parametrize(
    ('address', 'allowed'),
    [('127.0.0.1', False), ('127.63.255.255', False), ('127.64.0.1', True), ('127.191.0.1', True), ('0.0.0.0', False),
     ('169.254.169.254', False), ('224.0.0.1', False), ('255.255.255.255', False), ('192.0.2.1', True)],
)  # fmt: skip
def test_pods_may_reach_only_permitted_addresses_through_the_host(address: str, allowed: bool) -> None:
    assert may_reach(address) == allowed


async def test_a_service_leads_to_pods_and_to_programs_of_the_host(networks, pod, gate, serve) -> None:
    a = await pod(networks, A)
    b = await pod(networks, B)
    await b.do('listen', 'web', '0.0.0.0', 8080)
    port = await serve(HOST)
    gate.ports.set('d/s', Plan({SERVICE: Target('d/s', 'd/s:x', (Backend(B, 8080),))}, {}))
    _, heard = await asyncio.gather(b.do('accept', 'web', 'b'), a.do('connect', 'it', SERVICE.ip, SERVICE.port))
    assert heard == 'b'
    gate.ports.set('d/s', Plan({SERVICE: Target('d/s', 'd/s:x', (Backend(HOST, port),))}, {}))
    assert await a.do('connect', 'it', SERVICE.ip, SERVICE.port) == A
    gate.ports.set('d/s', Plan({}, {}))
    with pytest.raises(OSError, match=REFUSED):
        await a.do('connect', 'it', SERVICE.ip, SERVICE.port)


async def test_a_pods_connection_to_the_host_ends_as_a_direct_one(networks, pod, gate) -> None:
    a = await pod(networks, A)
    loop = asyncio.get_running_loop()
    with socket.create_server((HOST, 0)) as listener:
        listener.setblocking(False)
        for seed in range(100):
            client = await networks.inside(a.uid)
            await loop.sock_connect(client, listener.getsockname())
            await compare_with_direct(seed, client, (await loop.sock_accept(listener))[0])
            await until(lambda: not gate.work.connections, every_s=0)


async def test_a_service_without_endpoints_still_refuses_after_the_queue_has_overflowed(networks, pod, gate) -> None:
    a = await pod(networks, A)
    with socket.socket(fileno=os.dup(gate.gate._outlet.queue.fileno())) as queue:
        queue.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
    burst = [await networks.inside(a.uid) for _ in range(50)]
    for client in burst:
        client.connect_ex((SERVICE.ip, SERVICE.port))
    endings = set()
    for client in burst:
        with client, pytest.raises(ConnectionError) as ending:
            await asyncio.get_running_loop().sock_recv(client, 1)
        endings.add(ending.type)
    assert endings == {ConnectionRefusedError, ConnectionResetError}, 'some have passed the full queue'
    with pytest.raises(OSError, match=REFUSED):
        await a.do('connect', 'it', SERVICE.ip, SERVICE.port)


async def test_a_server_sees_one_connection_although_the_pod_has_to_repeat_its_first_packet(
    networks, pod, gate
) -> None:
    a = await pod(networks, A)
    gate.gate._outlet.listener.listen(0)
    loop = asyncio.get_running_loop()
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.create_server((HOST, 0)))
        listener.setblocking(False)
        clients = [stack.enter_context(await networks.inside(a.uid)) for _ in range(2)]
        await asyncio.gather(*(loop.sock_connect(client, listener.getsockname()) for client in clients))
        for client in clients:
            client.send(b'a')
        for _ in clients:
            server = stack.enter_context(listener.accept()[0])
            server.setblocking(False)
            assert await loop.sock_recv(server, 1) == b'a'
        with pytest.raises(BlockingIOError):
            listener.accept()


async def test_new_flows_keep_all_their_first_datagrams(networks, pod, gate) -> None:
    a = await pod(networks, A)
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(Echo, (HOST, 0))
    with contextlib.closing(transport):
        answers = await a.do('ask_at_once', *transport.get_extra_info('sockname'), 80, ['one', 'two'])
    assert answers == [[f'{A} one', f'{A} two']] * 80


async def test_a_pod_with_a_socket_for_each_datagram_is_answered_beyond_its_share_of_flows(networks, pod, gate) -> None:
    a = await pod(networks, A)
    gate.work.flows_max = 5
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(Echo, (HOST, 0))
    server = transport.get_extra_info('sockname')
    with contextlib.closing(transport):
        assert [await a.do('ask', *server, str(n)) for n in range(100)] == [f'{A} {n}' for n in range(100)]
    await until(lambda: len(gate.gate._datagrams._ports[server]) == gate.work.flows == 5)


async def test_a_udp_flow_on_the_port_of_the_new_listener_does_not_block_the_agents_start(
    networks, monkeypatch
) -> None:
    bind = socket.socket.bind

    def taken_for_udp(sock: socket.socket, address: tuple[str, int]) -> None:
        bind(sock, address)
        if sock.type == socket.SOCK_STREAM:
            bind(flow, sock.getsockname())

    with await awaited(networks._pools[IPV4, socket.SOCK_DGRAM].take) as flow:
        monkeypatch.setattr(socket.socket, 'bind', taken_for_udp)
        await networks.probe()
        assert flow.getsockname()[1]


async def test_the_next_agent_takes_over_the_outgoing_traffic_of_pods(networks, pod, gate, serve) -> None:
    a = await pod(networks, A)
    port = await serve(HOST)
    assert await a.do('connect', 'it', HOST, port) == A
    gate.gate.close()
    with pytest.raises(OSError, match=REFUSED):
        await a.do('connect', 'it', HOST, port)
    gate.gate = await gate.open()
    assert await a.do('connect', 'it', HOST, port) == A


async def test_the_agents_own_connection_to_a_lost_pod_is_refused_and_does_not_loop(networks, gate) -> None:
    """Otherwise the agent would dial again for each connection, until the queue is full and no pod gets out."""
    with pytest.raises(ConnectionRefusedError):
        await networks.connect(A, 80)
    assert not gate.work.failed


async def test_the_address_of_a_killed_pod_is_free_for_programs_of_the_host(networks, pod) -> None:
    a = await pod(networks, A)
    await a.kill()
    networks.release(a.uid)
    await until(lambda: not networks.has(A))
