"""A WebSocket to the API server, which one thread both reads and writes.

Sending only queues, so a program that echoes its input cannot block both ends.
"""

import base64
import hashlib
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.blocking.wire import Wire
from kcore.env import Env
from kcore.network import websocket_frames as frames

UNANSWERED_MAX = 12
"""That is a minute, as in client-go tools/remotecommand/websocket.go."""
_ACCEPT_SUFFIX = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11'
"""Source: RFC 6455, 1.3."""
_NORMAL_CLOSURE = (1000).to_bytes(2)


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
        self._wire = Wire(sock, partial(self._frame, frames.PING, b''), UNANSWERED_MAX)
        self._received = bytearray()
        self._fragments: list[frames.Frame] = []

    @property
    def is_open(self) -> bool:
        """Whether more messages can arrive."""
        return self._wire.is_open

    @property
    def can_send(self) -> bool:
        """Whether all earlier messages have left, and the server still reads."""
        return self._wire.can_send

    def send(self, message: bytes) -> None:
        self._wire.send(self._frame(frames.BINARY, message))

    def wait(self, *others: int) -> list[int]:
        """Wait a while for the connection to have work, or for other descriptors. Returns those that are readable."""
        return self._wire.wait(*others)

    def arrived(self) -> Iterator[bytes]:
        """The binary messages that have arrived. It does not wait. Raises Unreachable if the server is lost."""
        try:
            self._received += self._wire.receive()
        except TimeoutError as e:
            raise Unreachable(f'lost the connection: {e}') from None
        while frame := frames.take(self._received):
            if frame.opcode == frames.CLOSE:
                self._wire.close()
                return
            if frame.opcode == frames.PING:
                self._wire.send(self._frame(frames.PONG, frame.payload))
            elif frame.opcode != frames.PONG:
                self._fragments.append(frame)
                if frame.is_final:
                    parts, self._fragments = self._fragments, []
                    if parts[0].opcode == frames.BINARY:
                        yield b''.join(part.payload for part in parts)

    def close(self) -> None:
        self._wire.send(self._frame(frames.CLOSE, _NORMAL_CLOSURE))
        self._wire.close()

    def _frame(self, opcode: int, payload: bytes) -> bytes:
        return frames.from_client(opcode, payload, self._rng.randbytes(frames.KEY_BYTES))
