"""The server's end of one connection: frames in, frames out, batched per event-loop iteration (see `Outbox`).

Invalid bytes close the connection, and the reason is logged. While a client does not read, its requests are not read,
its range reads wait, and its watches fall back to history (see kstore.member.watching). That bounds its buffer.
"""

import asyncio
import contextlib
import ssl
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, Protocol, cast

import structlog

from kcore.env.openfiles import may_serve_client
from kcore.ip import is_loopback
from kcore.network.holders import Holder, Holders
from kstore.errors import Corrupt, ProtocolError, ResultTooLarge, StoreError
from kstore.member.tickets import Cancellations
from kstore.member.watching import Pumps, Watches
from kstore.mvcc.encoding import Scope
from kstore.mvcc.store import Store
from kstore.mvcc.watch import WatchHub
from kstore.wire import (
    FRAME_BYTES_MAX,
    HELLO_BYTES_MAX,
    REQUEST_BYTES_MAX,
    FrameReader,
    Hello,
    Role,
    Stream,
    failure,
    frame,
    pack,
    refusal,
    reply,
    unpack,
)

log = structlog.get_logger('kstore.connection')

WRITE_BUFFER_BYTES = 1024 * 1024
"""Unsent bytes at which a connection counts as slow: no more events, no more requests read, until it drains."""
EVENT_WRITES = 64
"""Connections that are sent events in one event-loop iteration. Requests and Raft are served in between."""
RECEIVING_S = 0.1
"""The interval at which a member sends `Stream.RECEIVING` to a client whose request has only partly arrived."""
HELLO_TIMEOUT_S = 10.0
"""A connection that has sent no hello by then is closed."""
IN_RESERVE_S = 2.0
"""The same for a connection that only a member may keep."""
RESULT_BYTES_MAX = FRAME_BYTES_MAX - 16
"""The largest result. A client would close the connection at a larger frame, and ask again."""


class Outbox:
    """The connections that have output queued. Those with answers are written first, then those with only events."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._scheduled = False
        self._answered: dict[Connection, None] = {}
        self._notified: deque[Connection] = deque()

    def add_answer(self, connection: Connection) -> None:
        self._answered[connection] = None
        self._schedule()

    def add_events(self, connection: Connection) -> None:
        self._notified.append(connection)
        self._schedule()

    def flush(self) -> None:
        """Write all answers, and the events of the EVENT_WRITES connections that have waited longest."""
        answered = self._answered
        self._answered = {}
        for connection in answered:
            connection.flush()
        for _ in range(min(len(self._notified), EVENT_WRITES)):
            self._notified.popleft().flush()

    def flush_answers(self) -> None:
        """Write answers before events are encoded. A connection with watches gets both in one write, from `flush`."""
        for connection in tuple(self._answered):
            if not connection.watches:
                connection.flush()

    def _schedule(self) -> None:
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._run)

    def _run(self) -> None:
        self._scheduled = False
        self.flush()
        if self._notified:
            self._schedule()


class HttpFrontend(Protocol):
    """Serves the clients that speak gRPC or HTTP."""

    def accept(self, transport: asyncio.Transport, first: bytes, on_lost: Callable[[Exception | None], None]) -> None:
        """Become the protocol of a connection, of which the bytes `first` have been read."""

    def flush(self) -> None:
        """Write the replies that would wait for the end of the event-loop iteration."""

    def drain(self) -> None:
        """Send the clients away. Each connection closes once its calls are answered."""

    @property
    def has_clients(self) -> bool: ...

    def close(self) -> None:
        """End all calls and connections at once."""


class Handler(Protocol):
    """The interface that a connection needs of its member."""

    hub: WatchHub
    store: Store
    outbox: Outbox
    pumps: Pumps
    http_frontend: HttpFrontend | None
    is_replaying: bool

    def hello(self, theirs: Hello) -> Hello:
        """Answer the other side's hello with ours. Raises ProtocolError if the two must not talk to each other."""

    def peer_joined(self, connection: Connection) -> None:
        """Called after a peer's hello, before its first frame."""

    def peer_frame(self, peer: int, frame: list[Any]) -> None:
        """Handle a peer's frame `[kind, body]`. Raises ProtocolError."""

    def peer_read(self, peer: int, *, in_frame: bool) -> None:
        """Called after all frames of one read from a peer have been handled. in_frame: the next one has begun."""

    def opened(self, connection: Connection) -> None: ...

    def closed(self, connection: Connection) -> None: ...


def _is_from_member(first: bytes) -> bool:
    """Whether a connection's first bytes are the hello of a member."""
    try:
        payloads = FrameReader(HELLO_BYTES_MAX).feed(first)
        return bool(payloads) and Hello.decode(payloads[0]).member != 0
    except ProtocolError:
        return False


def common_name(certificate: Mapping[str, Any]) -> str:
    names = [value for part in certificate.get('subject', ()) for kind, value in part if kind == 'commonName']
    return names[-1] if names else ''


def _unavailable(why: str) -> bytes:
    """The response of HTTP/1.1 to a client for which there is no room."""
    return f'HTTP/1.1 503 Service Unavailable\r\nContent-Length: {len(why) + 1}\r\n\r\n{why}\n'.encode()


class Connection(asyncio.Protocol):
    """One accepted connection, from a client or a peer."""

    def __init__(
        self,
        handler: Handler,
        dispatch: Callable[[Connection, list[Any]], None],
        *,
        clients: bool = True,
        peers: bool = True,
    ) -> None:
        """`dispatch` serves a request `[id, op, ...]`. A StoreError that it raises becomes the reply.

        `clients`: whether gRPC and HTTP are served. `peers`: whether the other side may be a member.
        """
        self._for_clients = clients
        self._for_peers = peers
        self._dispatch = dispatch
        self._handler = handler
        self._reader = FrameReader(HELLO_BYTES_MAX)
        self._loop = asyncio.get_running_loop()
        self._out: list[bytes] = []
        self._out_bytes = 0
        self._deferred: deque[Callable[[], None]] = deque()
        self._transport: asyncio.Transport | None = None
        self._receive: Callable[[bytes], None] = self._on_hello
        self._timer: asyncio.TimerHandle | None = None
        self._stuck = False
        self.is_client = False
        """Whether the other side has greeted as a client of our own protocol."""
        self.is_member = False
        """Whether it has greeted as a member."""
        self._no_room = ''
        """Why a client cannot be served on this connection; empty if it can."""
        self._receiving_noted_at = self._loop.time()
        self._first: bytes | None = b''
        """What has arrived while the protocol is still unknown; None once it is ours."""
        self.writable = False
        """Whether events may be queued; False while the client does not read."""
        self.peer = 0
        """Member id of the other side; 0 for a client."""
        self.name = ''
        self.certificate: dict[str, Any] | None = None
        """The other side's verified certificate."""
        self.stamp = b''
        """The encoded user of the client's certificate, which precedes each of its commands. Set at the first write."""
        self._secret: bytes | None = None
        """What a peer's hello offered as proof, until `hold` takes it."""
        self._held: list[bytes] = []
        self.watches = Watches(handler.hub, handler.store, self)
        self.cancelled = Cancellations()

    def has_given_up(self, request: int) -> bool:
        """Whether the client has cancelled a request, or has left. On a new connection it sends its requests again."""
        return self._transport is None or self.cancelled.has(request)

    @property
    def is_in_reserve(self) -> bool:
        """Whether the connection has a descriptor that is not for clients: see `kcore.env.openfiles`."""
        return self._transport is not None and not may_serve_client(self._transport)

    def count_in(self, holders: Holders) -> tuple[Holder | None, str]:
        """Count this new connection for the name in its certificate, or else for its machine, as `Holders.enter` does.

        Without a certificate, the programs of this machine cannot be told apart, and have no shares.
        """
        assert self._transport is not None
        host = (self._transport.get_extra_info('peername') or ('',))[0]
        user = common_name(self.shown_certificate or {}) or ('' if is_loopback(host) else host)
        return holders.enter(user, self._transport) if user and self._for_clients else (None, '')

    def keep_for_members(self, why: str) -> None:
        """Close this new connection unless a member greets on it soon. A client is told why."""
        if self._for_clients and self._timer is not None:
            self._no_room = why
            self._timer.cancel()
            self._timer = self._loop.call_later(IN_RESERVE_S, self.abort)

    def _turn_away(self, farewell: bytes) -> None:
        self._receive = lambda payload: None
        self._queue(farewell)
        self.close()

    # -- asyncio.Protocol ----------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=0)  # uvloop then writes at once, not after another poll
        self.writable = True
        self.name = str(transport.get_extra_info('peername'))
        self._timer = self._loop.call_later(HELLO_TIMEOUT_S, self._no_hello)
        self._handler.opened(self)

    def data_received(self, data: bytes) -> None:
        if self._first is not None:
            data = self._sniff(self._first + data)
            if not data:
                return
        try:
            payloads = self._reader.feed(data)
            for payload in payloads:
                self._receive(payload)
            if self.peer:
                self._handler.peer_read(self.peer, in_frame=self._reader.pending > 0)
            elif not payloads:
                self._note_receiving()
        except ProtocolError as e:
            self._refuse(str(e))

    def _note_receiving(self) -> None:
        now = self._loop.time()
        if now >= self._receiving_noted_at + RECEIVING_S:
            self._receiving_noted_at = now
            self.note(Stream.RECEIVING)

    def _refuse(self, why: str) -> None:
        log.warning('connection refused', client=self.name, peer=self.peer, err=why)
        self.close()

    def pause_writing(self) -> None:
        """Start to watch the buffer's size, because the kernel did not take all of it."""
        self._stuck = True

    def resume_writing(self) -> None:
        """Resume reading and sending events, because the kernel has taken the whole buffer."""
        self._stuck = False
        if not self.writable and self._transport is not None and not self._transport.is_closing():
            self.writable = True
            if not self.peer:
                self._transport.resume_reading()
            if self._deferred:
                self._loop.call_soon(self._answer_deferred)
            self.watches.resume()

    def connection_lost(self, exc: Exception | None) -> None:
        if isinstance(exc, ssl.SSLError):
            log.warning('connection refused', client=self.name, err=str(exc))
        self._transport = None
        self.writable = False
        self._out.clear()
        self._deferred.clear()
        if self._timer is not None:
            self._timer.cancel()
        self.watches.close()
        self._handler.closed(self)

    # -- sending -------------------------------------------------------------------------------------------------

    def send(self, data: bytes) -> None:
        """Queue a whole frame; up to WRITE_BUFFER_BYTES from one loop iteration leave in one write."""
        self._handler.outbox.add_answer(self)
        self._queue(data)

    def note(self, kind: Stream, *body: str) -> None:
        """Send a note about the connection, if the other side is a client of our own protocol."""
        if self.is_client:
            self.send(frame(pack([0, int(kind), 0, *body])))

    def send_events(self, frames: bytes) -> None:
        """Queue frames that may wait for the answers to other connections. The bytes are shared, not copied."""
        if not self._out:
            self._handler.outbox.add_events(self)
        self._queue(frames)

    def _queue(self, data: bytes) -> None:
        self._out.append(data)
        self._out_bytes += len(data)
        if self._out_bytes > WRITE_BUFFER_BYTES:
            self.flush()

    def answer(self, request: int, result: bytes) -> None:
        if len(result) > RESULT_BYTES_MAX:
            result = failure(
                ResultTooLarge(f'the request was served, but its result is over {FRAME_BYTES_MAX >> 20} MiB')
            )
        self.send(reply(request, result))

    def when_writable(self, answer: Callable[[], None]) -> None:
        """Call a function whose answer may be large, but only while the client keeps reading."""
        self._deferred.append(answer)
        self._answer_deferred()

    def _answer_deferred(self) -> None:
        while self._deferred and self.writable:
            self._deferred.popleft()()

    def call_soon_pump(self) -> None:
        self._handler.pumps.add(self._pump)

    def ignore_requests(self) -> None:
        """Serve no further request of a client. It sends those that are unanswered again, on its next connection."""
        self._dispatch = lambda connection, request: None

    @property
    def shown_certificate(self) -> Mapping[str, Any] | None:
        """The other side's certificate, also before its hello and if it is a peer."""
        return self._transport.get_extra_info('peercert') if self._transport is not None else None

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def close(self) -> None:
        if self._transport is not None:
            self.flush()
            self._transport.close()
            self._transport = None

    def _pump(self) -> None:
        if self._transport is not None:
            with contextlib.suppress(Corrupt):  # the member has closed this connection, and ends
                self.watches.pump()

    def flush(self) -> None:
        """Write what is queued."""
        out = self._out
        self._out = []
        self._out_bytes = 0
        if self._transport is not None and out:
            self._transport.write(out[0] if len(out) == 1 else b''.join(out))
            if self._stuck and self.writable and self._transport.get_write_buffer_size() > WRITE_BUFFER_BYTES:
                self.writable = False
                if not self.peer:
                    self._transport.pause_reading()

    # -- receiving -----------------------------------------------------------------------------------------------

    def _sniff(self, first: bytes) -> bytes:
        """Hand the connection over if it begins with the method of an HTTP request. Returns the bytes that are ours."""
        if self._handler.is_replaying and self._transport is not None and not _is_from_member(first):
            self._first = first
            self._transport.pause_reading()
            return b''
        if self._handler.http_frontend is None or not self._for_clients or not first[:1].isupper():
            self._first = None
            return first
        self._first = first
        if len(first) >= len(b'PRI') and self._transport is not None and self._timer is not None:
            self._first = None
            if self._no_room:
                self._turn_away(b'' if first.startswith(b'PRI') else _unavailable(self._no_room))
                return b''
            self._timer.cancel()
            self._handler.http_frontend.accept(self._transport, first, self.connection_lost)
        return b''

    def admit(self) -> None:
        """Serve a client that has waited for the replay of the log: see `kstore.member.replay`."""
        if self._first and self._transport is not None:
            self._transport.resume_reading()
            self.data_received(b'')

    def _no_hello(self) -> None:
        log.warning('connection refused', client=self.name, err='no hello in time')
        self.close()

    def _on_hello(self, payload: bytes) -> None:
        theirs = Hello.decode(payload)
        if theirs.role is Role.PEER and not self._for_peers:
            raise ProtocolError('a member connected to a client URL; it needs one of --listen-peer-urls')
        if self._no_room and not theirs.member:
            self._turn_away(refusal(self._no_room))
            return
        ours = self._handler.hello(theirs)
        if self._timer is not None:
            self._timer.cancel()
        self._reader.allow(FRAME_BYTES_MAX if theirs.role is Role.PEER else REQUEST_BYTES_MAX)
        self.peer = theirs.member if theirs.role is Role.PEER else 0
        self._receive = self._on_peer_frame if theirs.role is Role.PEER else self._on_request
        self.send(ours.encode())
        self.is_client = not theirs.member
        self.is_member = not self.is_client
        if self.peer:
            self._secret = theirs.proof
            self._handler.peer_joined(self)
        elif self._transport is not None:
            self.certificate = self._transport.get_extra_info('peercert')

    def hold(self) -> bytes | None:
        """Buffer a peer's frames while it is verified, and return the secret of its hello; None at a second call."""
        secret = self._secret
        self._secret = None
        if secret is not None:
            self._receive = self._held.append
            if self._transport is not None:
                self._transport.pause_reading()
        return secret

    def release(self) -> None:
        held = self._held
        self._held = []
        self._receive = self._on_peer_frame
        if self._transport is not None:
            self._transport.resume_reading()
            try:
                for payload in held:
                    self._on_peer_frame(payload)
            except ProtocolError as e:
                self._refuse(str(e))

    def _on_peer_frame(self, payload: bytes) -> None:
        message = unpack(payload)
        if not isinstance(message, list) or len(message) != 2:
            raise ProtocolError('malformed peer frame')
        self._handler.peer_frame(self.peer, message)

    def _on_request(self, payload: bytes) -> None:
        request = unpack(payload)
        if not isinstance(request, list) or len(request) < 2 or type(request[0]) is not int or request[0] <= 0:
            raise ProtocolError('malformed request')
        try:
            self._dispatch(self, request)
        except StoreError as e:
            self.answer(request[0], failure(e))

    def watch(self, watch_id: int, scope: Scope, start: int) -> int:
        return self.watches.add(watch_id, scope, start)
