"""One pass over a Job: count what ended exactly once, decide whether it is over, create or delete pods. Pure.

Counting: each pod holds a finalizer until it is counted. A finished pod's uid goes to `status.uncountedTerminatedPods`;
then its finalizer is removed; once the cache shows that, the same status write drops the uid and grows the counter. A
crash between any two of these steps counts nothing twice and forgets nothing.
Source: pkg/controller/job/job_controller.go (syncJob, trackJobStatusAndRemoveFinalizers), KEP-2307.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import islice
from typing import Any

from kcontrol.controllers.job.backoff import backoff_left_s
from kcontrol.controllers.job.indexes import index_of, parse, show
from kcontrol.controllers.job.perindex import (
    failed_indexes,
    pause_s,
    per_index,
    replacement,
    waiting,
)
from kcontrol.controllers.job.policy import action_of, success_rule
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import (
    Obj,
    condition_is,
    deleting,
    finalizers_of,
    get_condition,
    is_pod_finished,
    is_pod_ready,
    spec_of,
    status_of,
    uid_of,
)
from kcore.meta.restarts import most_restarts
from kcore.meta.times import format_time, parse_time

FINALIZER = 'batch.kubernetes.io/job-tracking'
CREATE_MAX = 500
"""The most pods that one pass creates."""
PHASE_RANKS = {'Pending': 0, 'Unknown': 1, 'Running': 2}
"""Of surplus pods, those of a lower rank are deleted first."""
Verdict = tuple[str, str]
"""The reason and the message with which a Job ends."""
Ending = tuple[str, str, Verdict, datetime]
"""How a Job ends: the interim condition, the final condition, the verdict, and the time."""


@dataclass(frozen=True, slots=True)
class JobPlan:
    """The writes of one pass over a Job, in the order in which they are made: status, release, delete, create."""

    status: Obj
    release: tuple[Obj, ...] = ()
    """Pods whose finalizer may go: their uid is in the status now, or they need no counting."""
    delete: tuple[Obj, ...] = ()
    create: tuple[int | None, ...] = ()
    """The completion index of each pod to create; None for the pods of a Job without indexes."""
    recheck_s: float | None = None
    note: tuple[str, str, str] | None = None
    """The type, reason and message of the Event that this pass emits, if any."""
    annotations: dict[int, dict[str, str]] = field(default_factory=dict)
    """The annotations of each new pod, by its completion index."""


@dataclass(slots=True)
class JobTally:
    """The count of a Job's finished pods and indexes."""

    succeeded: int
    failed: int
    uncounted: dict[str, list[str]]
    completed: set[int]
    release: list[Obj]
    failed_indexes: set[int] = field(default_factory=set)
    """With backoffLimitPerIndex: indexes that are given up."""
    unreplaced: dict[int, Obj] = field(default_factory=dict)
    """With backoffLimitPerIndex: the failed pod of each index that waits for a replacement."""
    verdict: Verdict | None = None
    """The verdict of a podFailurePolicy rule that fails the Job, if there is one."""

    @property
    def pending(self) -> bool:
        return any(self.uncounted.values())


def tracked(pod: Obj) -> bool:
    return FINALIZER in finalizers_of(pod)


def indexed(job: Obj) -> bool:
    return spec_of(job).get('completionMode') == 'Indexed'


def finished(job: Obj) -> Obj | None:
    """The condition that ended the Job."""
    return next((get_condition(job, k) for k in ('Complete', 'Failed') if condition_is(job, k)), None)


def failed(job: Obj, pod: Obj) -> bool:
    """Whether the pod counts as failed.

    A terminating one that has not succeeded does, unless only failed pods are replaced.
    """
    phase = status_of(pod).get('phase')
    if phase == 'Failed':
        return True
    only_failed = spec_of(job).get('podReplacementPolicy') == 'Failed'
    return deleting(pod) and phase != 'Succeeded' and not only_failed


def tally(job: Obj, pods: Sequence[Obj]) -> JobTally:
    status = status_of(job)
    before = status.get('uncountedTerminatedPods') or {}
    held = {uid_of(p) for p in pods if tracked(p)}
    completed = _in_range(job, parse(status.get('completedIndexes')))
    result = JobTally(int(status.get('succeeded') or 0), int(status.get('failed') or 0), {}, completed, [])
    for kind in ('succeeded', 'failed'):
        uids = [str(u) for u in before.get(kind) or ()]
        result.uncounted[kind] = [u for u in uids if u in held]
        setattr(result, kind, getattr(result, kind) + len(uids) - len(result.uncounted[kind]))
    known = {u for uids in result.uncounted.values() for u in uids}
    for pod in pods:
        if not tracked(pod):
            continue
        if uid_of(pod) in known:
            result.release.append(pod)
        else:
            _count(job, pod, result)
    if indexed(job):
        result.succeeded = len(result.completed)
    if per_index(job):
        result.failed_indexes = failed_indexes(job, [p for p in pods if tracked(p) and failed(job, p)])
        result.failed_indexes = _in_range(job, result.failed_indexes) - result.completed
    return result


def _count(job: Obj, pod: Obj, result: JobTally) -> None:
    if status_of(pod).get('phase') == 'Succeeded':
        index = index_of(pod)
        if indexed(job) and index is not None and index < _goal(job):
            result.completed.add(index)
        result.uncounted['succeeded'].append(uid_of(pod))
    elif failed(job, pod):
        action, message = action_of(job, pod)
        if action == 'FailJob':
            result.verdict = result.verdict or ('PodFailurePolicy', message)
        if action != 'Ignore' and _counts(job, pod):
            result.uncounted['failed'].append(uid_of(pod))
    else:
        return
    result.release.append(pod)


def _counts(job: Obj, pod: Obj) -> bool:
    """Whether a pod's failure counts. In an Indexed Job it needs an index below the completions, which may shrink."""
    if not indexed(job):
        return True
    index = index_of(pod)
    return index is not None and index < _goal(job)


def _in_range(job: Obj, indexes: set[int]) -> set[int]:
    """The indexes below the Job's completions. An Indexed Job may have been scaled down."""
    goal = _goal(job)
    return {index for index in indexes if index < goal}


def _goal(job: Obj) -> int:
    return int(job['spec'].get('completions') or 0)


def plan(
    job: Obj, pods: Sequence[Obj], now: datetime, lost: Collection[datetime] = (), gates: Gates = DEFAULT
) -> JobPlan:
    """Plan one pass over a Job.

    `pods` are all that it controls, and `lost` the failure times of deleted pods since the last success.
    """
    if finished(job) is not None:
        return JobPlan(job['status'], tuple(p for p in pods if tracked(p)), recheck_s=ttl_left_s(job, now))
    counted = tally(job, pods)
    active = [p for p in pods if not is_pod_finished(p) and not deleting(p)]
    ending = [p for p in pods if not is_pod_finished(p) and deleting(p)]
    status = _figures(job, counted, active, ending)
    if deleting(job):
        return JobPlan(status, tuple(counted.release))
    failure = _failure(job, counted, [*active, *ending], now)
    if failure is not None:
        _count_stopped(job, counted, [*active, *ending])
        status['uncountedTerminatedPods'] = _shown(counted)
        return _end(status, counted, active, ending, ('FailureTarget', 'Failed', failure, now))
    # A suspension stops all pods, and that ends a Job without `completions` once one pod has succeeded.
    success = _success(job, counted, () if job['spec'].get('suspend') else active)
    if success is not None:
        return _end(status, counted, active, ending, ('SuccessCriteriaMet', 'Complete', success, now))
    if per_index(job):
        _hold_unreplaced(job, counted, active, pods)
    if job['spec'].get('suspend'):
        if gates.is_enabled('MutableSchedulingDirectivesForSuspendedJobs') and not condition_is(job, 'Suspended'):
            status.pop('startTime', None)
        return _suspend(job, status, counted, active, now)
    return _carry_on(job, status, counted, (active, ending, pods), now, lost=lost)


def _figures(job: Obj, counted: JobTally, active: Sequence[Obj], ending: Sequence[Obj]) -> Obj:
    old = status_of(job)
    figures: Obj = {
        'active': len(active),
        'ready': sum(is_pod_ready(p) for p in active),
        'terminating': len(ending),
        'succeeded': counted.succeeded,
        'failed': counted.failed,
    }
    status = {k: v for k, v in old.items() if k not in figures}
    status |= {k: v for k, v in figures.items() if v or k in ('ready', 'terminating')}
    status['uncountedTerminatedPods'] = _shown(counted)
    status.pop('completedIndexes', None)
    if counted.completed:
        status['completedIndexes'] = show(counted.completed)
    if per_index(job):
        status['failedIndexes'] = show(counted.failed_indexes)
    return status


def _shown(counted: JobTally) -> Obj:
    return {kind: uids for kind, uids in counted.uncounted.items() if uids}


def _count_stopped(job: Obj, counted: JobTally, running: Sequence[Obj]) -> None:
    """Count the running pods of a failed Job as failed."""
    known = counted.uncounted['failed']
    seen = set(known)
    new = (p for p in running if tracked(p) and uid_of(p) not in seen)
    known += [uid_of(p) for p in new if _counts(job, p) and action_of(job, p)[0] != 'Ignore']


def _failure(job: Obj, counted: JobTally, running: Sequence[Obj], now: datetime) -> Verdict | None:
    held = get_condition(job, 'FailureTarget')
    if held is not None and held.get('status') == 'True':
        return str(held.get('reason')), str(held.get('message'))
    if condition_is(job, 'SuccessCriteriaMet'):
        return None
    if counted.verdict is not None:
        return counted.verdict
    spec = job['spec']
    failures = counted.failed + len(counted.uncounted['failed'])
    limit = int(spec.get('backoffLimit', 6))
    if failures > limit or _restarts_exceed(spec, running, limit):
        return 'BackoffLimitExceeded', 'Job has reached the specified backoff limit'
    left = _deadline_left_s(job, now)
    if left is not None and left <= 0 and not spec.get('suspend'):
        return 'DeadlineExceeded', 'Job was active longer than specified deadline'
    if counted.failed_indexes:
        most = spec.get('maxFailedIndexes')
        if most is not None and len(counted.failed_indexes) > int(most):
            return 'MaxFailedIndexesExceeded', 'Job has exceeded the specified maximal number of failed indexes'
        if len(counted.failed_indexes | counted.completed) >= _goal(job):
            return 'FailedIndexes', 'Job has failed indexes'
    return None


def _restarts_exceed(spec: Obj, running: Sequence[Obj], limit: int) -> bool:
    if spec_of(spec['template']).get('restartPolicy') != 'OnFailure':
        return False
    restarts = sum(
        int(container.get('restartCount') or 0)
        for pod in running
        for field in ('initContainerStatuses', 'containerStatuses')
        for container in status_of(pod).get(field) or ()
    )
    return restarts > 0 and restarts >= limit


def _success(job: Obj, counted: JobTally, active: Sequence[Obj]) -> Verdict | None:
    held = get_condition(job, 'SuccessCriteriaMet')
    if held is not None and held.get('status') == 'True':
        return str(held.get('reason')), str(held.get('message'))
    matched = success_rule(job, counted.completed)
    if matched:
        return 'SuccessPolicy', matched
    done = len(counted.completed) if indexed(job) else counted.succeeded + len(counted.uncounted['succeeded'])
    queue = job['spec'].get('completions') is None
    over = (done > 0 and not active) if queue else done >= _goal(job)
    return ('CompletionsReached', 'Reached expected number of succeeded pods') if over else None


def _end(status: Obj, counted: JobTally, active: Sequence[Obj], ending: Sequence[Obj], how: Ending) -> JobPlan:
    """End a Job: set the interim condition and stop its pods.

    The final condition follows when nothing is left to stop or count.
    """
    early, final, verdict, now = how
    status = _with_condition(status, early, 'True', verdict, now)
    status.setdefault('startTime', format_time(now))
    note = None
    if not active and not ending and not counted.pending:
        status = _with_condition(status, final, 'True', verdict, now)
        if final == 'Complete':
            status['completionTime'] = format_time(max(now, parse_time(status['startTime'])))
            note = ('Normal', 'Completed', 'Job completed')
        else:
            note = ('Warning', verdict[0], verdict[1])
    release = {uid_of(pod): pod for pod in (*counted.release, *ending) if tracked(pod)}  # their exits count no more
    return JobPlan(status, tuple(release.values()), tuple(active), note=note)


def _hold_unreplaced(job: Obj, counted: JobTally, active: Sequence[Obj], pods: Sequence[Obj]) -> None:
    """Leave the finalizer on each failed pod whose count of failures no replacement has taken over yet."""
    failures = [p for p in pods if tracked(p) and failed(job, p) and _counts(job, p)]
    counted.unreplaced = waiting(job, failures, counted.completed | counted.failed_indexes, active)
    held = {uid_of(p) for p in counted.unreplaced.values()}
    counted.release = [p for p in counted.release if uid_of(p) not in held]


def _suspend(job: Obj, status: Obj, counted: JobTally, active: Sequence[Obj], now: datetime) -> JobPlan:
    status = _with_condition(status, 'Suspended', 'True', ('JobSuspended', 'Job suspended'), now)
    note = None if condition_is(job, 'Suspended') else ('Normal', 'Suspended', 'Job suspended')
    return JobPlan(status, tuple(counted.release), tuple(active), note=note)


def _carry_on(
    job: Obj,
    status: Obj,
    counted: JobTally,
    pods: tuple[Sequence[Obj], Sequence[Obj], Sequence[Obj]],
    now: datetime,
    *,
    lost: Collection[datetime],
) -> JobPlan:
    active, ending, everything = pods
    note = None
    if condition_is(job, 'Suspended'):
        status = _with_condition(status, 'Suspended', 'False', ('JobResumed', 'Job resumed'), now)
        status['startTime'] = format_time(now)
        note = ('Normal', 'Resumed', 'Job resumed')
    status.setdefault('startTime', format_time(now))
    wanted = _wanted(job, counted, active)
    deadline = _deadline_left_s({**job, 'status': status}, now)
    surplus = _surplus(job, active, wanted)
    if surplus:
        return JobPlan(status, tuple(counted.release), tuple(surplus), recheck_s=deadline, note=note)
    if job['spec'].get('podReplacementPolicy') == 'Failed':
        active = [*active, *ending]  # a terminating pod keeps its place and its index
    missing = wanted - len(active)
    base = JobPlan(status, tuple(counted.release), recheck_s=deadline, note=note)
    if per_index(job):
        return replace(base, **_by_index(job, counted, active, missing, now))
    pause = backoff_left_s(everything, now, lost) if missing > 0 else 0.0
    if pause > 0:
        return replace(base, recheck_s=_sooner(pause, deadline))
    create: tuple[int | None, ...] = (None,) * min(missing, CREATE_MAX)
    if indexed(job):
        create = tuple(islice(free_indexes(job, counted.completed, active), len(create)))
    return replace(base, create=create)


def _surplus(job: Obj, active: Sequence[Obj], wanted: int) -> list[Obj]:
    """Pods to delete: those with an index that is out of range or taken, then the least advanced ones."""
    if len(active) <= wanted and (not indexed(job) or _have_own_indexes(job, active)):
        return []  # ranking the pods would be most of a pass's cost
    kept = _least_advanced_first(active)
    if indexed(job):
        best = {i: p for p in kept if (i := index_of(p)) is not None and i < _goal(job)}
        kept = _least_advanced_first(best[i] for i in sorted(best))
    uids = {uid_of(p) for p in kept[max(0, len(kept) - wanted) :]}
    return [p for p in active if uid_of(p) not in uids]


def _have_own_indexes(job: Obj, pods: Sequence[Obj]) -> bool:
    """Whether each pod has a different index below the Job's completions."""
    indexes = {index for index in map(index_of, pods) if index is not None}
    return len(_in_range(job, indexes)) == len(pods)


def _least_advanced_first(pods: Iterable[Obj]) -> list[Obj]:
    """Sort pods: unscheduled, then pending, then unready ones first.

    Among equals, that one comes first which is ready for a shorter time, or has restarted more often, or is younger.
    """

    def history(pod: Obj) -> tuple[str, list[int], str]:
        ready = get_condition(pod, 'Ready') if is_pod_ready(pod) else None
        return (ready or {}).get('lastTransitionTime') or '', most_restarts(pod), _created(pod)

    def stage(pod: Obj) -> tuple[bool, int, bool]:
        phase = PHASE_RANKS.get(str(status_of(pod).get('phase')), 0)
        return bool(spec_of(pod).get('nodeName')), phase, is_pod_ready(pod)

    return sorted(sorted(pods, key=history, reverse=True), key=stage)


def _by_index(job: Obj, counted: JobTally, active: Sequence[Obj], missing: int, now: datetime) -> dict[str, Any]:
    """Adjust a pass to backoffLimitPerIndex: each index has its own back-off and count of failures."""
    over = counted.completed | counted.failed_indexes
    # An index keeps its place during its pause: no higher one runs instead.
    due = [*islice(free_indexes(job, over, active), max(0, min(missing, CREATE_MAX)))]
    pauses = {i: pause for i, p in counted.unreplaced.items() if (pause := pause_s(job, p, now))}
    ready = [i for i in due if i not in pauses]
    deadline = _deadline_left_s(job, now)
    return {
        'create': tuple(ready),
        'recheck_s': _sooner(*pauses.values(), deadline),
        'annotations': {i: replacement(job, counted.unreplaced.get(i)) for i in ready},
    }


def _sooner(*waits: float | None) -> float | None:
    return min((w for w in waits if w is not None), default=None)


def _wanted(job: Obj, counted: JobTally, active: Sequence[Obj]) -> int:
    """How many pods should run."""
    parallelism = int(job['spec'].get('parallelism', 1))
    done = counted.succeeded if indexed(job) else counted.succeeded + len(counted.uncounted['succeeded'])
    if job['spec'].get('completions') is None:
        # A work queue: after the first success no pod is created, and none is deleted for a lower parallelism.
        return len(active) if done else parallelism
    return min(parallelism, max(0, _goal(job) - done - len(counted.failed_indexes)))


def free_indexes(job: Obj, completed: set[int], active: Iterable[Obj]) -> Iterator[int]:
    """Indexes that neither succeeded nor have a pod, the lowest first."""
    taken = completed | {i for p in active if (i := index_of(p)) is not None}
    return (i for i in range(_goal(job)) if i not in taken)


def _created(pod: Obj) -> str:
    return str(pod['metadata'].get('creationTimestamp') or '1970-01-01T00:00:00Z')


def _deadline_left_s(job: Obj, now: datetime) -> float | None:
    limit = job['spec'].get('activeDeadlineSeconds')
    start = status_of(job).get('startTime')
    if limit is None or not start:
        return None
    return float(limit) - (now - parse_time(start)).total_seconds()


def ttl_left_s(job: Obj, now: datetime) -> float | None:
    """The seconds until a finished Job is to be deleted. Zero or less means now."""
    ttl = job['spec'].get('ttlSecondsAfterFinished')
    ended = (finished(job) or {}).get('lastTransitionTime')
    return None if ttl is None or not ended else float(ttl) - (now - parse_time(ended)).total_seconds()


def _with_condition(status: Obj, kind: str, value: str, verdict: Verdict, now: datetime) -> Obj:
    conditions = [dict(c) for c in status.get('conditions') or ()]
    held = next((c for c in conditions if c.get('type') == kind), None)
    if held is not None and held.get('status') == value:
        return {**status, 'conditions': conditions}
    stamp = format_time(now)
    fresh = {
        'type': kind,
        'status': value,
        'lastProbeTime': stamp,
        'lastTransitionTime': stamp,
        'reason': verdict[0],
        'message': verdict[1],
    }
    return {**status, 'conditions': [fresh if c is held else c for c in conditions] if held else [*conditions, fresh]}
