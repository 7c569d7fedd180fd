"""What both sides of a connection do: they read frames, keep the limits, and pass bodies on to their streams."""

import asyncio
from abc import ABC, abstractmethod
from collections import OrderedDict

from kcore.network.http2 import fields, frames
from kcore.network.http2.compression import Decoder
from kcore.network.http2.fields import Fields
from kcore.network.http2.frames import (
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_MAX,
    HEAD_BYTES,
    HEADERS,
    ID_MASK,
    Code,
    StreamViolation,
    Violation,
    frame,
    unpack_head,
)
from kcore.network.http2.streams import DATA_BYTES_MAX, Limits, Output, Stream

HEAD_BYTES_MAX = 128 * 1024
"""The size limit of a block of headers, before and after decompression."""
CONNECTION_WINDOW = 4 * 1024 * 1024
"""The connection's receive window. It is always refilled, so that a throttled stream does not stall the others."""
FRAMES_AT_ONCE = 128
"""Most frames handled in one event-loop iteration. Further ones wait for the next."""
HELD_BYTES_MAX = 64 * 1024
"""Reading pauses beyond this many bytes of waiting input, or of output added to a full socket."""
ABANDONED_MAX = 20_000
BLOCKS_MAX = 16
"""How many decoded blocks of headers a connection caches."""
BLOCK_BYTES_MAX = 1024
"""The size of the largest block of headers that is cached."""


class Connection(asyncio.Protocol, ABC):
    transport: asyncio.Transport

    def __init__(self, limits: Limits, expected: bytes = b'') -> None:
        """Set up an HTTP/2 connection. `expected` is the preface that the peer sends before its first frame."""
        self.streams: dict[int, Stream] = {}
        self._output = Output(limits, self._forget)
        self._loop = self._output.loop
        self.head_since: float | None = self._loop.time()
        """Since when the first request, or the rest of a request's headers, is awaited."""
        self._decoder = Decoder(HEAD_BYTES_MAX)
        self._decoded: dict[bytes, Fields] = {}
        """Blocks that were decoded since the decoder's table last changed. Most gRPC calls repeat one."""
        self._input = b''
        self._expected = expected
        self._has_settings = self._is_held = self._is_backlogged = self._is_paused = self._has_turn = False
        self._is_ending = self._is_closed = False
        self._highest = self._accepted = self._unacknowledged = 0
        self._abandoned: OrderedDict[int, None] = OrderedDict()
        """Streams that we closed while the peer could still send on them."""
        self._block = b''
        """The start of a block of headers that continues in the next frame."""
        self._block_stream = 0
        self._block_flags = 0

    def _greet(self, transport: asyncio.Transport, preface: bytes, settings: dict[int, int]) -> None:
        self.transport = self._output.transport = transport
        sizes = {frames.INITIAL_WINDOW_SIZE: self._output.limits.window, frames.MAX_HEADER_LIST_SIZE: HEAD_BYTES_MAX}
        more = (CONNECTION_WINDOW - frames.FIRST_WINDOW).to_bytes(4)
        self._output.add(preface + frames.settings(settings | sizes) + frame(frames.WINDOW_UPDATE, 0, 0, more))

    @abstractmethod
    def _on_fields(self, number: int, found: Fields, *, end: bool) -> None:
        """Take the headers or the trailers of a stream. Raises Violation."""

    @abstractmethod
    def _on_violation(self, violation: Violation) -> None:
        """End the connection."""

    @abstractmethod
    def _on_ending(self) -> None:
        """Called when the peer has sent GOAWAY. If `_is_ending` is set, also after each stream that has closed."""

    def may_read(self) -> bool:
        """Whether the next request may be read. After False, nothing is read until `read` is called."""
        return True

    def read(self) -> None:
        self._has_turn = True
        self._read_on()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_ending = self._is_closed = True
        self._lose_streams()

    def pause_writing(self) -> None:
        self._output.is_full = True

    def resume_writing(self) -> None:
        self._output.is_full = False
        self._output.backlog = 0
        self._loop.call_soon(self._write_on)

    def data_received(self, data: bytes) -> None:
        if not self._is_closed:
            self._input += data
            self._parse()

    def _write_on(self) -> None:
        if self._is_backlogged:
            self._read_on()
        self._output.pump()

    def _read_on(self) -> None:
        self._is_held = self._is_backlogged = False
        self._parse()

    def _parse(self) -> None:
        if not self._is_held:
            try:
                self._input = self._input[self._read_frames(self._input) :]
            except Violation as e:
                self._input = self._block = b''
                self._on_violation(e)
        if self._is_paused != (len(self._input) > HELD_BYTES_MAX) and not self.transport.is_closing():
            self._is_paused = not self._is_paused
            (self.transport.pause_reading if self._is_paused else self.transport.resume_reading)()

    def _read_frames(self, data: bytes) -> int:
        """Handle the frames in `data`, and return the number of bytes used. Raises Violation."""
        at = self._read_preface(data) if self._expected else 0
        available = len(data)
        for _ in range(FRAMES_AT_ONCE):
            start = at + HEAD_BYTES
            if start > available or self._is_closed:
                return at
            first, flags, number = unpack_head(data, at)
            size = first >> 8
            if size > FRAME_BYTES_MAX:
                raise Violation('a frame is too large', Code.FRAME_SIZE_ERROR)
            end = start + size
            if end > available:
                return at
            if self._output.backlog > HELD_BYTES_MAX:
                self._is_held = self._is_backlogged = True
                return at
            kind = first & 0xFF
            if kind == HEADERS and not (self._has_turn or self.may_read()):
                self._is_held = True
                return at
            self._has_turn = False
            number &= ID_MASK
            if kind > HEADERS or not number or self._block_stream or not self._has_settings:
                self._check_frame(kind, number, size)  # all other frames would pass
            try:
                if kind == HEADERS and flags == END_HEADERS:  # the frame is just a whole block, and a body follows
                    self._on_whole_block(flags, number, data[start:end])
                    end = self._read_body(number, data, end)
                elif kind == DATA:
                    self._on_data(flags, number, data[start:end])
                else:
                    self._on_frame(kind, flags, number, data[start:end])
            except StreamViolation as e:
                self._refuse(number, e.code)
            at = end
        self._is_held = True
        self._loop.call_soon(self._read_on)
        return at

    def _read_preface(self, data: bytes) -> int:
        """Take what `data` has of the preface, and return its size. Raises Violation."""
        size = min(len(self._expected), len(data))
        if data[:size] != self._expected[:size]:
            raise Violation('the preface is wrong')
        self._expected = self._expected[size:]
        return size

    def _read_body(self, number: int, data: bytes, at: int) -> int:
        """Let a subclass take the body of a stream whose headers end at `at`. Returns where the next frame begins."""
        return at

    def _check_frame(self, kind: int, number: int, size: int) -> None:
        """Check a frame's header. Raises Violation."""
        frames.check(kind, number, size)
        if not self._has_settings and kind != frames.SETTINGS:
            raise Violation('the first frame must have the settings')
        if self._block_stream != (number if kind == frames.CONTINUATION else 0):
            raise Violation('the frames of a block of headers must follow each other')

    def _on_frame(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        """Handle a frame other than DATA."""
        if kind == HEADERS and flags == END_HEADERS | END_STREAM:
            self._on_whole_block(flags, number, payload)
        elif kind == HEADERS:
            self._on_headers(flags, number, frames.unpadded(flags, payload))
        elif kind == frames.WINDOW_UPDATE:
            self._on_window(number, int.from_bytes(payload) & ID_MASK)
        else:
            self._output.charge(1)
            self._on_control(kind, flags, number, payload)

    def _on_control(self, kind: int, flags: int, number: int, payload: bytes) -> None:
        match kind:
            case frames.CONTINUATION:
                self._on_block(flags, payload)
            case frames.RST_STREAM:
                self._on_reset(number)
            case frames.PING if not flags & frames.ACK:
                self._on_ping(payload)
            case frames.SETTINGS if flags & frames.ACK:
                if payload:
                    raise Violation('an acknowledgement has settings', Code.FRAME_SIZE_ERROR)
            case frames.SETTINGS:
                self._on_settings(frames.read_settings(payload))
            case frames.PRIORITY if int.from_bytes(payload[:4]) & ID_MASK == number:
                raise Violation('a stream depends on itself')
            case frames.GOAWAY:
                self._on_ending()

    def _on_reset(self, number: int) -> None:
        stream = self._stream(number)
        if stream:
            stream.is_received = True
            stream.lose()

    def _on_ping(self, payload: bytes) -> None:
        self._output.add(frame(frames.PING, frames.ACK, 0, payload))

    def _on_headers(self, flags: int, number: int, payload: bytes) -> None:
        self._block_stream = number
        self._block_flags = flags
        if flags & frames.HAS_PRIORITY:
            if len(payload) < 5:
                raise Violation('the priority is cut off', Code.FRAME_SIZE_ERROR)
            if int.from_bytes(payload[:4]) & ID_MASK == number:
                raise Violation('a stream depends on itself')
            payload = payload[5:]
        self._on_block(flags, payload)

    def _on_block(self, flags: int, payload: bytes) -> None:
        self._block += payload
        if len(self._block) > HEAD_BYTES_MAX:
            raise Violation('the headers are too large', Code.ENHANCE_YOUR_CALM)
        if not flags & END_HEADERS:
            self.head_since = self.head_since or self._loop.time()
            return
        block = self._block
        number = self._block_stream
        self._block = b''
        self._block_stream = 0
        self._on_whole_block(self._block_flags, number, block)

    def _on_whole_block(self, flags: int, number: int, block: bytes) -> None:
        self.head_since = None
        self._on_fields(number, self._decoded.get(block) or self._decode(block), end=flags & END_STREAM != 0)

    def _decode(self, block: bytes) -> Fields:
        if fields.RESIZES_THRICE(block):
            raise Violation('the table is resized too often', Code.ENHANCE_YOUR_CALM)
        changes = self._decoder.changes
        found = self._decoder.decode(block)
        cost = (len(block) >> 12) + (len(found) >> 6)  # decoding is slow, and must not be all that we do
        if cost:
            self._output.charge(16 * cost)
        is_same = changes == self._decoder.changes
        if not is_same or len(self._decoded) >= BLOCKS_MAX:
            self._decoded.clear()
        if is_same and not cost and len(block) <= BLOCK_BYTES_MAX:
            self._decoded[block] = found
        return found

    def _on_data(self, flags: int, number: int, payload: bytes) -> None:
        data = frames.unpadded(flags, payload)
        self._count_data(len(payload))
        stream = self._receiving(number)
        if stream:
            is_last = flags & END_STREAM != 0
            stream.receive(data, len(payload), is_last=is_last)
            if not (data or is_last):
                self._output.charge(1)

    def _count_data(self, size: int) -> None:
        """Count the payload of a DATA frame, and refill the connection's window when half of it is used."""
        self._unacknowledged += size
        if self._unacknowledged >= CONNECTION_WINDOW // 2:
            self._output.add(frame(frames.WINDOW_UPDATE, 0, 0, self._unacknowledged.to_bytes(4)))
            self._unacknowledged = 0

    def _on_window(self, number: int, size: int) -> None:
        """Handle a WINDOW_UPDATE frame (RFC 9113, 6.9).

        Updates that return what we have sent are not rate-limited, because a reader with a backlog sends them in
        bursts.
        """
        if 0 < size <= self._output.unreturned:
            self._output.unreturned -= size
        else:
            self._output.charge(1)
        if not number:
            self._output.window += size
            if not size or self._output.window > frames.WINDOW_MAX:
                raise Violation('the window is invalid', Code.FLOW_CONTROL_ERROR if size else Code.PROTOCOL_ERROR)
        else:
            stream = self._stream(number)
            if stream:
                if not size:
                    raise StreamViolation('a window cannot grow by nothing')
                stream.widen(size)
        self._output.pump()

    def _on_settings(self, values: dict[int, int]) -> None:
        output = self._output
        self._has_settings = True
        output.frame_bytes_max = min(values.get(frames.MAX_FRAME_SIZE, output.frame_bytes_max), DATA_BYTES_MAX)
        change = values.get(frames.INITIAL_WINDOW_SIZE, output.first_window) - output.first_window
        if change:
            output.first_window += change
            try:
                for stream in self.streams.values():
                    stream.widen(change)
            except StreamViolation as e:
                raise Violation(str(e), e.code) from None
        output.add(frame(frames.SETTINGS, frames.ACK, 0))
        output.pump()

    def _stream(self, number: int) -> Stream | None:
        """The stream with this number; None if it is closed. Raises Violation if it was never opened."""
        if number > self._highest or not number % 2:
            raise Violation(f'stream {number} was never opened')
        return self.streams.get(number)

    def _receiving(self, number: int) -> Stream | None:
        """The stream that a frame is for; None if we closed it and the peer may not know yet. Raises Violation."""
        stream = self.streams.get(number) or self._stream(number)
        if stream is None:
            if number not in self._abandoned:
                raise Violation(f'stream {number} is closed', Code.STREAM_CLOSED)
            self._output.charge(1)
        elif stream.is_received:
            raise StreamViolation('the request has ended', Code.STREAM_CLOSED)
        return stream

    def _refuse(self, number: int, code: Code) -> None:
        self._output.charge(1)
        (self.streams.get(number) or Stream(self._output, number, None, is_received=False)).reset(code)

    def _forget(self, stream: Stream) -> None:
        self.streams.pop(stream.number, None)
        if not stream.is_received:
            self._abandoned[stream.number] = None
            if len(self._abandoned) > min(2 * self._output.limits.streams, ABANDONED_MAX):
                self._abandoned.popitem(last=False)
        if self._is_ending:
            self._on_ending()

    def _lose_streams(self) -> None:
        while self.streams:
            self.streams.popitem()[1].lose()
