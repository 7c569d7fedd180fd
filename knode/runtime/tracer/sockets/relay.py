"""Carries the traffic that a pod's sockets cannot exchange with their servers directly.

Such a socket talks to a port of the tracer instead, whose threads pass the data on. There are three cases:

- It is bound, and its server is outside the cluster. It really has a loopback address, from which the kernel routes
  nothing off the machine. A socket that connects without binding needs no relay.
- It is bound, and its server is not to see the pod's address.
- A NetworkPolicy denies the traffic. The port then drops it, until the policies allow it. That is common, because a
  selector admits a new pod only a moment after its start.
"""

import contextlib
import errno
import select
import signal
import socket
import threading
from collections.abc import Callable, Hashable

from kcore.ip import IPV4
from kcore.ports import bind_error
from kcore.tracing.system import failure
from knode.node.linux import host
from knode.node.linux.loopback import Endpoint
from knode.runtime.tracer.sockets.joining import CHUNK_BYTES, join, reset_on_close
from knode.runtime.tracer.sockets.seals import as_control

Way = tuple[str, Endpoint]
"""The real address from which a relay dials, which may be empty, and the real endpoint of its server."""
FindWay = Callable[[], Way | None]
"""Returns None while a NetworkPolicy denies the traffic. The relay's thread calls it. Raises OSError."""
SealOf = Callable[[Endpoint], bytes]
"""See `Seals.of`."""
SERVERS_MAX = 256
"""The most UDP servers that one pod has relays to. The relay that was asked for longest ago gives way.
Also the most TCP servers to which connections are withheld. Further ones time out even if a policy changes."""
CLIENTS_MAX = 64
"""The most sockets of a pod that one UDP relay serves. The one that has been silent longest gives way."""
ACCEPT_S = 10.0
CONNECTING_S = 140.0
"""A little longer than Linux tries to connect. Source: tcp_syn_retries in tcp(7)."""
ASK_AGAIN_S = 0.45
"""The shortest pause between two looks at the policies. It grows, as that between TCP's attempts does."""
_FILLERS = 2
"""The connections that fill a barrier's queue, which holds one more than its backlog."""


def _start(function: Callable[..., None], *arguments: object) -> None:
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())  # signals must wake the main thread
    try:
        thread.start()
    except RuntimeError as e:
        raise failure(errno.ENOBUFS) from e
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


class Relays:
    """The relays of one pod."""

    def __init__(self, address: str, seal_of: SealOf) -> None:
        """address: the real address at which the relays listen."""
        self._address = address
        self._seal_of = seal_of
        self._datagrams: dict[Hashable, socket.socket] = {}
        self._barriers: dict[Endpoint | None, _Barrier] = {}

    def to(self, kind: int, server: Endpoint, source: str = '') -> Endpoint:
        """A real endpoint that leads to the server; over TCP, for one connection from `source`. Raises OSError."""
        if kind == socket.SOCK_STREAM or server not in self._datagrams:
            _connected('', server).close()  # fails at once if the machine has no route
        if kind == socket.SOCK_DGRAM:
            return self._datagram_port(server, lambda: ('', server))
        listener = socket.create_server((self._address, 0))
        port = listener.getsockname()[1]
        _start(_carry_first_client, listener, source, server)
        return self._address, port

    def withhold(self, kind: int, dialled: Endpoint, find_way: FindWay) -> Endpoint:
        """A real endpoint that drops all packets until there is a way, and then leads there. Raises OSError."""
        if kind == socket.SOCK_DGRAM:
            return self._datagram_port(('withheld', dialled), find_way)
        self._barriers = {key: barrier for key, barrier in self._barriers.items() if barrier.is_closed}
        if dialled in self._barriers or len(self._barriers) < SERVERS_MAX:
            return self._barrier(dialled, find_way)
        return self._barrier(None, lambda: None)

    def _barrier(self, key: Endpoint | None, find_way: FindWay) -> Endpoint:
        if key not in self._barriers or not self._barriers[key].extend():
            self._barriers[key] = _Barrier(self._address, find_way)
        return self._barriers[key].endpoint

    def _datagram_port(self, key: Hashable, find_way: FindWay) -> Endpoint:
        sock = self._datagrams.pop(key, None) or self._open_datagrams(find_way)
        self._datagrams[key] = sock
        return self._address, sock.getsockname()[1]

    def _open_datagrams(self, find_way: FindWay) -> socket.socket:
        if len(self._datagrams) >= SERVERS_MAX:
            with contextlib.suppress(OSError):  # it reports ENOTCONN, and still wakes the thread
                self._datagrams.pop(next(iter(self._datagrams))).shutdown(socket.SHUT_RDWR)
        sock = socket.socket(IPV4.domain, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        sock.bind((self._address, 0))
        _start(_carry_datagrams, sock, find_way, self._seal_of)
        return sock


class _Barrier:
    """A listener whose queue is full, so that the kernel drops the packets of further clients as a firewall does.

    Once there is a way, it empties the queue. The clients that still wait then get through with their next attempt.
    """

    def __init__(self, address: str, find_way: FindWay) -> None:
        """Raises OSError."""
        self._listener = socket.create_server((address, 0), backlog=_FILLERS - 1)
        self.endpoint: Endpoint = self._listener.getsockname()
        for _ in range(_FILLERS):
            with socket.socket(IPV4.domain) as filler:  # a connection stays in the queue after its end
                filler.settimeout(ACCEPT_S)
                filler.connect(self.endpoint)
        self.is_closed = True
        self._needed_until = host.monotonic() + CONNECTING_S
        self._lock = threading.Condition()
        _start(self._run, find_way)

    def extend(self) -> bool:
        """Keep the barrier for one more client. Returns False if it is too late for that."""
        with self._lock:
            if self.is_closed:
                self._needed_until = host.monotonic() + CONNECTING_S
                self._lock.notify()
            return self.is_closed

    def _run(self, find_way: FindWay) -> None:
        # An OSError ends the listener, which refuses the clients that wait. That includes the timeout of `accept`.
        with self._listener as listener, contextlib.suppress(OSError):
            way = self._await_way(find_way)
            if way is None or _lacks_listener(way[1]):
                return
            for _ in range(_FILLERS):
                listener.accept()[0].close()
            listener.listen(socket.SOMAXCONN)
            while (left_s := self._needed_until - host.monotonic()) > 0:
                listener.settimeout(left_s)
                _start(_carry_connection, listener.accept()[0], *way)

    def _await_way(self, find_way: FindWay) -> Way | None:
        """Wait for a way; None if the last client has given up before. Raises OSError."""
        way = None
        with self._lock:
            try:
                while way is None and (left_s := self._needed_until - host.monotonic()) > 0:
                    waited_s = CONNECTING_S - left_s
                    self._lock.wait(max(ASK_AGAIN_S, waited_s / 4))
                    way = find_way()
            finally:
                self.is_closed = False
        return way


def _lacks_listener(server: Endpoint) -> bool:
    """Whether a TCP port of this machine is known to be unused. A trial connection would disturb its server."""
    return bind_error(socket.SOCK_STREAM, *server) == 0


def _connected(source: str, server: Endpoint) -> socket.socket:
    with contextlib.ExitStack() as on_error:
        sock = on_error.enter_context(socket.socket(IPV4.domain, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK))
        sock.bind((source, 0))
        sock.connect(server)
        on_error.pop_all()
    return sock


def _carry_first_client(listener: socket.socket, source: str, server: Endpoint) -> None:
    with listener:
        listener.settimeout(ACCEPT_S)
        try:
            client, _ = listener.accept()
        except OSError:  # the pod's connect has failed, and has told it so
            return
    _carry_connection(client, source, server)


def _carry_connection(client: socket.socket, source: str, server: Endpoint) -> None:
    """Join a client to the server. The client is reset if the server does not accept."""
    with client, contextlib.suppress(OSError):  # closing resets both programs then
        reset_on_close(client)
        with socket.socket(IPV4.domain) as outer:
            if source:
                outer.bind((source, 0))
            outer.connect(server)
            join(client, outer)


def _carry_datagrams(inner: socket.socket, find_way: FindWay, seal_of: SealOf) -> None:
    """Pass datagrams between the clients of `inner` and the server, until `inner` is shut down."""
    flows: dict[Endpoint, socket.socket] = {}
    while True:
        poll = select.poll()
        for sock in (inner, *flows.values()):
            poll.register(sock, select.POLLIN)
        ready = dict(poll.poll())
        if ready.get(inner.fileno(), 0) & select.POLLHUP:
            break
        for client, outer in flows.items():
            if outer.fileno() in ready:
                with contextlib.suppress(OSError):  # datagrams may be lost
                    seal = seal_of(client)
                    inner.sendmsg([outer.recv(CHUNK_BYTES)], [as_control(seal)] if seal else [], 0, client)
        with contextlib.suppress(OSError):  # none waits, or it is lost
            data, client = inner.recvfrom(CHUNK_BYTES)
            if client in flows:
                flows[client] = flows.pop(client)
            elif way := find_way():
                flows[client] = _connected(*way)
            else:
                continue
            flows[client].send(data)
        if len(flows) > CLIENTS_MAX:
            flows.pop(next(iter(flows))).close()
    for sock in (inner, *flows.values()):
        sock.close()
