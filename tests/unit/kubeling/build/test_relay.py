"""The relay of a RUN carries connections and datagrams. Sockets on loopback stand for those of its router."""

import asyncio
import queue
import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from types import SimpleNamespace

import pytest

from kubeling.build import network

SHOWN = '127.0.0.2'
"""The address that the container has for the machine's name server, which is the only way to loopback."""
IP_RECVORIGDSTADDR = 20
PATIENCE_S = 30


class Router:
    """An `Outlet` that holds back the packets of a test, with the machine's server behind it."""

    def __init__(self, stack):
        self._stack = stack
        self.server = self.socket(('127.0.0.1', 0))
        self.address = SHOWN, self.server.getsockname()[1]
        self.listener = self.socket(self.address)
        self.listener.listen()
        self.datagrams = self.socket(self.address, socket.SOCK_DGRAM)
        self.datagrams.setsockopt(socket.IPPROTO_IP, IP_RECVORIGDSTADDR, 1)
        self._signal, self._signalled = map(stack.enter_context, socket.socketpair())
        self.listener.setblocking(False)
        self.datagrams.setblocking(False)
        self.queue = self
        self._held = queue.SimpleQueue()
        self._verdicts = queue.SimpleQueue()
        self.answers = queue.SimpleQueue()

    def socket(self, address=('127.0.0.1', 0), kind=socket.SOCK_STREAM):
        sock = self._stack.enter_context(socket.socket(type=kind))
        sock.settimeout(PATIENCE_S)
        sock.bind(address)
        return sock

    def verdicts(self, client, *, packets=1, server=None):
        """Hold back the first packets of a connection, and return what the relay decides."""
        self._held.put([SimpleNamespace(client=client.getsockname(), server=server or self.address)] * packets)
        self._signal.send(b'.')
        return [self._verdicts.get(timeout=PATIENCE_S) for _ in range(packets)]

    def connection(self):
        """The client's and the server's end of a relayed connection."""
        self.server.listen()
        client = self.socket()
        assert self.verdicts(client) == ['accept']
        client.connect(self.address)
        served = self._stack.enter_context(self.server.accept()[0])
        served.settimeout(PATIENCE_S)
        return client, served

    def fileno(self):
        return self._signalled.fileno()

    def packets(self):
        self._signalled.recv(1)
        return self._held.get_nowait()

    def accept(self, packet):
        self._verdicts.put('accept')

    def drop(self, packet):
        self._verdicts.put('drop')

    def refuse(self, packet):
        self._verdicts.put('refuse')

    def sendmsg(self, parts, ancillary, flags, target):
        self.answers.put((b''.join(parts), socket.inet_ntoa(ancillary[0][2][4:8]), target[0]))


@pytest.fixture
def router(monkeypatch):
    with ExitStack() as stack:
        made = Router(stack)
        monkeypatch.setattr(network, 'DNS_PORT', made.address[1])
        relay = made.relay = network._Relay(made, made, {SHOWN: '127.0.0.1'})
        started = queue.SimpleQueue()

        async def serve():
            started.put(asyncio.current_task())
            with suppress(asyncio.CancelledError):
                await relay.run()
            for sock, watcher in relay._flows.values():  # the product's relay ends with its process
                watcher.close()
                sock.close()

        with ThreadPoolExecutor(1) as thread:
            served = thread.submit(asyncio.run, serve())
            task = started.get(timeout=PATIENCE_S)
            yield made
            task.get_loop().call_soon_threadsafe(task.cancel)
            served.result()


def rest_of(sock):
    return b''.join(iter(lambda: sock.recv(100), b''))


def test_each_direction_of_a_connection_is_carried_to_its_own_end(router):
    client, served = router.connection()
    client.sendall(b'question')
    client.shutdown(socket.SHUT_WR)
    assert rest_of(served) == b'question'
    served.sendall(b'answer')
    served.shutdown(socket.SHUT_WR)
    assert rest_of(client) == b'answer'


@pytest.mark.parametrize('broken', [0, 1], ids=['client', 'server'])
def test_a_reset_of_one_side_is_no_orderly_end_for_the_other(router, broken):
    ends = router.connection()
    ends[broken].sendall(b'.')
    assert ends[1 - broken].recv(1) == b'.'
    ends[broken].setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
    ends[broken].close()
    with pytest.raises(ConnectionResetError):
        ends[1 - broken].recv(1)


def test_a_connection_for_which_nothing_was_dialled_is_reset(router):
    client = router.socket()

    def talk():
        client.connect(router.address)
        client.recv(1)

    with pytest.raises(ConnectionResetError):
        talk()


def test_a_closed_port_is_refused_and_a_repeated_packet_is_dropped_while_it_is_dialled(router):
    client = router.socket()
    assert router.verdicts(client, packets=2) == ['drop', 'refuse']
    assert router.verdicts(client) == ['refuse']


def test_an_open_port_of_the_machines_localhost_is_refused(router):
    router.server.listen()
    assert router.verdicts(router.socket(), server=router.server.getsockname()) == ['refuse']


def test_an_answer_comes_from_the_address_that_the_client_has_asked(router):
    server = router.socket(router.server.getsockname(), socket.SOCK_DGRAM)
    client = router.socket(kind=socket.SOCK_DGRAM)
    client.sendto(b'question', router.address)
    question, flow = server.recvfrom(100)
    assert question == b'question'
    server.sendto(b'answer', flow)
    header = struct.pack('>HHHH', router.address[1], client.getsockname()[1], 14, 0)
    assert router.answers.get(timeout=PATIENCE_S) == (header + b'answer', SHOWN, '127.0.0.1')


def test_a_client_keeps_its_flow_until_that_is_the_least_recently_used_of_too_many(router, monkeypatch):
    monkeypatch.setattr(network, 'FLOWS_MAX', 2)
    server = router.socket(router.server.getsockname(), socket.SOCK_DGRAM)
    first, second, third = (router.socket(kind=socket.SOCK_DGRAM) for _ in range(3))

    def flow_of(client):
        client.sendto(b'.', router.address)
        return server.recvfrom(1)[1]

    kept = flow_of(first)
    assert flow_of(second) != kept == flow_of(first)
    flow_of(third)
    assert flow_of(first) == kept
    assert {client for client, _ in router.relay._flows} == {first.getsockname(), third.getsockname()}
