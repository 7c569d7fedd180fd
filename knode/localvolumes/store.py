"""The agent's handle on a volume store: a directory with an id, which stays the same when the directory is moved."""

import asyncio
import contextlib
import os
import shutil
import socket
from collections.abc import AsyncIterable, Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from kcore import presence
from kcore.env import Env
from kcore.meta.objects import Obj
from kcore.tasks import start_detached, stop
from knode.localvolumes import operations
from knode.node.linux import userns
from knode.node.linux.asroot import ChildFailed, RootCall
from knode.node.linux.userns import UserIdMode

AGENTS_FOLDER = '.agents'
"""The directory of a store that has a link to the directory of each agent that uses it."""
READ_BYTES = 1 << 18
Call = Sequence[object]
"""The name of a function in `operations`, then its arguments."""


@dataclass(frozen=True, slots=True)
class VolumeStore:
    """The directory that holds the local volumes of one or more nodes."""

    root: Path

    def open(self, new_id: str) -> tuple[str, int]:
        """Create the store if it is missing. Returns its id and the size of its file system. Raises OSError."""
        self.root.mkdir(0o700, parents=True, exist_ok=True)
        with contextlib.suppress(FileExistsError):
            (self.root / '.id').symlink_to(new_id)  # atomic among agents, and needs no free block
        return self.id(), shutil.disk_usage(self.root).total

    def add_agent(self, name: str, directory: Path) -> None:
        """Let other agents of the store find this one's pods, which may have the same volumes. Raises OSError."""
        link = self.root / AGENTS_FOLDER / name
        if link.resolve() != directory.resolve():
            link.parent.mkdir(0o700, exist_ok=True)
            link.unlink(missing_ok=True)
            link.symlink_to(directory.resolve())

    def agents(self) -> list[Path]:
        """The directories of the agents that use the store."""
        return [link.resolve() for link in self.root.glob(f'{AGENTS_FOLDER}/*') if os.access(link, os.R_OK | os.W_OK)]

    def agent(self, name: str) -> Path:
        """The directory of one of these agents. Raises OSError."""
        return (self.root / AGENTS_FOLDER / name).resolve(strict=True)

    def id(self) -> str:
        """The store's id; empty if the store was never opened."""
        return os.readlink(self.root / '.id') if presence.is_symlink(self.root / '.id') else ''

    def home(self, name: str) -> str:
        return str(self.root / name)

    def data(self, name: str) -> str:
        return str(self.root / name / 'data')

    def aside(self, name: str, env: Env) -> str:
        """Where a restore keeps the data that it replaces."""
        return str(self.root / '.replaced' / f'{env.clock.wall():%Y%m%d-%H%M%S.%f}-{name}')


async def run_operations(*calls: Call, fds: Sequence[int] = (), ids: UserIdMode | None = None) -> list[Obj]:
    """Run volume operations in one child process. The result of a failed one has the key `error`. Raises OSError.

    ids:  the kind of user ids of the store's nodes, for a caller that is none of them.
    """
    ids = ids or userns.in_use()
    try:
        return list(await RootCall(ids, partial(operations.perform_all, calls, ids), fds=fds).run())
    except ChildFailed as e:
        return [{'error': str(e)} for _ in calls]


async def perform_with(call: Call, connection: socket.socket, ids: UserIdMode | None = None) -> Obj:
    """Run a volume operation with a socket as its last argument, and then close the socket. Raises OSError."""
    with connection:
        [result] = await run_operations((*call, connection.fileno()), fds=[connection.fileno()], ids=ids)
    return result


async def stream_operation(
    call: Call,
    given: AsyncIterable[bytes],
    *,
    sent: Callable[[], Awaitable[None]] | None = None,
    receive: Callable[[bytes], Awaitable[None]] | None = None,
    ids: UserIdMode | None = None,
) -> Obj:
    """Run a volume operation that streams: it first reads all of `given`, and then `receive` gets its output.

    If `given` raises, the call is killed before it sees the end of its input. Raises OSError.
    """
    loop = asyncio.get_running_loop()
    ours, theirs = socket.socketpair()
    with ours, theirs:
        ours.setblocking(False)
        task = start_detached('volume helper', perform_with(call, theirs, ids))
        try:
            async for data in given:
                with contextlib.suppress(ConnectionError):  # the result says why it has stopped reading
                    await loop.sock_sendall(ours, data)
            ours.shutdown(socket.SHUT_WR)
            if sent is not None:
                await sent()
            if receive is not None:
                while data := await _next(ours):
                    await receive(data)
            return await task
        finally:
            await stop(task)


async def _next(source: socket.socket) -> bytes:
    try:
        return await asyncio.get_running_loop().sock_recv(source, READ_BYTES)
    except ConnectionResetError:  # it has ended without reading all
        return b''
