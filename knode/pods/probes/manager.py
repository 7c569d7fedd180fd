"""A pod's probes: one task per probe of each running container, and the results that the plan reads.

A result changes after `failureThreshold` failures or `successThreshold` successes in a row; liveness and readiness
wait for the startup probe. A probe that cannot be made (no such command, no such port) says nothing about the
container: it is reported, and not counted. Once a container is condemned, or its pod ends, only readiness is still
probed. A container that was ready when the agent went away stays so until its probe says otherwise.
Source: pkg/kubelet/prober/worker.go, prober.go.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any, Literal

import structlog

from kcore import routine
from kcore.meta.objects import Obj, status_of
from kcore.meta.restarts import restart_policy
from kcore.tasks import start_detached
from knode.localvolumes.pause import is_paused
from knode.node.errors import ContainerConfigError, ProbeError, ShimError
from knode.pods import impossible
from knode.pods.execute import capture
from knode.pods.expand import expand_words
from knode.pods.host import NodeServices
from knode.pods.model import SPEC_FIELD_OF_KIND, PodView, ProbeResults, containers_of
from knode.pods.noticing import unnoticed
from knode.pods.ports import port_number
from knode.pods.probes import schedule
from knode.pods.probes.checks import Outcome, http_get, tcp_connect
from knode.pods.probes.network import toward
from knode.pods.state import PodState
from knode.runtime.driver import NS_PER_SECOND, ContainerRecord

log = structlog.get_logger('knode.probes')

KINDS = {'startupProbe': 'Startup', 'livenessProbe': 'Liveness', 'readinessProbe': 'Readiness'}


@dataclass(slots=True)
class _State:
    record: ContainerRecord
    started: bool
    ready: bool
    failed: str = ''
    tasks: list[asyncio.Task[None]] = field(default_factory=list)
    noticed: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the container counts as running."""
    begun: asyncio.Event = field(default_factory=asyncio.Event)
    """Set when the container has passed its startup probe, or has none."""


class Prober:
    """Runs the probes of one pod's containers, and keeps their results."""

    def __init__(self, host: NodeServices, pod: PodState, changed: Callable[[], None]) -> None:
        self._host = host
        self._pod = pod
        self._changed = changed
        self._states: dict[str, _State] = {}
        self._first_start_ns = 0
        """When the pod's first container was started, and with it the tickers of all probes."""

    def probe_results(self) -> dict[str, ProbeResults]:
        found = {i: ProbeResults(s.started, s.ready, s.failed) for i, s in self._states.items()}
        if self._pod.driver.capabilities.simulated:  # scripted readiness needs no probe
            records = self._pod.records()
            for c, _ in containers_of(self._pod.pod['spec']):
                for r in () if 'readinessProbe' in c else records.get(c['name'], ()):
                    if r.running and self._scripted('readinessProbe', r) != (True, ''):
                        found[r.id] = replace(
                            found.get(r.id) or ProbeResults('startupProbe' not in c, False), ready=False
                        )
        return found

    def adjust(self, view: PodView) -> None:
        """Start the probes of running containers, and stop all others."""
        running: dict[str, tuple[Obj, ContainerRecord]] = {}
        for c, kind in containers_of(view.spec):
            r = view.latest(c['name'])
            if kind in {'main', 'sidecar'} and r is not None and r.running and any(k in c for k in KINDS):
                running[r.id] = (c, r)
        for container_id in sorted(self._states.keys() - running.keys()):
            self._cancel(self._states.pop(container_id))
        ending = view.grace_s is not None or view.failure is not None
        if running and not self._first_start_ns:
            self._first_start_ns = min(r.started_ns for rs in view.records.values() for r in rs if r.started_ns)
        hidden = unnoticed(view)
        for container_id, (c, r) in running.items():
            if container_id not in self._states:
                self._begin(c, r)
            elif ending:  # upstream keeps readiness going; a killed container must not be restarted
                self._states[container_id].failed = ''
            if container_id not in hidden:
                self._states[container_id].noticed.set()

    def _begin(self, c: Obj, r: ContainerRecord) -> None:
        ready = 'readinessProbe' not in c or self._was(r, 'ready')
        state = _State(r, 'startupProbe' not in c or self._was(r, 'started'), ready)
        self._states[r.id] = state
        if state.started:
            state.begun.set()
        if not state.started or not state.ready:
            self._changed()
        for key in KINDS:
            if key in c and not (key == 'startupProbe' and state.started):
                state.tasks.append(start_detached(f'{key} {r.name}', self._probe(key, c, r, state)))

    def _was(self, r: ContainerRecord, what: Literal['ready', 'started']) -> bool:
        """The last known probe result of this attempt of the container."""
        known = r.facts.ready if what == 'ready' else r.facts.started
        if known is not None:
            return known
        statuses: Any = status_of(self._pod.pod).get('containerStatuses') or ()
        return any(s.get('containerID', '').endswith(r.id) and s.get(what) for s in statuses)

    async def _probe(self, key: str, c: Obj, r: ContainerRecord, state: _State) -> None:
        """Run one probe of a container at its times, and apply its thresholds to the outcomes."""
        probe = c[key]
        period_s = float(probe.get('periodSeconds') or 10)
        clock = self._host.env.clock
        await state.noticed.wait()
        if key != 'startupProbe':
            await state.begun.wait()
        second_sync = clock.monotonic() + schedule.SECOND_SYNC_S
        pause_s = self._first_pause_s(key, probe, r, period_s)
        due = clock.monotonic() + pause_s
        await asyncio.sleep(pause_s)
        is_first_sync = key == 'readinessProbe' and not pause_s and self._keeps_ticks
        good = bad = 0
        while not self._is_over(key, state):
            due = schedule.tick_after(clock.monotonic(), due, period_s)
            ok = await self._result(key, c, r)
            is_steady = True
            if ok is not None:
                good, bad = (good + 1, 0) if ok else (0, bad + 1)
                is_steady = good >= (probe.get('successThreshold') or 1) or bad >= (probe.get('failureThreshold') or 3)
                if is_steady:
                    await self._record_result(key, r, state, passed=ok)
            if self._is_over(key, state):
                return
            if is_first_sync and not state.ready:
                due = second_sync
            is_first_sync = False
            sleep = routine.sleep if is_steady else asyncio.sleep
            await sleep(max(0.0, due - clock.monotonic()))

    @property
    def _keeps_ticks(self) -> bool:
        """Whether first probes come as late as a kubelet's. In a simulated pod no program races with them."""
        return self._host.is_paced or not self._pod.driver.capabilities.simulated

    def _first_pause_s(self, key: str, probe: Obj, r: ContainerRecord, period_s: float) -> float:
        """The time from now to a probe's first run."""
        now = self._host.env.clock.wall().timestamp()
        # Both starts lie in the future if the clock has been set back.
        origin = min(self._first_start_ns / NS_PER_SECOND, now)
        delayed_until = min(r.started_ns / NS_PER_SECOND, now) + float(probe.get('initialDelaySeconds') or 0)
        if not self._keeps_ticks:
            return max(0.0, delayed_until - now)
        if key == 'readinessProbe':
            return schedule.first_readiness_run(now, delayed_until, period_s) - now
        return schedule.first_run(now, delayed_until, origin, period_s) - now

    async def _result(self, key: str, c: Obj, r: ContainerRecord) -> bool | None:
        """Run a probe, emit its event, and return whether it passed; None if it says nothing about the container."""
        clock = self._host.env.clock
        begun = clock.monotonic()
        try:
            why = impossible.probe_error(c, key)
            if why:
                raise ProbeError(why)
            ok, text = self._scripted(key, r) or await self._once(c[key], c, r)
        except ProbeError as e:
            self._emit(c, f'{KINDS[key]} probe errored and resulted in unknown state: {e}')
            return None
        if not ok and is_paused(self._pod.paths.root, self._host.env):  # while its volumes are read
            return None
        self._host.probe_metrics.observe(KINDS[key], self._identity(r), clock.monotonic() - begun, passed=ok)
        if not ok:
            self._emit(c, f'{KINDS[key]} probe failed: {text}')
        elif text:
            self._emit(c, f'{KINDS[key]} probe warning: {text}', reason='ProbeWarning')
        return ok

    def _scripted(self, key: str, r: ContainerRecord) -> Outcome | None:
        """The scripted probe result of a simulated container; None for a real container."""
        passed = self._pod.driver.probe_result(self._pod.uid, r.id, key)
        if passed is None:
            return None
        return (True, '') if passed else (False, 'simulated failure')

    def _is_over(self, key: str, state: _State) -> bool:
        """Whether a probe can stop. In a pod that ends or a container that failed, only the readiness probe goes on."""
        if key == 'readinessProbe':
            return False
        return self._pod.ending or bool(state.failed) or (key == 'startupProbe' and state.started)

    def _emit(self, c: Obj, message: str, *, reason: str = 'Unhealthy') -> None:
        where = next(
            (SPEC_FIELD_OF_KIND[kind] for known, kind in containers_of(self._pod.pod['spec']) if known is c),
            'containers',
        )
        self._host.emit(self._pod.pod, 'Warning', reason, message, container=c['name'], where=where)

    def _identity(self, r: ContainerRecord) -> tuple[str, str, str, str]:
        meta = self._pod.pod['metadata']
        return r.name, meta['name'], meta['namespace'], self._pod.uid

    async def _record_result(self, key: str, r: ContainerRecord, state: _State, *, passed: bool) -> None:
        before = (state.started, state.ready, state.failed)
        if key == 'readinessProbe':
            state.ready = passed
        elif not passed:
            kind = 'liveness' if key == 'livenessProbe' else 'startup'
            spec = self._pod.pod['spec']
            once = any(c['name'] == r.name and restart_policy(spec, c) == 'Never' for c, _ in containers_of(spec))
            state.failed = f'Container {r.name} failed {kind} probe{"" if once else ", will be restarted"}'
        elif key == 'startupProbe':
            state.started = True
            state.begun.set()
        if before != (state.started, state.ready, state.failed):
            self._changed()
            await self._remember(r, state)

    async def _remember(self, r: ContainerRecord, state: _State) -> None:
        """Save the probe results in the container's record, so that it stays ready when the agent restarts."""
        try:
            await self._pod.annotate(r, {'ready': state.ready, 'started': state.started})
        except ShimError as e:
            log.info('probe verdict not kept', container=r.name, err=str(e))

    async def _once(self, probe: Obj, c: Obj, r: ContainerRecord) -> Outcome:
        """Run a probe once. Raises ProbeError if the probe could not be run."""
        timeout_s = float(probe.get('timeoutSeconds') or 1)
        address = self._pod.address
        env = toward(self._pod, self._host.env, self._host.node_network)
        try:
            if 'exec' in probe:
                return await self._exec(_command(probe, c), r, timeout_s)
            if 'httpGet' in probe:
                get = probe['httpGet']
                return await http_get(
                    env, get, get.get('host') or address, port_number(c, get['port']), timeout_s, gates=self._host.gates
                )
            if 'tcpSocket' in probe:
                tcp = probe['tcpSocket']
                return await tcp_connect(env, tcp.get('host') or address, port_number(c, tcp['port']), timeout_s)
            if 'grpc' in probe:
                from knode.pods.probes.grpc import grpc_health  # noqa: PLC0415 — few pods need HTTP/2

                return await grpc_health(
                    env,
                    address,
                    int(probe['grpc']['port']),
                    probe['grpc'].get('service') or '',
                    timeout_s,
                    gates=self._host.gates,
                )
        except (ValueError, ContainerConfigError) as e:
            raise ProbeError(str(e)) from e
        except ProbeError:
            raise
        except Exception as e:
            log.exception('probe crashed', container=c['name'])
            raise ProbeError(f'{type(e).__name__}: {e}') from e
        raise ProbeError(f'missing probe handler for {c["name"]}')

    async def _exec(self, argv: list[str], r: ContainerRecord, timeout_s: float) -> Outcome:
        handle = self._pod.handle
        if handle is None:
            raise ProbeError('container not running')
        try:
            code, output = await capture(self._pod.driver, handle, r, argv, timeout_s=timeout_s)
        except TimeoutError:
            return False, f'command timed out: "{" ".join(argv)}" timed out after {timeout_s:g}s'
        except ShimError as e:
            raise ProbeError(f'failed to exec in container: {e}') from e
        return (True, '') if code == 0 else (False, output.strip())

    def _cancel(self, state: _State) -> None:
        for task in state.tasks:
            task.cancel()
        self._host.probe_metrics.forget(self._identity(state.record))

    def close(self) -> None:
        for state in self._states.values():
            self._cancel(state)
        self._states.clear()


def _command(probe: Obj, c: Obj) -> list[str]:
    """The command of an exec probe. As upstream, `$(NAME)` is the plain `value` in `env`, so empty with `valueFrom`."""
    values = {variable['name']: variable.get('value', '') for variable in c.get('env') or ()}
    return expand_words(probe['exec'].get('command') or (), values)
