"""`Process`: a command of `cluster.run` that a test can kill and restart."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from operator import attrgetter
from typing import TYPE_CHECKING, Literal, NamedTuple, Protocol

from kcore import tasks
from kcore.meta.objects import Obj
from kubeling.cluster.settings.layout import LOCALHOST
from kubeling.guard.own import Endpoint
from kubeling.testing.clock import Clock, Duration, live_loop, seconds
from kubeling.testing.errors import (
    AS_POD,
    OUTSIDE_A_POD,
    ClusterFailed,
    CommandFailed,
    OwnClusterRefused,
    own_cluster_message,
)
from kubeling.testing.mistakes import Ledger, awaited
from kubeling.testing.processes.tail import Tail

if TYPE_CHECKING:
    from kubeling.lockstep.contract import MonitorPlan
    from kubeling.testing.processes.execution import Execution

STOP_S = 10.0
"""The time that a program or a blocking function has to end."""
LOG_TAIL_LINES = 20
_SEARCHED_LINES = 200
RESTART = "If it relies on its pod's restartPolicy, add restart=True."


class LogLine(NamedTuple):
    """A line of a process's output, with the cluster's time."""

    time: datetime
    text: str


@dataclass(frozen=True, slots=True)
class Options:
    """The options of `cluster.run` for a `Process`."""

    as_pod: str = ''
    namespace: str | None = None
    container: str = ''
    pod_args: bool = False
    time: Literal['virtual', 'real'] = 'virtual'
    timer_slack: Duration = 0
    check: bool = True
    echo: bool = True
    env: Mapping[str, str] | None = None
    cwd: str | os.PathLike[str] | None = None
    restart: bool = False


class Start(NamedTuple):
    """What a process is started with."""

    plan: MonitorPlan
    user: str
    pod: Obj | None = None


class Restarter(Protocol):
    """The pods whose restart policy a process follows."""

    def note_exit(self, pod: Obj, code: int) -> None: ...

    async def can_start(self) -> None:
        """Wait until the container runs again, or that of a pod which has replaced it."""


class Process:
    """A command that `cluster.run` has started with `as_pod` or `time`."""

    def __init__(
        self,
        prepare: Callable[[], Awaitable[Start]],
        options: Options,
        clock: Clock,
        ledger: Ledger,
        restarter: Restarter | None = None,
    ) -> None:
        self.log: Tail[LogLine] = Tail(attrgetter('text'))
        """Its standard output and error, of all starts."""
        self.limits: list[str] = []
        """Sentences on what it asked for and did not get, such as virtual time."""
        self.refused: Tail[str] = Tail(str)
        """`HOST:PORT` for each of its attempts as a pod to leave localhost. `NAME:53` is the lookup of a name."""
        self.on_exit: list[Callable[[int], object]] = []
        """Functions that get the code of each exit that the test has not caused."""
        self.starts = 0
        self._prepare = prepare
        self._options = options
        self._slack_s = seconds(options.timer_slack)
        self._clock = clock
        self._ledger = ledger
        self._restarter = restarter
        self._restarts: set[asyncio.Task[None]] = set()
        self._start: Start
        self._execution: Execution
        self._is_ending = False

    @property
    def pid(self) -> int:
        return self._execution.pid

    @property
    def returncode(self) -> int | None:
        """The exit code of its latest start, or the negated number of a signal; None while it runs."""
        return self._execution.returncode

    @property
    def running(self) -> bool:
        return bool(self.starts) and self.returncode is None

    @property
    def virtual(self) -> bool:
        """Whether it follows the cluster's virtual clock."""
        return self._start.plan.virtual and self._execution.traced

    @property
    def user(self) -> str:
        """The user of its requests."""
        return self._start.user

    @property
    def pod(self) -> Obj | None:
        """Its pod, as of its latest start."""
        return self._start.pod

    def address(self, port: int) -> tuple[str, int] | None:
        """The real host and port for a port of its pod; None if it does not listen there."""
        if not self.running:
            return None
        return self._execution.bound.get(port) if self.pod and self._execution.traced else (LOCALHOST, port)

    def kill(self) -> None:
        """Send SIGKILL at once. With the option `restart`, its pod counts that as a crash."""
        if self.running:
            self._kill()
            self._follow_policy(-signal.SIGKILL)

    def _kill(self) -> None:
        if self.running:
            self._is_ending = True
            self._execution.kill()

    @awaited
    async def stop(self) -> None:
        """Send SIGTERM, and SIGKILL 10 s later. It then stays stopped, also with the option `restart`."""
        try:
            await self._cancel_restarts()
            if self.running:
                self._is_ending = True
                self._execution.send(signal.SIGTERM)
                with self._clock.unfrozen(), suppress(TimeoutError):
                    await asyncio.wait_for(self._execution.ended.wait(), STOP_S)
        finally:
            await self._end()

    @awaited
    async def restart(self) -> None:
        """Kill it if it runs, and start it again. In virtual time this returns when it first waits."""
        await self._cancel_restarts()
        await self._begin()
        await self._execution.started.wait()
        if self._clock.virtual:
            await live_loop('virtual time').idle()
        self._clock.raise_failure()

    async def _begin(self) -> None:
        from kubeling.testing.processes.execution import Execution, Listeners  # noqa: PLC0415 — few tests need it

        await self._end()
        self._start = await self._prepare()
        while self.running:  # another task has started it meanwhile
            await self._end()
        if self._options.time == 'virtual' and not self._start.plan.virtual:
            self._note_limit('It runs in real time, because the cluster does.')
        listeners = Listeners(
            self._note_line, self._note_limit, self.refused.add, self._note_exit, self._note_own_cluster
        )
        cwd = os.fspath(self._options.cwd) if self._options.cwd else None
        self._execution = Execution(self._start.plan, cwd, self._clock, self._slack_s, listeners)
        self._is_ending = False
        self.starts += 1

    def _follow_policy(self, code: int) -> None:
        if self._restarter and self.pod:
            self._restarter.note_exit(self.pod, code)
            task = tasks.start_detached('restart', self._restart_when_due(self._restarter))
            self._restarts.add(task)
            task.add_done_callback(self._restarts.discard)

    async def _restart_when_due(self, restarter: Restarter) -> None:
        try:
            await restarter.can_start()
            await self._begin()
        except Exception as error:
            self._clock.fail(error)

    async def _cancel_restarts(self) -> None:
        while self._restarts:
            await tasks.stop(self._restarts.pop())

    @awaited
    async def wait(self, *, within: Duration = '24h') -> int:
        """Wait for its end, and return `returncode`."""
        __tracebackhide__ = True
        execution = self._execution
        await self._clock.wait(execution.ended.wait(), seconds(within))
        if execution.returncode is None:
            raise AssertionError(self._described(f'still ran after {within}'))
        return execution.returncode

    async def _end(self) -> None:
        self._kill()
        if self.starts:
            await self._execution.ended.wait()

    def _described(self, what: str, *advice: str) -> str:
        tail = (f'  {line.text}' for line in self.log[-LOG_TAIL_LINES:])
        needs_pod = not self.pod and any(OUTSIDE_A_POD.search(line.text) for line in self.log[-_SEARCHED_LINES:])
        hints = [AS_POD] if needs_pod else []
        return '\n'.join((f'{" ".join(self._start.plan.argv)} {what}', *self.limits, *tail, *hints, *advice))

    def _diagnosis(self) -> str:
        """What a failed wait says about the command; empty if it has printed nothing."""
        starts = f'was started {self.starts} times, and ' if self._restarter and self.starts > 1 else ''
        return self._described(f'{starts}printed last:') if self.log else ''

    def _echo(self, text: str) -> None:
        if self._options.echo:
            sys.stderr.write(f'{text}\n')

    def _note_line(self, line: bytes) -> None:
        self.log.add(LogLine(self._clock.now(), line.decode(errors='replace')))
        self._echo(self.log[-1].text)

    def _note_limit(self, sentence: str) -> None:
        if sentence not in self.limits:
            self.limits.append(sentence)
            self._echo(f'kubeling: {self._start.plan.argv[0]}: {sentence}')

    def _note_own_cluster(self, server: Endpoint) -> None:
        program = os.path.basename(self._start.plan.argv[0])
        attempt = f'a connection to {server}, by the process {program}'
        self._clock.fail(OwnClusterRefused(own_cluster_message([attempt])))

    def _note_exit(self, code: int) -> None:
        if self._execution.error:
            self._clock.fail(self._execution.error)
        elif self._execution.lost_monitor:
            self._clock.fail(ClusterFailed(self._described("was killed, because Kubeling's monitor of it failed")))
        elif not self._is_ending:
            if code and self._options.check and not self._restarter:
                hints = [RESTART] if self.pod else []
                self._clock.fail(CommandFailed(self._described(f'exited with code {code}', *hints)))
            self._follow_policy(code)
            for listener in self.on_exit:
                listener(code)
