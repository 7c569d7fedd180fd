"""Keeps the components of a local cluster running: forks them from one warm process, restarts what dies.

Importing everything costs more than starting anything, so one process imports and each component is a fork of it:
seven processes start in the time of one. The supervisor therefore has neither threads nor an event loop; it sleeps in
one `select` on its signals' wake-up pipe and on the time of the next restart.

Each child leads a session of its own (a Ctrl-C at the terminal reaches the supervisor alone, which stops them in
order) and is signalled by the kernel when the supervisor dies, so that `kill -9` leaves no orphan.
"""

import contextlib
import os
import selectors
import signal
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from kcore import presence
from kcore.backoff import Backoff
from kcore.env import Env
from kcore.tasks import EXIT_DAMAGED
from knode.node.linux.host import children, watch_removals
from kubeling.cluster.directory import api_pause, faults, intact
from kubeling.cluster.directory.logs import last_error
from kubeling.cluster.directory.processes import pid_file_content
from kubeling.cluster.directory.runs import Recorder
from kubeling.cluster.directory.stopping import STOP_GRACE_S
from kubeling.cluster.directory.supervisors import announce_stop
from kubeling.cluster.settings.components import START_STAGES, STOP_ORDER, Component
from kubeling.cluster.settings.layout import Layout, Role
from kubeling.cluster.supervisor import fresh
from kubeling.cluster.supervisor.child import STOP_SIGNALS, become, fork
from kubeling.cluster.supervisor.faults import ProcessFaults
from kubeling.cluster.supervisor.upkeep import Report, Upkeep
from kubeling.cluster.supervisor.warm import PreloadedComponents, shared

RESTART_FIRST_S, RESTART_CAP_S = 0.2, 10.0
"""The first and the longest pause before a component is restarted."""
STABLE_AFTER_S = 30.0
"""How long a component must have run for its restart back-off to begin anew."""
UPKEEP_S = 10.0
"""The longest pause between checks for a moved data directory, a changed clock and ageing certificates."""
MANAGERS_WAIT_S = 5.0
"""The longest time for which the managers' start waits for the API servers and the nodes to be ready.

Without an API server they would fail and back off, and their seventy TLS handshakes would delay the nodes.
"""


@dataclass(slots=True)
class Child:
    component: Component
    backoff: Backoff
    pid: int = 0
    started: float = 0.0
    restart_at: float | None = None
    dismissed: bool = False
    readiness: int = -1
    """The read end of the pipe on which the child says that it serves."""


@dataclass(slots=True)
class Supervisor:
    layout: Layout
    components: list[Component]
    env: Env
    report: Report
    upkeep: Upkeep
    """The upkeep, which runs every UPKEEP_S and when a file of the data directory is deleted."""
    ties: dict[int, Callable[[], str]] = field(default_factory=dict)
    """Descriptors that can end the cluster, each with a function.

    When one becomes readable, its function returns why the cluster must end, if it must.
    """
    kept: tuple[int, ...] = ()
    """Descriptors that the components inherit: they live as long as the last of them."""
    _warm: PreloadedComponents = field(default_factory=PreloadedComponents)
    _paused: bool = False
    _children: dict[str, Child] = field(default_factory=dict)
    _selector: selectors.BaseSelector = field(default_factory=selectors.DefaultSelector)
    _stopping: bool = False
    _runs: Recorder = field(init=False)
    _faults: ProcessFaults = field(init=False)

    def __post_init__(self) -> None:
        self._runs = Recorder(self.layout, self.components, self.env, partial(self.report, 'unrecorded'))
        self._faults = ProcessFaults(self.layout, self.env, self.report)

    def run(self) -> None:
        """Start all, keep them running, and return once a stop signal has been obeyed."""
        with self._signals() as wakeup:
            self._selector.register(wakeup, selectors.EVENT_READ, partial(_drain, wakeup))
            for tie in self.ties:
                self._selector.register(tie, selectors.EVENT_READ, partial(self._untie, tie))
            watch_removals(str(self.layout.data))
            self._start_all()
            self._follow_faults()  # the start has swallowed the signal of a fault that began meanwhile
            while not self._stopping:
                self._wait(api_pause.POLL_S if self._paused else self._pause())
                self._follow_pause()
                self._follow_faults()
                self._resume_helpers()
                self._restart_due()
                self._end_for(self.upkeep.look())
            announce_stop(self.layout, self.env)
            self._faults.heal(self._pids())
            self._stop_all()

    def _follow_faults(self) -> None:
        self._faults.apply(self._pids())

    def _resume_helpers(self) -> None:
        """Let the children that are no components go on, such as a backup. An unreaped child keeps its pid."""
        for pid in sorted(set(children(os.getpid())) - set(self._pids().values())):
            with contextlib.suppress(PermissionError):  # as process 1 of a container, it adopts other users' orphans
                os.kill(pid, signal.SIGCONT)

    def _pids(self) -> dict[str, int]:
        return {name: child.pid for name, child in self._children.items() if child.pid}

    def _untie(self, tie: int) -> None:
        self._selector.unregister(tie)
        self._end_for(self.ties[tie]())

    def _end_for(self, reason: str) -> None:
        if reason:
            self.report('ends', 'cluster', reason)
            self._stopping = True

    def _start_all(self) -> None:
        """Start the components stage by stage. Each stage is imported while the one before starts."""
        for roles in START_STAGES:
            stage = [c for c in self.components if c.role in roles]
            self._prepare(stage)
            if stage and 'manager' in roles:
                self._await_ready('api', 'node', within_s=MANAGERS_WAIT_S)
            for component in () if self._stopping else stage:
                self._add(component)

    def _prepare(self, stage: list[Component]) -> None:
        if sys.platform == 'linux':  # elsewhere each component is a new interpreter
            self._warm.load(shared(stage))

    def _await_ready(self, *roles: Role, within_s: float) -> None:
        awaited = [c for c in self._children.values() if c.component.role in roles]
        deadline = self.env.clock.monotonic() + within_s
        while any(c.readiness >= 0 for c in awaited) and not self._stopping:
            left = deadline - self.env.clock.monotonic()
            if left <= 0:
                return
            self._wait(min(left, self._pause()))
            self._restart_due()
            self._end_for(self.upkeep.look())

    def _add(self, component: Component) -> None:
        self._start(self._enlist(component))

    def _enlist(self, component: Component) -> Child:
        child = Child(component, Backoff(RESTART_FIRST_S, RESTART_CAP_S, self.env.rng))
        self._children[component.name] = child
        return child

    @contextlib.contextmanager
    def _signals(self) -> Iterator[int]:
        def stop(number: int, frame: object) -> None:
            self._stopping = True

        wakeup, feed = os.pipe()
        os.set_blocking(wakeup, False)
        os.set_blocking(feed, False)
        signal.set_wakeup_fd(feed, warn_on_full_buffer=False)
        heeded = set(STOP_SIGNALS)
        if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:  # as under `nohup`
            heeded.remove(signal.SIGHUP)
        before = {n: signal.signal(n, stop) for n in heeded}
        for number in (signal.SIGCHLD, signal.SIGIO):
            before[number] = signal.signal(number, lambda number, frame: None)
        before[signal.SIGIO] = signal.SIG_IGN  # the directory stays watched, and by default this signal kills
        try:
            yield wakeup
        finally:
            signal.set_wakeup_fd(-1)
            for number, handler in before.items():
                signal.signal(number, handler)
            os.close(wakeup)
            os.close(feed)

    def _pause(self) -> float:
        if self._faults.in_force:
            return faults.POLL_S
        now = self.env.clock.monotonic()
        return min([UPKEEP_S, *(max(0.0, c.restart_at - now) for c in self._children.values() if c.restart_at)])

    def _wait(self, timeout: float | None) -> None:
        """Wait for a signal, a child's readiness, or `timeout` seconds."""
        for key, _ in self._selector.select(timeout):
            key.data()
        self._reap()

    def _hear(self, child: Child) -> None:
        said = os.read(child.readiness, 16)
        self._unlisten(child)
        if said:
            self._ready(child)

    def _ready(self, child: Child) -> None:
        if child.component.role == 'store':
            intact.mark_served(self.layout, int(child.component.flag('id')), self.env)
        self._runs.ready(child.component)
        self.report('ready', child.component.name, '')

    def _unlisten(self, child: Child) -> None:
        if child.readiness >= 0:
            self._selector.unregister(child.readiness)
            os.close(child.readiness)
            child.readiness = -1

    def _start(self, child: Child) -> None:
        self._runs.starting(child.component)
        child.readiness, ready = os.pipe()
        pid = self._launch(child.component, ready)
        os.close(ready)
        self._selector.register(child.readiness, selectors.EVENT_READ, partial(self._hear, child))
        child.pid = pid
        child.started = self.env.clock.monotonic()
        child.restart_at = None
        self._remember(child)
        self.report('started', child.component.name, str(pid))

    def _launch(self, component: Component, ready: int) -> int:
        """Start a component, and return the id of its process."""
        main = partial(become, component, self._warm, self.layout, ready, self.kept)
        return fork(component.name, self.layout.data, fresh.where_needed(main, ready, *self.kept))

    def _remember(self, child: Child) -> None:
        """Write the child's pid file, so that another `kctl` can tell it from a later process with the same number."""
        try:
            pid_file = self.layout.pid_file(child.component.name)
            self.env.disk.replace(pid_file, pid_file_content(child.pid, pid_file), sync=False)
        except OSError as e:  # a full disk: the component matters more than what `status` shows
            self.report('unrecorded', child.component.name, str(e))

    def _reap(self) -> None:
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            self._reaped(pid, os.waitstatus_to_exitcode(status))

    def _reaped(self, pid: int, code: int) -> None:
        for child in self._children.values():
            if child.pid == pid:
                self._exited(child, code)

    def _exited(self, child: Child, code: int) -> None:
        self._runs.ended(child.component, code)
        self._ended(child, code)

    def _ended(self, child: Child, code: int) -> None:
        now = self.env.clock.monotonic()
        child.pid = 0
        self._unlisten(child)
        self.env.disk.remove(self.layout.pid_file(child.component.name))
        if self._stopping or child.dismissed:
            self.report('stopped', child.component.name, '')
            return
        if self._faults.keeps_down(child.component.name):
            child.restart_at = now
            return
        if now - child.started > STABLE_AFTER_S:
            child.backoff.reset()
        delay = child.backoff.next()
        child.restart_at = now + delay
        error = last_error(self._log_of(child)) if code > 0 else 'it was asked to stop'
        why = f'signal {-code}' if code < 0 else error or f'exit code {code}'
        self.report('died', child.component.name, f'{why} (starts again in {delay:.1f} s)')
        if code == EXIT_DAMAGED:
            self.report('damaged', child.component.name, '')

    def _log_of(self, child: Child) -> Path:
        """The log whose last line says why the child has ended."""
        return self.layout.log(child.component.name)

    def _restart_due(self) -> None:
        now = self.env.clock.monotonic()
        for child in self._children.values():
            if self._faults.keeps_down(child.component.name):
                continue
            if not self._stopping and child.restart_at is not None and child.restart_at <= now:
                child.component = self.upkeep.replan(child.component)
                self._start(child)

    def _follow_pause(self) -> None:
        was = self._paused
        self._paused = api_pause.is_requested(self.layout)
        if self._paused:
            for role in api_pause.ROLES:
                self._dismiss(role)
        elif was and not self._stopping and not self.upkeep.look():
            planned = self.upkeep.components()
            if not any(component.role == 'store' for component in planned):
                self._dismiss('store')
            for component in planned:
                if component.name not in self._children:
                    self._add(component)

    def _dismiss(self, role: Role) -> None:
        group = [c for c in self._children.values() if c.component.role == role]
        for child in group:
            child.dismissed = True
        self._stop(group, role, orderly=True)
        for child in group:
            del self._children[child.component.name]

    def _stop(self, group: list[Child], role: Role, *, orderly: bool) -> None:
        self._signal(group, signal.SIGTERM if orderly else signal.SIGKILL)
        deadline = self.env.clock.monotonic() + STOP_GRACE_S[role]
        while any(c.pid for c in group) and (left := deadline - self.env.clock.monotonic()) > 0:
            self._wait(left)
        self._signal(group, signal.SIGKILL)
        while any(c.pid for c in group):
            self._wait(None)

    def _stop_all(self) -> None:
        orderly = presence.exists(self.upkeep.place())  # else nothing is left that could be saved
        for role in STOP_ORDER:
            group = [c for c in self._children.values() if c.component.role == role]
            self._stop(group, role, orderly=orderly)
            if role == 'node' and group:
                self.upkeep.stop_pods([child.component.name for child in group])

    def _signal(self, children: list[Child], number: signal.Signals) -> None:
        for child in children:
            if child.pid:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(child.pid, number)


def _drain(pipe: int) -> None:
    with contextlib.suppress(BlockingIOError):
        os.read(pipe, 512)
