"""One request without a body on an HTTP/2 connection of its own, for a response that may be silent for any time.

HTTP/1.1 has no ping. Source: RFC 9113.
"""

import math
import socket
from collections.abc import Iterable
from http.client import responses

from kclient.blocking.wire import Wire
from kcore.env import RealClock
from kcore.network.http2 import fields, frames
from kcore.network.http2.compression import Decoder
from kcore.network.http2.frames import Violation, frame

UNANSWERED_MAX = 9
"""That is 45 s, as in client-go, which pings after 30 s of silence and then waits for 15 s."""
WINDOW = 4 << 20
HEAD_BYTES_MAX = 1 << 20
_STREAM = 1
_PING = frame(frames.PING, 0, 0, bytes(8))


class Http2Exchange:
    """A request, and then its response, which is read like that of `http.client`.

    The methods raise ConnectionError and TimeoutError.
    """

    length = None
    """The end of the stream shows whether the body is whole."""

    def __init__(self, sock: socket.socket, request: Iterable[fields.Field]) -> None:
        """Take over a socket with its timeout, and send the request's headers."""
        self.status = 0
        self._timeout_s = sock.gettimeout()
        self._decoder = Decoder(HEAD_BYTES_MAX)
        self._received = bytearray()
        self._block = b''
        """The start of a block of headers that continues in the next frame."""
        self._body: list[bytes] = []
        self._has_ended = self._is_reset = False
        self._unreturned = 0
        """The bytes of the windows that the server has used and not got back."""
        greeting = (
            frames.PREFACE
            + frames.settings({frames.ENABLE_PUSH: 0, frames.INITIAL_WINDOW_SIZE: WINDOW})
            + frame(frames.WINDOW_UPDATE, 0, 0, (WINDOW - frames.FIRST_WINDOW).to_bytes(4))
            + frames.header_frames(_STREAM, fields.NO_TABLE + fields.encode(request), end=True)
        )
        self._wire = Wire(sock, lambda: _PING, UNANSWERED_MAX, greeting)

    @property
    def reason(self) -> str:
        return responses.get(self.status, '')

    def settimeout(self, timeout_s: float | None) -> None:
        """Limit each wait for the next part of the response. The answer to a ping is no such part."""
        self._timeout_s = timeout_s

    def begin(self) -> None:
        """Wait for the response's headers."""
        self._wait(for_body=False)

    def read1(self, _size: int = -1) -> bytes:
        """The part of the body that has arrived, at least a byte; empty at its end."""
        self._wait(for_body=True)
        parts, self._body = self._body, []
        return b''.join(parts)

    def read(self) -> bytes:
        return b''.join(iter(self.read1, b''))

    def close(self) -> None:
        self._wire.close()

    def _wait(self, *, for_body: bool) -> None:
        clock = RealClock()
        give_up = clock.monotonic() + (self._timeout_s or math.inf)
        while not (self.status and (self._body or self._has_ended or not for_body)):
            if self._is_reset or not self._wire.is_open:
                raise ConnectionError('unexpected EOF')
            if (left_s := give_up - clock.monotonic()) <= 0:
                raise TimeoutError('timed out')
            self._wire.wait(within_s=left_s)
            self._received += self._wire.receive()
            try:
                self._take_frames()
            except Violation as e:
                raise ConnectionError(f'the response is not HTTP/2: {e}') from None

    def _take_frames(self) -> None:
        received = self._received
        while len(received) >= frames.HEAD_BYTES and not self._is_reset:
            first, flags, number = frames.unpack_head(received)
            size, kind = divmod(first, 256)
            if size > frames.FRAME_BYTES_MAX:
                raise Violation('a frame is too large')
            if len(received) < (end := frames.HEAD_BYTES + size):
                return
            frames.check(kind, number & frames.ID_MASK, size)
            payload = bytes(received[frames.HEAD_BYTES : end])
            del received[:end]
            self._on_frame(kind, flags, payload)

    def _on_frame(self, kind: int, flags: int, payload: bytes) -> None:
        match kind:
            case frames.DATA:
                self._on_data(flags, payload)
            case frames.HEADERS:
                self._on_block(flags, frames.unpadded(flags, payload)[5 if flags & frames.HAS_PRIORITY else 0 :])
            case frames.CONTINUATION:
                self._on_block(flags, payload)
            case frames.SETTINGS if not flags & frames.ACK:
                self._wire.send(frame(kind, frames.ACK, 0))
            case frames.PING if not flags & frames.ACK:
                self._wire.send(frame(kind, frames.ACK, 0, payload))
            case frames.RST_STREAM:
                self._is_reset = True
            case frames.GOAWAY:  # a stream that the server has accepted goes on
                self._is_reset = int.from_bytes(payload[:4]) & frames.ID_MASK < _STREAM
        if kind in {frames.DATA, frames.HEADERS} and flags & frames.END_STREAM:
            self._has_ended = True

    def _on_data(self, flags: int, payload: bytes) -> None:
        if not self.status:
            raise Violation('the body comes before the headers')
        if data := frames.unpadded(flags, payload):
            self._body.append(data)
        self._unreturned += len(payload)
        if self._unreturned >= WINDOW // 2:
            size = self._unreturned.to_bytes(4)
            self._wire.send(b''.join(frame(frames.WINDOW_UPDATE, 0, number, size) for number in (0, _STREAM)))
            self._unreturned = 0

    def _on_block(self, flags: int, part: bytes) -> None:
        self._block += part
        if len(self._block) > HEAD_BYTES_MAX:
            raise Violation('the headers are too large')
        if flags & frames.END_HEADERS:
            found = self._decoder.decode(self._block)
            self._block = b''
            self.status = self.status or fields.final_status(found)  # later blocks are trailers
