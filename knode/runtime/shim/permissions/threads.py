"""A checked thread as a handler sees it, with its container and the process ids that this knows.

The tracer runs in the shim's PID namespace. A tid is the id that a thread has there.
"""

import contextlib
import functools
import mmap
import os
from collections.abc import Callable

from kcore.tracing.answers import InjectedCall, Steps
from kcore.tracing.system import failure
from knode.node.linux import host
from knode.runtime.shim.permissions.view import KernelView, TreeOf, inspecting
from knode.runtime.tracer.files import handing
from knode.runtime.tracer.pid_namespace import PidNamespace
from knode.runtime.tracer.settings import Settings
from knode.runtime.tracer.threads import Container, Pod, PodMemory, PodThread, Process
from knode.runtime.tracer.user import User

NO_PROCESS = -1


def read_status(tid: int) -> dict[str, str]:
    """The fields of a thread's file `status`. Raises OSError."""
    lines = host.read_file(f'/proc/{tid}/status').decode(errors='replace').split('\n')
    return dict(line.partition(':\t')[::2] for line in lines)


def namespace_of(tid: int, kind: str) -> int:
    """The inode of one of a thread's namespaces. Raises OSError."""
    with inspecting():
        return os.stat(f'/proc/{tid}/ns/{kind}').st_ino


def _numbers(tid: int) -> list[int]:
    """The ids of a thread in each PID namespace, from the tracer's to its own. Raises OSError."""
    return [int(number) for number in read_status(tid)['NSpid'].split()]


class ContainerPids(PidNamespace):
    """Translates between tids and the ids in the PID namespace of a container."""

    def __init__(self, pod: Pod, first: int) -> None:
        super().__init__('machine', first)
        self._pod = pod
        self._depth = len(_numbers(first)) - 1
        self._namespace = namespace_of(first, 'pid')

    def shown(self, pid: int) -> int:
        """The container's id for a tid; 0 if it sees no such thread."""
        if not self._depth:
            return pid
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if namespace_of(pid, 'pid') == self._namespace:
                return _numbers(pid)[self._depth]
        return 0

    def traced(self, pid: int) -> CheckedThread | None:
        """The traced thread that has an id of the container."""
        for t in self._pod.threads.values():
            assert isinstance(t, CheckedThread)
            is_seen = t.container.pids._namespace == self._namespace
            if (is_seen and t.number == pid) if self._depth else t.tid == pid:
                return t
        return None

    def real(self, pid: int) -> int:
        """The tid for an id of the container, or `NO_PROCESS`. 0 stays, which stands for the caller."""
        if pid <= 0 or not self._depth:
            return pid
        t = self.traced(pid)
        if t:
            return t.tid
        others = (int(name) for name in os.listdir('/proc') if name.isdecimal())
        return next((tid for tid in others if tid not in self._pod.threads and self.shown(tid) == pid), NO_PROCESS)


class CheckedContainer(Container):
    """A container that has its own namespaces."""

    pids: ContainerPids

    def __init__(self, pod: Pod, name: str, first: int) -> None:
        """Describe a running container. Raises OSError."""
        super().__init__(pod, name, Settings((), ''), first, ContainerPids(pod, first))
        self.user_namespace = namespace_of(first, 'user')
        self.tree_of: TreeOf

    def report(self, call: str) -> None:
        if call != 'mknod':  # the kernel refuses device files in every user namespace, and not only for tracing
            super().report(call)


class CheckedMemory(PodMemory):
    """An address space into which the tracer has mapped nothing."""

    def open(self, tid: int) -> int:
        with inspecting():
            return super().open(tid)


class CheckedThread(PodThread):
    """A thread whose calls go to the kernel with its own paths."""

    container: CheckedContainer

    def __init__(self, tid: int, container: CheckedContainer, process: Process, user: User) -> None:
        super().__init__(tid, container, process, CheckedMemory(), user)
        self.view = KernelView(tid, container.tree_of)
        self.is_filtered = False
        """Whether it has the filter that stops all calls. Without that it is root, with the kernel's capabilities."""
        self.has_kernel_ids = False
        """Whether the kernel answers for its ids: before its first exec, and in a user namespace that it has made."""
        self.is_recalled = False
        """Whether it has been interrupted in a notification, and is to stop when it makes that call again."""

    @functools.cached_property
    def number(self) -> int:
        """Its id in its container."""
        return self.container.pids.shown(self.tid)

    def renew(self) -> None:
        """Forget what an exec has changed, which includes the id of any thread but the first."""
        self.memory = CheckedMemory()
        self.process.dumpable = 1
        self.view = KernelView(self.tid, self.container.tree_of)
        vars(self).pop('number', None)

    def read_user_namespace(self) -> None:
        """Set `has_kernel_ids`. Raises OSError."""
        self.has_kernel_ids = namespace_of(self.tid, 'user') != self.container.user_namespace

    def run(self, number: int = 0) -> None:
        if self.is_recalled:
            self.resume(number)
        else:
            super().run(number)

    def put(self, data: bytes | bytearray) -> int:
        """Copy nothing. A handler puts the tracer's path of a file there, and the thread's own path is as good."""
        return 0

    def call_with(self, size: int, prepare: Callable[[int], tuple[bytes, InjectedCall]]) -> Steps:
        """Steps that make a call whose arguments need memory. Raises OSError if it fails.

        prepare:  gives the data and the call for an address.
        """
        protection = mmap.PROT_READ | mmap.PROT_WRITE
        address = yield from handing.call('mmap', 0, size, protection, mmap.MAP_PRIVATE | mmap.MAP_ANON, -1)
        data, call = prepare(address)
        self.write(address, data)
        result = yield call
        yield InjectedCall('munmap', address, size)
        if result < 0:
            raise failure(-result)
        return result
