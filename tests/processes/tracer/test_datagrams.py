"""Where a traced pod's datagrams go, which ones it gets, and whom it sees as their senders."""

import ctypes
import select
import socket
import struct
from socket import AF_INET, AF_INET6, IPPROTO_IP, IPPROTO_IPV6, SOCK_DGRAM, SOL_SOCKET

import pytest

from kcore.ip import IPV4
from knode.node.linux import sockaddr
from knode.node.linux.permits import EGRESS, INGRESS
from knode.runtime.tracer.sockets.messages import MUSL_NETLINK_BYTES
from knode.runtime.tracer.sockets.seals import SO_DETACH_FILTER
from tests.support.tracer.networked import GATEWAY, NEIGHBOUR, NODE, OUTER, POD, REAL_LOCALHOST, STRANGER, real, udp
from tests.support.tracer.running import outcome

pytestmark = pytest.mark.needs('root', 'userns')

LIBC = ctypes.CDLL(None)
SO_LOCK_FILTER = 44
MMSGHDR = struct.Struct('=QI4xQQ24xI4x')
"""The name, its size, the buffers, their number, and the bytes that were carried."""


def by_sendto(sock, data, to):
    return sock.sendto(data, to)


def by_sendmsg(sock, data, to):
    return sock.sendmsg([data], [], 0, to)


def by_connect(sock, data, to):
    sock.connect(to)
    return sock.sendmsg([data])


WAYS = by_sendto, by_sendmsg, by_connect


def unbound(family=AF_INET):
    return socket.socket(family, SOCK_DGRAM)


def exchange(sock, to, server, send=by_sendto):
    """Send a question, and get its answer from `to`. Returns the sender that the server has seen."""
    assert send(sock, b'question', to) == len(b'question')
    data, sender = server.recvfrom(99)
    assert data == b'question'
    server.sendto(b'answer', sender)
    data, _, _, answerer = sock.recvmsg(99)
    assert (data, answerer[:2]) == (b'answer', to)
    return sender[:2]


def test_another_pod_gets_datagrams_from_the_pods_address_and_answers_from_its_own(networked):
    def run(machine):
        server = machine.udp(real(NEIGHBOUR), 9000)
        return [exchange(unbound(), (NEIGHBOUR, 9000), server, send)[0] for send in WAYS]

    assert networked(run) == [real(POD)] * 3


@pytest.mark.parametrize(
    ('listening', 'dialled'), [('127.0.0.1', '127.0.0.1'), ('0.0.0.0', '127.0.0.1'), ('0.0.0.0', POD), ('::1', '::1')]
)
def test_a_server_in_the_pod_sees_its_client_at_the_address_that_was_dialled(networked, listening, dialled):
    def run(_):
        server = udp(listening, 53)
        return [exchange(unbound(server.family), (dialled, 53), server, send)[0] for send in WAYS]

    assert networked(run) == [dialled] * 3


def test_a_program_of_the_machine_appears_as_the_gateway_and_gets_its_answer(networked):
    def run(machine):
        sock = machine.udp('127.0.0.1', 7000)
        server = udp('0.0.0.0', 9000)
        return [exchange(sock, (real(POD), 9000), server) for _ in range(2)]

    assert networked(run) == [(GATEWAY, 7000)] * 2


@pytest.mark.parametrize(
    ('network', 'shown'),
    [({}, GATEWAY), ({'address': real(POD), 'ranges': ()}, NODE)],
    ids=['private addresses', 'loopback addresses'],
)
def test_a_nodes_loopback_address_is_shown_only_to_a_pod_that_has_one_itself(networked, network, shown):
    def run(machine):
        server = udp('0.0.0.0', 9000)
        return [exchange(machine.udp(host), (real(POD), 9000), server)[0] for host in (NODE, '127.0.0.5')]

    assert networked(run, **network) == [shown, GATEWAY]


def test_localhost_gets_no_datagram_of_the_machine_even_from_the_pods_real_addresses(networked):
    def run(machine):
        first = []
        for asked in (9000, 0):
            server = udp('127.0.0.1', asked)
            _, port = server.getsockname()
            for source in (real(STRANGER), real(POD), REAL_LOCALHOST):
                machine.udp(source).sendto(b'foreign', (REAL_LOCALHOST, port))
            assert outcome(server.bind, ('127.0.0.1', 9001)) == 'EINVAL'
            machine.udp(real(POD)).sendto(b'foreign', (REAL_LOCALHOST, port))
            unbound().sendto(b'own', ('127.0.0.1', port))
            first.append(server.recv(9))
        return first

    assert networked(run) == [b'own', b'own']


def test_no_program_of_the_machine_passes_as_localhost_at_the_pods_address(networked):
    def run(machine):
        server = udp('0.0.0.0', 9000)
        machine.udp(REAL_LOCALHOST).sendto(b'forged', (real(POD), 9000))
        machine.udp(real(NEIGHBOUR), 7000).sendto(b'honest', (real(POD), 9000))
        return server.recvfrom(9)

    assert networked(run) == (b'honest', (NEIGHBOUR, 7000))


def test_the_pods_on_a_nodes_network_share_its_localhost_and_others_do_not(networked):
    def run(machine):
        server = udp('127.0.0.1', 9000)
        machine.udp(real(STRANGER)).sendto(b'', (REAL_LOCALHOST, 9000))
        machine.udp(real(POD)).sendto(b'shared', (REAL_LOCALHOST, 9000))
        of_other_pod = machine.udp(REAL_LOCALHOST, 9001)
        of_other_pod.setsockopt(IPPROTO_IP, socket.IP_RECVOPTS, 1)
        unbound().sendto(b'plain', ('127.0.0.1', 9001))
        return server.recvfrom(9)[0], of_other_pod.recvmsg(9, 99)[:2]

    assert networked(run, is_node=True) == (b'shared', (b'plain', []))


def test_the_secret_for_localhost_is_sent_to_no_other_host(networked):
    def run(machine):
        other = machine.udp(real(NEIGHBOUR), 9000)
        other.setsockopt(IPPROTO_IP, socket.IP_RECVOPTS, 1)
        own = udp('127.0.0.1', 9000)
        sock = udp('0.0.0.0')
        exchange(sock, ('127.0.0.1', 9000), own, by_connect)
        for send in WAYS:
            send(sock, b'plain', (NEIGHBOUR, 9000))
        return [other.recvmsg(9, 99)[:2] for _ in WAYS]

    assert networked(run) == [(b'plain', [])] * 3


def test_a_socket_that_cannot_be_guarded_is_not_bound_and_a_failed_bind_leaves_no_guard(networked):
    def run(_):
        locked = unbound()
        locked.setsockopt(SOL_SOCKET, SO_LOCK_FILTER, 1)
        assert outcome(locked.bind, ('127.0.0.1', 9000)) == 'EPERM'
        with udp('127.0.0.1', 9000):
            late = unbound()
            assert outcome(late.bind, ('127.0.0.1', 9000)) == 'EADDRINUSE'
        assert outcome(late.setsockopt, SOL_SOCKET, SO_DETACH_FILTER, 0) == 'ENOENT'
        late.bind(('127.0.0.1', 9000))
        return exchange(unbound(), ('127.0.0.1', 9000), late)[0]

    assert networked(run) == '127.0.0.1'


def test_a_socket_works_on_after_its_connection_is_dissolved_and_stays_guarded(networked):
    def run(machine):
        server = udp('127.0.0.1', 9000)
        for port in (0, 9001):
            sock = udp('127.0.0.1', port)
            exchange(sock, ('127.0.0.1', 9000), server, by_connect)
            assert LIBC.connect(sock.fileno(), bytes(16), 16) == 0
            assert outcome(sock.getpeername) == 'ENOTCONN'
            machine.udp(real(POD)).sendto(b'foreign', (REAL_LOCALHOST, 9001))
            seen = exchange(sock, ('127.0.0.1', 9000), server)
        return seen

    assert networked(run) == ('127.0.0.1', 9001)


def test_a_host_outside_the_cluster_gets_datagrams_from_the_machines_outer_address(networked):
    def run(machine):
        server = machine.udp(OUTER, 9000)
        relayed = [exchange(udp('0.0.0.0'), (OUTER, 9000), server, send)[0] for send in (by_sendto, by_sendmsg)]
        sock = unbound()
        first = exchange(sock, (OUTER, 9000), server, by_connect)
        assert exchange(sock, (OUTER, 9000), server) == first
        return [*relayed, first[0]]

    assert networked(run) == [OUTER] * 3


def test_a_program_on_all_addresses_of_the_machine_does_not_take_the_pod_for_a_local_client(networked):
    def run(machine):
        servers = {9000: machine.udp('0.0.0.0', 9000), 9001: machine.udp(NODE, 9001)}
        return [exchange(unbound(), (NODE, port), server)[0] for port, server in servers.items()]

    assert networked(run) == [OUTER, real(POD)]


def test_a_name_server_of_the_machine_is_reached_only_at_its_stand_in_and_the_port_of_dns(networked):
    def run(machine):
        exchange(unbound(), ('192.0.2.53', 53), machine.udp('127.0.0.53', 53))
        return [outcome(unbound().sendto, b'', to) for to in (('192.0.2.53', 54), ('192.0.2.54', 53))]

    assert networked(run, name_servers={'192.0.2.53': '127.0.0.53'}, offline=True) == ['ENETUNREACH'] * 2


def test_an_isolated_pod_gets_only_the_permitted_datagrams_and_the_answers_to_its_own(networked):
    def run(machine):
        machine.permit(INGRESS, NEIGHBOUR, port=9000)
        server = udp('0.0.0.0', 9000)
        stranger = machine.udp(real(STRANGER), 7000)
        for denied in (b'denied', b''):
            stranger.sendto(denied, (real(POD), 9000))
        machine.udp(real(NEIGHBOUR), 7000).sendto(b'', (real(POD), 9000))
        first = server.recvfrom(9)
        for send in WAYS:
            exchange(unbound(), (STRANGER, 7000), stranger, send)
        return first

    assert networked(run) == (b'', (NEIGHBOUR, 7000))


def test_a_socket_that_was_connected_while_a_policy_denied_it_gets_through_once_that_allows_it(networked):
    def run(machine):
        machine.permit(EGRESS)
        servers = {
            (NEIGHBOUR, 9000): machine.udp(real(NEIGHBOUR), 9000),
            (OUTER, 9001): machine.udp(OUTER, 9001),
            (NODE, 9002): machine.udp('0.0.0.0', 9002),
        }
        socks = {to: unbound() for to in servers}
        for to, sock in socks.items():
            sock.connect(to)
        machine.permit(EGRESS, NEIGHBOUR, OUTER, NODE)
        return [exchange(socks[to], to, servers[to], lambda sock, data, _: sock.send(data))[0] for to in servers]

    assert networked(run) == [real(POD), OUTER, OUTER]


class Batch:
    """An array of struct mmsghdr, each with a name and one buffer."""

    def __init__(self, *messages):
        self.names = [ctypes.create_string_buffer(sockaddr.encode(IPV4, to), 16) for _, to in messages]
        self.buffers = [ctypes.create_string_buffer(data, len(data)) for data, _ in messages]
        self._vectors = [(ctypes.c_uint64 * 2)(ctypes.addressof(data), len(data)) for data in self.buffers]
        pairs = zip(map(ctypes.addressof, self.names), map(ctypes.addressof, self._vectors), strict=True)
        self.array = ctypes.create_string_buffer(b''.join(MMSGHDR.pack(name, 16, at, 1, 0) for name, at in pairs))

    def carried(self):
        return [header[-1] for header in MMSGHDR.iter_unpack(self.array.raw[:-1])]


def test_sendmmsg_sends_its_first_message_and_reports_the_size(networked):
    def run(machine):
        server = machine.udp(real(NEIGHBOUR), 9000)
        sock = unbound()
        results = []
        for first, count in ((b'none', 0), (bytes(70_000), 2), (b'', 2), (b'first', 2)):
            batch = Batch((first, (NEIGHBOUR, 9000)), (b'second', (NEIGHBOUR, 9000)))
            results.append(LIBC.sendmmsg(sock.fileno(), batch.array, count, 0))
        return results, batch.carried(), [server.recv(9), server.recv(9)]

    assert networked(run) == ([0, -1, 1, 1], [5, 0], [b'', b'first'])


def test_a_receive_that_fails_or_has_no_room_for_the_sender_is_left_as_it_is(networked):
    def run(machine):
        machine.permit(INGRESS, NEIGHBOUR)
        server = udp('0.0.0.0', 9000)
        server.setblocking(False)
        name = ctypes.create_string_buffer(sockaddr.encode(IPV4, (real(STRANGER), 7000)), 16)
        failed = LIBC.recvfrom(server.fileno(), None, 0, 0, name, ctypes.byref(ctypes.c_int(16)))
        machine.udp(real(NEIGHBOUR)).sendto(b'hello', (real(POD), 9000))
        select.select([server], [], [])
        return failed, sockaddr.decode(IPV4, name.raw), server.recv(MUSL_NETLINK_BYTES, socket.MSG_DONTWAIT)

    assert networked(run) == (-1, (real(STRANGER), 7000), b'hello')


def test_recvmmsg_names_the_sender_of_each_message(networked):
    def run(machine):
        server = udp('0.0.0.0', 9000)
        server.setblocking(True)
        for sender in (NEIGHBOUR, STRANGER):
            machine.udp(real(sender), 7000).sendto(b'hello', (real(POD), 9000))
        batch = Batch(*[(bytes(5), ('0.0.0.0', 0))] * 2)
        counts = [LIBC.recvmmsg(server.fileno(), batch.array, count, 0, None) for count in (0, 2)]
        return counts, [sockaddr.decode(IPV4, name.raw) for name in batch.names]

    assert networked(run) == ([0, 2], [(NEIGHBOUR, 7000), (STRANGER, 7000)])


def test_the_hop_limit_and_the_traffic_class_of_ipv6_reach_the_socket_that_asks_for_them(networked):
    fields = [
        (IPPROTO_IPV6, socket.IPV6_HOPLIMIT, struct.pack('i', 7)),
        (IPPROTO_IPV6, socket.IPV6_TCLASS, struct.pack('i', 32)),
    ]

    def run(_):
        asking = udp('::1', 9000)
        other = udp('::1', 9001)
        for option in (socket.IPV6_RECVHOPLIMIT, socket.IPV6_RECVTCLASS):
            asking.setsockopt(IPPROTO_IPV6, option, 1)
        for port in (9000, 9001):
            unbound(AF_INET6).sendmsg([b'x'], fields, 0, ('::1', port))
        return [sorted(sock.recvmsg(9, 99)[1]) for sock in (asking, other)]

    assert networked(run) == [fields, []]


def test_a_ping_is_answered_from_the_address_that_was_asked_also_in_an_isolated_pod(networked):
    def run(machine):
        machine.permit(INGRESS)
        answerers = []
        for send in WAYS:
            sock = socket.socket(AF_INET, SOCK_DGRAM, socket.IPPROTO_ICMP)
            send(sock, b'\x08' + bytes(7), (NEIGHBOUR, 0))
            answerers.append(sock.recvfrom(99)[1][0])
        return answerers

    assert networked(run) == [NEIGHBOUR] * 3
