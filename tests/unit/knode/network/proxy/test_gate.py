"""What the gate counts for a pod's connection, with a stand-in for the kernel's queue."""

import contextlib
import socket
from types import SimpleNamespace

import pytest

from knode.network.proxy.choice import Choice
from knode.network.proxy.gate import Gate
from knode.network.proxy.model import Backend, Target
from knode.network.proxy.route import Route
from knode.network.proxy.work import Work
from tests.lab.waiting import until

POD = '127.0.0.9'


@pytest.mark.parametrize('completes_handshake', [True, False])
async def test_a_connection_counts_for_its_service_until_the_gate_has_no_use_for_it(env, completes_handshake):
    work = Work(env, lambda: 24)
    with contextlib.ExitStack() as stack:
        listener, server = (stack.enter_context(socket.create_server(('127.0.0.1', 0))) for _ in range(2))
        datagrams, queued, kernel = map(
            stack.enter_context, (socket.socket(type=socket.SOCK_DGRAM), *socket.socketpair())
        )
        listener.setblocking(False)
        datagrams.setblocking(False)
        client = stack.enter_context(socket.socket())
        client.bind((POD, 0))
        packet = SimpleNamespace(client=client.getsockname(), server=listener.getsockname())
        accepted = []
        queue = SimpleNamespace(
            fileno=queued.fileno, close=list, packets=lambda: [packet] * len(queued.recv(1)), accept=accepted.append
        )
        route = Route(Target('d/s', 'd/s:x', (Backend(*server.getsockname()),)), Choice())
        gate = Gate(SimpleNamespace(listener=listener, datagrams=datagrams, queue=queue), None, lambda _: route, work)
        kernel.send(b'.')
        await until(lambda: accepted)
        assert work.connections == 1
        if completes_handshake:
            client.connect(listener.getsockname())
            [relay] = await until(lambda: [*work.relays])
            assert work.relays.holder(relay) == (POD, 'd/s')
            relay.abort()
        gate.close()
        assert work.connections == 0
