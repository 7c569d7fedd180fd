"""One container of a pod on a simulated node.

Its attempts are those of the `simulated` driver. Probes and `sleep` hooks are not run: the time of their result is
computed, so a container in a steady state has no timer.
"""

import hashlib
import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from kcore.env import Env
from kcore.meta.objects import Obj, annotations_of, get_path, status_of
from kcore.meta.times import parse_time
from knode.pods import impossible
from knode.pods.model import BACKOFF_CAP_S, SIGNAL_GRACE_S, SPEC_FIELD_OF_KIND, ContainerKind, ProbeResults, Start, Stop
from knode.pods.plan import BACKOFF_BASE_S
from knode.pods.restarts import RESTARTING_ALL
from knode.pods.sizes import size_facts
from knode.runtime import scripts
from knode.runtime.driver import NS_PER_SECOND, ContainerRecord, ContainerSpec
from knode.runtime.facts import AttemptFacts
from knode.runtime.simulated_container import AttemptState, SimulatedAttempt, record_after_start

SANDBOX = 'simulated'
_NO_PROCESS = ContainerSpec(id='', name='', attempt=0, argv=(), env={}, cwd='', log='')


class Container:
    def __init__(self, pod: Obj, spec: Obj, kind: ContainerKind, env: Env, changed: Callable[[], None]) -> None:
        """Create the container in the state that the pod's status reports."""
        self._spec = spec
        self._kind = kind
        self._env = env
        self._changed = changed
        self._script = scripts.for_start(annotations_of(pod), spec['name'], kind)
        self._attempt: SimulatedAttempt | None = None
        self._previous: tuple[ContainerRecord, ...] = ()
        self._passed_startup = False
        self._start_at: float | None = None
        self._signal_at: float | None = None
        self._failing_since: float | None = None
        """When the container began to fail its liveness check, in wall seconds like the two times above."""
        for known in status_of(pod).get(f'{SPEC_FIELD_OF_KIND[kind][:-1]}Statuses') or ():
            if known['name'] == spec['name']:
                self._resume(pod['spec'], known)

    def records(self) -> tuple[ContainerRecord, ...]:
        return (*self._previous, self._attempt.state.record) if self._attempt else ()

    @property
    def memory_bytes(self) -> int:
        return int(self._attempt.setting('memory')) if self._attempt else 0

    def update(self, spec: Obj, annotations: Mapping[str, str]) -> None:
        """Take a new spec and script.

        An invalid script leaves the running attempt as it is, and fails the next start.
        """
        before = self._script
        self._spec = spec
        self._script = scripts.for_start(annotations, spec['name'], self._kind)
        if self._script != before and 'start-error' not in self._script and self._attempt:
            self._attempt.rescript(self._script)

    def close(self) -> None:
        if self._attempt:
            self._attempt.finish(0)

    # --- actions

    def start(self, action: Start, pod_spec: Obj, now: float) -> bool:
        """Start an attempt. Returns False while the script delays the start."""
        self._start_at = self._start_at or now + self._script.get('start-delay', 0.0)
        if now < self._start_at:
            return False
        facts = self._facts(pod_spec, self._spec, action.backoff_s, action.round)
        facts = replace(facts, post_start_error=impossible.hook_error(self._spec, 'postStart'))
        record = ContainerRecord(self._env.new_uid().replace('-', ''), self._spec['name'], action.attempt, facts=facts)
        why = impossible.start_error(pod_spec, self._spec, env={}, files={})
        self._begin(record_after_start(record, {'start-error': why} if why else self._script, int(now * NS_PER_SECOND)))
        return True

    def stop(self, action: Stop, since: float, now: float) -> None:
        """Stop the attempt, with a grace period that began at `since`.

        Repeated calls can only bring the end forward.
        """
        assert self._attempt is not None
        facts = action.facts
        if facts:
            self._note(**facts)
        signal_at = since + min(self._sleep_s('preStop'), action.grace_s)
        self._signal_at = min(self._signal_at or signal_at, signal_at)
        if not action.held and now >= self._signal_at:
            self._attempt.stop(max(since + action.grace_s - now, SIGNAL_GRACE_S))

    def resize(self, pod_spec: Obj) -> None:
        self._note(**size_facts(pod_spec, self._spec))

    def kill_for_memory(self) -> None:
        assert self._attempt is not None
        self._note(reason='OOMKilled')
        self._attempt.stop(0.0, kill=True)

    def _begin(self, record: ContainerRecord) -> None:
        self._previous = self.records()[-1:]
        self._start_at = self._signal_at = self._failing_since = None
        self._passed_startup = 'startupProbe' not in self._spec
        self._attempt = SimulatedAttempt(
            AttemptState(_NO_PROCESS, record, self._script), self._env.clock, self._changed
        )
        self._attempt.arm()

    def _note(self, **facts: Any) -> None:
        assert self._attempt is not None
        self._attempt.annotate(facts)

    def _facts(self, pod_spec: Obj, source: Obj, backoff_s: float, number: int) -> AttemptFacts:
        """The facts of an attempt, built from the container's spec or status. number: its round."""
        image = source.get('image', '')
        image_id = f'sha256:{hashlib.sha256(image.encode()).hexdigest()}'
        return AttemptFacts(
            image, image_id, self._kind, SANDBOX, backoff_s, round=number, **size_facts(pod_spec, source)
        )

    def _resume(self, pod_spec: Obj, known: Obj) -> None:
        """Restore the last two attempts from the status. The back-off is estimated from the number of restarts."""
        restarts = known.get('restartCount', 0)
        backoff_s = min(BACKOFF_BASE_S * 2 ** min(restarts - 1, 10), BACKOFF_CAP_S) if restarts else 0.0
        is_from_earlier_round = get_path(known, 'state.waiting.reason') == RESTARTING_ALL
        facts = self._facts(pod_spec, known, backoff_s, -1 if is_from_earlier_round else 0)
        for path in ('lastState.terminated', 'state.terminated', 'state.running'):
            state = get_path(known, path)
            if state:
                key = (state.get('containerID') or known.get('containerID', '')).rpartition('/')[2]
                record = ContainerRecord(
                    key,
                    known['name'],
                    restarts,
                    started_ns=_ns(state.get('startedAt')),
                    finished_ns=_ns(state.get('finishedAt')),
                    exit_code=state.get('exitCode', 0),
                    reason=state.get('reason', ''),
                    message=state.get('message', ''),
                    facts=replace(facts, noticed_at_once=True),  # the status shows it already
                )
                self._begin(record)
        self._passed_startup |= bool(known.get('started'))

    # --- probes and hooks

    def probe_results(self, now: float) -> ProbeResults:
        """The probe results of the running attempt."""
        assert self._attempt is not None
        live = self._attempt.passes('livenessProbe')
        self._failing_since = None if live else self._failing_since or now
        self._passed_startup |= live and now >= self._first_probe_at('startupProbe')
        ready = self._attempt.passes('readinessProbe') and now >= self._first_probe_at('readinessProbe')
        fails_at = self._fails_at()
        failed = 'failed its probe' if fails_at is not None and now >= fails_at else ''
        return ProbeResults(self._passed_startup and not self.in_post_start(now), ready, failed)

    def in_post_start(self, now: float) -> bool:
        """Whether the attempt's postStart hook is under way, or has failed."""
        has_failed = bool(self.records()[-1].facts.post_start_error)
        return has_failed or now < self._after_start(self._sleep_s('postStart'))

    def times(self) -> Iterator[float | None]:
        """Wall seconds at which the container may change without a report from its attempt."""
        yield self._start_at
        if self._attempt and self._attempt.state.record.running:
            yield from (self._signal_at, self._fails_at(), self._after_start(self._sleep_s('postStart')))
            yield from map(self._first_probe_at, ('startupProbe', 'readinessProbe'))

    def _fails_at(self) -> float | None:
        key = 'livenessProbe' if self._passed_startup else 'startupProbe'
        probe = self._spec.get(key)
        if self._failing_since is None or probe is None:
            return None
        retries_s = float(probe['periodSeconds'] * (probe['failureThreshold'] - 1))
        return max(self._failing_since, self._first_probe_at(key)) + retries_s

    def _first_probe_at(self, key: str) -> float:
        if impossible.probe_error(self._spec, key):
            return math.inf
        return self._after_start(self._spec.get(key, {}).get('initialDelaySeconds', 0))

    def _after_start(self, delay_s: float) -> float:
        """The wall time `delay_s` after the attempt's start; 0 without a delay."""
        return self.records()[-1].started_ns / NS_PER_SECOND + delay_s if delay_s else 0.0

    def _sleep_s(self, hook: str) -> float:
        return float(get_path(self._spec, f'lifecycle.{hook}.sleep.seconds') or 0)


def _ns(stamp: str | None) -> int:
    return int(parse_time(stamp).timestamp()) * NS_PER_SECOND if stamp else 0
