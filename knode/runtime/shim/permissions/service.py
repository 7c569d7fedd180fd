"""The process of a pod's tracer. It takes the requests of `knode.runtime.shim.one_id`, and runs the engine.

It makes calls with paths that containers choose, and they may put a link in the way at any moment. So its root
has nothing but a /proc, and it lacks the capability that would lead from there to the files of the shim.
"""

import contextlib
import gc
import json
import os
import resource
import select
import signal
import socket
import sys
from collections.abc import Sequence
from functools import partial
from stat import S_IFIFO, S_IFLNK, S_IFREG, S_IMODE
from typing import Any, NamedTuple

from kcore.tracing.notifications import Notification
from kcore.tracing.system import SO_PEERCRED
from knode.node.linux import host, kernel, passing
from knode.node.linux.credentials import Credentials
from knode.runtime.shim import rootfs
from knode.runtime.shim.loop import Loop
from knode.runtime.shim.namespaced import SYS_PTRACE
from knode.runtime.shim.permissions.engine import CheckingEngine, new_thread
from knode.runtime.shim.permissions.mounts import Mounts
from knode.runtime.shim.permissions.threads import CheckedContainer
from knode.runtime.shim.permissions.view import inspecting
from knode.runtime.tracer.filesystem import protections
from knode.runtime.tracer.filesystem.layers import OwnerNote
from knode.runtime.tracer.filesystem.streams import STREAMS
from knode.runtime.tracer.settings import Mount
from knode.runtime.tracer.sockets.credentials import UCRED
from knode.runtime.tracer.threads import Pod
from knode.runtime.tracer.user import User


class Request(NamedTuple):
    """Asks the tracer to trace the sender, or else to serve the listener that comes with the request."""

    container: str
    mounts: Sequence[dict[str, Any]]
    """The fields of each `Mount`."""
    uid: int
    gid: int
    groups: Sequence[int]
    first: int = 0
    """With a listener: the pid of the container's first process."""
    is_filtered: bool = False
    """Without one: whether the sender will install the whole filter."""


class CheckingService:
    """The main program of the tracer's process."""

    def __init__(self, requests: socket.socket, reports: int) -> None:
        """Turn a fresh fork of the shim into the tracer. Raises OSError."""
        gc.freeze()  # the parent's objects must not close descriptors whose numbers are used again
        host.close_all_but(requests.fileno(), reports)
        os.setsid()
        os.umask(0)
        host.prctl(host.PR_SET_PDEATHSIG, signal.SIGKILL)
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
        os.set_blocking(reports, False)
        self._requests = requests
        self._pod = Pod(b'', reports)
        self._engine = CheckingEngine(self._pod.threads)  # type: ignore[arg-type]
        self._containers: dict[str, CheckedContainer] = {}
        self._loop = Loop()
        _confine()

    def run(self) -> None:
        """Serve until the shim kills this process."""
        stops = host.hold_signals()
        self._loop.watch(stops, lambda _: host.read_signals(stops, from_outside=False))  # type: ignore[arg-type]
        self._loop.watch(self._requests.fileno(), lambda _: self._accept())
        while True:
            self._loop.run_once(0 if self._engine.is_done else None)
            self._engine.is_done = False
            self._engine.follow(wait=False)

    def _accept(self) -> None:
        _, (connection, *listener) = passing.receive_with_fds(self._requests, 1)
        with socket.socket(fileno=connection) as asking, contextlib.suppress(ConnectionError, json.JSONDecodeError):
            request = Request(*json.loads(host.read_all(os.dup(connection))))
            user = User(
                Credentials.of(request.uid, request.gid), request.uid, request.gid, tuple(sorted(request.groups))
            )
            if listener:
                self._loop.watch(listener[0], partial(self._on_notification, listener[0], request, user))
                return
            pid, _, _ = UCRED.unpack(asking.getsockopt(socket.SOL_SOCKET, SO_PEERCRED, UCRED.size))
            try:
                self._admit(pid, request, user)
            except OSError as e:
                asking.sendall(str(e.strerror).encode())
            else:
                asking.sendall(b'.')

    def _container(self, request: Request, first: int, user: User) -> CheckedContainer:
        """The container of a request. At its first one, none of its processes has left that user. Raises OSError."""
        container = self._containers.get(request.container)
        if container is None:
            container = CheckedContainer(self._pod, request.container, first)
            mounts = Mounts(self._pod.volume_notes)
            container.tree_of = mounts.tree_of
            mounts.add(new_thread(first, container, user), (Mount('', **fields) for fields in request.mounts))
            _give_streams(first, user.uid, is_command=False)
            running = {name: c for name, c in self._containers.items() if os.path.exists(f'/proc/{c.first}')}
            self._containers = running | {request.container: container}
        return container

    def _admit(self, pid: int, request: Request, user: User) -> None:
        """Trace a process that is about to run its command. As with runc, it has its capabilities until then."""
        container = self._container(request, pid, user)
        if pid != container.first:
            _give_streams(pid, user.uid, is_command=True)
        t = new_thread(pid, container, user)
        t.user = t.user._replace(effective=t.user.bounding, permitted=t.user.bounding)
        t.is_filtered = request.is_filtered
        t.has_kernel_ids = True
        self._engine.seize(t)

    def _on_notification(self, listener: int, request: Request, root: User, events: int) -> None:
        if not events & select.POLLIN:  # the last process of its filter has ended
            self._loop.unwatch(listener)
            os.close(listener)
            return
        with contextlib.suppress(FileNotFoundError):  # a signal has interrupted the call
            asked = Notification(listener)
            try:
                self._engine.answer(asked, self._container(request, request.first, root), root)
            except OSError:  # the thread or its container is ending
                asked.leave_to_kernel()


def _give_streams(pid: int, uid: int, *, is_command: bool) -> None:
    with inspecting():
        STREAMS.add(pid, is_command=is_command)
        for fd in range(3):
            with contextlib.suppress(FileNotFoundError):  # the stream is closed
                found = os.stat(f'/proc/{pid}/fd/{fd}')
                STREAMS.set_note(b'', found, OwnerNote(uid, 0, S_IMODE(found.st_mode)))


def _confine() -> None:
    """Leave the machine's files, and keep containers out of this process. Raises OSError."""
    for kind in (S_IFLNK, S_IFREG, S_IFIFO):
        protections.level(kind)  # it is read once
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)
    has_own_pids = os.readlink('/proc/self') != str(os.getpid())
    proc = kernel.new_tree('proc', rootfs.INERT) if has_own_pids else kernel.copy_tree('/proc')
    kernel.mount('tmpfs', '/dev', 'tmpfs', rootfs.INERT)
    sys.meta_path.clear()
    rootfs.pivot('/dev')
    kernel.attach_tree(proc, '/proc')
    os.close(proc)
    host.write_file('/proc/self/comm', 'kubeling-tracer')  # a pod that shares its processes may stop all named python
    host.prctl(host.PR_SET_DUMPABLE, 0)
    kernel.suspend_capabilities(SYS_PTRACE)
