"""The wires between members under test: one proxy a direction, which can be cut and healed without root.

What arrives while a wire is cut waits, as TCP's bytes would; new connections across it are accepted and stay silent,
which is what a lost packet looks like to the client.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence

from kcore import tasks
from kcore.env import Env

PIECE_BYTES = 64 * 1024
UNKNOWN = 0
Dialer = Callable[[bytes], int]
"""Finds the member that has opened a connection by the head of its first HTTP request, or gives UNKNOWN."""


class Link:
    """A proxy for the connections from one member to another."""

    def __init__(self, target: int) -> None:
        self._target = target
        self._open = {True: asyncio.Event(), False: asyncio.Event()}
        """Whether bytes pass, by direction: towards the target, and back."""
        self.heal()
        self._flows: set[asyncio.Task[None]] = set()

    def cut(self, *, towards: bool = True, back: bool = True) -> None:
        for direction, cut in ((True, towards), (False, back)):
            if cut:
                self._open[direction].clear()

    def heal(self) -> None:
        for event in self._open.values():
            event.set()

    async def close(self) -> None:
        await tasks.stop(*self._flows)

    async def carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, head: bytes = b'') -> None:
        """Pass a connection on until it ends. head: what has been read from it already."""
        with contextlib.suppress(OSError, asyncio.CancelledError):
            await self._open[True].wait()
            far_reader, far_writer = await asyncio.open_connection('127.0.0.1', self._target)
            far_writer.write(head)
            flows = [
                tasks.start_detached('link', self._flow(reader, far_writer, True)),
                tasks.start_detached('link', self._flow(far_reader, writer, False)),
            ]
            self._flows.update(flows)
            await asyncio.wait(flows, return_when=asyncio.FIRST_COMPLETED)
            await tasks.stop(*flows)
            self._flows.difference_update(flows)
            far_writer.close()
        writer.close()

    async def _flow(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, towards: bool) -> None:
        with contextlib.suppress(OSError):
            while data := await reader.read(PIECE_BYTES):
                await self._open[towards].wait()
                writer.write(data)
                await writer.drain()


class Links:
    """All wires of a cluster, by (from, to)."""

    def __init__(self, env: Env) -> None:
        self._env = env
        self._links: dict[tuple[int, int], Link] = {}
        self._servers: list[asyncio.Server] = []

    async def lay(self, source: int, target: int, port: int) -> int:
        """Start a proxy from member `source` to member `target` at `port`, and return the proxy's port."""
        link = self._links[source, target] = Link(port)
        return await self._listen(link.carry)

    async def lay_shared(self, members: Sequence[int], target: int, port: int, dialer: Dialer) -> int:
        """Start one proxy from all other members to `target` at `port`, and return the proxy's port."""
        self._links |= {(source, target): Link(port) for source in (UNKNOWN, *members) if source != target}

        async def accepted(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.suppress(OSError, EOFError, asyncio.CancelledError), contextlib.closing(writer):
                head = await reader.readuntil(b'\r\n\r\n')
                await self._links[dialer(head), target].carry(reader, writer, head)

        return await self._listen(accepted)

    async def _listen(self, accepted: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]) -> int:
        server = await asyncio.start_server(accepted, '127.0.0.1', 0)
        self._servers.append(server)
        return int(server.sockets[0].getsockname()[1])

    def cut(self, member: int, *, both: bool) -> None:
        """Cut all that `member` sends, and with `both` also all that it would receive."""
        for (source, target), link in self._links.items():
            if source == member:
                link.cut(back=both)
            elif target == member:
                link.cut(towards=both)

    def heal(self, member: int | None = None) -> None:
        for ends, link in self._links.items():
            if member is None or member in ends:
                link.heal()

    async def close(self) -> None:
        for server in self._servers:
            server.close()
        for link in self._links.values():
            await link.close()
