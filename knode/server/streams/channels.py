"""The channel protocols (`v5.channel.k8s.io` and older): one byte says which stream a message belongs to.

0 stdin, 1 stdout, 2 stderr, 3 the outcome as a Status, 4 terminal size; 255 (v5) half-closes the channel that
follows it. The base64 protocols, for clients that can only send text, use an ASCII digit for the number.
Source: apimachinery/pkg/util/remotecommand/constants.go, pkg/util/httpstream/wsstream/conn.go.
"""

import base64
import binascii
import contextlib
from collections.abc import Sequence, Set
from typing import Any

import aiohttp
import orjson
from aiohttp import web

from knode.server.streams.remote import ERROR, LINGER_S, RESIZE, STDIN, RemoteStreams
from knode.server.streams.upgraded import negotiate

CLOSE = 255
OFFER = 'Sec-WebSocket-Protocol'
V5 = 'v5.channel.k8s.io'
V4_PROTOCOLS = ('v4.channel.k8s.io', 'v4.base64.channel.k8s.io')
PROTOCOLS = (V5, *V4_PROTOCOLS, 'channel.k8s.io', 'base64.channel.k8s.io')
"""The protocols of exec and attach. Kubernetes has v2 and v3 only over SPDY."""
MESSAGE_BYTES_MAX = 32 * 1024 * 1024
"""The size limit of a message, as upstream. Some clients send all of a command's input in one message."""


def web_socket(protocols: Sequence[str]) -> web.WebSocketResponse:
    """A WebSocket for a pod's streams. It has no heartbeat; see `stalls`."""
    return web.WebSocketResponse(
        protocols=protocols, max_msg_size=MESSAGE_BYTES_MAX, timeout=LINGER_S, autoping=False, compress=False
    )


async def next_message(socket: web.WebSocketResponse) -> bytes:
    """The next message that has data; empty at the end. Some clients send text even where the protocol is binary."""
    async for message in socket:
        if message.type is aiohttp.WSMsgType.PING:
            with contextlib.suppress(ConnectionError):  # the client has left, and its last messages still count
                await socket.pong(message.data)
        elif message.type in {aiohttp.WSMsgType.BINARY, aiohttp.WSMsgType.TEXT} and message.data:
            data: bytes = message.data.encode() if isinstance(message.data, str) else message.data
            return data
    return b''


class Socket:
    """A WebSocket whose messages begin with a channel's number; base64 when the client asked for that."""

    def __init__(self, protocols: Sequence[str]) -> None:
        self._protocols = protocols
        self.response = web_socket(protocols)

    async def open(self, request: web.Request) -> None:
        """Do the handshake. Raises ProtocolRefused and ConnectionError."""
        negotiate(request.headers, self._protocols, OFFER)
        await self.response.prepare(request)

    @property
    def protocol(self) -> str:
        return self.response.ws_protocol or 'channel.k8s.io'

    async def send(self, channel: int, data: bytes) -> None:
        """Send data on a channel. Raises ConnectionError."""
        if self.response.closed:
            raise ConnectionResetError('the WebSocket is closed')
        if 'base64' in self.protocol:
            await self.response.send_str(f'{channel}{base64.b64encode(data).decode()}')
        else:
            await self.response.send_bytes(bytes([channel]) + data)

    async def receive(self) -> tuple[int, bytes] | None:
        """The next (channel, data); None at the end. Malformed messages are skipped, as upstream does."""
        while data := await next_message(self.response):
            if 'base64' not in self.protocol:
                return data[0], data[1:]
            try:
                return int(data[:1]), base64.b64decode(data[1:], validate=True)
            except ValueError, binascii.Error:
                continue
        return None


class Channels(RemoteStreams):
    """A command's streams as the channels of one WebSocket."""

    def __init__(self, wants: Set[str]) -> None:
        super().__init__(wants)
        self._socket = Socket(PROTOCOLS)

    @property
    def response(self) -> web.StreamResponse:
        return self._socket.response

    async def open(self, request: web.Request) -> None:
        await self._socket.open(request)
        with contextlib.suppress(ConnectionError):  # the client may have sent its input and left
            await self._socket.send(min(self._wanted_outputs, default=ERROR), b'')  # a kubelet's sign that it is ready

    async def _write(self, stream: int, data: bytes) -> None:
        await self._socket.send(stream, data)

    async def _end(self, stream: int) -> None:
        return  # the end of all is the socket's

    async def _take_all(self) -> None:
        while (message := await self._socket.receive()) is not None:
            channel, data = message
            if channel == STDIN:
                await self._feed(data)
            elif channel == RESIZE:
                self._resize(data)
            elif channel == CLOSE and data[:1] == bytes([STDIN]):
                self._end_input()

    async def _ping(self) -> None:
        await self._socket.response.ping()

    async def _finish(self, outcome: dict[str, Any]) -> None:
        if self._socket.protocol.startswith(('v5', 'v4')):
            await self._socket.send(ERROR, orjson.dumps(outcome))
        elif outcome['status'] != 'Success':
            await self._socket.send(ERROR, str(outcome['message']).encode())

    async def _close(self) -> None:
        await self._socket.response.close(code=aiohttp.WSCloseCode.OK)
