"""The handlers of the system calls that carry an IP address, or ask about network interfaces."""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Callable
from functools import cached_property, partial
from typing import TYPE_CHECKING

from kcore.ip import IPV4, IPV4_LOOPBACK_PREFIX, IPV6, Family, family_of
from kcore.tracing.answers import PROCEED, RESTART_CALL, Answer, InjectedCall, PrecededCall
from kcore.tracing.system import failure
from knode.node.linux import sockaddr
from knode.node.linux.loopback import Endpoint
from knode.runtime.tracer.sockets import control, ipv6_headers
from knode.runtime.tracer.sockets.addresses import ANY, WILDCARDS, PodView, localhost_for
from knode.runtime.tracer.sockets.interfaces import IFREQ, SIOCGIFCONF, Interfaces
from knode.runtime.tracer.sockets.known import (
    INT,
    ROUTING,
    Calls,
    Recent,
    Socket,
    WhileOpen,
    identify,
    option,
    read_address,
    read_int,
    real_name,
    recognise,
    set_option,
)
from knode.runtime.tracer.sockets.localhost import LocalhostGuard
from knode.runtime.tracer.sockets.router import Router
from knode.runtime.tracer.threads import PodThread

if TYPE_CHECKING:
    from knode.runtime.tracer.sockets.relay import Relays

IP_BIND_ADDRESS_NO_PORT = 24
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
_RESET = struct.pack('ii', 1, 0)
"""The struct linger with which `close` resets a connection."""
_SOCKADDR_NL = struct.Struct('=HxxII')
"""The family, the port, and the groups whose news the socket gets."""
_IOVEC = struct.Struct('=QQ')
_IFCONF = struct.Struct('=i4xQ')


def _rewrite(thread: PodThread, pointer: int, size: int, shown: Callable[[Endpoint], Endpoint]) -> None:
    """Replace an IP address that the kernel has written into the thread's memory."""
    found = read_address(thread, pointer, size)
    if found is not None:
        family, real = found
        endpoint = shown(real)
        if endpoint != real:
            thread.write(pointer, sockaddr.encode(family, endpoint)[:size])


def _is_outer(real: Endpoint) -> bool:
    return not real[0].startswith(IPV4_LOOPBACK_PREFIX)


def _as_peer(dialled: Endpoint) -> Endpoint:
    """The peer of a socket that has dialled this. A wildcard address leads to localhost."""
    host, port = dialled
    return (localhost_for(host), port) if host in WILDCARDS else dialled


class Connections:
    """The calls that give a socket its two ends, and those that report them."""

    def __init__(self, view: PodView, router: Router) -> None:
        self.view = view
        self.router = router
        self.localhost = LocalhostGuard({view.real, *view.localhosts.values()})
        self._sockets = WhileOpen[bytes, Socket]()

    @cached_property
    def relays(self) -> Relays:
        from knode.runtime.tracer.sockets.relay import Relays  # noqa: PLC0415 — few pods need its threads

        return Relays(self.view.localhosts['::1'])

    def socket_of(self, thread: PodThread) -> Calls[Socket]:
        """The socket in the first argument of the stopped call. Raises OSError."""
        sock = self._recognised(thread)
        if sock is None:
            label = thread.descriptor(thread.integer(0))
            sock = yield from identify(thread)
            self._sockets.store(thread, label, label, sock)
        return sock

    def _recognised(self, thread: PodThread) -> Socket | None:
        """Like `socket_of`; None if the thread would have to make calls for that."""
        label = thread.descriptor(thread.integer(0))
        sock = self._sockets.values.get(label)
        if sock is None and (sock := recognise(thread)):
            self._sockets.store(thread, label, label, sock)
        return sock

    def ends_of(self, label: bytes, kind: int, local: Endpoint, remote: Endpoint) -> tuple[Endpoint, Endpoint]:
        """The two ends that the pod sees for the real ones of a socket. label: see `PodThread.descriptor`."""
        if not remote[1]:
            return self.view.own_name(kind, local, None), remote
        sock = self._sockets.values.get(label)
        peer = sock.dialled if sock and sock.dialled else self.view.peer(remote)
        return self.view.own_name(kind, local, peer), peer

    def destination(self, sock: Socket, dialled: Endpoint) -> Endpoint | None:
        """The real endpoint for one that a socket addresses; None if it is outside the cluster. Raises OSError."""
        if not sock.has_ports:
            host, port = dialled
            return (self.view.map.real(host), port) if family_of(host) is IPV4 else dialled
        if sock.receivers and dialled in sock.receivers:
            return sock.receivers[dialled]
        server = dialled if sock.may_answer(dialled) else self.router.server_for(sock.kind, dialled)
        if server is None:
            return self.relays.withhold(sock.kind, dialled, partial(self._way_once_allowed, sock.kind, dialled))
        real = self.view.destination(sock.kind, server)
        if real and _is_outer(real) and (sock.port or sock.kind != socket.SOCK_STREAM):  # it has a loopback address
            return self.relays.to(sock.kind, real)
        return real

    def _way_once_allowed(self, kind: int, dialled: Endpoint) -> tuple[str, Endpoint] | None:
        """The real source and destination for withheld traffic; None while it is denied. Raises OSError."""
        server = self.router.server_for(kind, dialled)
        if server is None:
            return None
        real = self.view.destination(kind, server)
        return (self.view.real, real) if real and not _is_outer(real) else ('', real or server)

    def bind(self, thread: PodThread) -> Answer:
        found = read_address(thread, thread.arguments[1], thread.integer(2))
        return self._bind_without_groups(thread) if found is None else self._bind_if_fit(thread, *found)

    def _bind_without_groups(self, thread: PodThread) -> Calls[int]:
        """Keep the news of the machine's interfaces from a NETLINK_ROUTE socket."""
        if thread.integer(2) >= _SOCKADDR_NL.size:
            family, port, groups = _SOCKADDR_NL.unpack(thread.read(thread.arguments[1], _SOCKADDR_NL.size))
            if groups and (yield from self.socket_of(thread)).kind == ROUTING:
                thread.change(1, thread.put(_SOCKADDR_NL.pack(family, port, 0)))
        return (yield PROCEED)

    def _bind_if_fit(self, thread: PodThread, family: object, asked: Endpoint) -> Calls[int]:
        sock = yield from self.socket_of(thread)
        if not sock.has_ports or family is not sock.family:
            return (yield PROCEED)
        return (yield from self._bind(thread, sock, asked))

    def _bind(self, thread: PodThread, sock: Socket, asked: Endpoint) -> Calls[int]:
        only_ipv6 = False
        if family_of(asked[0]) is IPV6:
            only_ipv6 = bool((yield from option(thread, socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)))
        real = self.view.place(sock.kind, asked, only_ipv6=only_ipv6)
        if sock.kind == socket.SOCK_STREAM and self.view.overlaps(sock.kind, asked, real[0]):
            may_share = yield from option(thread, socket.SOL_SOCKET, socket.SO_REUSEPORT)
            if not may_share:
                return -errno.EADDRINUSE
        if only_ipv6:  # every real address is an IPv4 address
            yield set_option(thread, socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        address = sockaddr.encode(sock.family, real)
        result = yield InjectedCall('bind', thread.integer(0), thread.put(address), len(address))
        if result == 0:
            if not real[1]:
                real = (yield from real_name(thread, 'getsockname')) or real
            sock.port = asked[1] or real[1]
            self.view.note_bound(sock.kind, asked, real)
            if real[0] != self.view.real:
                sock.on_localhost = real
        elif only_ipv6:
            yield set_option(thread, socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        return result

    def bind_implicitly(self, thread: PodThread, sock: Socket) -> Calls[None]:
        """Bind a socket that the kernel would bind to all addresses of the machine. Raises OSError."""
        result = yield from self._bind(thread, sock, (ANY if sock.family is IPV4 else '::', 0))
        if result not in {0, -errno.EINVAL}:  # EINVAL: it is bound already
            raise failure(-result)

    def listen(self, thread: PodThread) -> Calls[int]:
        sock = yield from self.socket_of(thread)
        if sock.kind == socket.SOCK_STREAM:
            yield from self.bind_implicitly(thread, sock)
            if sock.on_localhost:
                self.localhost.waiting[sock.on_localhost] = 0
        return (yield PROCEED)

    def connect(self, thread: PodThread) -> Answer:
        """A new TCP connection inside the cluster is the frequent case, and takes only this stop."""
        sock = self._recognised(thread)
        found = read_address(thread, thread.arguments[1], thread.integer(2))
        if sock and found and sock.kind == socket.SOCK_STREAM and sock.dialled is None:
            family, dialled = found
            real = self.destination(sock, dialled)
            if real is not None:
                sock.dialled = _as_peer(dialled)
                return self._connect_to(thread, sock, dialled[0], family, real)
        return self._connect_in_steps(thread, found)

    def _connect_in_steps(self, thread: PodThread, found: tuple[Family, Endpoint] | None) -> Calls[int]:
        sock = yield from self.socket_of(thread)
        sock.real = None
        if found is None:  # AF_UNSPEC dissolves a connection
            sock.dialled = None
            return (yield PROCEED)
        family, dialled = found
        real = self.destination(sock, dialled)
        if real is None:
            result = yield PROCEED
            if result in {-errno.EINVAL, -errno.ENETUNREACH}:  # as for a socket that is bound to a loopback address
                real = self.relays.to(sock.kind, dialled)
        if real is not None:
            result = yield from self._connect_to(thread, sock, dialled[0], family, real).as_steps()
            if sock.kind == socket.SOCK_DGRAM:
                sock.note_sender(real, dialled)
        if result in {0, -errno.EINPROGRESS}:
            sock.dialled = _as_peer(dialled)
        return result

    def _connect_to(self, thread: PodThread, sock: Socket, host: str, family: Family, server: Endpoint) -> PrecededCall:
        """The calls that connect a socket to the real endpoint for a host.

        They first give it the pod's address, because the kernel would choose 127.0.0.1. A bound socket refuses that.
        """
        real = sockaddr.encode(family, server)
        source = sockaddr.encode(sock.family, (self.view.source_for(host), 0))
        true_at = thread.put(INT.pack(1) + source + real)  # in one write, because each is slow
        source_at = true_at + INT.size
        thread.change(1, source_at + len(source))
        thread.change(2, len(real))
        if not sock.has_ports or _is_outer(server):
            return PrecededCall()
        fd = thread.arguments[0]
        options = []
        if family_of(host) is IPV6:
            options.append(set_option(thread, socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0))
        if sock.kind == socket.SOCK_STREAM:  # or each closed connection would hold its port for a minute
            self.localhost.note_dialled(server)
            options.append(
                InjectedCall('setsockopt', fd, socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, true_at, INT.size)
            )
        return PrecededCall(*options, InjectedCall('bind', fd, source_at, len(source)))

    def accept(self, thread: PodThread) -> Calls[int]:
        _, name, size_pointer, *_ = thread.arguments
        size = read_int(thread, size_pointer) if name else 0
        fd = yield PROCEED
        if fd < 0:
            return fd
        is_guarded = self.localhost.waiting or self.router.restricts_clients()
        if is_guarded and not (yield from self._is_admitted(thread, fd, size)):
            yield InjectedCall('setsockopt', fd, socket.SOL_SOCKET, socket.SO_LINGER, thread.put(_RESET), len(_RESET))
            yield InjectedCall('close', fd)
            if name:
                thread.write(size_pointer, INT.pack(size))
            return RESTART_CALL
        _rewrite(thread, name, size, self.view.peer)
        return fd

    def _is_admitted(self, thread: PodThread, fd: int, size: int) -> Calls[bool]:
        """Whether the pod may have a connection that was just accepted. size: the room for its address."""
        listener = yield from self.socket_of(thread)
        if listener.kind != socket.SOCK_STREAM:
            return True
        found = read_address(thread, thread.arguments[1], size)
        peer = found[1] if found else (yield from real_name(thread, 'getpeername', fd))
        if listener.on_localhost:
            return peer is not None and self.localhost.admits(peer, listener.on_localhost)
        if not self.router.restricts_clients():
            return True
        return peer is not None and self.router.admits(listener.kind, peer[0], listener.port)

    def getpeername(self, thread: PodThread) -> Calls[int]:
        sock = yield from self.socket_of(thread)
        size = read_int(thread, thread.arguments[2])
        result = yield PROCEED
        if result == 0:
            _rewrite(thread, thread.arguments[1], size, lambda real: sock.dialled or self.view.peer(real))
        return result

    def getsockname(self, thread: PodThread) -> Calls[int]:
        size = read_int(thread, thread.arguments[2])
        result = yield PROCEED
        found = read_address(thread, thread.arguments[1], size) if result == 0 else None
        if found is None or found[1][0] in WILDCARDS:
            return result
        family, real = found
        sock = yield from self.socket_of(thread)
        peer = sock.dialled
        if peer is None:
            peer = yield from real_name(thread, 'getpeername')
            peer = peer and self.view.peer(peer)
        thread.write(thread.arguments[1], sockaddr.encode(family, self.view.own_name(sock.kind, real, peer))[:size])
        return result


class Messages:
    """The calls that send and receive with an address, and the questions about interfaces."""

    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._view = connections.view
        self.interfaces = Interfaces(self._view.address, self._view.gateway)
        self._wanted_headers = WhileOpen[bytes, ipv6_headers.Wanted]()
        self._localhosts = Recent[Endpoint, str]()
        """The address of localhost that each of the pod's UDP sockets has last sent to; empty after another host."""

    def _receiver(self, thread: PodThread, pointer: int, size: int, flags: int) -> Calls[tuple[int, int]]:
        """The pointer and the size of the real socket address for one that a message is sent to. Raises OSError."""
        found = read_address(thread, pointer, size)
        if found is None:
            return pointer, size
        family, dialled = found
        connections = self._connections
        sock = yield from connections.socket_of(thread)
        if sock.kind == socket.SOCK_STREAM:
            if flags & socket.MSG_FASTOPEN:  # as a kernel without it answers; programs then call connect
                raise failure(errno.EOPNOTSUPP)
            return pointer, size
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
        return thread.put(data), len(data)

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
        pointer, size = yield from self._receiver(thread, thread.arguments[4], thread.integer(5), thread.integer(3))
        return (yield InjectedCall('sendto', *thread.arguments[:4], pointer, size))

    def sendmsg(self, thread: PodThread) -> Answer:
        return self._send_message(thread, thread.integer(2)) if _has_name(thread) else PROCEED

    def _send_message(self, thread: PodThread, flags: int) -> Calls[int]:
        pointer, size, *rest = _MSGHDR.unpack(thread.read(thread.arguments[1], _MSGHDR.size))
        name = yield from self._receiver(thread, pointer, size, flags)
        header = _MSGHDR.pack(*name, *rest)
        if ipv6_headers.is_ipv6(thread, pointer, size):
            header = control.translated(thread, header, ipv6_headers.as_ipv4)
        return (yield InjectedCall('sendmsg', thread.integer(0), thread.put(header), flags))

    def sendmmsg(self, thread: PodThread) -> Answer:
        return self._send_first(thread) if thread.integer(2) and _has_name(thread) else PROCEED

    def _send_first(self, thread: PodThread) -> Calls[int]:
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
            _rewrite(thread, name, size, partial(self._sender, sock))
        return result

    def _is_denied(self, thread: PodThread, sock: Socket, name: int, size: int) -> bool:
        """Whether the pod may not have a datagram that was just received. An answer is never denied."""
        router = self._connections.router
        if sock.kind != socket.SOCK_DGRAM or sock.dialled or not (sock.on_localhost or router.restricts_clients()):
            return False
        found = read_address(thread, name, size)
        if found is None:
            return False
        _, sender = found
        if sender in (sock.senders or ()):
            return False
        if sock.on_localhost:
            return sender[0] not in self._connections.localhost.addresses
        return not router.admits(sock.kind, sender[0], sock.port)

    def recvmmsg(self, thread: PodThread) -> Calls[int]:
        sock = yield from self._connections.socket_of(thread)
        count = min(thread.integer(2), MESSAGES_MAX)
        if sock.kind != socket.SOCK_DGRAM or count <= 0:
            return (yield PROCEED)
        names = [*_MMSGHDR.iter_unpack(thread.read(thread.arguments[1], count * _MMSGHDR.size))]
        result = yield PROCEED
        for name, size in names[: max(result, 0)]:
            _rewrite(thread, name, size, partial(self._sender, sock))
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
