"""A traced pod sees its own two network interfaces, and nothing of the machine's."""

import ctypes
import fcntl
import socket
import struct
from socket import AF_NETLINK, MSG_DONTWAIT, MSG_PEEK, MSG_TRUNC, SOCK_RAW

import pytest

from knode.runtime.tracer.sockets import interfaces, messages
from knode.runtime.tracer.sockets.interfaces import IFREQ
from tests.support.tracer.networked import OUTER, POD
from tests.support.tracer.running import outcome

pytestmark = pytest.mark.needs('root', 'userns')

IFCONF = struct.Struct('=i4xQ')
RTM_GETADDR = 22
RTM_GETRULE = 34
NLMSG_DONE = 3
NLM_F_DUMP_REQUEST = 0x301
NETLINK_KOBJECT_UEVENT = 15


def name_and_address(ifreq):
    name, value = IFREQ.unpack(ifreq)
    return name.rstrip(b'\0').decode(), socket.inet_ntoa(value[4:8])


def listing(kind):
    """A routing socket that has asked for all entries of a kind for IPv4."""
    sock = socket.socket(AF_NETLINK, SOCK_RAW)
    sock.send(struct.pack('=IHH8xB11x', 28, kind, NLM_F_DUMP_REQUEST, socket.AF_INET))
    return sock


def test_the_list_of_interfaces_has_as_many_whole_entries_as_fit(networked):
    def listed(capacity):
        buffer = ctypes.create_string_buffer(capacity)
        request = IFCONF.pack(capacity, ctypes.addressof(buffer) if capacity else 0)
        size, _ = IFCONF.unpack(fcntl.ioctl(socket.socket(), interfaces.SIOCGIFCONF, request))
        return size, [name_and_address(buffer[at : at + IFREQ.size]) for at in range(0, min(size, capacity), 40)]

    lo = 'lo', '127.0.0.1'
    found = networked(lambda _: [listed(capacity) for capacity in (0, 79, 400)])
    assert found == [(80, []), (40, [lo]), (80, [lo, ('eth0', POD)])]


def test_only_the_pods_interfaces_can_be_asked_about_or_bound_to(networked):
    def address_of(sock, name):
        return name_and_address(fcntl.ioctl(sock, interfaces.SIOCGIFADDR, IFREQ.pack(name, b'')))[1]

    def run(_):
        with socket.socket() as sock:
            names = b'lo', b'eth0', b'lo:outer', b''
            addresses = [outcome(address_of, sock, name) for name in names]
            bindings = [outcome(sock.setsockopt, socket.SOL_SOCKET, socket.SO_BINDTODEVICE, name) for name in names]
        return socket.if_nameindex(), addresses, bindings

    listed, addresses, bindings = networked(run)
    assert listed == [(1, 'lo'), (2, 'eth0')]
    assert addresses == ['127.0.0.1', POD, 'ENODEV', 'ENODEV']
    assert bindings == [None, None, 'ENODEV', None]


def test_netlink_lists_the_pods_address_in_place_of_the_machines_however_it_is_read(networked):
    def with_a_buffer_of_the_announced_size(sock):
        size, *_ = sock.recvmsg_into([bytearray(1)], 0, MSG_PEEK | MSG_TRUNC)
        return sock.recvmsg(size)[0]

    def run(_):
        return [
            listing(RTM_GETADDR).recvfrom(4096)[0],
            listing(RTM_GETADDR).recvmsg(4096)[0],
            listing(RTM_GETADDR).recv(messages.MUSL_NETLINK_BYTES, MSG_DONTWAIT),
            with_a_buffer_of_the_announced_size(listing(RTM_GETADDR)),
        ]

    for datagram in networked(run):
        assert socket.inet_aton(POD) in datagram
        assert socket.inet_aton(OUTER) not in datagram


def test_a_peek_at_netlink_announces_room_for_growth_only_if_the_datagram_does_not_fit(networked):
    def run(_):
        sock = listing(RTM_GETADDR)

        def peek(capacity):
            return sock.recvmsg_into([bytearray(capacity)], 0, MSG_PEEK | MSG_TRUNC)[0]

        size = peek(4096)
        return peek(size) - size, peek(size - 1) - size, sock.recvmsg_into([bytearray(1)], 0, MSG_TRUNC)[0] - size

    assert networked(run) == (0, messages.GROWTH_BYTES, 0)


def test_a_listing_of_which_the_pod_may_see_nothing_has_only_its_end(networked):
    def run(_):
        sock = listing(RTM_GETRULE)
        kind = struct.unpack_from('=4xH', sock.recvfrom(4096)[0])[0]
        sock.setblocking(False)
        return kind, outcome(sock.recvfrom, 4096), outcome(sock.recvfrom, 4096, MSG_PEEK)

    assert networked(run) == (NLMSG_DONE, 'EAGAIN', 'EAGAIN')


def test_a_routing_socket_joins_no_group_of_the_machine_and_other_netlink_sockets_do(networked):
    def groups_after_joining(protocol):
        sock = socket.socket(AF_NETLINK, SOCK_RAW, protocol)
        sock.bind((0, 1))
        sock.setsockopt(messages.SOL_NETLINK, messages.NETLINK_ADD_MEMBERSHIP, 2)
        return sock.getsockname()[1]

    def run(_):
        sock = socket.socket(AF_NETLINK, SOCK_RAW)
        strict = outcome(sock.setsockopt, messages.SOL_NETLINK, messages.NETLINK_GET_STRICT_CHK, 1)
        return groups_after_joining(socket.NETLINK_ROUTE), groups_after_joining(NETLINK_KOBJECT_UEVENT), strict

    assert networked(run) == (0, 0b11, 'ENOPROTOOPT')


def test_no_socket_shows_the_machines_packets_or_its_sockets(networked):
    def run(_):
        diagnosis = socket.socket(AF_NETLINK, SOCK_RAW, messages.NETLINK_SOCK_DIAG)
        return outcome(socket.socket, socket.AF_PACKET, SOCK_RAW), outcome(diagnosis.send, bytes(16))

    assert networked(run) == ('EPERM', 'ECONNREFUSED')
