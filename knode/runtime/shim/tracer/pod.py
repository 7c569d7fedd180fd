"""What the tracer keeps for its pod, and for each container of it."""

from __future__ import annotations

import contextlib
import json
import os
import zlib
from typing import TYPE_CHECKING

from knode.node.linux import host
from knode.runtime.shim.tracer.notes import Notes
from knode.runtime.shim.tracer.settings import Settings

if TYPE_CHECKING:
    from knode.runtime.shim.tracer.threads import Thread
    from knode.runtime.shim.tracer.view import View


class Pod:
    def __init__(self, directory: bytes, reports: int) -> None:
        self.directory = directory
        self.reports = reports
        self.launcher = directory + b'/launcher'
        self.tag = zlib.crc32(directory)
        """Sets the pod's names apart where all processes of the machine share one space of names."""
        self.threads: dict[int, Thread] = {}
        self.notes = Notes()
        self.enters_late: bool | None = None
        """Whether a thread stops at a call's entry after the filter has stopped it, as in older releases of gVisor."""


class Container:
    def __init__(self, pod: Pod, name: str, settings: Settings, first: int) -> None:
        self.pod = pod
        self.name = name
        self.settings = settings
        self.first = first
        """The pid of its first process."""
        self.hostname = settings.hostname.encode()
        self.owners = settings.owners
        self.directory = b'%s/%d-%d' % (pod.directory, first, host.wall_ns())
        """Holds its /dev and the other files that the tracer makes up."""
        self.ended = False
        self.view: View
        self._reported: set[str] = set()

    def report(self, call: str) -> None:
        """Tell the tracer's parent, once, that the container has made a call that is not supported."""
        if call not in self._reported:
            self._reported.add(call)
            with contextlib.suppress(BlockingIOError):  # the parent does not read reports
                os.write(self.pod.reports, json.dumps([self.name, call]).encode() + b'\n')

    def _shows(self, t: Thread | None) -> bool:
        return t is not None and (t.container is self or self.settings.share_pids)

    def processes(self) -> set[int]:
        """The running processes that the container sees."""
        return {t.process.pid for t in self.pod.threads.values() if self._shows(t)}

    def sees(self, pid: int) -> bool:
        """Whether the container sees a process or thread. One that has ended is seen until its parent waits for it."""
        threads = self.pod.threads
        return self._shows(threads.get(pid) or threads.get(status_field(pid, b'PPid')))


def status_field(pid: int, name: bytes, base: int = 10) -> int:
    """A number from the status of a process; -1 if there is no such process or field."""
    try:
        rest = host.read_file(f'/proc/{pid}/status').partition(b'\n' + name + b':')[2]
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return -1
    return int(rest.split(maxsplit=1)[0], base) if rest else -1
