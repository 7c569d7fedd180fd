"""The process of `--single-process`: all components of a cluster on one event loop.

The supervisor says when each component starts and stops, as it does with processes. Each component keeps its own log,
sockets and files, so a data directory is the same in both modes.

The supervisor, the holder of pod networks and the ingress proxy remain separate processes. The most detailed log level
of any component applies to all, and `logs/components.log` has the lines that belong to none. The `process_*` metrics
and the limit of open files are those of the whole process, and the store gets no higher priority.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import pickle
import socket
import sys
from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, get_args

import structlog

from kcore import linux, log, process, tasks
from kcore.env import Env
from kcore.env.readiness import watch_readable
from kubeling.cluster.directory.logs import NEW, LogFile
from kubeling.cluster.settings.components import SHARED_PROCESS, STOP_ORDER, Component
from kubeling.cluster.settings.layout import Layout, Role
from kubeling.cluster.supervisor.hosting import ComponentTask, stop_in_stages
from kubeling.cluster.supervisor.warm import PreloadedComponents

if TYPE_CHECKING:
    from kcore.settings import Config

MESSAGE_BYTES_MAX = 1 << 17


def main(layout: Layout, components: Sequence[Component], line: socket.socket, own: LogFile) -> int:
    """Obey the supervisor until a stop signal arrives. Returns the exit code.

    line:  brings a pickled Component. With the descriptor for its readiness it starts, and without one it stops.
           The answer is its name and exit code, when it has ended.
    """
    linux.prefer_memory_to_speed()  # saves 11 MB of an idle cluster
    warm = PreloadedComponents()
    warm.load(components)  # a later import would stall the components that run
    from kcore.settings import Config  # noqa: PLC0415 — the supervisor imports this module, and needs no pydantic

    levels: list[log.Level] = [config.log_level for config in warm.settings()] or ['info']
    level = min(levels, key=get_args(log.Level).index)
    sys.stdout = sys.stderr = logs = Logs(layout, own)
    host = Host(layout, components, warm, line, logs)
    return process.main(SHARED_PROCESS, host.run, Config(log_level=level))


class Logs(io.TextIOBase):
    """A replacement for standard error that writes to the log of the component whose task is running."""

    def __init__(self, layout: Layout, own: LogFile) -> None:
        self._layout = layout
        self._files = {own.fileno(): own}
        self._descriptors: dict[str, int] = {}

    def enter(self, name: str) -> None:
        """Give the running task, and all that it starts, the log of a component."""
        file = LogFile(self._layout.log(name), self._descriptors.get(name, NEW))
        self._files[file.fileno()] = file
        self._descriptors[name] = file.fileno()
        log.LOG_DESCRIPTOR.set(file.fileno())
        structlog.contextvars.bind_contextvars(component=name)

    def write(self, text: str) -> int:
        return self._files[self.fileno()].write(text)

    def fileno(self) -> int:
        return log.LOG_DESCRIPTOR.get()


class Host:
    def __init__(
        self,
        layout: Layout,
        components: Sequence[Component],
        warm: PreloadedComponents,
        line: socket.socket,
        logs: Logs,
    ) -> None:
        self._layout = layout
        self._warm = warm
        self._line = line
        self._logs = logs
        self._tasks: dict[Role, dict[str, ComponentTask]] = {role: {} for role in STOP_ORDER}
        self._never_ready = {component.name for component in components}
        self._envs: dict[str, Env] = defaultdict(Env.real)
        """The `Env` of each component.

        Each has its own threads, so that an agent's slow files do not delay the store's.
        """
        self._stopping = False

    async def run(self, config: Config, env: Env, ready: process.Ready) -> None:
        if self._layout.settings.nodes:
            from knode.runtime.door.machine import delegation  # noqa: PLC0415 — a cluster without nodes needs none of the agent

            await delegation.share(env, self._layout.data)
        self._watcher = watch_readable(self._line, lambda: self._obey(ready))
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            self._stopping = True
            self._watcher.close()
            await stop_in_stages([self._tasks[role].values() for role in STOP_ORDER])

    def _obey(self, all_ready: process.Ready) -> None:
        try:
            message, descriptors, _, _ = socket.recv_fds(self._line, MESSAGE_BYTES_MAX, 1)
        except ConnectionError:
            message = b''
            descriptors = []
        if not message:  # the supervisor has died, so the kernel sends SIGTERM
            self._watcher.close()
            return
        component: Component = pickle.loads(message)  # noqa: S301 — from our supervisor
        hosted = self._tasks[component.role].setdefault(component.name, ComponentTask(component.name))
        if descriptors:
            process.keep_descriptors()
            readiness = io.FileIO(descriptors[0], 'w')
            ready = partial(self._ready, component.name, readiness, all_ready)
            task = hosted.start(partial(self._live, component, ready))
            task.add_done_callback(partial(self._ended, component.name, readiness))
        else:
            hosted.hurry()

    async def _live(self, component: Component, ready: process.Ready) -> int:
        self._logs.enter(component.name)
        try:
            run, config = self._warm.entry(component)
        except SystemExit as e:
            return e.code if isinstance(e.code, int) else 1
        return await tasks.exit_code(run(config, self._envs[component.name], ready))

    def _ready(self, name: str, readiness: io.FileIO, all_ready: process.Ready) -> None:
        if not readiness.closed:  # an API server reports again after a change of release
            with readiness:
                readiness.write(b'ready')
        self._never_ready.discard(name)
        if not self._never_ready:
            all_ready()

    def _ended(self, name: str, readiness: io.FileIO, task: asyncio.Task[int]) -> None:
        readiness.close()
        if task.cancelled():
            code = 0
        elif task.exception():
            print(f'{name}: {task.exception()}', file=sys.stderr)
            code = 1
        else:
            code = task.result()
        if not self._stopping:  # else the supervisor would start it again; it learns of this process's end instead
            with contextlib.suppress(ConnectionError):
                self._line.send(pickle.dumps((name, code)))
