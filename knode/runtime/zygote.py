"""The agent's end of the zygote: asks it to fork shims, starts a new one when it dies or hangs.

Each request carries one end of a new connection, and the reply arrives on the other. So a shim's first connection
exists before the shim does, and the zygote never waits.
"""

from __future__ import annotations

import asyncio
import os
import socket
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import orjson
import psutil
import structlog

from kcore import hangs, tasks
from kcore.env import Env, Process
from kcore.log import LOG_DESCRIPTOR
from kcore.tasks import start_detached
from knode.node.errors import ShimError, ShimGone
from knode.node.linux.userns import UserIdMode
from knode.runtime import requests
from knode.runtime.shim.state import ShimState
from knode.runtime.shim_client import ShimConnection, at_work_for

if TYPE_CHECKING:
    from knode.runtime.driver import SandboxSpec

log = structlog.get_logger('knode.zygote')

FORK_TIMEOUT_S = 10.0
"""How long the zygote may be silent (`kcore.hangs`). Then it is replaced, and the new one is asked once more."""
TOO_SLOW = f'did not answer within {FORK_TIMEOUT_S:g} s; the machine may be too busy'
FORKS_AT_ONCE = 64
"""Most requests that wait in the zygote's socket. The kernel buffers a few hundred."""
SHIM_MAIN = Path(__file__).parent / 'shim' / '__main__.py'


class Zygote:
    """The zygote process.

    It starts at the first request, and ends when `close` or the agent's death closes its socket.
    """

    def __init__(self, env: Env) -> None:
        self.ids: UserIdMode | None = None
        """The user ids of containers, from the zygote's next start on; None for no namespaces."""
        self.keeps: tuple[Sequence[str], Sequence[int]] = (), ()
        """Further arguments of the zygote, and descriptors that it and its shims keep open."""
        self._env = env
        self._slots = asyncio.Semaphore(FORKS_AT_ONCE)
        self._changing = asyncio.Lock()
        self._control: socket.socket | None = None
        self._process: Process | None = None
        self._reaper: asyncio.Task[int] | None = None
        self._watcher: asyncio.Task[None] | None = None

    async def fork(
        self, sandbox: SandboxSpec, *, own_pids: bool, network: int = -1
    ) -> tuple[ShimConnection, ShimState]:
        """Fork a shim in the sandbox's directory, and return its connection and state. Raises ShimError.

        network:  descriptor of the network namespace that it shall be in; -1: the machine's.
        """
        request = requests.for_pod(sandbox, self.ids, own_pids=own_pids, own_network=network >= 0)
        return await self._request(request, [fd for fd in (network, sandbox.node_root) if fd >= 0])

    async def run_in_root(self, operation: dict[str, Any], namespace: int) -> tuple[ShimConnection, Any]:
        """Run `knode.runtime.shim.node_root.run` in a fork, which ends with the connection. Raises ShimError."""
        descriptors = [namespace] if namespace >= 0 else []
        return await self._request({'operation': operation, 'node_root': namespace >= 0}, descriptors)

    async def probe(self) -> dict[str, str]:
        """Try the kernel's container features, and return why each fails; see `shim.probe.look`. Raises ShimError."""
        connection, answer = await self._request({'probe': True, 'own_pids': self.ids is not None})
        connection.close()
        await self.close()  # 6 MB that a node without pods has no use for
        return dict(answer)

    async def _request(self, request: dict[str, Any], descriptors: Sequence[int] = ()) -> tuple[ShimConnection, Any]:
        async with self._slots:
            for attempt in (1, 2):
                control = None
                try:
                    async with hangs.Patience(FORK_TIMEOUT_S, self._find):
                        control = await self._running()
                        return await self._ask(control, request, descriptors)
                except (OSError, TimeoutError, ShimGone) as e:
                    log.warning('zygote failed', attempt=attempt, err=f'{type(e).__name__}: {e}')
                    await self._drop(control)
                    why = TOO_SLOW if isinstance(e, TimeoutError) else "has failed; the node's log has the cause"
            raise ShimError(f"the node's helper process for starting pods {why}")

    def _find(self) -> psutil.Process | None:
        return at_work_for(self._process.pid) if self._process else None

    async def _watch(self, process: Process, control: socket.socket) -> None:
        """Kill a zygote that hangs. The next request starts another."""
        if await hangs.kill_when_silent(process, control, FORK_TIMEOUT_S):
            log.warning('zygote hangs', pid=process.pid)

    async def _ask(
        self, control: socket.socket, request: dict[str, Any], descriptors: Sequence[int]
    ) -> tuple[ShimConnection, Any]:
        ours, theirs = socket.socketpair()
        try:
            with theirs:
                socket.send_fds(control, [orjson.dumps(request)], [theirs.fileno(), *descriptors])
        except OSError:
            ours.close()
            raise
        return await ShimConnection.born(ours)

    async def _running(self) -> socket.socket:
        async with self._changing:
            if self._control is None:
                self._control = await self._start()
            return self._control

    async def _start(self) -> socket.socket:
        """Start the zygote. It needs PATH for `newuidmap`, and a failure of its start appears in the agent's log."""
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        ours.setblocking(False)
        arguments, kept = self.keeps
        flags = '-SB' if sys.dont_write_bytecode else '-S'  # only the zygote imports, and so caches, the shim's code
        try:
            with theirs:
                self._process = await self._env.processes.spawn(
                    [sys.executable, '-I', flags, str(SHIM_MAIN), *([self.ids] if self.ids else []), *arguments],
                    stdin=theirs.fileno(),
                    stderr=LOG_DESCRIPTOR.get(),
                    env={'PATH': os.environ.get('PATH', os.defpath)},
                    new_session=True,
                    pass_fds=kept,
                )
        except BaseException:
            ours.close()
            raise
        self._reaper = start_detached('zygote', self._process.wait())
        self._watcher = start_detached('zygote pings', self._watch(self._process, ours))
        return ours

    async def _drop(self, control: socket.socket | None) -> None:
        """End the zygote that `control` belongs to, so that a new one starts, unless it has been replaced already."""
        async with self._changing:
            if control is not None and control is self._control:
                await self._end()

    async def _end(self) -> None:
        await tasks.stop(self._watcher)  # it reads the socket that is closed below
        control = self._control
        process = self._process
        reaper = self._reaper
        self._control = self._process = self._reaper = self._watcher = None
        if control is not None:
            control.close()
        if process is not None and reaper is not None:
            try:
                async with asyncio.timeout(1.0):
                    await tasks.shielded(reaper)
            except TimeoutError:
                process.signal(9)
                await reaper

    async def close(self) -> None:
        """End the zygote. The shims keep running."""
        async with self._changing:
            await self._end()
