"""Answers over a WebSocket: browsers ask for logs and watches this way, since they cannot follow a chunked answer.

`Messages` has what a handler uses of a `StreamResponse`, so that one handler serves both. A sender gets no
answer: what the client says is read only to notice that it left.
Source: apiserver pkg/endpoints/handlers/watch.go HandleWS, apimachinery pkg/util/httpstream/wsstream/stream.go Reader.
"""

import asyncio
from base64 import b64encode
from collections.abc import Callable

from aiohttp import web

from kapi.authn.bearer import WEBSOCKET_PREFIX
from kapi.errors import BadRequest
from kcore import tasks
from kcore.network.served_request import HttpRequest
from kcore.network.streamed import Streamed

BASE64 = 'base64.binary.k8s.io'
STREAM_PROTOCOLS = ('', 'binary.k8s.io', BASE64)
TABLE = 'table.kubeling.dev'
"""The subprotocol of a watch of Table rows: a browser cannot set Accept on a WebSocket."""
CLIENT_MESSAGE_BYTES_MAX = 4096
"""Clients send no data here; a longer message ends the connection."""


def wanted(raw: HttpRequest) -> bool:
    return raw.headers.get('Upgrade', '').lower() == 'websocket'


def offered(raw: HttpRequest) -> list[str]:
    """The subprotocols the client names, without the one that carries its token."""
    names = (p.strip() for p in raw.headers.get('Sec-WebSocket-Protocol', '').split(','))
    return [n for n in names if n and not n.startswith(WEBSOCKET_PREFIX)]


def accept(raw: HttpRequest) -> str:
    """The Accept header, or what the subprotocol asks for in its place."""
    if wanted(raw) and TABLE in offered(raw):
        return 'application/json;as=Table;g=meta.k8s.io;v=v1'
    return raw.headers.get('Accept', '')


class Messages:
    """The sending side of a WebSocket; `prepare`, `write` and `write_eof` as a StreamResponse has them."""

    def __init__(self, raw: HttpRequest, protocol: str = '', on_left: Callable[[], None] | None = None) -> None:
        self.socket = web.WebSocketResponse(
            protocols=(protocol,) if protocol else (), compress=False, max_msg_size=CLIENT_MESSAGE_BYTES_MAX
        )
        self.headers = self.socket.headers
        self.status = self.socket.status
        self._raw = raw
        self._on_left = on_left
        self._reader: asyncio.Task[None] | None = None

    async def prepare(self, raw: HttpRequest) -> None:
        """Complete the WebSocket handshake. Raises BadRequest if the client's is invalid."""
        assert isinstance(raw, web.BaseRequest), 'HTTP/2 refuses the header Upgrade'
        try:
            await self.socket.prepare(raw)
        except web.HTTPException as e:
            raise BadRequest(f'no WebSocket can be opened: {e.text or e.reason}') from None
        self._reader = tasks.start_detached('socket reader', self._read())

    async def _read(self) -> None:
        async for _ in self.socket:
            pass
        if self._raw.transport is not None:
            self._raw.transport.close()
        if self._on_left is not None:
            self._on_left()

    async def write(self, data: bytes) -> None:
        """Send one message. Raises ConnectionResetError when the client has left."""
        await self.socket.send_bytes(data)

    async def write_eof(self) -> None:
        """Send a close frame. The client's answer to it ends the connection."""
        await tasks.stop(self._reader)
        await self.socket.close()


class Chunks(Messages):
    """Sends bytes as they come, binary or in base64 by the client's choice of subprotocol. Raises BadRequest."""

    def __init__(self, raw: HttpRequest) -> None:
        names = offered(raw) or ['']
        self.protocol = next((n for n in names if n in STREAM_PROTOCOLS), None)
        if self.protocol is None:
            raise BadRequest(
                f'unsupported WebSocket subprotocol {", ".join(names)}: want {", ".join(STREAM_PROTOCOLS[1:])}'
            )
        super().__init__(raw, self.protocol)

    async def write(self, data: bytes) -> None:
        if self.protocol == BASE64:
            await self.socket.send_str(b64encode(data).decode())
        else:
            await super().write(data)


class Lines(Messages):
    """Sends each line of a watch as one WebSocket text message.

    It accepts any single subprotocol that the client names.
    """

    def __init__(self, raw: HttpRequest, on_left: Callable[[], None] | None) -> None:
        super().__init__(raw, (offered(raw) or [''])[0], on_left)

    async def write(self, data: bytes) -> None:
        for line in data.splitlines(keepends=True):
            await self.socket.send_str(line.decode())


Sink = Streamed | Messages
