"""The monitor's process. It starts the command, reports on it, and ends it when the test has gone."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import select
import signal
import sys
from typing import TYPE_CHECKING, NoReturn

from kubeling.guard.addresses import outside
from kubeling.lockstep.contract import WAKE_SIGNAL, MonitorPlan, SharedMemory, Topic

if TYPE_CHECKING:
    from kubeling.lockstep.engine import CommandEngine

_SIGNALS = (signal.SIGCHLD, signal.SIGIO, WAKE_SIGNAL)
_NOT_STARTED = 127


class Monitor:
    """The parent of one command."""

    def __init__(self, channel: int, shared: int) -> None:
        """channel: a socket to the test. shared: the shared memory, with the plan at the file's position."""
        self._channel = channel
        for descriptor in (channel, shared):
            os.set_inheritable(descriptor, False)
        with open(shared, 'rb', closefd=False) as file:
            self._plan = MonitorPlan(*json.load(file))
        if self._plan.door:
            os.set_inheritable(self._plan.door, False)
        self._report('monitor', os.getpid())
        self._engine: CommandEngine | None = None
        refusal = _refusal()
        if refusal:
            self._report('untraced', refusal)
        else:
            from kubeling.lockstep import engine  # noqa: PLC0415 — Linux only

            self._engine = engine.CommandEngine(self._plan, SharedMemory(shared), self._report)

    def run(self) -> None:
        signal.signal(signal.SIGCHLD, lambda *_: None)  # macOS drops ignored signals, even if they are blocked
        signal.signal(signal.SIGIO, lambda *_: None)
        signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
        fcntl.fcntl(self._channel, fcntl.F_SETOWN, os.getpid())
        fcntl.fcntl(self._channel, fcntl.F_SETFL, os.O_ASYNC)
        waiting, start = os.pipe()
        pid = os.fork()
        if pid == 0:
            os.close(start)
            self._become(waiting)
        os.setpgid(pid, pid)
        try:
            if self._engine:
                self._engine.admit(pid)
            self._report('started', pid)
            os.write(start, b'.')
            self._follow(pid)
        finally:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(pid, signal.SIGKILL)  # the kernel also kills all traced processes with their tracer

    def _become(self, waiting: int) -> NoReturn:
        plan = self._plan
        try:
            if os.read(waiting, 1):
                for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them
                    signal.signal(number, signal.SIG_DFL)
                signal.pthread_sigmask(signal.SIG_SETMASK, ())
                if self._engine:
                    self._engine.filter_calls()
                os.execvpe(plan.argv[0], plan.argv, plan.env | plan.traced_env if self._engine else plan.env)  # noqa: S606
        except OSError as e:
            self._report('failed', e.errno)
        finally:
            os._exit(_NOT_STARTED)

    def _follow(self, pid: int) -> None:
        """Serve the command until it or the test ends. Each stop, deadline and closed channel comes as a signal."""
        while (status := self._catch_up(pid)) is None:
            if signal.sigwait(_SIGNALS) == signal.SIGIO and self._is_abandoned():
                return
        self._report('exited', os.waitstatus_to_exitcode(status))

    def _catch_up(self, pid: int) -> int | None:
        """Handle all that has happened. Returns the command's status if it has ended."""
        if not self._engine:
            ended, status = os.waitpid(pid, os.WNOHANG)
            return status if ended else None
        self._engine.follow(wait=False)
        self._engine.waits.expire()
        return self._engine.status

    def _is_abandoned(self) -> bool:
        """Whether the test has closed the channel, into which it never writes."""
        poller = select.poll()
        poller.register(self._channel, select.POLLIN)
        return bool(poller.poll(0))

    def _report(self, topic: Topic, value: object) -> None:
        os.write(self._channel, json.dumps([topic, value]).encode() + b'\n')


def _refusal() -> str:
    """Why no command can be traced here; empty if one can."""
    if sys.platform != 'linux':
        return 'tracing needs Linux'
    from kcore.tracing import probe  # noqa: PLC0415 — Linux only

    if not os.path.exists('/proc/self/personality'):  # gVisor counts CPU in ticks, too coarsely to tell who sleeps
        return 'this kernel only imitates Linux'
    return probe.why_not_traceable()


def main() -> NoReturn:
    outside.leave()
    with contextlib.suppress(ConnectionError):  # the test has gone
        Monitor(int(sys.argv[1]), int(sys.argv[2])).run()
    os._exit(0)
