"""A WebSocket to the API server, which one thread both reads and writes.

Sending only queues, so a program that echoes its input cannot block both ends.
"""

import base64
import hashlib
import select
import socket
import ssl
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kcore.env import Env
from kcore.network import websocket_frames as frames

TURN_BYTES = 262_144
"""About the most bytes that are read in one turn, so that endless output does not hold up the input."""
_ACCEPT_SUFFIX = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11'
"""Source: RFC 6455, 1.3."""
_NORMAL_CLOSURE = (1000).to_bytes(2)
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class _Wire:
    """A socket that never blocks. Its `sendall` queues the bytes for `flush`."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self.socket = sock
        self.recv = sock.recv
        self.unsent = bytearray()
        self.is_writable = True

    def sendall(self, data: bytes) -> None:
        if self.is_writable:
            self.unsent += data

    def flush(self) -> None:
        try:
            while self.unsent:
                del self.unsent[: self.socket.send(self.unsent)]
        except _WOULD_BLOCK:
            return
        except OSError:  # the server has left. Its last messages, or their lack, say why
            self.is_writable = False
            self.unsent.clear()


class WebSocket:
    def __init__(self, http: Http, path: str, params: Mapping[str, Any], protocols: Sequence[str]) -> None:
        """Connect. Raises ApiError for a refusal, and as `Http` does."""
        self._rng = Env.real().rng
        key = base64.b64encode(self._rng.randbytes(16)).decode()
        asked = {'Sec-WebSocket-Version': '13', 'Sec-WebSocket-Key': key, 'Sec-WebSocket-Protocol': ','.join(protocols)}
        sock, answered = http.upgrade(path, params, 'websocket', asked)
        accept = base64.b64encode(hashlib.sha1(f'{key}{_ACCEPT_SUFFIX}'.encode(), usedforsecurity=False).digest())
        if answered.get('sec-websocket-accept') != accept.decode():
            sock.close()
            raise Unreachable(f'GET {path}: the answer is not that of a WebSocket')
        self.protocol = answered.get('sec-websocket-protocol', '')
        self.is_open = True
        """Whether more messages can arrive."""
        self._stream: Any = sock
        if hasattr(self._stream, 'socket'):  # TLS within the TLS of a proxy, whose connection this is
            self._stream.socket = self._wire = _Wire(self._stream.socket)
        else:
            self._stream = self._wire = _Wire(sock)
        self._received = bytearray()
        self._fragments: list[frames.Frame] = []
        self._is_drained = False
        """Whether the last read found nothing. Otherwise TLS may hold bytes that `select` does not see."""

    @property
    def can_send(self) -> bool:
        """Whether all earlier messages have left, and the server still reads."""
        return self._wire.is_writable and not self._wire.unsent

    def send(self, message: bytes) -> None:
        self._send(frames.BINARY, message)

    def wait(self, *others: int) -> bool:
        """Wait until the connection has work, or another descriptor is readable. Returns whether the latter holds."""
        own = [self._wire.socket.fileno()]
        writing = own if self._wire.unsent else []
        readable, _, _ = select.select([*own, *others], writing, [], None if self._is_drained else 0)
        self._wire.flush()
        return any(other in readable for other in others)

    def arrived(self) -> Iterator[bytes]:
        """The binary messages that have arrived. It does not wait."""
        self._read()
        while frame := frames.take(self._received):
            if frame.opcode == frames.CLOSE:
                self.is_open = False
                return
            if frame.opcode == frames.PING:
                self._send(frames.PONG, frame.payload)
            elif frame.opcode != frames.PONG:
                self._fragments.append(frame)
                if frame.is_final:
                    parts, self._fragments = self._fragments, []
                    if parts[0].opcode == frames.BINARY:
                        yield b''.join(part.payload for part in parts)

    def close(self) -> None:
        self._send(frames.CLOSE, _NORMAL_CLOSURE)
        self._wire.socket.close()

    def _send(self, opcode: int, payload: bytes) -> None:
        if self.is_open:
            self._stream.sendall(frames.from_client(opcode, payload, self._rng.randbytes(frames.KEY_BYTES)))
            self._wire.flush()

    def _read(self) -> None:
        enough = len(self._received) + TURN_BYTES
        self._is_drained = False
        try:
            while self.is_open and len(self._received) < enough:
                if data := self._stream.recv(TURN_BYTES):
                    self._received += data
                else:
                    self.is_open = False
        except _WOULD_BLOCK:
            self._is_drained = True
        except OSError:  # a broken connection ends as a closed one does: the caller misses its last message
            self.is_open = False
