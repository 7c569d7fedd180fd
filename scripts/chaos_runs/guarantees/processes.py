"""Finds the components and shims of the cluster, and sends them signals.

Their ids are those of the machine's PID namespace. A signal goes through the process's directory in the machine's
/proc, so it cannot reach a process outside the machine, nor a later one with the same id.
"""

import contextlib
import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import orjson

from kcore.linux import signal_process
from kcore.meta.objects import Obj, uid_of
from knode.runtime.shim.state import STATE_FILE, latest
from kubeling.cluster.settings.layout import Layout
from scripts.chaos_runs.guarantees.patience import until

GONE = FileNotFoundError, ProcessLookupError
FORK_S = 5.0
"""The longest wait for a fork, which may have come before the wait."""
SPIN_S = 0.0001


class Victim:
    """A process of the machine. Signals to one that has ended do nothing."""

    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        """folder: its directory in /proc, which stays open as long as `stack`. Raises FileNotFoundError."""
        self._folder = folder
        self._stack = stack
        self._fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
        stack.callback(os.close, self._fd)

    def send(self, number: signal.Signals) -> None:
        with contextlib.suppress(ProcessLookupError):
            signal_process(self._fd, number)

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        self.send(signal.SIGSTOP)
        try:
            yield
        finally:
            self.send(signal.SIGCONT)

    def _children(self) -> set[str]:
        with contextlib.suppress(*GONE):
            return set((self._folder / 'task' / self._folder.name / 'children').read_text().split())
        return set()

    def family(self) -> list[Victim]:
        """This process and its descendants."""
        found = [self]
        for child in self._children():
            with contextlib.suppress(*GONE):
                found += Victim(self._folder.with_name(child), self._stack).family()
        return found

    def has_ended(self) -> bool:
        with contextlib.suppress(*GONE):
            return '\nState:\tZ' in (self._folder / 'status').read_text()
        return True

    def stop_at_next_fork(self) -> None:
        """Send SIGSTOP as soon as the process has a new child. This blocks."""
        known = self._children()
        deadline = time.monotonic() + FORK_S
        while self._children() <= known and time.monotonic() < deadline:
            time.sleep(SPIN_S)
        self.send(signal.SIGSTOP)


class Victims:
    """The processes of the cluster, for one round."""

    def __init__(self, layout: Layout, proc: Path, stack: contextlib.ExitStack) -> None:
        self._layout = layout
        self._proc = proc
        self._stack = stack

    async def component(self, name: str) -> Victim:
        """The process of a component, once the supervisor has started it. Raises LabError."""

        def look() -> Victim | None:
            with contextlib.suppress(*GONE):
                pid = orjson.loads(self._layout.pid_file(name).read_bytes())['pid']
                found = Victim(self._proc / str(pid), self._stack)
                return None if found.has_ended() else found
            return None

        victim: Victim = await until(f'the process of {name}', look)
        return victim

    def shim(self, pod: Obj) -> Victim | None:
        """The shim of a pod, if it has one now."""
        folder = self._layout.data / pod['spec'].get('nodeName', '') / 'pods' / uid_of(pod)
        with contextlib.suppress(*GONE):
            process = self._proc / str(latest((folder / STATE_FILE).read_bytes())['pid'])
            if (process / 'cwd').readlink().name == folder.name:  # the file may be older than the last boot
                return Victim(process, self._stack)
        return None
