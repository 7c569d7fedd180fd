"""The client's side of exec, attach and port-forward, over each protocol that Kubernetes serves."""

import base64
import contextlib
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import AsyncIterator, Mapping

import aiohttp
from yarl import URL

from kclient.api import Client
from kcore.env import Env
from kcore.network.switching import Address, dial_upgrade
from knode.server.streams.spdy import DATA, RST_STREAM, SYN_REPLY, SYN_STREAM, Spdy
from knode.server.streams.upgraded import Carrier, SpdyConnection

CHANNEL_PROTOCOLS = {
    'v5': 'v5.channel.k8s.io',
    'v4': 'v4.channel.k8s.io',
    'v4.base64': 'v4.base64.channel.k8s.io',
    'v3': 'v3.channel.k8s.io',
    'v1': 'channel.k8s.io',
    'v1.base64': 'base64.channel.k8s.io',
}
"""The WebSocket protocols, by their names in scenarios. `spdy` and `tunnel` (SPDY in a WebSocket) are the others."""
CLOSE = 255
CLOSE_S = 3
"""How long a client waits for the response to its close frame, as the official Python client does."""
SpdyStreams = Mapping[int, Mapping[str, str]]
"""The headers of the SPDY streams that a client opens, by the numbers of the equivalent WebSocket channels."""


class UpgradeRefused(Exception):
    """The server responded with another status than 101. That status is the argument."""


class Connection(ABC):
    """An upgraded connection with numbered channels."""

    def __init__(self) -> None:
        self.received: dict[int, bytes] = defaultdict(bytes)
        self.greeting: int | None = None
        """The channel of the server's first message, if that was empty."""

    @abstractmethod
    async def send(self, channel: int, data: bytes) -> None: ...

    @abstractmethod
    async def end(self, channel: int) -> None:
        """Half-close a channel. Of the WebSocket protocols, only v5 can."""

    @abstractmethod
    async def receive(self) -> bool:
        """Add the next message to `received`. Returns False once the server has nothing more to send."""


class _Channels(Connection):
    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        super().__init__()
        self._socket = socket
        self._base64 = 'base64' in (socket.protocol or '')

    async def send(self, channel: int, data: bytes) -> None:
        if self._base64:
            await self._socket.send_str(f'{channel}{base64.b64encode(data).decode()}')
        else:
            await self._socket.send_bytes(bytes([channel]) + data)

    async def end(self, channel: int) -> None:
        await self.send(CLOSE, bytes([channel]))

    async def receive(self) -> bool:
        message = await self._socket.receive()
        if message.type not in (aiohttp.WSMsgType.BINARY, aiohttp.WSMsgType.TEXT):
            return False
        channel = int(message.data[0])
        data = base64.b64decode(message.data[1:]) if self._base64 else message.data[1:]
        if not data and not any(self.received.values()):
            self.greeting = channel
        self.received[channel] += data
        return True


class _Tunnel:
    """SPDY's bytes as the messages of a WebSocket."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket

    async def send(self, data: bytes) -> None:
        await self._socket.send_bytes(data)

    async def receive(self) -> bytes:
        message = await self._socket.receive()
        return message.data if message.type is aiohttp.WSMsgType.BINARY else b''


class _Spdy(Connection):
    def __init__(self, carrier: Carrier) -> None:
        super().__init__()
        self._carrier = carrier
        self._spdy = SpdyConnection(carrier)
        self._frames = self._spdy.frames()
        self._ids: dict[int, int] = {}
        self._channels: dict[int, int] = {}
        self._accepted: set[int] = set()
        self._unfinished: set[int] = set()

    async def open(self, streams: SpdyStreams) -> None:
        encoder = Spdy()
        for channel, headers in streams.items():
            stream = self._ids[channel] = 2 * len(self._ids) + 1  # a client's streams have odd numbers
            self._channels[stream] = channel
            if headers['streamtype'] not in ('stdin', 'resize'):
                self._unfinished.add(stream)
            await self._carrier.send(encoder.syn(SYN_STREAM, stream, headers))
            while stream not in self._accepted and await self.receive():
                pass

    async def send(self, channel: int, data: bytes) -> None:
        await self._spdy.send(self._ids[channel], data)

    async def end(self, channel: int) -> None:
        await self._spdy.send(self._ids[channel], b'', fin=True)

    async def receive(self) -> bool:
        frame = await anext(self._frames, None) if self._unfinished else None
        if frame is None:
            return False
        if frame.kind == SYN_REPLY:
            self._accepted.add(frame.stream)
        elif frame.kind == DATA:
            self.received[self._channels[frame.stream]] += frame.data
        if frame.kind == RST_STREAM or frame.fin:
            self._unfinished.discard(frame.stream)
        return True


@contextlib.asynccontextmanager
async def connect(client: Client, url: URL, protocol: str, streams: SpdyStreams) -> AsyncIterator[Connection]:
    """Upgrade a request, and close the connection at the end. Raises UpgradeRefused."""
    config = client.config
    headers = {'Authorization': f'Bearer {config.token}'} if config.token else {}
    inner = 'portforward.k8s.io' if 'ports' in url.query else CHANNEL_PROTOCOLS['v4']
    async with contextlib.AsyncExitStack() as stack:
        carrier: Carrier
        if protocol == 'spdy':
            headers |= {'Host': url.authority, 'Connection': 'Upgrade', 'Upgrade': 'SPDY/3.1', 'Content-Length': '0'}
            headers['X-Stream-Protocol-Version'] = inner
            address = Address(url.host, url.port, config.ssl_context())
            response = await dial_upgrade(Env.real().net, address, ('POST', url.raw_path_qs), headers.items())
            carrier = stack.enter_context(contextlib.closing(response.connection))
            if response.status != 101:
                raise UpgradeRefused(response.status)
        else:
            session = await stack.enter_async_context(aiohttp.ClientSession(headers=headers))
            request = session.ws_connect(
                url,
                protocols=[f'SPDY/3.1+{inner}' if protocol == 'tunnel' else CHANNEL_PROTOCOLS[protocol]],
                ssl=config.ssl_context() or True,
                server_hostname=config.server_name or None,
                timeout=aiohttp.ClientWSTimeout(ws_close=CLOSE_S),
            )
            try:
                socket = await stack.enter_async_context(request)
            except aiohttp.WSServerHandshakeError as error:
                raise UpgradeRefused(error.status) from error
            if protocol != 'tunnel':
                yield _Channels(socket)
                return
            carrier = _Tunnel(socket)
        connection = _Spdy(carrier)
        await connection.open(streams)
        yield connection
