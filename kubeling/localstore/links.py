"""The links between members under test. They are proxies, so that etcd can suffer the same faults as our store.

A proxy dials its target over the wires of `kcore.env.faulty`. A new connection across a cut wire is accepted and stays
silent, which is what a lost packet looks like to the client.
"""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

from kcore import tasks
from kcore.env.faulty import FaultyLink, FaultyNetwork, Wire
from kubeling.cluster.directory.faults import Fault
from kubeling.cluster.supervisor.member_faults import quality_of
from kubeling.localstore.ports import HOST

PIECE_BYTES = 64 * 1024
UNKNOWN = ''
Dialer = Callable[[bytes], str]
"""Names the member that has opened a connection by the head of its first HTTP request, or gives UNKNOWN."""


class Links:
    """All proxies and wires of a store."""

    def __init__(self) -> None:
        self._wires: dict[tuple[str, str], Wire] = defaultdict(Wire)
        """By the names of the sender and the receiver."""
        self._faults: list[Fault] = []
        self._servers: list[asyncio.Server] = []
        self._carriers: set[asyncio.Task[None]] = set()

    async def lay(self, source: str, target: str, port: int) -> int:
        """Start a proxy from member `source` to member `target` at `port`, and return the proxy's port."""
        return await self._listen(partial(self._carry, source, target, port))

    async def lay_shared(self, target: str, port: int, dialer: Dialer) -> int:
        """Start one proxy from all other members to `target` at `port`, and return the proxy's port."""

        async def accepted(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            head = await reader.readuntil(b'\r\n\r\n')
            await self._carry(dialer(head), target, port, reader, writer, head=head)

        return await self._listen(accepted)

    @contextlib.contextmanager
    def suffering(self, *faults: Fault) -> Iterator[None]:
        """Give the wires these faults during the block."""
        self._faults += faults
        self._apply()
        try:
            yield
        finally:
            for fault in faults:
                self._faults.remove(fault)
            self._apply()

    async def close(self) -> None:
        for server in self._servers:
            server.close()
        await tasks.stop(*self._carriers)

    def _apply(self) -> None:
        for (sender, receiver), wire in self._wires.items():
            wire.set(quality_of(sender, receiver, self._faults))

    async def _listen(self, carry: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]) -> int:
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.suppress(OSError, EOFError):
                await carry(reader, writer)

        def accepted(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            carrier = tasks.start_detached('link', serve(reader, writer))
            self._carriers.add(carrier)
            carrier.add_done_callback(self._carriers.discard)
            carrier.add_done_callback(lambda _: writer.close())

        server = await asyncio.start_server(accepted, HOST, 0)
        self._servers.append(server)
        return int(server.sockets[0].getsockname()[1])

    async def _carry(
        self,
        source: str,
        target: str,
        port: int,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        *,
        head: bytes = b'',
    ) -> None:
        """Pass a connection on until it ends. head: what has been read from it already."""
        network = FaultyNetwork({(HOST, port): FaultyLink(self._wires[source, target], self._wires[target, source])})
        self._apply()  # the wires may be new
        far_reader = asyncio.StreamReader()
        transport, protocol = await network.connect(lambda: asyncio.StreamReaderProtocol(far_reader), HOST, port)
        far_writer = asyncio.StreamWriter(transport, protocol, far_reader, asyncio.get_running_loop())
        with contextlib.closing(far_writer):
            far_writer.write(head)
            await tasks.first(_copy(reader, far_writer), _copy(far_reader, writer))


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while data := await reader.read(PIECE_BYTES):
            writer.write(data)
            await writer.drain()
