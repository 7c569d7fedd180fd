"""Streams, and the output that they share: flow control in both directions."""

import asyncio
from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from kcore.network.http2 import fields, frames
from kcore.network.http2.fields import Field
from kcore.network.http2.frames import (
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_MAX,
    HEADERS,
    Code,
    StreamViolation,
    frame,
    pack_head,
)

STREAM_WINDOW = 256 * 1024
"""Bytes of a request's body that the client may send ahead of the application."""
FLUSH_BYTES = 64 * 1024
"""The amount of output that is written at once.

Less waits for the end of the event-loop iteration, so that all streams share one write. TLS would split a larger write.
"""
DATA_BYTES_MAX = FLUSH_BYTES - frames.HEAD_BYTES
BURST_BYTES_MAX = FLUSH_BYTES - 4 * frames.HEAD_BYTES
"""The most bytes of a body that leave without taking turns with other streams. Their frames fit into one write."""
CREDIT_MAX = 2_000
"""The client's budget of frames that are neither a request nor its body.

What the server sends earns more, for pings. Window updates that return what it has sent are free.
"""
CREDIT_PER_S = 500
"""The rate at which a client's budget of control frames refills."""
STREAMS_MAX = 100
"""Most open streams on a connection (kube-apiserver's figure). Clients open another connection for more."""
Block = Sequence[Field] | bytes
"""Header fields, or what `fields.encode` has made of them."""


class Limits(NamedTuple):
    """What one side of a connection allows the other."""

    streams: int = STREAMS_MAX
    window: int = STREAM_WINDOW
    credits: int = 1
    """The factor on the peer's budget of control frames, CREDIT_MAX and CREDIT_PER_S."""


class Receiver(Protocol):
    """The application's side of a stream. The methods must not raise."""

    def on_data(self, data: bytes) -> None: ...

    def on_end(self, trailers: Sequence[Field]) -> None:
        """Called when the whole body has arrived."""

    def on_lost(self) -> None:
        """The stream was reset, or its connection has ended."""


class Outbox:
    """The writes that several connections have put off until the end of the event-loop iteration."""

    def __init__(self) -> None:
        self._writes: list[Callable[[], None]] = []

    def add(self, write: Callable[[], None]) -> None:
        if not self._writes:
            asyncio.get_running_loop().call_soon(self.flush)
        self._writes.append(write)

    def flush(self) -> None:
        writes, self._writes = self._writes, []
        for write in writes:
            write()


class Output:
    """Writes frames. Streams that have data take turns with one frame each, while window and socket have room."""

    transport: asyncio.Transport

    def __init__(self, limits: Limits, on_closed: Callable[[Stream], None]) -> None:
        self.loop = asyncio.get_running_loop()
        self.put_off: Callable[[Callable[[], None]], object] = self.loop.call_soon
        """Schedules a write. `Outbox.add` may replace it."""
        self.limits = limits
        self.on_closed = on_closed
        self.window = self.first_window = frames.FIRST_WINDOW
        self.frame_bytes_max = FRAME_BYTES_MAX
        """The size of our DATA frames: what the peer accepts, up to DATA_BYTES_MAX."""
        self.ready: OrderedDict[Stream, None] = OrderedDict()
        self.is_full = False
        self.backlog = 0
        """Bytes that were added since the socket is full."""
        self.credit = float(CREDIT_MAX * limits.credits)
        self._credited_at = self.loop.time()
        self.unreturned = 0
        """The bytes of windows, of the connection and of streams, that we have used and the peer may still return."""
        self._parts: list[bytes] = []
        self._size = 0
        self.is_new = True
        """Whether no block of headers was encoded yet."""

    def add(self, data: bytes) -> None:
        size = len(data)
        if self.is_full:
            self.backlog += size
        if self._size + size > FLUSH_BYTES:
            self.flush()
        if not self._parts:
            self.put_off(self.flush)
        self._parts.append(data)
        self._size += size
        if self._size >= FLUSH_BYTES:
            self.flush()

    def header_frames(self, number: int, headers: Block, *, end: bool) -> bytes:
        """Encode a block of headers. Blocks must be added in the order in which they were encoded."""
        block = headers if isinstance(headers, bytes) else fields.encode(headers)
        return frames.header_frames(number, self.first_block(block) if self.is_new else block, end=end)

    def first_block(self, block: bytes) -> bytes:
        """Make a block of headers the connection's first."""
        self.is_new = False
        return fields.NO_TABLE + block

    def flush(self) -> None:
        parts = self._parts
        self._parts = []
        self._size = 0
        if parts and not self.transport.is_closing():
            self.transport.write(b''.join(parts))

    def pump(self) -> None:
        while self.ready and self.window > 0 and not self.is_full:
            self.ready.popitem(last=False)[0].send_frame()

    def charge(self, cost: int) -> None:
        """Spend the client's credit. Raises Violation when it has sent too much that serves no request."""
        now = self.loop.time()
        factor = self.limits.credits
        self.credit = min(CREDIT_MAX * factor, self.credit + (now - self._credited_at) * CREDIT_PER_S * factor) - cost
        self._credited_at = now
        if self.credit < 0:
            raise frames.Violation('too many frames serve no request', Code.ENHANCE_YOUR_CALM)


class Stream:
    """One request and its response: `begin`, any number of `send`, and `end`; or `reset`. A closed one ignores them.

    The names are the server's. A client sends its request in the same way, and receives the response.
    """

    # Most streams never change these, and a default of the class costs them nothing.
    was_reset = _is_answered = _is_throttled = False
    on_drained: Callable[[], None] | None = None
    """Called when the last of the bytes that had to wait is sent."""
    _trailers: Block | None = None
    """The response's trailers; None until the application has ended the response."""
    _drained: asyncio.Event | None = None
    _unacknowledged = 0
    _chunks: deque[bytes | memoryview]
    """The bytes that wait. It is only valid while some are `unsent`."""

    def __init__(self, output: Output, number: int, length: int | None, *, is_received: bool) -> None:
        self.number = number
        self.receiver = IGNORING_RECEIVER
        self.is_received = is_received
        """Whether the request has ended. It is already set when the receiver gets the data of the last frame."""
        self.is_closed = False
        self.unsent = 0
        self.due = length
        """The bytes that the request's Content-Length still promises; None if it has none."""
        self._output = output
        self._window = output.first_window

    # — called by the application —

    def begin(self, headers: Block, *, end: bool = False) -> None:
        """Send the response's headers. They start with `:status`, and their names are in lower case."""
        if not self.is_closed:
            self._output.add(self._output.header_frames(self.number, headers, end=end))
            if end:
                self._finish()

    def send(self, data: bytes) -> None:
        """Queue a part of the response's body without waiting. `drain` bounds the memory."""
        output = self._output
        size = len(data)
        if not size or self.is_closed:
            return
        output.credit += 2
        if self.has_room(size):
            self._write(data)
        else:
            if not self.unsent:
                self._chunks = deque()
            self._chunks.append(data)
            self.unsent += size
            output.ready[self] = None
            output.pump()

    def has_room(self, size: int) -> bool:
        """Whether this much of the body can leave now, in one write."""
        output = self._output
        if self.unsent or output.is_full:
            return False
        return size <= self._window and size <= output.window and size <= BURST_BYTES_MAX

    def respond(self, headers: bytes, body: bytes, trailers: bytes) -> None:
        """Answer an ended request on an open stream that has room for the body. Each part must fit into a frame."""
        output = self._output
        number = self.number
        size = len(body)
        output.credit += 2
        self._use_windows(size)
        if output.is_new:
            headers = output.first_block(headers)
        before_headers = pack_head(len(headers) << 8 | HEADERS, END_HEADERS, number)
        before_body = pack_head(size << 8 | DATA, 0, number)
        before_trailers = pack_head(len(trailers) << 8 | HEADERS, END_HEADERS | END_STREAM, number)
        output.add(b''.join((before_headers, headers, before_body, body, before_trailers, trailers)))
        self._close()

    def end(self, data: bytes = b'', trailers: Block = ()) -> None:
        self._trailers = trailers
        if data or self.unsent:
            self.send(data)
        elif trailers:
            self.begin(trailers, end=True)
        elif not self.is_closed:
            self._output.add(frame(DATA, END_STREAM, self.number))
            self._finish()

    async def drain(self) -> None:
        """Wait until all is sent. Raises ConnectionResetError."""
        if self.unsent:
            self._drained = self._drained or asyncio.Event()
            await self._drained.wait()
        if self.was_reset:
            raise ConnectionResetError('the stream was reset')

    def reset(self, code: Code = Code.INTERNAL_ERROR) -> None:
        """Reset the stream. After a whole response, that only tells the client to stop sending its request."""
        if not self.is_closed:
            code = Code.NO_ERROR if self._is_answered and code is not Code.CANCEL else code
            self._output.add(frame(frames.RST_STREAM, 0, self.number, code.to_bytes(4)))
            self.lose()

    def throttle(self, *, on: bool) -> None:
        """Pause or resume the request's body, by withholding window updates from the client."""
        self._is_throttled = on
        self._acknowledge()

    # — called by the connection —

    def receive(self, data: bytes, size: int, *, is_last: bool) -> None:
        """Take a part of the request's body. `size` includes the padding. Raises StreamViolation."""
        self._unacknowledged += size
        if self._unacknowledged > self._output.limits.window:
            raise StreamViolation('the body passes its window', Code.FLOW_CONTROL_ERROR)
        if self.due is not None:
            self.due -= len(data)
            if self.due < 0:
                raise StreamViolation('the body is longer than its Content-Length')
        self.is_received = is_last and not self.due
        if data:
            self.receiver.on_data(data)
        if is_last:
            self.receive_end()
        else:
            self._acknowledge()

    def receive_end(self, trailers: Sequence[Field] = ()) -> None:
        """Take the end of the request. Raises StreamViolation."""
        if self.due:
            raise StreamViolation('the body is shorter than its Content-Length')
        self.is_received = True
        self.receiver.on_end(trailers)
        if self._is_answered and not self.is_closed:
            self._close()

    def widen(self, size: int) -> None:
        """Enlarge the stream's send window. Raises StreamViolation."""
        self._window += size
        if self._window > frames.WINDOW_MAX:
            raise StreamViolation('the window is too large', Code.FLOW_CONTROL_ERROR)
        if self.unsent:
            self._output.ready[self] = None

    def send_frame(self) -> None:
        output = self._output
        chunk = self._chunks[0]
        size = min(len(chunk), self._window, output.window, output.frame_bytes_max)
        if size <= 0:
            return  # `widen` brings it back
        if size < len(chunk):
            view = memoryview(chunk)
            chunk = view[:size]
            self._chunks[0] = view[size:]
        else:
            self._chunks.popleft()
        self.unsent -= size
        on_drained = self.on_drained  # the last frame closes the stream, which drops it
        self._write(chunk)
        if self.unsent:
            output.ready[self] = None
            return
        self._wake()
        if on_drained is not None:
            on_drained()

    def _use_windows(self, size: int) -> None:
        output = self._output
        self._window -= size
        output.window -= size
        output.unreturned += 2 * size
        output.credit += size >> 9

    def _write(self, chunk: bytes | memoryview) -> None:
        self._use_windows(len(chunk))
        is_last = not self.unsent and self._trailers is not None
        flags = END_STREAM if is_last and not self._trailers else 0
        self._output.add(frames.data_frames(flags, self.number, chunk, self._output.frame_bytes_max))
        if is_last and self._trailers:
            self.begin(self._trailers, end=True)
        elif is_last:
            self._finish()

    def lose(self) -> None:
        self.was_reset = True
        if self.unsent:
            self.unsent = 0
            self._chunks.clear()
        self._output.ready.pop(self, None)
        self._wake()
        receiver = self.receiver
        self._close()
        receiver.on_lost()

    def _finish(self) -> None:
        self._is_answered = True
        if self.is_received:
            self._close()

    def _close(self) -> None:
        self.is_closed = True
        # no cycle is left for the garbage collector
        self.receiver = IGNORING_RECEIVER
        self.on_drained = None
        self._output.on_closed(self)

    def _wake(self) -> None:
        if self._drained is not None:
            self._drained.set()
            self._drained = None

    def _acknowledge(self) -> None:
        is_due = self._unacknowledged >= self._output.limits.window // 4 and not self._is_throttled
        if is_due and not (self.is_closed or self.is_received):
            self._output.add(frame(frames.WINDOW_UPDATE, 0, self.number, self._unacknowledged.to_bytes(4)))
            self._unacknowledged = 0


class _Ignored:
    def on_data(self, data: bytes) -> None:
        pass

    def on_end(self, trailers: Sequence[Field]) -> None:
        pass

    def on_lost(self) -> None:
        pass


IGNORING_RECEIVER: Receiver = _Ignored()
