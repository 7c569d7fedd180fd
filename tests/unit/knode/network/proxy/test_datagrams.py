"""The flows of pods with their own networks. Sockets on loopback stand in for those of the pods' router."""

import asyncio
import contextlib
import select
import socket
from types import SimpleNamespace

import pytest

from kcore.env import Env
from knode.network.proxy.choice import Choice
from knode.network.proxy.datagrams import Datagrams
from knode.network.proxy.model import Backend, Frontend, Target
from knode.network.proxy.route import Route
from knode.network.proxy.work import Work
from tests.lab.waiting import until

SERVICE = '10.96.0.9', 8125
POD = '127.0.0.60'
NEIGHBOUR = '127.0.0.61'
FLOWS_MAX = 4


def to(*servers):
    return Route(Target('d/s', 'd/s:x', tuple(Backend(*server) for server in servers)), Choice())


@pytest.fixture
async def node():
    loop = asyncio.get_running_loop()
    work = Work(Env.real(), lambda: 24)
    work.flows_max = FLOWS_MAX
    with contextlib.ExitStack() as stack:

        def bound(host):
            sock = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK))
            sock.bind((host, 0))
            return sock

        def between(server, client, then):
            made.ends.append(bound('127.0.0.1'))
            then(made.ends[-1] if made.has_sockets else None)

        def send(client):
            datagrams._dispatch(memoryview(b'ping'), client.getsockname(), SERVICE)

        async def answer(client):
            async with asyncio.timeout(30):
                await until(lambda: select.select([backend], [], [], 0)[0])
                backend.sendto(*backend.recvfrom(9))
                return await loop.sock_recv(client, 9)

        def open_ends():
            return sum(end.fileno() >= 0 for end in made.ends)

        backend = bound('127.0.0.62')
        datagrams = Datagrams(bound('127.0.0.1'), between, lambda server: made.route, work)
        made = SimpleNamespace(work=work, datagrams=datagrams, bound=bound, send=send, answer=answer, ends=[])
        vars(made).update(route=to(backend.getsockname()), open_ends=open_ends, has_sockets=True)
        yield made
        datagrams.close()


async def test_a_pod_with_a_socket_for_each_message_gets_all_answers_and_takes_no_flow_of_another(node):
    steady = node.bound(NEIGHBOUR)
    node.send(steady)
    assert await node.answer(steady) == b'ping'
    clients = [node.bound(POD) for _ in range(5 * FLOWS_MAX)]
    for client in clients:
        node.send(client)
        assert await node.answer(client) == b'ping'
    kept = steady, *clients[1 - FLOWS_MAX :]
    assert {flow.client for flow in node.work.flowing} == {client.getsockname() for client in kept}
    assert (node.work.flows, node.work.refused) == (FLOWS_MAX, 0)
    await until(lambda: node.open_ends() == FLOWS_MAX)


async def test_a_refused_flow_keeps_no_socket(node):
    node.route = to()
    node.send(node.bound(POD))
    assert (node.work.refused, len(node.ends)) == (1, 1)
    await until(lambda: not node.open_ends())
    assert node.datagrams._ports == {}


async def test_a_flow_without_a_socket_is_forgotten(node):
    node.has_sockets = False
    node.send(node.bound(POD))
    assert node.datagrams._ports == {}


async def test_a_datagram_that_arrives_as_its_flow_ends_begins_the_next_flow(node):
    client = node.bound(POD)
    node.send(client)
    await node.answer(client)
    for route in (to(), node.route):
        node.datagrams.follow(Frontend('UDP', *SERVICE), route)
    client.sendto(b'again', node.ends[0].getsockname())
    assert await node.answer(client) == b'again'
    assert (node.work.flows, node.open_ends()) == (1, 1)
