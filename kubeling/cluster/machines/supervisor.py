"""The supervisor of a machine. It can replace itself and then its components by another release.

For an upgrade the process executes the new release, so it keeps its id, its children and the balancer's socket. The
new program adopts the children and restarts them one at a time.
"""

import contextlib
import os
import signal
from dataclasses import dataclass, field
from pathlib import Path

import orjson
import psutil

from kubeling.cluster.directory.processes import running_process
from kubeling.cluster.directory.stopping import STOP_GRACE_S
from kubeling.cluster.machines import clocks
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.supervisor.child import STOP_SIGNALS
from kubeling.cluster.supervisor.core import Child, Supervisor

LISTENER_VARIABLE = 'KUBELING_RESUME_LISTENER'
"""The variable that tells a new Kubeling version that it continues a running supervisor.

The value is the descriptor of the balancer's socket.
"""
WAKE = signal.SIGIO
HELD_SIGNALS = (*STOP_SIGNALS, WAKE)
"""The signals that stay blocked until the new release has handlers for them."""


def request_file(layout: Layout) -> Path:
    """The file with the `command` and `environment` of the release to execute."""
    return layout.data / 'run' / 'upgrade.json'


def progress_file(layout: Layout) -> Path:
    """The file that exists during an upgrade, and holds its latest step."""
    return layout.data / 'run' / 'upgrading'


@dataclass
class MachineSupervisor(Supervisor):
    listener: int = -1
    resumed: bool = False
    narrator: int = 0
    """The id of the process that prints what happens in the cluster; 0 if none runs."""
    _outdated: list[Child] = field(default_factory=list)
    """Children of the previous release. The first one is being replaced."""
    _deadline: tuple[int, float] = 0, 0.0
    """The process that was asked to stop, and when it is killed."""
    _is_outvoted: bool = False
    """Whether the manager was stopped for a wrong clock."""

    def _start_all(self) -> None:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, HELD_SIGNALS)
        self._warm.load(self.components)  # so that each restart is only a fork
        if not self.resumed:
            self.env.disk.remove(request_file(self.layout))
            self.env.disk.remove(progress_file(self.layout))
            super()._start_all()
            return
        for component in self.components:
            child = self._enlist(component)
            process = running_process(self.layout, component.name, self.env)
            if process:
                child.pid = process.pid
                self._outdated.append(child)
            else:
                self._start(child)
        self._replace_next()

    def _replace_next(self) -> None:
        if not self._outdated:
            self.env.disk.remove(progress_file(self.layout))
            return
        child = self._outdated[0]
        component = child.component
        with contextlib.suppress(OSError):  # a full disk costs only the progress report
            self.env.disk.replace(progress_file(self.layout), component.name.encode())
        self._unlisten(child)
        if component.role == 'node':  # the old agent hands over its sockets and then exits
            self._start(child)
        else:
            self._deadline = child.pid, self.env.clock.monotonic() + STOP_GRACE_S[component.role]
            self._signal([child], signal.SIGTERM)

    def _ended(self, child: Child, code: int) -> None:
        if self._outdated and child.pid == self._deadline[0] and not self._stopping:
            self._start(child)
        else:
            super()._ended(child, code)

    def _reaped(self, pid: int, code: int) -> None:
        if pid == self.narrator:
            self.narrator = 0
        super()._reaped(pid, code)

    def _stop_narrator(self) -> None:
        if self.narrator:
            os.kill(self.narrator, signal.SIGKILL)

    def _stop_all(self) -> None:
        """Stop all components, and kill the agents that have handed over to a successor.

        Those may still relay connections, and they hold the listener.
        """
        self._stop_narrator()
        super()._stop_all()
        for process in psutil.Process().children():
            with contextlib.suppress(psutil.NoSuchProcess):
                if process.name().startswith('node-'):
                    process.kill()
                    process.wait()

    def _ready(self, child: Child) -> None:
        super()._ready(child)
        if self._outdated and child is self._outdated[0] and not self._stopping:
            del self._outdated[0]
            self._replace_next()

    def _restart_due(self) -> None:
        super()._restart_due()
        if not self._outdated and not self._stopping and not self._paused:
            self._follow_clock()
        pid, deadline = self._deadline
        if self.env.clock.monotonic() > deadline:
            self._signal([child for child in self._outdated if child.pid == pid], signal.SIGKILL)
        if not self._stopping and self.env.disk.exists(request_file(self.layout)):
            self._execute()

    def _follow_clock(self) -> None:
        """Keep the manager stopped while this server's clock is wrong."""
        is_wrong = clocks.is_wrong(self.layout, self.env)
        for manager in (component for component in self.components if component.role == 'manager'):
            if is_wrong and manager.name in self._children:
                self.report('pauses', manager.name, "this clock is over five minutes from the other servers' clocks")
                self._dismiss('manager')
                self._is_outvoted = True
            elif self._is_outvoted and not is_wrong and manager.name not in self._children:
                self._add(manager)
                self._is_outvoted = False

    def _execute(self) -> None:
        request = orjson.loads(self.env.disk.read(request_file(self.layout)))
        self.env.disk.remove(request_file(self.layout))
        environment = os.environ | request['environment'] | {LISTENER_VARIABLE: str(self.listener)}
        self._stop_narrator()  # the new release starts its own
        os.set_inheritable(self.listener, True)
        signal.pthread_sigmask(signal.SIG_BLOCK, HELD_SIGNALS)
        try:
            os.execve(request['command'][0], request['command'], environment)  # noqa: S606 — from the own data directory
        except OSError as e:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, HELD_SIGNALS)
            self.report('failed', 'upgrade', str(e))
