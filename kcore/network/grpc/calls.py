"""A call as its handler sees it, and the limits on the memory that a server's calls hold."""

import asyncio
import re
from abc import ABC, abstractmethod
from collections import OrderedDict, defaultdict, deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

import structlog

from kcore.network.exchange import Exchange
from kcore.network.grpc.status import Code, GrpcError
from kcore.network.http2.fields import Field
from kcore.network.http2.streams import Outbox

log = structlog.get_logger('kcore.grpc')

MIB = 1024 * 1024
CALL_UNSENT_MAX = MIB
"""Unsent bytes at which a call is no longer writable."""
CLIENT_UNSENT_MAX = 256 * MIB
"""Unsent bytes at which a connection is closed. Only the replies to calls that were under way get this far."""
WAKES_AT_ONCE = 32
"""Most waiting calls of a connection that go on in one event-loop iteration."""
GRACE_S = 0.05
"""Added to a deadline, so that a client that is alive reports it in its own words."""
_TIMEOUT = re.compile(rb'(\d{1,8})([HMSmun])').fullmatch
_CANCELLED = Code.CANCELLED
_UNITS = {b'H': 3600, b'M': 60, b'S': 1, b'm': 1e-3, b'u': 1e-6, b'n': 1e-9}


@dataclass(slots=True)
class MemoryBudget:
    """A memory limit that a server's connections share. Once it is used up, each connection still gets `each`."""

    total: int
    each: int
    used: int = 0


@dataclass(slots=True)
class Share:
    """One connection's part of a server's `MemoryBudget`."""

    budget: MemoryBudget
    used: int = 0

    def add(self, amount: int) -> None:
        self.used += amount
        self.budget.used += amount

    def set(self, amount: int) -> None:
        self.budget.used += amount - self.used
        self.used = amount

    @property
    def is_spent(self) -> bool:
        return self.used > self.budget.each and self.budget.used > self.budget.total


@dataclass(slots=True)
class GrpcServer:
    """The handler, limits and settings that all connections of a gRPC server share."""

    serve: Callable[[bytes, Call], None]
    """Takes a call with its path, and sets its callbacks. What it raises ends the call."""
    explain: Callable[[Exception], GrpcError | None] = lambda _: None
    """The status for an exception of the application. None means that it is a bug."""
    busy: Callable[[], GrpcError] = lambda: GrpcError(Code.RESOURCE_EXHAUSTED, 'too many requests')
    message_bytes_max: int = 4 * MIB
    streams: MemoryBudget = field(default_factory=lambda: MemoryBudget(50_000, 100))
    received: MemoryBudget = field(default_factory=lambda: MemoryBudget(128 * MIB, 4 * MIB))
    """The bytes of requests that are still incomplete."""
    unsent: MemoryBudget = field(default_factory=lambda: MemoryBudget(64 * MIB, 4 * MIB))
    ping_interval_s: float = 0.0
    """The silence after which a client is pinged; 0 for never."""
    ping_timeout_s: float = 20.0
    """How long a client has to answer a ping before its connection is closed."""
    outbox: Outbox = field(default_factory=Outbox)
    """Flushing it writes the replies of all HTTP/2 connections now."""
    bytes_received: int = 0
    bytes_sent: int = 0

    def check_size(self, size: int) -> None:
        """Raise GrpcError for a message that is too large."""
        most = self.message_bytes_max
        if size > most:
            raise GrpcError(Code.RESOURCE_EXHAUSTED, f'grpc: received message larger than max ({size} vs. {most})')


class ClientState:
    """A gRPC server's record of one connection, and of the memory that its calls hold."""

    def __init__(self, server: GrpcServer, transport: asyncio.Transport) -> None:
        self.server = server
        self.transport = transport
        self.loop = asyncio.get_running_loop()
        self.received = Share(server.received)
        self.unsent = Share(server.unsent)
        self.waiting: OrderedDict[Call, None] = OrderedDict()
        """The calls that must wait to write only because other calls have too much unsent data."""
        self.is_draining = False
        """Whether the connection takes no further calls, and closes after the last open one."""
        self.drain_callbacks: dict[Call, Callable[[], object]] = {}

    @cached_property
    def certificate(self) -> dict[str, Any] | None:
        return self.transport.get_extra_info('peercert') or None

    def begin_draining(self) -> None:
        self.is_draining = True
        for call, callback in tuple(self.drain_callbacks.items()):
            call.run(callback)

    def wake(self) -> None:
        for _ in range(WAKES_AT_ONCE):
            if not self.waiting or self.unsent.is_spent:
                return
            self.waiting.popitem(last=False)[0].wake()
        self.loop.call_soon(self.wake)


class Call(ABC):
    """A gRPC call on the server. Answer with `send` and then `end`, or with one `reply`; a closed call ignores them.

    An exception in one of its callbacks ends the call. Subclasses turn bodies into messages and back.
    """

    is_gateway = False
    """Whether the client speaks JSON."""

    def __init__(self, client: ClientState, exchange: Exchange, metadata: Mapping[bytes, bytes]) -> None:
        self.metadata = metadata
        """The request's headers. Calls may share them."""
        self.streams_requests = False
        """Whether messages are passed on as they arrive. Otherwise there is exactly one, when the request has ended."""
        self.on_message: Callable[[bytes], None] = _ignore
        self.on_half_close: Callable[[], object] = _ignore
        """Called when the client has sent its last message."""
        self.is_closed = False
        self.code = _CANCELLED
        """How the call ended, once it is closed."""
        self.endings: defaultdict[Code, int] | None = None
        """Counts the call under its `code` when it closes."""
        self.client = client
        self._exchange = exchange
        self._buffer = bytearray()
        self._buffered = self._held = 0
        """The bytes that count against the client's `received` and `unsent`."""
        self._writers: deque[Callable[[], object]] | None = None
        self._closers: tuple[Callable[[], object], ...] = ()
        self._is_throttled = False
        exchange.receiver = self

    # — for the handler —

    @property
    def peer_certificate(self) -> dict[str, Any] | None:
        """The client's verified certificate, as `ssl` decodes it."""
        return self.client.certificate

    @property
    def writable(self) -> bool:
        """Whether the client keeps reading. `send` never waits, so a handler must stop while this is false."""
        return self._held < CALL_UNSENT_MAX and not (self.is_closed or self.client.unsent.is_spent)

    def send(self, message: bytes) -> None:
        if not self.is_closed:
            self._write(self._encode(message))

    def send_all(self, messages: Sequence[bytes]) -> None:
        """Send the messages as one piece of the body, which is cheaper for both sides."""
        if messages and not self.is_closed:
            self._write(b''.join(map(self._encode, messages)))

    def reply(self, message: bytes) -> None:
        self.send(message)
        self.end()

    def reply_parts(self, parts: Sequence[bytes]) -> None:
        """`reply` with a message in pieces, which may be too large to be copied in one event-loop iteration."""
        self.reply(b''.join(parts))

    def end(self, error: Exception | None = None) -> None:
        if self.is_closed:
            return
        status = error if error is None or isinstance(error, GrpcError) else self._explain(error)
        self.code = Code.OK if status is None else status.code
        self._finish(status)
        if not (self._exchange.unsent or self._exchange.is_received):
            self._exchange.reset()  # the client need not send the rest
        self._close()

    def run(self, function: Callable[..., object], *arguments: Any) -> None:
        """Call a function, and end the call with what it raises."""
        try:
            function(*arguments)
        except Exception as e:
            self.end(e)

    def when_closed(self, callback: Callable[[], object]) -> None:
        """Call back once the call has ended in any way; at once if it has."""
        if self.is_closed:
            callback()
        else:
            self._closers += (callback,)

    def when_draining(self, callback: Callable[[], object]) -> None:
        """Set the callback for when the connection takes no further calls. An endless call must then end itself."""
        client = self.client
        if client.is_draining:
            self.run(callback)
        else:
            client.drain_callbacks[self] = callback
            self.when_closed(lambda: client.drain_callbacks.pop(self, None))

    def when_writable(self, callback: Callable[[], object]) -> None:
        """Call back once the call is writable; at once if it is, and never after it has closed."""
        if self.writable:
            self.run(callback)
        elif not self.is_closed:
            self._writers = self._writers or deque()
            self._writers.append(callback)
            self.wake()

    async def drain(self) -> None:
        """Wait until the call is writable. The task must be cancelled when the call closes."""
        if not self.writable:
            room = asyncio.Event()
            self.when_writable(room.set)
            await room.wait()

    # — for the connection —

    def start(self, path: bytes) -> None:
        """Hand the call to the application."""
        try:  # as in `run`, whose call would cost each request
            if b'grpc-timeout' in self.metadata:
                self._set_deadline(self.metadata[b'grpc-timeout'])
            self.client.server.serve(path, self)
        except Exception as e:
            self.end(e)
        if self._exchange.is_received:
            self.on_end(())

    def on_data(self, data: bytes) -> None:
        if not self.is_closed:
            self.client.server.bytes_received += len(data)
            self._buffer += data
            self.run(self._read)

    def on_end(self, trailers: Sequence[Field]) -> None:
        if not self.streams_requests:
            self.when_writable(self._read_end)  # the reply to a write may be large, and cannot wait
        elif not self.is_closed:
            self.run(self._read_end)

    def on_lost(self) -> None:
        self._release()
        self._close()

    def wake(self) -> None:
        while self._writers and self.writable:
            self.run(self._writers.popleft())
        if self._writers and self._held < CALL_UNSENT_MAX:
            self.client.waiting[self] = None

    # — for subclasses —

    @abstractmethod
    def _take(self) -> bytes | None:
        """Remove the next whole message from the buffer. Raises GrpcError."""

    @abstractmethod
    def _check_size(self) -> None:
        """Raise GrpcError if the buffer holds more than one message may have."""

    @abstractmethod
    def _only(self) -> bytes:
        """The message in the buffer of a request that has ended. Raises GrpcError, also if it is cut off."""

    @abstractmethod
    def _encode(self, message: bytes) -> bytes:
        """The part of the body for a message. Sends the headers before the first."""

    @abstractmethod
    def _finish(self, error: GrpcError | None) -> None:
        """End the response."""

    def _set_deadline(self, timeout: bytes) -> None:
        found = _TIMEOUT(timeout)
        if not found:
            raise GrpcError(Code.INTERNAL, 'malformed grpc-timeout')
        timer = self.client.loop.call_later(int(found[1]) * _UNITS[found[2]] + GRACE_S, self._expire)
        self.when_closed(timer.cancel)

    def _expire(self) -> None:
        self.end(GrpcError(Code.DEADLINE_EXCEEDED, 'context deadline exceeded'))

    def _write(self, *parts: bytes) -> None:
        exchange = self._exchange
        client = self.client
        size = 0
        for part in parts:
            exchange.send(part)
            size += len(part)
        client.server.bytes_sent += size
        if exchange.unsent:
            if client.unsent.used > CLIENT_UNSENT_MAX and not client.transport.is_closing():
                log.warning('connection was closed', why='the client does not read its replies')
                client.transport.abort()
            exchange.on_drained = self._on_drained
            self._held += size
            client.unsent.add(size)

    def _read(self) -> None:
        if self.streams_requests:
            while not self.is_closed and (message := self._take()) is not None:
                self.on_message(message)
            if not (self.writable or self._is_throttled):  # more requests would only queue more replies
                self._throttle(on=True)
                self.when_writable(lambda: self._throttle(on=False))
        self._check_size()
        self._count_buffer()
        if self._buffer and self.client.received.is_spent:
            raise self.client.server.busy()

    def _read_end(self) -> None:
        if self._buffer or not self.streams_requests:
            message = self._only()
            self._buffer.clear()
            self._count_buffer()
            self.on_message(message)
        else:
            self.on_half_close()

    def _count_buffer(self) -> None:
        self.client.received.add(len(self._buffer) - self._buffered)
        self._buffered = len(self._buffer)

    def _throttle(self, *, on: bool) -> None:
        self._is_throttled = on
        self._exchange.throttle(on=on)

    def _on_drained(self) -> None:
        self._release()
        if self.is_closed:
            self.client.loop.call_soon(self._exchange.reset)  # if the client is still sending
        elif self._writers:
            self.client.loop.call_soon(self.wake)

    def _release(self) -> None:
        client = self.client
        client.unsent.add(-self._held)
        if self._held and client.waiting:
            client.loop.call_soon(client.wake)
        self._held = 0

    def _explain(self, error: Exception) -> GrpcError:
        status = self.client.server.explain(error)
        if status is None:
            log.error('a call crashed', exc_info=error)
        return status or GrpcError(Code.INTERNAL, 'the server has a bug; its log has the details')

    def _close(self) -> None:
        if self.is_closed:
            return
        self.is_closed = True
        self.on_message = self.on_half_close = _ignore
        if self._buffered or self._buffer:
            self._buffer.clear()
            self._count_buffer()
        if self._writers:
            self._writers = None
            self.client.waiting.pop(self, None)
        if self.endings is not None:
            self.endings[self.code] += 1
        if self._closers:
            self._run_closers()

    def _run_closers(self) -> None:
        closers = self._closers
        self._closers = ()
        for callback in closers:
            try:
                callback()
            except Exception as e:
                self._explain(e)


def _ignore(*_: object) -> None:
    pass
