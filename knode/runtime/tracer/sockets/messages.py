"""The handlers of the system calls that send and receive with an IP address, or ask about network interfaces."""

import errno
import socket
import struct
from functools import partial
from typing import NamedTuple

from kcore.tracing.answers import PROCEED, RESTART_CALL, Answer, InjectedCall
from kcore.tracing.system import failure
from knode.node.linux import sockaddr
from knode.node.linux.loopback import Endpoint
from knode.runtime.tracer.sockets import control, ipv6_headers, seals
from knode.runtime.tracer.sockets.addresses import localhost_for
from knode.runtime.tracer.sockets.inet import Connections, rewrite_address
from knode.runtime.tracer.sockets.interfaces import IFREQ, SIOCGIFCONF, Interfaces
from knode.runtime.tracer.sockets.known import (
    INT,
    ROUTING,
    Calls,
    Recent,
    Socket,
    WhileOpen,
    read_address,
    read_int,
    real_name,
)
from knode.runtime.tracer.threads import PodThread

MUSL_NETLINK_BYTES = 8_192
"""musl reads netlink without an address, always into a buffer of this size. Source: its src/network/netlink.c."""
GROWTH_BYTES = 256
"""The most by which a netlink datagram grows when it is rewritten."""
MESSAGES_MAX = 1_024
"""UIO_MAXIOV, the most messages that one recvmmsg receives."""
AF_PACKET = 17
IFNAMSIZ = 16
SO_BINDTODEVICE = 25
SOL_NETLINK = 270
NETLINK_USERSOCK = 2
NETLINK_SOCK_DIAG = 4
NETLINK_ADD_MEMBERSHIP = 1
NETLINK_GET_STRICT_CHK = 12
_MSGHDR = struct.Struct('=Qi4xQ32s')
"""struct msghdr: the name, its size, the buffers, and the rest."""
_MMSGHDR = struct.Struct('=Qi52x')
_IOVEC = struct.Struct('=QQ')
_IFCONF = struct.Struct('=i4xQ')


class _Receiver(NamedTuple):
    """The real socket address of a message in the thread's memory, and the seal that it needs there."""

    pointer: int
    size: int
    seal: control.Control | None = None


class Messages:
    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._view = connections.view
        self.interfaces = Interfaces(self._view.address, self._view.gateway)
        self._wanted_headers = WhileOpen[bytes, ipv6_headers.Wanted]()
        self._localhosts = Recent[Endpoint, str]()
        """The address of localhost that each of the pod's UDP sockets has last sent to; empty after another host."""

    def _receiver(self, thread: PodThread, pointer: int, size: int, flags: int) -> Calls[_Receiver]:
        """Where a message really goes that is sent to a socket address. Raises OSError."""
        found = read_address(thread, pointer, size)
        if found is None:
            return _Receiver(pointer, size)
        family, dialled = found
        connections = self._connections
        sock = yield from connections.socket_of(thread)
        if sock.kind == socket.SOCK_STREAM:
            if flags & socket.MSG_FASTOPEN:  # as a kernel without it answers; programs then call connect
                raise failure(errno.EOPNOTSUPP)
            return _Receiver(pointer, size)
        real = connections.destination(sock, dialled)
        if sock.real is None and sock.has_ports:
            yield from connections.bind_implicitly(thread, sock)
            sock.real = yield from real_name(thread, 'getsockname')
        if real is None:
            is_direct = dialled == sock.dialled and sock.real is not None and sock.real[0] != self._view.real
            real = dialled if is_direct else connections.relays.to(sock.kind, dialled)
        if sock.real is not None:
            self._localhosts.store(sock.real, localhost_for(dialled[0]))
            sock.note_sender(real, dialled)
        data = sockaddr.encode(family, real)
        seal = connections.seals.of(real) if sock.kind == socket.SOCK_DGRAM else b''
        return _Receiver(thread.put(data), len(data), seals.as_control(seal) if seal or sock.is_sealed else None)

    def _sender(self, sock: Socket, real: Endpoint) -> Endpoint:
        """The endpoint that a socket sees for the real sender of a datagram."""
        shown = sock.senders.get(real) if sock.senders else None
        if shown is None:
            host, port = self._view.peer(real)
            shown = self._localhosts.get(real) or host, port
            if shown[0] != host or host == self._view.gateway:
                sock.note_receiver(shown, real)
        sock.note_heard(shown)
        return shown

    def sendto(self, thread: PodThread) -> Calls[int]:
        fd, buffer, length, flags, *_ = thread.arguments
        pointer, size, seal = yield from self._receiver(thread, thread.arguments[4], thread.integer(5), flags)
        if seal is None:
            return (yield InjectedCall('sendto', fd, buffer, length, flags, pointer, size))
        buffers = thread.put(_IOVEC.pack(buffer, length))
        header = _MSGHDR.pack(pointer, size, buffers, (1).to_bytes(8, 'little'))
        return (yield InjectedCall('sendmsg', fd, thread.put(control.extended(thread, header, seal)), flags))

    def sendmsg(self, thread: PodThread) -> Answer:
        return self._send_message(thread, thread.integer(2)) if _has_name(thread) else PROCEED

    def _send_message(self, thread: PodThread, flags: int) -> Calls[int]:
        pointer, size, *rest = _MSGHDR.unpack(thread.read(thread.arguments[1], _MSGHDR.size))
        receiver = yield from self._receiver(thread, pointer, size, flags)
        header = _MSGHDR.pack(receiver.pointer, receiver.size, *rest)
        if ipv6_headers.is_ipv6(thread, pointer, size):
            header = control.translated(thread, header, ipv6_headers.as_ipv4)
        if receiver.seal:
            header = control.extended(thread, header, receiver.seal)
        return (yield InjectedCall('sendmsg', thread.integer(0), thread.put(header), flags))

    def sendmmsg(self, thread: PodThread) -> Calls[int]:
        """Send only the first message of a sendmmsg. The call may do so, and its caller then sends the others again."""
        result = yield from self._send_message(thread, thread.integer(3))
        if result < 0:
            return result
        thread.write(thread.arguments[1] + _MSGHDR.size, INT.pack(result))
        return 1

    def recvfrom(self, thread: PodThread) -> Calls[int]:
        sock = yield from self._connections.socket_of(thread)
        _, buffer, capacity, flags, name, size_pointer = thread.arguments
        if sock.kind == ROUTING:
            return (yield from self._receive_routing(thread, buffer, capacity, flags))
        return (yield from self._receive(thread, sock, name, read_int(thread, size_pointer) if name else 0, flags))

    def recvmsg(self, thread: PodThread) -> Answer:
        return self._receive_message(thread) if _has_name(thread) else PROCEED

    def _receive_message(self, thread: PodThread) -> Calls[int]:
        sock = yield from self._connections.socket_of(thread)
        name, size, buffers, _ = _MSGHDR.unpack(thread.read(thread.arguments[1], _MSGHDR.size))
        if sock.kind == ROUTING and buffers:
            buffer, capacity = _IOVEC.unpack(thread.read(buffers, _IOVEC.size))
            return (yield from self._receive_routing(thread, buffer, capacity, thread.integer(2)))
        receiving = self._receive(thread, sock, name, size, thread.integer(2))
        known = self._wanted_headers.values
        if known and sock.kind == socket.SOCK_DGRAM and (wanted := known.get(thread.descriptor(thread.integer(0)))):
            receiving = wanted.receive(thread, name, size, receiving)
        return (yield from receiving)

    def _receive(self, thread: PodThread, sock: Socket, name: int, size: int, flags: int) -> Calls[int]:
        result = yield PROCEED
        if result >= 0 and self._is_denied(thread, sock, name, size):
            if flags & socket.MSG_PEEK:  # the datagram is still waiting
                yield InjectedCall('recvfrom', thread.integer(0), 0, 0, socket.MSG_DONTWAIT)
            return RESTART_CALL
        if result >= 0 and sock.kind in {socket.SOCK_DGRAM, socket.SOCK_RAW}:
            rewrite_address(thread, name, size, partial(self._sender, sock))
        return result

    def _is_denied(self, thread: PodThread, sock: Socket, name: int, size: int) -> bool:
        """Whether the pod may not have a datagram that was just received. An answer is never denied."""
        router = self._connections.router
        localhost = self._connections.localhost
        on_localhost = localhost.holds(sock.bound)
        if sock.kind != socket.SOCK_DGRAM or sock.dialled or not (on_localhost or router.restricts_clients()):
            return False
        found = read_address(thread, name, size)
        if found is None:
            return False
        _, sender = found
        if sender in (sock.senders or ()):
            return False
        if on_localhost:  # for a pod without seals
            return sender[0] not in localhost.addresses
        return not router.admits(sock.kind, sender[0], sock.port)

    def recvmmsg(self, thread: PodThread) -> Calls[int]:
        sock = yield from self._connections.socket_of(thread)
        count = min(thread.integer(2), MESSAGES_MAX)
        if sock.kind != socket.SOCK_DGRAM or count <= 0:
            return (yield PROCEED)
        names = [*_MMSGHDR.iter_unpack(thread.read(thread.arguments[1], count * _MMSGHDR.size))]
        result = yield PROCEED
        for name, size in names[: max(result, 0)]:
            rewrite_address(thread, name, size, partial(self._sender, sock))
        return result

    def _receive_routing(self, thread: PodThread, buffer: int, capacity: int, flags: int) -> Calls[int]:
        """Receive from a NETLINK_ROUTE socket until a datagram has something that the pod may see."""
        while True:
            result = yield PROCEED
            if result > 0 and flags & socket.MSG_PEEK:  # a program that finds the size for its buffer
                return result + GROWTH_BYTES if result > capacity else result
            if not 0 < result <= capacity:
                return result
            datagram = self.interfaces.rewritten(thread.read(buffer, result))[:capacity]
            if datagram:
                thread.write(buffer, datagram)
                return len(datagram)

    def create_socket(self, thread: PodThread) -> Answer:
        """Handle the two kinds of sockets that would show the machine's: AF_PACKET and NETLINK_SOCK_DIAG."""
        if thread.integer(0) == AF_PACKET:
            thread.container.report('socket(AF_PACKET)')
            return -errno.EPERM
        # This protocol refuses all requests, and `ss` then reads /proc/net. It would complain if the call failed.
        thread.change(2, NETLINK_USERSOCK)
        return PROCEED

    def setsockopt(self, thread: PodThread) -> Answer:
        if thread.integer(1) == socket.IPPROTO_IPV6:
            label = thread.descriptor(thread.integer(0))
            wanted = self._wanted_headers.values.get(label) or ipv6_headers.Wanted()
            self._wanted_headers.store(thread, label, label, wanted)
            return wanted.set_option(thread)
        if thread.integer(1) != SOL_NETLINK:
            return self._bind_to_device(thread)
        if thread.integer(2) == NETLINK_GET_STRICT_CHK:  # it would filter listings by the machine's interfaces
            return -errno.ENOPROTOOPT
        return self._join_group(thread)

    def _bind_to_device(self, thread: PodThread) -> Answer:
        """Accept the pod's interfaces without effect. The machine's `eth0` would not reach the cluster."""
        name = thread.read(thread.arguments[3], min(max(thread.integer(4), 0), IFNAMSIZ)).partition(b'\0')[0]
        return 0 if name in {b'', *(one.name for one in self.interfaces.both)} else -errno.ENODEV

    def _join_group(self, thread: PodThread) -> Calls[int]:
        """Keep the news of the machine's interfaces from the pod. Its own never change."""
        sock = yield from self._connections.socket_of(thread)
        return 0 if sock.kind == ROUTING else (yield PROCEED)

    def ioctl(self, thread: PodThread) -> Answer:
        pointer = thread.arguments[2]
        if thread.integer(1) == SIOCGIFCONF:
            capacity, buffer = _IFCONF.unpack(thread.read(pointer, _IFCONF.size))
            listed = self.interfaces.listed()
            if buffer:
                listed = listed[: max(capacity, 0) // IFREQ.size * IFREQ.size]
                thread.write(buffer, listed)
            thread.write(pointer, INT.pack(len(listed)))
            return 0
        answer = self.interfaces.answer(thread.integer(1), thread.read(pointer, IFREQ.size))
        if answer is None:
            return -errno.ENODEV
        thread.write(pointer, answer)
        return 0


def _has_name(thread: PodThread) -> bool:
    """Whether the struct msghdr in the second argument has room for an address. A seccomp filter cannot read it."""
    return any(thread.read(thread.arguments[1], 8))
