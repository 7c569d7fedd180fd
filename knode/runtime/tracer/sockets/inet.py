"""The handlers of the system calls that give an IP socket its two ends, and of those that report them."""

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
from knode.node.linux.loopback import UNKNOWN_CLIENT, Endpoint
from knode.runtime.tracer.sockets import seals
from knode.runtime.tracer.sockets.addresses import ANY, WILDCARDS, PodView, localhost_for
from knode.runtime.tracer.sockets.known import (
    INT,
    ROUTING,
    Calls,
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
_RESET = struct.pack('ii', 1, 0)
"""The struct linger with which `close` resets a connection."""
_SOCKADDR_NL = struct.Struct('=HxxII')
"""The family, the port, and the groups whose news the socket gets."""


def rewrite_address(thread: PodThread, pointer: int, size: int, shown: Callable[[Endpoint], Endpoint]) -> None:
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
    def __init__(self, view: PodView, router: Router) -> None:
        self.view = view
        self.router = router
        self.localhost = LocalhostGuard(view)
        self._sockets = WhileOpen[bytes, Socket]()

    @cached_property
    def relays(self) -> Relays:
        from knode.runtime.tracer.sockets.relay import Relays  # noqa: PLC0415 — few pods need its threads

        return Relays(self.view.localhosts['::1'], self.seals.of)

    @cached_property
    def seals(self) -> seals.Seals:
        return seals.Seals(self.view)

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
        sock.is_masqueraded = False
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
        sock.is_masqueraded = self.router.masquerades(dialled, server)
        if real and sock.is_masqueraded and sock.port:  # it has the pod's address already
            return self.relays.to(sock.kind, real, UNKNOWN_CLIENT)
        return real

    def _way_once_allowed(self, kind: int, dialled: Endpoint) -> tuple[str, Endpoint] | None:
        """The real source and destination for withheld traffic; None while it is denied. Raises OSError."""
        server = self.router.server_for(kind, dialled)
        if server is None:
            return None
        real = self.view.destination(kind, server)
        source = UNKNOWN_CLIENT if self.router.masquerades(dialled, server) else self.view.real
        return (source, real) if real and not _is_outer(real) else ('', real or server)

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
        result = yield from self._bind_really(thread, sock, real)
        if sock.bound and result == 0:
            sock.port = asked[1] or sock.bound[1]
            self.view.note_bound(sock.kind, asked, sock.bound)
        elif only_ipv6:
            yield set_option(thread, socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        return result

    def _bind_really(self, thread: PodThread, sock: Socket, real: Endpoint) -> Calls[int]:
        """Bind a socket to a real endpoint. A UDP socket is guarded before anybody can know its port."""
        is_guarded = sock.kind == socket.SOCK_DGRAM and not sock.bound and self.seals.are_in_use
        if is_guarded and real[1] and (result := (yield self.seals.guard(thread, real))):
            return result
        address = sockaddr.encode(sock.family, real)
        result = yield InjectedCall('bind', thread.integer(0), thread.put(address), len(address))
        if result < 0:
            if is_guarded and real[1]:
                yield seals.unguard(thread)
            return result
        if not real[1]:
            real = (yield from real_name(thread, 'getsockname')) or real
            if is_guarded:
                result = yield self.seals.guard(thread, real)
        sock.bound = real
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
            if sock.bound:
                self.localhost.note_listening(sock.bound)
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
            result = yield PROCEED
            may_be_guarded = sock.kind == socket.SOCK_DGRAM and sock.bound
            if may_be_guarded and sock.bound != (yield from real_name(thread, 'getsockname')):
                sock.bound = None  # the kernel has taken back a port of its own choice
                yield seals.unguard(thread)
            return result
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
            seal = self.seals.of(real) if real and sock.kind == socket.SOCK_DGRAM else b''
            if seal or sock.is_sealed:
                sock.is_sealed = bool(seal)
                return (yield seals.seal_all(thread, seal))
        return result

    def _connect_to(self, thread: PodThread, sock: Socket, host: str, family: Family, server: Endpoint) -> PrecededCall:
        """The calls that connect a socket to the real endpoint for a host.

        They first give it the pod's address, because the kernel would choose 127.0.0.1. A bound socket refuses that.
        """
        real = sockaddr.encode(family, server)
        client = UNKNOWN_CLIENT if sock.is_masqueraded else self.view.source_for(host)
        source = sockaddr.encode(sock.family, (client, 0))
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
            self.localhost.note_dialled(sock.bound[0] if sock.bound else client, server)
            options.append(
                InjectedCall('setsockopt', fd, socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, true_at, INT.size)
            )
        return PrecededCall(*options, InjectedCall('bind', fd, source_at, len(source)))

    def accept(self, thread: PodThread) -> Calls[int]:
        _, name, size_pointer, *_ = thread.arguments
        size = read_int(thread, size_pointer) if name else 0
        listener = yield from self.socket_of(thread)
        fd = yield PROCEED
        if fd < 0:
            return fd
        if listener.kind == socket.SOCK_STREAM and not (yield from self._is_admitted(thread, listener, fd, size)):
            yield InjectedCall('setsockopt', fd, socket.SOL_SOCKET, socket.SO_LINGER, thread.put(_RESET), len(_RESET))
            yield InjectedCall('close', fd)
            if name:
                thread.write(size_pointer, INT.pack(size))
            return RESTART_CALL
        rewrite_address(thread, name, size, self.view.peer)
        return fd

    def _is_admitted(self, thread: PodThread, listener: Socket, fd: int, size: int) -> Calls[bool]:
        """Whether the pod may have a connection that was just accepted. size: the room for its address."""
        found = read_address(thread, thread.arguments[1], size)
        peer = found[1] if found else (yield from real_name(thread, 'getpeername', fd))
        if peer and listener.bound and self.localhost.concerns(peer[0], listener.bound):
            return self.localhost.admits(peer, listener.bound)
        if self.localhost.holds(listener.bound):  # the client has gone
            return False
        if not self.router.restricts_clients():
            return True
        return peer is not None and self.router.admits(listener.kind, peer[0], listener.port)

    def getpeername(self, thread: PodThread) -> Calls[int]:
        sock = yield from self.socket_of(thread)
        size = read_int(thread, thread.arguments[2])
        result = yield PROCEED
        if result == 0:
            rewrite_address(thread, thread.arguments[1], size, lambda real: sock.dialled or self.view.peer(real))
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
