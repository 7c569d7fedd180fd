"""One attempt of a simulated container: it follows its script, and runs its function if it has one."""

import asyncio
import inspect
import os
import signal
import traceback
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from kcore import routine, tasks
from kcore.env import Clock
from knode.runtime import scripts
from knode.runtime.driver import NS_PER_SECOND, ContainerRecord, ContainerSpec, SandboxSpec, Stats
from knode.runtime.facts import NOTICE_S


@dataclass(slots=True)
class AttemptState:
    """The state of an attempt, as a snapshot keeps it. Fields are replaced, never changed in place."""

    spec: ContainerSpec
    record: ContainerRecord
    script: dict[str, Any]
    own: dict[str, Any] = field(default_factory=dict)
    """The script settings that the container's function has changed. They override the script."""
    cpu_ns: int = 0
    counted_ns: int = 0
    """The wall time up to which `cpu_ns` is counted."""
    end: tuple[int, int] | None = None
    """The wall time and the signal that end a stopping container."""


def record_after_start(
    record: ContainerRecord, script: Mapping[str, Any], now_ns: int, pid: int = 0, *, has_function: bool = False
) -> ContainerRecord:
    """A container's record after its start, which the script may make fail."""
    problem = script.get('start-error')
    if problem:
        return replace(record, finished_ns=now_ns, exit_code=128, reason='StartError', message=problem)
    lasts = not has_function and script.get('run-for', NOTICE_S) >= NOTICE_S
    return replace(record, started_ns=now_ns, pid=pid, facts=replace(record.facts, noticed_at_once=lasts))


class SimulatedAttempt:
    """Runs one attempt of a simulated container."""

    def __init__(self, state: AttemptState, clock: Clock, changed: Callable[[], None]) -> None:
        self.state = state
        self._clock = clock
        self._changed = changed
        self.task: asyncio.Task[None] | None = None
        self._container: scripts.Container | None = None
        self._timers: list[asyncio.TimerHandle] = []
        self._warm = False
        """Whether the script's `ready-after` has passed."""

    def setting(self, key: str, default: Any = 0) -> Any:
        return self.state.own.get(key, self.state.script.get(key, default))

    def passes(self, probe: str) -> bool:
        if probe == 'readinessProbe':
            return self._warm and bool(self.setting('ready', True))
        return bool(self.setting('live', True))

    def begin(self, sandbox: SandboxSpec, function: Callable[[scripts.Container], Any] | None) -> None:
        """Start, or continue from a snapshot. A function always starts from its beginning."""
        spec = self.state.spec
        record = self.state.record
        loop = asyncio.get_running_loop()
        text = self.setting('logs')
        if record.started_ns and text and not os.path.exists(record.log):
            self._log(text, at_ns=record.started_ns)
        self.arm()

        def change(**settings: object) -> None:
            loop.call_soon_threadsafe(self.rescript, None, scripts.parse(settings))

        if function is not None and record.running:
            self._container = scripts.Container(
                spec.name,
                sandbox.name,
                sandbox.namespace,
                spec.attempt,
                spec.argv,
                spec.env,
                spec.mounts,
                self._log,
                change,
            )
            self.task = tasks.start_detached(f'container {spec.name}', self._run(function, self._container))

    async def _run(self, function: Callable[[scripts.Container], Any], container: scripts.Container) -> None:
        try:
            if inspect.iscoroutinefunction(function):
                code = await function(container)
            else:
                code = await asyncio.to_thread(function, container)
                if inspect.isawaitable(code):
                    code = await code
        except SystemExit as e:
            code = 1 if isinstance(e.code, str) else e.code
        except asyncio.CancelledError:
            code = 128 + signal.SIGTERM
        except Exception:
            self._log(traceback.format_exc(), 'stderr')
            code = 1
        self._container = None
        self.finish(code if isinstance(code, int) else 0)

    def rescript(self, script: dict[str, Any] | None, own: dict[str, Any] | None = None) -> None:
        state = self.state
        state.cpu_ns = self.stats().cpu_ns
        state.counted_ns = self._now()
        if script is not None:
            state.script = script
        state.own = state.own | (own or {})
        self.arm()
        self._report()

    def annotate(self, changes: Mapping[str, Any]) -> None:
        self.state.record = replace(self.state.record, facts=replace(self.state.record.facts, **changes))

    def stop(self, grace_s: float, *, kill: bool = False) -> None:
        """Stop the container. A repeated call can only bring the end forward."""
        state = self.state
        wanted = self.setting('stop-for')
        in_time = not kill and self._container is None and wanted <= grace_s
        after_s, number = (wanted, signal.SIGTERM) if in_time else (grace_s, signal.SIGKILL)
        end = self._now() + int(after_s * NS_PER_SECOND), int(number)
        if state.end is None and not kill:
            self._interrupt()
        state.end = min(state.end or end, end)
        self.arm()

    def finish(self, code: int, number: int = 0, *, reason: str = '') -> None:
        record = self.state.record
        if record.running:
            reason = reason or ('Error' if code else 'Completed')
            self.state.record = replace(record, finished_ns=self._now(), exit_code=code, signal=number, reason=reason)
            self.arm()
            self._interrupt()
            self._report()

    def stats(self) -> Stats:
        since = self.state.counted_ns or self.state.record.started_ns
        return Stats(self.state.cpu_ns + int((self._now() - since) * self.setting('cpu')), self.setting('memory'), 1)

    def _interrupt(self) -> None:
        if self._container is not None and self.task is not None:
            self._container.stopping.set()
            self.task.cancel()

    def arm(self) -> None:
        """Set the timers of the script."""
        while self._timers:
            self._timers.pop().cancel()
        if not self.state.record.running:
            return
        later = asyncio.get_running_loop().call_later
        now = self._now()
        age_s = (now - self.state.record.started_ns) / NS_PER_SECOND
        self._warm = self.setting('ready-after') <= max(age_s, 0)
        if not self._warm:
            self._timers.append(later(self.setting('ready-after') - age_s, self._warm_up))
        lasting = self.setting('run-for', None)
        if self.state.end is not None:
            at, number = self.state.end
            self._timers.append(later((at - now) / NS_PER_SECOND, self.finish, 128 + number, number))
        elif lasting is not None:
            self._timers.append(later(lasting - age_s, self.finish, self.setting('exit-code')))

    def _warm_up(self) -> None:
        self._warm = True
        self._report()

    def _report(self) -> None:
        routine.note_change()
        self._changed()

    def _log(self, text: str, stream: str = 'stdout', at_ns: int = 0) -> None:
        """Append text to the container's log, in the CRI format."""
        if not (at_ns or self.state.record.running):
            return
        path = Path(self.state.record.log)
        moment = datetime.fromtimestamp((at_ns or self._now()) / NS_PER_SECOND, UTC)
        head = f'{moment:%Y-%m-%dT%H:%M:%S.%f}000Z {stream} F '
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open('a', encoding='utf-8') as file:
            file.writelines(f'{head}{line}\n' for line in str(text).removesuffix('\n').split('\n'))

    def _now(self) -> int:
        return int(self._clock.wall().timestamp() * NS_PER_SECOND)
