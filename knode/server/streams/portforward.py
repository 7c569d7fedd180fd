"""Port forwarding over SPDY: each pair of streams (error, data) is one TCP connection to the pod.

Newer clients put the SPDY frames into a WebSocket, older ones speak SPDY on the upgraded connection; the frames are
the same. Source: kubelet cri/streaming/portforward/httpstream.go, apimachinery pkg/util/portforward; for the end of a
connection, containerd internal/cri/server/sandbox_portforward_linux.go.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

import structlog
from aiohttp import web

from kcore.network.switching import DuplexStream, UpgradedResponse
from kcore.tasks import first, start_detached, stop
from knode.server.streams.channels import next_message, web_socket
from knode.server.streams.podports import PodPorts
from knode.server.streams.spdy import DATA, RST_STREAM, SYN_STREAM, Frame, SpdyError
from knode.server.streams.stalls import Stalls
from knode.server.streams.upgraded import SpdyConnection, accept, asks_for_spdy, negotiate

log = structlog.get_logger('knode.portforward')

PROTOCOL = 'portforward.k8s.io'
TUNNELLED = f'SPDY/3.1+{PROTOCOL}'
CONNECTIONS_MAX = 2048
"""Most open connections of one forwarder. A further one gets an error that names this limit."""
WAITING_FRAMES_MAX = 4
"""Most frames per connection that the pod has not taken yet. Then the forwarder stops reading."""
SEND_BYTES = 32 * 1024
GRACE_S = 1.0
"""After one direction of a connection has ended, the other may go on for this long."""
DELIVERY_S = 5.0
"""How long the pod may take to accept the remaining bytes of a client that has left."""


class WebSocketCarrier:
    """SPDY's bytes as the messages of a WebSocket."""

    def __init__(self) -> None:
        self.response = web_socket((TUNNELLED,))

    async def receive(self) -> bytes:
        return await next_message(self.response)

    async def send(self, data: bytes) -> None:
        if self.response.closed:
            raise ConnectionResetError('the WebSocket is closed')
        await self.response.send_bytes(data)


async def serve(request: web.Request, pod: PodPorts) -> web.StreamResponse:
    """Serve a port-forward request. Raises BadRequestError, or ProtocolRefused if no supported protocol is offered."""
    if asks_for_spdy(request):
        duplex = await accept(request, negotiate(request.headers, (PROTOCOL,)))
        try:
            await PortForwarder(pod, SpdyConnection(duplex)).run()
        finally:
            duplex.close()
        return UpgradedResponse()
    carrier = WebSocketCarrier()
    await carrier.response.prepare(request)
    await PortForwarder(pod, SpdyConnection(carrier)).run()
    await carrier.response.close()
    return carrier.response


class Relay:
    """One connection to the pod, and the client's bytes on their way to it.

    No half-close is passed on. The connection ends with both directions, or GRACE_S after the first.
    """

    def __init__(self) -> None:
        self._waiting: asyncio.Queue[bytes] = asyncio.Queue()
        """The client's frames. An empty one marks their end."""
        self._taken = asyncio.Event()
        self._takes_input = True
        self._is_abandoned = asyncio.Event()

    async def put(self, data: bytes) -> None:
        """Queue the client's bytes. Waits while the pod does not take them."""
        while self._takes_input and self._waiting.qsize() >= WAITING_FRAMES_MAX:
            self._taken.clear()
            await self._taken.wait()
        if self._takes_input:
            self._waiting.put_nowait(data)

    def end_input(self) -> None:
        """Take no further bytes of the client. The pod still gets the queued ones."""
        self._takes_input = False
        self._waiting.put_nowait(b'')
        self._taken.set()

    def abandon(self) -> None:
        """End both directions, because the client has reset its stream."""
        self.end_input()
        self._is_abandoned.set()

    async def run(self, pod: PodPorts, port: int, send: Callable[[bytes], Awaitable[None]]) -> str:
        """Relay, and return the error on the pod's side or an empty string. `send` may raise ConnectionError."""
        try:
            connection = await pod.connect(port)
        except OSError as e:
            self.end_input()
            return str(e)
        try:
            await self._copy(connection, send)
            error = connection.ending.error
            await connection.finish()
        except BaseException:
            connection.abort()
            raise
        if error is None:
            return ''
        return pod.error(port, 'read: connection reset by peer' if connection.ending.is_cut else 'write: broken pipe')

    async def _copy(self, connection: DuplexStream, send: Callable[[bytes], Awaitable[None]]) -> None:
        """Copy both directions until the connection is to be closed."""
        forth = start_detached('forward input', self._feed(connection))
        back = start_detached('forward output', first(_pass_back(connection, send), self._is_abandoned.wait()))
        try:
            await asyncio.wait({forth, back}, return_when=asyncio.FIRST_COMPLETED)
            has_client_left = back.done() and not connection.ended.is_set()
            await asyncio.wait({forth, back}, timeout=DELIVERY_S if has_client_left else GRACE_S)
            self.end_input()
            if connection.ended.is_set():
                await back  # the client gets all that the pod has sent
        finally:
            self.end_input()
            await stop(forth, back)
        with contextlib.suppress(ConnectionError):
            while not self._waiting.empty():
                connection.send_nowait(self._waiting.get_nowait())

    async def _feed(self, connection: DuplexStream) -> None:
        """Write the client's bytes to the pod, until they end or the pod refuses them."""
        try:
            while data := await self._waiting.get():
                self._taken.set()
                await connection.send(data)
        except ConnectionError:
            self.end_input()


async def _pass_back(connection: DuplexStream, send: Callable[[bytes], Awaitable[None]]) -> None:
    """Send the pod's bytes to the client, until they end or the client is gone."""
    with contextlib.suppress(ConnectionError):
        while data := await connection.receive():
            for at in range(0, len(data), SEND_BYTES):
                await send(data[at : at + SEND_BYTES])


async def wind_down(relays: Mapping[Relay, asyncio.Task[None]]) -> None:
    """Give the pod the remaining bytes of a client that has left, and their end. Each relay comes with its task."""
    for relay in relays:
        relay.abandon()
    if relays:
        await asyncio.wait(relays.values(), timeout=DELIVERY_S)


@dataclass(slots=True)
class _Pair:
    """The two streams of one connection."""

    error: int
    relay: Relay
    task: asyncio.Task[None] | None = None


class PortForwarder:
    """One `kubectl port-forward`."""

    def __init__(self, pod: PodPorts, spdy: SpdyConnection) -> None:
        self._pod = pod
        self._spdy = spdy
        self._stalls = Stalls()
        self._errors: dict[str, int] = {}  # request id → error stream that waits for its data stream
        self._pairs: dict[int, _Pair] = {}

    async def run(self) -> None:
        """Forward connections until the client leaves."""
        try:
            await first(self._take_all(), self._stalls.until_lost(self._spdy.ping))
            await wind_down({pair.relay: pair.task for pair in self._pairs.values() if pair.task})
        finally:
            await stop(*(p.task for p in self._pairs.values()))

    async def _take_all(self) -> None:
        try:
            async for frame in self._spdy.frames():
                await self._take(frame)
        except (SpdyError, ConnectionError) as e:
            log.info('port forward ended', err=str(e))

    async def _take(self, frame: Frame) -> None:
        if frame.kind == SYN_STREAM:
            await self._open(frame)
        elif frame.kind == RST_STREAM:
            self._drop(frame.stream)
        elif frame.kind == DATA and (pair := self._pairs.get(frame.stream)) is not None:
            if frame.data:
                await self._stalls.watch(pair.relay.put(frame.data))
            if frame.fin:
                pair.relay.end_input()

    async def _open(self, frame: Frame) -> None:
        request = frame.headers.get('requestid', '')
        port = frame.headers.get('port', '')
        if frame.headers.get('streamtype') == 'error':
            if len(self._errors) >= CONNECTIONS_MAX:
                await self._spdy.refuse(frame.stream)
                return
            await self._spdy.reply(frame.stream)
            self._errors[request] = frame.stream
        elif request not in self._errors or not port.isdecimal() or not 1 <= int(port) <= 65535:
            await self._spdy.refuse(frame.stream)
        elif len(self._pairs) >= CONNECTIONS_MAX:
            await self._spdy.reply(frame.stream)
            reason = f'too many connections: one port-forward carries at most {CONNECTIONS_MAX} at a time'
            await self._end(frame.stream, self._errors.pop(request), self._pod.error(int(port), reason))
        else:
            await self._spdy.reply(frame.stream)
            pair = self._pairs[frame.stream] = _Pair(self._errors.pop(request), Relay())
            pair.task = start_detached('forward', self._relay(frame.stream, pair, int(port)))

    def _drop(self, stream: int) -> None:
        if stream in self._pairs:
            self._pairs[stream].relay.abandon()  # kubectl then waits for the end of the error stream
        self._errors = {k: v for k, v in self._errors.items() if v != stream}

    async def _relay(self, stream: int, pair: _Pair, port: int) -> None:
        try:
            with contextlib.suppress(ConnectionError):  # the client is gone; `run` notices that too
                work = pair.relay.run(self._pod, port, lambda data: self._spdy.send(stream, data))
                await self._end(stream, pair.error, await work)
        finally:
            self._pairs.pop(stream, None)

    async def _end(self, data: int, error: int, problem: str) -> None:
        await self._spdy.send(data, b'', fin=True)
        await self._spdy.send(error, problem.encode(), fin=True)
