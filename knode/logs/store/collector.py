"""Decides when the logs of this node's containers are copied into the store.

The kernel reports which logs have changed. The database is opened, and its code imported, with the first line.
Containers never wait for the collector: their shims write the plain files.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import structlog

from kcore.env import Env
from kcore.logql.model import Labels, pod_label_name
from kcore.meta.objects import Obj
from knode.logs.store.living import LivingPods
from knode.logs.store.settings import DATABASE, Metrics, Retention
from knode.logs.store.source import Source
from knode.logs.store.threads import to_the_end
from knode.node.linux.inotify import DirectoryAlarms

if TYPE_CHECKING:
    from knode.logs.store.store import Store
    from knode.logs.store.writer import Writer

log = structlog.get_logger('knode.logstore')

BATCH_S = 2.0
"""How long container output is batched before it is stored. A search does not wait for it."""
MAINTENANCE_S = 60.0
FINISH_S = 60.0
"""The longest time for which the removal of a log waits for the store."""
WARNING_PERIOD_S = 300.0


class LogCollector:
    """Copies container logs into the store. warn: called with the reason and text of an event about the node."""

    def __init__(
        self, env: Env, data_dir: Path, retention: Retention, metrics: Metrics, warn: Callable[[str, str], None]
    ) -> None:
        self.retention = retention
        self.metrics = metrics
        self.living = LivingPods(env)
        self._env = env
        self._warn = warn
        self._directory = data_dir / 'logstore'
        self._pods = data_dir / 'pods'
        self._sources: dict[Path, dict[Path, Source]] = {}
        """The logs that are being collected, by their container's directory and then by path."""
        self._changed: set[Source] = set()
        self._alarms = DirectoryAlarms(lambda folder: self._mark(self._sources.get(folder, {}).values()))
        self._writer: Writer | None = None
        self._writing = asyncio.Lock()
        self._warned: dict[str, float] = {}
        self.failure = ''
        """Why the last write failed."""
        self.written = asyncio.Event()
        """An event that is set, and replaced by a new one, whenever a container has written output."""

    def follow(self, path: Path, pod: Callable[[], Obj]) -> None:
        """Collect the log at `path`. pod: returns the pod with its present labels."""
        if not self.retention.size or path in self._sources.get(path.parent, ()):
            return
        try:
            source = Source(path, lambda: _labels(pod(), path.parent.name))
        except OSError as e:
            self.warn('LogStoreFailed', f'The log of a container is not collected: {e}')
            return
        self._sources.setdefault(path.parent, {})[path] = source
        self.living.add(path.parents[2], pod(), source.first_line)
        if not self._alarms.arm(path.parent) or not source.empty:
            self._mark([source])

    async def finish(self, directory: Path) -> None:
        """Store the rest of the logs of a container or a pod, which have ended. They may be deleted afterwards."""
        parts = directory.parts
        folders = [folder for folder in self._sources if folder.parts[: len(parts)] == parts]
        sources = [source for folder in folders for source in self._sources[folder].values()]
        for source in sources:
            source.ended = True
        deadline = self._env.clock.monotonic() + FINISH_S
        left = [s for s in sources if not s.empty]
        while left and self._env.clock.monotonic() < deadline and await self._copy(left):
            left = [source for source in left if source.behind]
        if left:
            self.warn('LogsLost', f'The end of {left[0].path} was not stored: {self.failure or "timed out"}')
        if sources:
            async with self._writing:
                self._release(folders)

    async def current(self) -> Store | None:
        """Copy one more chunk of each changed log, and return the store; None if nothing was ever stored."""
        self._alarms.poll()
        if self._changed or self._writing.locked() or (self.store is None and self._exists()):
            await self._copy(self._changed)
        return self.store

    @property
    def store(self) -> Store | None:
        return self._writer.store if self._writer else None

    @property
    def pending(self) -> bool:
        """Whether some output may not be stored yet."""
        return bool(self._changed)

    @property
    def behind(self) -> bool:
        """Whether containers have written more than the last copy took."""
        return not self.failure and any(source.behind for source in self._changed)

    async def run(self) -> NoReturn:
        clock = self._env.clock
        due = clock.monotonic() + BATCH_S
        while True:
            if not self._changed:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(due - clock.monotonic() if self._exists() else None):
                        await self.written.wait()
            if not self.behind:
                await asyncio.sleep(BATCH_S)
            if await self.current() and clock.monotonic() >= due:
                due = clock.monotonic() + MAINTENANCE_S
                async with self._writing:
                    await self._write(lambda writer: writer.maintain(self._pods))

    async def close(self) -> None:
        async with self._writing:
            self._release(list(self._sources))
            self._alarms.close()
            if self._writer is not None:
                await self._env.disk.offload(self._writer.close)

    def warn(self, reason: str, text: str) -> None:
        """Log and emit an event, at most once in five minutes for each reason."""
        now = self._env.clock.monotonic()
        if now >= self._warned.get(reason, now):
            self._warned[reason] = now + WARNING_PERIOD_S
            log.warning('log store has a problem', reason=reason, err=text)
            self._warn(reason, text)

    def _exists(self) -> bool:
        return bool(self.retention.size) and self._env.disk.exists(self._directory / DATABASE)

    def _mark(self, sources: Collection[Source]) -> None:
        if sources:
            self._changed.update(sources)
            self.written.set()
            self.written = asyncio.Event()

    def _release(self, folders: list[Path]) -> None:
        for folder in folders:
            for source in self._sources.pop(folder, {}).values():
                self._changed.discard(source)
                source.close()

    async def _copy(self, wanted: Collection[Source]) -> bool:
        async with self._writing:
            sources = list(wanted)
            done = False
            # A log stays marked, and so is polled, if the kernel cannot watch it.
            self._changed -= {source for source in sources if self._alarms.arm(source.path.parent)}
            try:
                done = await self._write(lambda writer: writer.copy(sources))
            finally:
                self._mark([source for source in sources if source.behind or not done])
        return done

    async def _write(self, work: Callable[[Writer], None]) -> bool:
        """Run `work` on a thread. The caller holds the lock."""
        if self._writer is None:
            from knode.logs.store.writer import Writer  # noqa: PLC0415 — SQLite, zstd and RE2 cost memory

            self._writer = Writer(self._env, self._directory, self.retention, self.metrics)
        try:
            await to_the_end(self._env, partial(work, self._writer))
            self.failure = ''
        except OSError as e:
            self.failure = str(e)
            self.warn('LogStoreFailed', f'Logs cannot be stored: {e}')
        while self._writer.warnings:
            self.warn(*self._writer.warnings.popleft())
        return not self.failure


def _labels(pod: Obj, container: str) -> Labels:
    meta = pod['metadata']
    labels = {pod_label_name(key): value for key, value in (meta.get('labels') or {}).items() if value}
    node = pod['spec'].get('nodeName', '')
    return labels | {'namespace': meta['namespace'], 'pod': meta['name'], 'container': container, 'node': node}
