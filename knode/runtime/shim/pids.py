"""The PID namespaces of a pod: its shim's, and those of its containers inside that.

A shim is the first process of its pod's namespace: with it the kernel ends whatever is left there, wherever in the
process tree it went. In a pod of the machine's own namespace (`hostPID` for a pod that may reach the machine,
or a kernel that gives no other) that is done by hand: the shim is a child subreaper there, and a mark in the
environment identifies an orphan's container.
Source: pid_namespaces(7).
"""

import contextlib
import os
import signal
from collections.abc import Iterator

from knode.node.linux import host, kernel

KILL = int(signal.SIGKILL)
ALL_PROCESSES = -1


class Pids:
    """Creates and joins the PID namespaces of a pod, and finds its orphans."""

    def __init__(self) -> None:
        self.own = os.getpid() == 1
        """Whether the shim leads a PID namespace, so that its pids are not those of the machine."""
        self.shim = int(os.readlink('/proc/self'))
        """The shim's pid on the machine, read from /proc, which is still the machine's."""
        self._ours = os.open('/proc/self/ns/pid', os.O_RDONLY | os.O_CLOEXEC) if self.own else -1
        if not self.own:
            host.prctl(host.PR_SET_CHILD_SUBREAPER, 1)

    @contextlib.contextmanager
    def new(self) -> Iterator[None]:
        """Put new children into a new PID namespace, whose first process is the next child. Raises OSError."""
        kernel.unshare(kernel.CLONE_NEWPID)
        try:
            yield
        finally:
            kernel.join(self._ours, kernel.CLONE_NEWPID)

    @contextlib.contextmanager
    def inside(self, namespace: int) -> Iterator[None]:
        """Put new children into a PID namespace that `new` has made. Raises OSError."""
        kernel.join(namespace, kernel.CLONE_NEWPID)
        try:
            yield
        finally:
            kernel.join(self._ours, kernel.CLONE_NEWPID)

    @contextlib.contextmanager
    def beside(self, pid: int) -> Iterator[int]:
        """Put new children into the PID namespace of our child `pid`, and yield its descriptor. Raises OSError."""
        process = kernel.open_process(pid)
        try:
            if self.own:
                kernel.join(process, kernel.CLONE_NEWPID)
            yield process
        finally:
            os.close(process)
            if self.own:
                kernel.join(self._ours, kernel.CLONE_NEWPID)

    def orphans(self, known: set[int]) -> list[int]:
        """The machine's pids of the shim's children, except `known`."""
        return [pid for pid in host.children(self.shim) if pid not in known]

    def kill_orphan(self, pid: int) -> None:
        """Kill an orphan by the pid that it has on the machine."""
        inner = host.inner_pid(pid) if self.own else pid
        if inner:
            kill(inner, KILL)


def keep_namespace() -> int:
    """Fork the first process of a namespace for a program that is not made to be one. Returns its pid.

    The first process gets no signal that it has no handler for, and orphans as children. This one needs no handler and
    leaves no zombie. It ends with the program, by `kill`.
    """
    pid = os.fork()
    if pid == 0:
        os.closerange(0, 1 << 20)
        os.chdir('/')
        host.leave_no_zombies()
        while True:
            signal.pause()
    return pid


def kill(pid: int, number: int) -> None:
    with contextlib.suppress(ProcessLookupError):  # it was quicker
        os.kill(pid, number)


def kill_group(pid: int, number: int) -> None:
    """Signal the process group that `pid` leads. A pid of 0 is ignored, since it would mean our own group."""
    if pid <= 1:
        return
    # Gone, or changed its user beyond us: the sweep finds what is left.
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(pid, number)
