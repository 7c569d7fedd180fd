"""The supervisor of `--single-process`. It has one child, `single_process`, which runs the components."""

import contextlib
import os
import pickle
import selectors
import signal
import socket
from dataclasses import dataclass
from pathlib import Path

from kubeling.cluster.settings.components import SHARED_PROCESS, Component
from kubeling.cluster.supervisor import single_process
from kubeling.cluster.supervisor.child import fork, leave_supervisor
from kubeling.cluster.supervisor.core import Child, Supervisor


@dataclass(frozen=True, slots=True)
class Shared:
    pid: int
    line: socket.socket


@dataclass
class SingleSupervisor(Supervisor):
    _shared: Shared | None = None

    def _prepare(self, stage: list[Component]) -> None:
        """Import no modules before the fork.

        The only child would copy most of those pages, and share them with no other.
        """

    def _launch(self, component: Component, ready: int) -> int:
        self._shared = self._shared or self._fork_shared()
        self._order(component, ready)
        return self._shared.pid

    def _fork_shared(self) -> Shared:
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)

        def become() -> int:
            ours.close()
            log = leave_supervisor(self.layout.log(SHARED_PROCESS), theirs.fileno(), *self.kept)
            return single_process.main(self.layout, self.components, theirs, log)

        with theirs:
            pid = fork(SHARED_PROCESS, self.layout.data, become)
        self._selector.register(ours, selectors.EVENT_READ, lambda: None)  # `_reap` reads it
        return Shared(pid, ours)

    def _order(self, component: Component, *descriptors: int) -> None:
        assert self._shared is not None
        with contextlib.suppress(ConnectionError):  # it has died, which `_reap` will find
            socket.send_fds(self._shared.line, [pickle.dumps(component)], descriptors)

    def _signal(self, children: list[Child], number: signal.Signals) -> None:
        """Ask the components to stop. One that has to be killed takes the others with it."""
        if number != signal.SIGTERM:
            super()._signal(children, number)
            return
        for child in children:
            if child.pid:
                self._order(child.component)

    def _reap(self) -> None:
        with contextlib.suppress(BlockingIOError, ConnectionError):
            while self._shared and (
                said := self._shared.line.recv(single_process.MESSAGE_BYTES_MAX, socket.MSG_DONTWAIT)
            ):
                name, code = pickle.loads(said)  # noqa: S301 — from our own fork
                self._exited(self._children[name], code)
        super()._reap()

    def _reaped(self, pid: int, code: int) -> None:
        if self._shared and self._shared.pid == pid:
            self._selector.unregister(self._shared.line)
            self._shared.line.close()
            self._shared = None
        super()._reaped(pid, code)

    def _log_of(self, child: Child) -> Path:
        return super()._log_of(child) if self._shared else self.layout.log(SHARED_PROCESS)

    def _stop_all(self) -> None:
        super()._stop_all()
        if self._shared:  # its components have stopped, so it has nothing to save
            os.kill(self._shared.pid, signal.SIGKILL)
        while self._shared:
            self._wait(None)
