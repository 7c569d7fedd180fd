"""The client's side of a port-forward: an upgraded connection to the API server that carries SPDY streams."""

import asyncio
import contextlib
import itertools
import struct
from collections.abc import AsyncIterator, Iterable
from urllib.parse import urlsplit

from kclient.blocking.errors import CommandError, Unreachable, error_of_response
from kclient.blocking.http import ANSWER_S
from kclient.blocking.websocket import UNANSWERED_MAX
from kclient.blocking.wire import PING_S
from kclient.kubeconfig import ClientConfig
from kcore.env import Env
from kcore.env.net import Network
from kcore.network.switching import Address, DuplexStream, UpgradeError, dial_upgrade
from kcore.tasks import first
from knode.server.streams.spdy import DATA, PING, RST_STREAM, SYN_STREAM, Spdy, SpdyError, control_frame, data_frame

PROTOCOL = 'portforward.k8s.io'
WAITING_FRAMES_MAX = 4
"""Most frames per connection that the local program has not taken yet. Then the tunnel is read no further."""
REFUSAL_BYTES_MAX = 4096
CANCEL = 5


class Connection:
    """One forwarded connection: a stream for data in both directions, and one for errors at the pod."""

    def __init__(self, tunnel: Tunnel, data: int, error: int) -> None:
        self._tunnel = tunnel
        self.data = data
        self.error = error
        self.arrived: asyncio.Queue[bytes] = asyncio.Queue(WAITING_FRAMES_MAX)
        self.over = False
        """Whether the local side has finished, so that incoming data are dropped."""
        self.problem = ''
        self.reported = asyncio.Event()
        """The error stream has ended, so `problem` is complete."""

    async def receive(self) -> bytes:
        """Receive the pod's next bytes; empty at the end of the connection."""
        return await self.arrived.get()

    async def send(self, data: bytes) -> None:
        """Send data to the pod. Raises ConnectionResetError."""
        await self._tunnel.send(data_frame(self.data, data))

    async def end(self) -> None:
        await self._tunnel.send(data_frame(self.data, b'', fin=True))


class Tunnel:
    def __init__(self, duplex: DuplexStream) -> None:
        self._duplex = duplex
        self._spdy = Spdy()
        self._ids = itertools.count(1, 2)
        self._requests = itertools.count()
        self._streams: dict[int, Connection] = {}
        self._unanswered: int | None = None
        """The pings since the server's last bytes; None while the tunnel is not read."""
        self.failed = asyncio.Event()
        """A connection has ended with an error at the pod."""

    @classmethod
    async def open(
        cls,
        config: ClientConfig,
        url: str,
        headers: Iterable[tuple[str, str]],
        path: str,
        network: Network | None = None,
    ) -> Tunnel:
        """Open a port-forward tunnel. Raises CommandError if it is refused, and Unreachable."""
        server = urlsplit(url)
        assert server.hostname is not None, 'a kubeconfig names a host'
        port = server.port or (443 if server.scheme == 'https' else 80)
        sent = [(name, value.encode().decode('latin-1')) for name, value in headers]  # `dial_upgrade` writes Latin-1
        sent += [('Host', server.netloc), ('Connection', 'Upgrade'), ('Upgrade', 'SPDY/3.1')]
        sent += [('X-Stream-Protocol-Version', PROTOCOL), ('Content-Length', '0')]
        try:
            address = Address(server.hostname, port, config.ssl_context())
            async with asyncio.timeout(ANSWER_S):
                answer = await dial_upgrade(
                    network or Env.real().net, address, ('POST', server.path.rstrip('/') + path), sent
                )
            if answer.status != 101:
                why = error_of_response(answer.status, await answer.body(REFUSAL_BYTES_MAX))
                answer.connection.close()
                raise CommandError(f'error upgrading connection: {why}')
        except (OSError, UpgradeError) as e:
            raise Unreachable(f'port-forward: {str(e) or "timed out"}') from None
        return cls(answer.connection)

    @contextlib.asynccontextmanager
    async def connection(self, port: int) -> AsyncIterator[Connection]:
        """Open a connection to a port of the pod. Raises ConnectionResetError."""
        error = next(self._ids)
        data = next(self._ids)
        request = str(next(self._requests))
        made = Connection(self, data, error)
        self._streams[error] = self._streams[data] = made
        about = {'port': str(port), 'requestid': request}
        try:
            await self.send(
                self._spdy.syn(SYN_STREAM, error, {'streamtype': 'error', **about})
                + data_frame(error, b'', fin=True)
                + self._spdy.syn(SYN_STREAM, data, {'streamtype': 'data', **about})
            )
            yield made
        finally:
            made.over = True
            self._streams.pop(error, None)
            if self._streams.pop(data, None) is not None:  # the local program left first
                with contextlib.suppress(ConnectionError):
                    await self.send(control_frame(RST_STREAM, 0, struct.pack('>II', data, CANCEL)))
            while not made.arrived.empty():
                made.arrived.get_nowait()  # lets go of `run` if it waits for room
            if made.problem:
                self.failed.set()

    async def send(self, data: bytes) -> None:
        await self._duplex.send(data)

    async def run(self) -> None:
        """Dispatch frames until the other side closes or is lost. Raises Unreachable if it breaks the protocol."""
        try:
            await first(self._dispatch(), self._ping_until_lost())
        except SpdyError as e:
            raise Unreachable(f'port-forward: {e}') from None
        finally:
            for connection in set(self._streams.values()):
                connection.reported.set()
                if not connection.arrived.full():
                    connection.arrived.put_nowait(b'')

    async def _dispatch(self) -> None:
        self._unanswered = 0
        while data := await self._duplex.receive():
            self._unanswered = None
            for frame in self._spdy.receive(data):
                found = self._streams.get(frame.stream)
                if found is not None and frame.kind in {DATA, RST_STREAM}:
                    await self._take(found, frame.stream, frame.data, last=frame.fin or frame.kind == RST_STREAM)
            self._unanswered = 0

    async def _ping_until_lost(self) -> None:
        """Keep a balancer from closing the tunnel as idle. Source: client-go transport/spdy/spdy.go."""
        for number in itertools.count(1, 2):  # a client's are odd
            await asyncio.sleep(PING_S)
            if self._unanswered is not None:
                self._unanswered += 1
                if self._unanswered > UNANSWERED_MAX:
                    break
            with contextlib.suppress(ConnectionError):  # `_dispatch` ends after the last frames
                self._duplex.send_nowait(control_frame(PING, 0, struct.pack('>I', number)))
        self._duplex.abort()

    async def _take(self, connection: Connection, stream: int, data: bytes, *, last: bool) -> None:
        if stream == connection.error:
            connection.problem += data.decode(errors='replace')
            if last:
                connection.reported.set()
        elif not connection.over:
            if data:
                await connection.arrived.put(data)
            if last:
                await connection.arrived.put(b'')
        if last:
            self._streams.pop(stream, None)

    def close(self) -> None:
        self._duplex.close()
