"""One connection of `kctl port-forward`, between a local program and the tunnel.

Source of its end: client-go tools/portforward/portforward.go, handleConnection.
"""

import asyncio
import contextlib

from kcore.network.switching import DuplexStream
from kcore.tasks import first, start_detached
from kctl.verbs.lib.session import warn
from kctl.verbs.lib.tunnel import Connection, Tunnel

SEND_BYTES = 32 * 1024
_running: set[asyncio.Task[None]] = set()
"""The tasks of the open connections, which the loop would not keep alive."""


class LocalConnection(DuplexStream):
    """The protocol of a local program's connection. It ends with the pod's side, or when the local side fails."""

    def __init__(self, tunnel: Tunnel, port: int) -> None:
        super().__init__(half_open=True)
        self._tunnel = tunnel
        self._port = port

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        task = start_detached('forward', self._forward())
        _running.add(task)
        task.add_done_callback(_running.discard)

    async def _forward(self) -> None:
        with contextlib.closing(self):
            try:
                async with self._tunnel.connection(self._port) as remote:
                    await first(self._copy_to(remote), self._copy_from(remote))
            except ConnectionError as e:
                warn(f'a connection to port {self._port} was lost: {e}')
            else:
                if remote.problem:
                    warn(f'an error occurred forwarding to port {self._port}: {remote.problem}')
            await self.finish()

    async def _copy_to(self, remote: Connection) -> None:
        """Pass on the local program's bytes and their end, and return when its connection has failed."""
        while data := await self.receive():
            for at in range(0, len(data), SEND_BYTES):
                await remote.send(data[at : at + SEND_BYTES])
        await remote.end()
        await self.lost.wait()

    async def _copy_from(self, remote: Connection) -> None:
        """Pass on the pod's bytes, and return when its side has ended."""
        while data := await remote.receive():
            with contextlib.suppress(ConnectionError):  # `_copy_to` returns after the local program's last bytes
                await self.send(data)
        await remote.reported.wait()
