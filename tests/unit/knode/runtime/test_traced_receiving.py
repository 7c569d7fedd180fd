"""What the tracer lets a pod accept, receive and send. The tests play the stopped thread and the kernel."""

import errno
import os
import socket
from types import SimpleNamespace
from unittest import mock

import pytest

from kcore.ip import IPV4
from kcore.tracing.answers import PROCEED, RESTART_CALL, InjectedCall
from knode.network.netns.owners import TCP_LISTEN
from knode.node.linux import loopback, sockaddr
from knode.runtime.tracer.sockets import control, inet, localhost, seals
from knode.runtime.tracer.sockets.known import INT, Socket
from knode.runtime.tracer.sockets.messages import Messages

pytestmark = pytest.mark.needs('linux')

POD = '127.64.1.2'
STRANGER = '127.64.1.9'
LOCALHOST = loopback.localhosts(POD)['127.0.0.1']
SERVER = LOCALHOST, 8080
VIEW = SimpleNamespace(
    address=POD, real=POD, gateway='127.0.0.1', localhosts=loopback.localhosts(POD), is_node=False, peer=lambda at: at
)
TCP_ESTABLISHED = 1
OURS = TCP_ESTABLISHED, os.geteuid()
THEIRS = TCP_ESTABLISHED, os.geteuid() + 1
FD = 3
ACCEPTED = 4


class Thread:
    """A thread that is stopped at a call."""

    def __init__(self):
        self.memory = bytearray(8)
        self.arguments = ()

    def integer(self, index):
        return self.arguments[index]

    def descriptor(self, fd):
        return b'socket:[%d]' % fd

    def put(self, data):
        self.memory += data
        return len(self.memory) - len(data)

    def read(self, pointer, size):
        return bytes(self.memory[pointer : pointer + size])

    def write(self, pointer, data):
        self.memory[pointer : pointer + len(data)] = data

    def put_peer(self, host):
        """The two arguments in which the kernel has reported a peer."""
        name = sockaddr.encode(IPV4, (host, 40_000))
        return self.put(name), self.put(INT.pack(len(name)))


@pytest.fixture
def bound(monkeypatch):
    """Gives the handlers of a pod without NetworkPolicies, whose socket is of this kind and at this address."""

    def make(kind, address):
        sock = Socket(IPV4, kind)
        sock.bound = address, 8080
        monkeypatch.setattr(inet, 'recognise', lambda thread: sock)
        return inet.Connections(VIEW, SimpleNamespace(restricts_clients=lambda: False))

    return make


def outcome(handler, result):
    """What a handler returns if the thread's own call gives `result`, and the calls that it has injected."""
    assert next(handler) is PROCEED
    injected = []
    try:
        while True:
            injected.append(handler.send(0 if injected else result))
    except StopIteration as end:
        return end.value, [(call.number, call.arguments[0]) for call in injected]


def calls(fd, *names):
    return [(InjectedCall(name).number, fd) for name in names]


@pytest.mark.parametrize(
    ('listener', 'client', 'its_socket', 'is_admitted'),
    [
        (LOCALHOST, LOCALHOST, OURS, True),
        (LOCALHOST, POD, OURS, True),
        (LOCALHOST, LOCALHOST, THEIRS, False),
        (LOCALHOST, STRANGER, OURS, False),
        (POD, LOCALHOST, OURS, True),
        (POD, LOCALHOST, THEIRS, False),
        (POD, STRANGER, THEIRS, True),
    ],
)
def test_a_connection_to_or_from_localhost_is_reset_unless_it_is_the_pods_own(
    bound, monkeypatch, *, listener, client, its_socket, is_admitted
):
    monkeypatch.setattr(localhost, 'socket_of', lambda *ends: its_socket)
    thread = Thread()
    thread.arguments = FD, *thread.put_peer(client)
    expected = (ACCEPTED, []) if is_admitted else (RESTART_CALL, calls(ACCEPTED, 'setsockopt', 'close'))
    assert outcome(bound(socket.SOCK_STREAM, listener).accept(thread), ACCEPTED) == expected


@pytest.mark.parametrize('closed', [None, (TCP_LISTEN, os.geteuid())], ids=['no socket', 'a listener in its place'])
@pytest.mark.parametrize(
    ('dialled', 'clients', 'admitted'),
    [
        (0, ['closed'], [False]),
        (2, ['closed'] * 3, [True, True, False]),
        (1, [OURS, 'closed'], [True, False]),
        (1, [THEIRS, 'closed'], [False, True]),
        (0, [OURS, 'closed'], [True, False]),
    ],
)
def test_a_client_that_has_closed_is_admitted_only_while_a_connection_of_the_pod_waits(
    monkeypatch, closed, dialled, clients, admitted
):
    found = iter(closed if client == 'closed' else client for client in clients)
    monkeypatch.setattr(localhost, 'socket_of', lambda *ends: next(found))
    guard = localhost.LocalhostGuard(VIEW)
    guard.note_listening(SERVER)
    for _ in range(dialled):
        guard.note_dialled(LOCALHOST, SERVER)
    assert [guard.admits((LOCALHOST, 40_000), SERVER) for _ in clients] == admitted


@pytest.mark.parametrize(
    ('sender', 'flags', 'expected'),
    [
        (LOCALHOST, 0, (5, [])),
        (LOCALHOST, socket.MSG_PEEK, (5, [])),
        (STRANGER, 0, (RESTART_CALL, [])),
        (STRANGER, socket.MSG_DONTWAIT, (RESTART_CALL, [])),
        (STRANGER, socket.MSG_PEEK, (RESTART_CALL, calls(FD, 'recvfrom'))),
    ],
)
def test_a_strangers_datagram_is_dropped_without_the_one_behind_it(bound, sender, flags, expected):
    thread = Thread()
    thread.arguments = FD, thread.put(bytes(9)), 9, flags, *thread.put_peer(sender)
    assert outcome(Messages(bound(socket.SOCK_DGRAM, LOCALHOST)).recvfrom(thread), 5) == expected


def test_a_kernel_that_cannot_name_a_clients_user_admits_by_the_address_alone(monkeypatch):
    monkeypatch.setattr(localhost, 'socket_of', mock.Mock(side_effect=OSError(errno.EPROTONOSUPPORT, '')))
    guard = localhost.LocalhostGuard(VIEW)
    assert [guard.admits((client, 40_000), SERVER) for client in (POD, STRANGER)] == [True, False]


@pytest.mark.parametrize(
    ('error', 'is_sealed'), [(errno.EMSGSIZE, True), (errno.EINVAL, False)], ids=['Linux', 'gVisor']
)
def test_datagrams_are_sealed_only_where_the_kernel_has_ip_options(monkeypatch, error, is_sealed):
    monkeypatch.setattr(socket.socket, 'sendmsg', mock.Mock(side_effect=OSError(error, '')))
    assert bool(seals.Seals(VIEW).of(SERVER)) == is_sealed


def test_each_endpoint_of_the_pod_keeps_a_seal_of_its_own():
    made = seals.Seals(VIEW)
    assert made.of(SERVER) == made.of(SERVER) != made.of((LOCALHOST, 8081))
    assert made.of((STRANGER, 8080)) == b''


ADDED = control.Control(socket.IPPROTO_IP, socket.IP_RETOPTS, b'12345678')
HEAD_BYTES = 16
ROOM = control.BYTES_MAX - HEAD_BYTES - len(ADDED.data)


def extended(size):
    """The control messages that a thread has given in `size` bytes, and those that it sends when one is added."""
    thread = Thread()
    given = [control.Control(socket.SOL_SOCKET, 1, bytes(size - HEAD_BYTES))] if size else []
    header = control.END.pack(thread.put(control.pack(given, size)[0]), size, 0)
    address, size, _ = control.END.unpack(control.extended(thread, header, ADDED))
    return given, [*control.unpack(thread.read(address, size))]


@pytest.mark.parametrize('size', [0, 24, ROOM])
def test_a_control_message_is_added_behind_those_of_the_thread(size):
    given, sent = extended(size)
    assert sent == [*given, ADDED]


@pytest.mark.parametrize('size', [ROOM + 1, control.BYTES_MAX, control.BYTES_MAX + 1])
def test_a_send_fails_rather_than_lose_a_control_message(size):
    with pytest.raises(OSError, match=os.strerror(errno.ENOBUFS)):
        extended(size)
