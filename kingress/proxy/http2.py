"""What both sides of HTTP/2 share: streams with flow control, on the `h2` library.

A throttled stream withholds its window updates. The connection's window is always refilled, so that one slow stream
does not stall the others.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable
from typing import Any, Generic, TypeVar, cast

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError
from h2.settings import SettingCodes
from hyperframe.frame import Frame, GoAwayFrame

from kingress.proxy.peers import NOT_FROM_CLIENTS
from kingress.routing.messages import TOKEN, UNKNOWN, VALUE, Header, Malformed, Message

STREAM_WINDOW, CONNECTION_WINDOW = 256 * 1024, 4 * 1024 * 1024
ACKNOWLEDGE_BYTES = 32 * 1024
_NAME, _VALUE = re.compile(b':?' + TOKEN).fullmatch, re.compile(VALUE).fullmatch
S = TypeVar('S', bound='Stream')


class _Graceful(H2Connection):
    """Lets open streams finish after a GOAWAY, as RFC 9113 (6.8) allows. h2 4.4 would refuse all frames."""

    def _receive_goaway_frame(self, frame: GoAwayFrame) -> tuple[list[Frame], list[events.Event]]:
        event = events.ConnectionTerminated()
        event.last_stream_id = frame.last_stream_id
        return [], [event]


def split(fields: Iterable[Header], held_back: Collection[bytes]) -> tuple[list[Header], dict[bytes, bytes]]:
    """Separate the ordinary headers from pseudo-headers and held-back ones.

    Raises Malformed if HTTP/1.1 cannot carry one.
    """
    headers, special = [], dict[bytes, bytes]()
    for name, value in fields:
        if not _NAME(name) or not _VALUE(value):
            raise Malformed('a header has an invalid character')
        if not name.startswith(b':') and name not in held_back:
            headers.append((name, value))
        elif special.setdefault(name, value) != value and name in {b'host', b'content-length'}:
            raise Malformed(f'there are two {name.decode()} headers')
    if not re.fullmatch(rb'\d{1,18}', special.get(b'content-length', b'0')):
        raise Malformed('the Content-Length is invalid')
    return headers, special


class Stream(ABC):
    def __init__(self, connection: Http2[Any], number: int) -> None:
        self.connection, self.number = connection, number
        self.incoming: Message | None = None
        self.expected = UNKNOWN
        """Bytes of the incoming body that are still due."""
        self._out = bytearray()
        self._last: Message | None = None
        """The outgoing message, once it has ended."""
        self._unacknowledged = 0
        self._throttled = self._full = self.sent = False

    @abstractmethod
    def deliver(self) -> None:
        """Pass on the new part of `incoming`."""

    @abstractmethod
    def on_lost(self, *, unprocessed: bool = False) -> None: ...

    @abstractmethod
    def on_full(self, full: bool) -> None: ...

    def on_sent(self) -> None:
        self.sent = True

    def _send_head(self, fields: list[Header], message: Message) -> None:
        if message.length != UNKNOWN:
            fields.append((b'content-length', b'%d' % message.length))
        empty = message.ended and not message.body and not message.trailers
        self.connection.h2.send_headers(self.number, fields, end_stream=empty)
        self.connection.flush_soon()
        if empty:
            self.on_sent()
        else:
            self.send(message)

    def send(self, message: Message) -> None:
        self._out += message.body
        if message.ended:
            self._last = message
        self.pump()

    def pump(self) -> None:
        """Send as much as the windows and the socket allow."""
        connection, h2, out = self.connection, self.connection.h2, self._out
        if self.sent or self.number not in connection.streams:
            return
        backlog = len(out)
        while out and not connection.full:
            size = min(len(out), h2.local_flow_control_window(self.number), h2.max_outbound_frame_size)
            if size <= 0:
                break
            h2.send_data(self.number, bytes(out[:size]))
            del out[:size]
        connection.flush_soon()
        if self._full != bool(out) or 0 < len(out) < backlog:  # progress restarts the timeout
            self._full = bool(out)
            self.on_full(self._full)
        if self._last is not None and not out:
            if self._last.trailers:
                h2.send_headers(self.number, self._last.trailers, end_stream=True)
            else:
                h2.end_stream(self.number)
            self.on_sent()

    def receive(self, event: events.Event) -> None:
        """Apply an HTTP/2 event to this stream. Raises Malformed."""
        message = self.incoming
        if message is None:
            raise Malformed('data before the headers')
        if isinstance(event, events.DataReceived):
            message.body += event.data
            self._unacknowledged += event.flow_controlled_length
            if self.expected != UNKNOWN:
                self.expected -= len(event.data)
                if self.expected < 0:
                    raise Malformed('the body is longer than its Content-Length')
        elif isinstance(event, events.TrailersReceived):
            message.trailers = split(event.headers, NOT_FROM_CLIENTS)[0]
        elif self.expected > 0:
            raise Malformed('the body is shorter than its Content-Length')
        else:
            message.ended = True

    def throttle(self, on: bool) -> None:
        self._throttled = on
        self.acknowledge()

    def acknowledge(self) -> None:
        due = self._unacknowledged >= ACKNOWLEDGE_BYTES and not self._throttled
        if due and self.number in self.connection.streams and self.incoming and not self.incoming.ended:
            self.connection.h2.increment_flow_control_window(self._unacknowledged, self.number)
            self._unacknowledged = 0
            self.connection.flush_soon()

    def abort(self, code: ErrorCodes = ErrorCodes.CANCEL) -> None:
        if self.connection.streams.pop(self.number, None):
            with contextlib.suppress(ProtocolError):  # it is closed already
                self.connection.h2.reset_stream(self.number, code)
            self.connection.flush_soon()


class Http2(asyncio.Protocol, ABC, Generic[S]):
    transport: asyncio.Transport

    def __init__(self, *, client_side: bool) -> None:
        self.h2 = _Graceful(H2Configuration(client_side, validate_outbound_headers=False))
        self.streams: dict[int, S] = {}
        self.full = self._flushing = False
        self.ending = False
        """Whether new streams are refused. The connection then closes after the last one."""
        self.idle_s = self._resets = 0
        self._loop = asyncio.get_running_loop()

    @abstractmethod
    def _on_head(self, number: int, fields: Iterable[Header]) -> None:
        """Set the stream's `incoming`. Raises Malformed."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast('asyncio.Transport', transport)
        self.h2.initiate_connection()
        self.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: STREAM_WINDOW, SettingCodes.ENABLE_PUSH: 0})
        self.flush_soon()

    def data_received(self, data: bytes) -> None:
        """Apply all frames before delivering any stream, so that a stream that is reset at once costs little."""
        try:
            received = self.h2.receive_data(data)
        except ProtocolError:
            self.close()
            return
        grown: dict[int, None] = {}
        lost: list[tuple[S, bool]] = []
        for event in received:
            self._apply(event, grown, lost)
        for stream, unprocessed in lost:
            stream.on_lost(unprocessed=unprocessed)
        for number in grown:
            if found := self.streams.get(number):
                found.deliver()
                found.acknowledge()
        if any(isinstance(event, events.WindowUpdated | events.RemoteSettingsChanged) for event in received):
            self._pump()
        if (used := CONNECTION_WINDOW - self.h2.inbound_flow_control_window) > CONNECTION_WINDOW // 2:
            self.h2.increment_flow_control_window(used)
        self.flush_soon()

    def _apply(self, event: events.Event, grown: dict[int, None], lost: list[tuple[S, bool]]) -> None:
        number = getattr(event, 'stream_id', 0)
        try:
            match event:
                case events.RequestReceived() | events.ResponseReceived():
                    self._on_head(number, event.headers)
                    grown[number] = None
                case events.DataReceived() | events.TrailersReceived() | events.StreamEnded() if number in self.streams:
                    self.streams[number].receive(event)
                    grown[number] = None
                case events.StreamReset() if number in self.streams:
                    self._resets += 1
                    lost.append((self.streams.pop(number), event.error_code == ErrorCodes.REFUSED_STREAM))
                case events.ConnectionTerminated(last_stream_id=last):
                    self.ending = True
                    if self.h2.config.client_side:
                        lost += [(self.streams.pop(n), True) for n in [*self.streams] if n > (last or 0)]
        except Malformed:
            self._resets += 1
            lost.append((self.streams[number], False))
            self.streams[number].abort(ErrorCodes.PROTOCOL_ERROR)

    def flush_soon(self) -> None:
        """Schedule one write for the pending frames of all streams."""
        if not self._flushing:
            self._flushing = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flushing = False
        if not self.transport.is_closing():
            self.transport.write(self.h2.data_to_send())
            if self.ending and not self.streams:
                self.transport.close()

    def _pump(self) -> None:
        for stream in [*self.streams.values()]:
            stream.pump()

    def pause_writing(self) -> None:
        self.full = True

    def resume_writing(self) -> None:
        self.full = False
        self._pump()

    def close(self) -> None:
        """Give up all streams."""
        streams, self.streams, self.ending = self.streams, {}, True
        self.flush_soon()
        for stream in streams.values():
            stream.on_lost()

    def connection_lost(self, exc: Exception | None) -> None:
        self.close()
