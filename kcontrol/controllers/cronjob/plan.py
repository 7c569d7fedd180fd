"""One pass over a CronJob: which Job to start, which to stop or delete, and when to look again. Pure.

Only the latest missed run is started. A Job's name is derived from its scheduled time, so a crash cannot start it
twice. Source: pkg/controller/cronjob/cronjob_controllerv2.go, utils.go.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from kcontrol.controllers.cronjob.schedule import BadSchedule, BadZone, Schedule
from kcontrol.kinds import CRONJOBS, JOBS
from kcore.ages import SKEW_S
from kcore.meta.objects import Obj, condition_is, deleting, name_of, namespace_of, owner_ref, spec_of, status_of, uid_of
from kcore.meta.times import format_time, parse_time

MISSED_MAX = 100
"""A CronJob that has missed more start times than this gets a warning."""
SCHEDULED_AT = 'batch.kubernetes.io/cronjob-scheduled-timestamp'
SLACK_S = 0.1
"""How long after a scheduled time the next pass runs, so that it is never a moment too early."""
Note = tuple[str, str, str]
"""An Event to emit, as its type, reason and message."""


@dataclass(frozen=True, slots=True)
class CronJobPlan:
    status: Obj
    create: Obj | None = None
    stop: tuple[Obj, ...] = ()
    """Running Jobs that the new one replaces."""
    delete: tuple[Obj, ...] = ()
    """Finished Jobs beyond the history limits."""
    recheck_s: float | None = None
    notes: tuple[Note, ...] = ()


def outcome(job: Obj) -> str:
    """The Job's outcome: Complete, Failed, or '' while it runs."""
    return next((k for k in ('Complete', 'Failed') if condition_is(job, k)), '')


def missing_jobs(cron: Obj, jobs: Sequence[Obj]) -> list[str]:
    """The names in `status.active` that none of the CronJob's `jobs` has."""
    names = {name_of(job) for job in jobs}
    return sorted({str(ref.get('name') or '') for ref in status_of(cron).get('active') or ()} - names)


def plan(cron: Obj, jobs: Sequence[Obj], now: datetime, unowned: Sequence[Obj] = ()) -> CronJobPlan:
    """Plan one pass over a CronJob. `jobs` are all the Jobs that it controls.

    unowned: the other Jobs that `status.active` names, as after a restore. They stay active for as long as they exist.
    """
    status, notes = _status(cron, jobs, {name_of(job) for job in unowned})
    old = _history(cron, jobs)
    if deleting(cron):
        return CronJobPlan(status)
    spec = cron['spec']
    if spec.get('suspend'):
        return CronJobPlan(status, delete=old, notes=notes)
    try:
        schedule = Schedule(str(spec.get('schedule') or ''), spec.get('timeZone'))
    except BadSchedule as e:
        reason = 'UnknownTimeZone' if isinstance(e, BadZone) else 'UnparseableSchedule'
        return CronJobPlan(status, delete=old, notes=(*notes, ('Warning', reason, str(e))))
    due, missed = _due(cron, schedule, now)
    upcoming = schedule.next(now)
    wait = (upcoming - now).total_seconds() + SLACK_S if upcoming is not None else None
    if missed > MISSED_MAX:
        text = 'too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew'
        notes = (*notes, ('Warning', 'TooManyMissedTimes', text))
    if due is not None and any(_made_at(j) == due for j in jobs):  # the pass that made the Job was cut off
        status = status | {'lastScheduleTime': format_time(due)}
        due = None
    if (_counted_from(cron) - now).total_seconds() > SKEW_S:
        # A wrong clock has written that time. Upstream would start nothing until then, which may be years away.
        status = status | {'lastScheduleTime': format_time(now)}
    if due is None:
        return CronJobPlan(status, delete=old, recheck_s=wait, notes=notes)
    running = [*unowned, *(j for j in jobs if not outcome(j) and _scheduled(cron, j))]
    return _start(cron, running, due.astimezone(schedule.zone), CronJobPlan(status, None, (), old, wait, notes))


def _start(cron: Obj, running: Sequence[Obj], due: datetime, base: CronJobPlan) -> CronJobPlan:
    policy = cron['spec'].get('concurrencyPolicy', 'Allow')
    if policy == 'Forbid' and running:
        text = 'Not starting job because prior execution is running and concurrency policy is Forbid'
        notes = (*base.notes, ('Normal', 'JobAlreadyActive', text))
        return CronJobPlan(base.status, None, (), base.delete, base.recheck_s, notes)
    stop = tuple(running) if policy == 'Replace' else ()
    status = {**base.status, 'lastScheduleTime': format_time(due)}
    if stop:
        status.pop('active', None)
    return CronJobPlan(status, job_for(cron, due), stop, base.delete, base.recheck_s, base.notes)


def _counted_from(cron: Obj) -> datetime:
    """The time after which the next run is looked for."""
    return parse_time(status_of(cron).get('lastScheduleTime') or cron['metadata']['creationTimestamp'])


def _due(cron: Obj, schedule: Schedule, now: datetime) -> tuple[datetime | None, int]:
    """The latest scheduled time that is due and has no Job yet, and the number of missed times."""
    start = _counted_from(cron)
    deadline = cron['spec'].get('startingDeadlineSeconds')
    if deadline is not None:
        start = max(start, now - timedelta(seconds=int(deadline)))
    found = schedule.last(start, now)
    if found is None:
        return None, 0
    missed = schedule.missed(start, now, MISSED_MAX + 1)
    return found, missed


def _scheduled(cron: Obj, job: Obj) -> bool:
    """Whether the CronJob started this Job.

    One made by hand, as with `kubectl create job --from`, is not active for it.
    """
    return _made_at(job) is not None or any(
        ref.get('uid') == uid_of(job) for ref in status_of(cron).get('active') or ()
    )


def _made_at(job: Obj) -> datetime | None:
    stamp = (job['metadata'].get('annotations') or {}).get(SCHEDULED_AT)
    return parse_time(stamp) if stamp else None


def _shown(due: datetime) -> str:
    """Format a time in the schedule's own zone, as `2026-01-02T03:04:05+01:00` or with a Z."""
    text = due.isoformat(timespec='seconds')
    return text.removesuffix('+00:00') + 'Z' if text.endswith('+00:00') else text


def job_for(cron: Obj, due: datetime) -> Obj:
    """The Job to create for one scheduled time."""
    template = cron['spec']['jobTemplate']
    meta = template.get('metadata') or {}
    named: Obj = {
        'name': f'{name_of(cron)}-{int(due.timestamp()) // 60}',
        'namespace': namespace_of(cron),
        'labels': dict(meta.get('labels') or {}),
        'annotations': {**(meta.get('annotations') or {}), SCHEDULED_AT: _shown(due)},
        'ownerReferences': [owner_ref(cron, CRONJOBS)],
    }
    return {'apiVersion': JOBS.api_version, 'kind': JOBS.kind, 'metadata': named, 'spec': spec_of(template)}


def reference(job: Obj) -> Obj:
    """The reference to a Job for the CronJob's `status.active`."""
    return {
        'apiVersion': JOBS.api_version,
        'kind': JOBS.kind,
        'name': name_of(job),
        'namespace': namespace_of(job),
        'uid': uid_of(job),
        'resourceVersion': job['metadata'].get('resourceVersion', ''),
    }


def with_active(status: Obj, job: Obj) -> Obj:
    return {**status, 'active': [*status.get('active', ()), reference(job)]}


def _status(cron: Obj, jobs: Sequence[Obj], unowned: Collection[str]) -> tuple[Obj, tuple[Note, ...]]:
    """The CronJob's status (active Jobs and last success) as its Jobs show it, and the events to emit."""
    old = status_of(cron)
    by_uid = {uid_of(j): j for j in jobs}
    notes: list[Note] = []
    active = []
    for ref in old.get('active') or ():
        job = by_uid.get(ref.get('uid'))
        if ref.get('name') in unowned:
            active.append(ref)
        elif job is None:
            notes.append(('Normal', 'MissingJob', f'Active job went missing: {ref.get("name")}'))
        elif outcome(job):
            text = f'Saw completed job: {name_of(job)}, condition: {outcome(job)}'
            notes.append(('Normal', 'SawCompletedJob', text))
    held = {r.get('uid'): r for r in old.get('active') or ()}
    for job in sorted((j for j in jobs if not outcome(j)), key=name_of):
        if _scheduled(cron, job):
            active.append(held.get(uid_of(job)) or reference(job))
        else:
            text = f'Saw a job that the controller did not create or forgot: {name_of(job)}'
            notes.append(('Warning', 'UnexpectedJob', text))
    success = _latest(status_of(j).get('completionTime') for j in jobs if outcome(j) == 'Complete')
    success = max(success, str(old.get('lastSuccessfulTime') or ''))
    status = {k: v for k, v in old.items() if k not in ('active', 'lastSuccessfulTime')}
    status |= {'active': active} if active else {}
    return status | ({'lastSuccessfulTime': success} if success else {}), tuple(notes)


def _latest(stamps: Iterable[str | None]) -> str:
    return max((s for s in stamps if s), default='')


def _history(cron: Obj, jobs: Sequence[Obj]) -> tuple[Obj, ...]:
    """Finished Jobs beyond the limits, oldest first."""
    spec = cron['spec']
    doomed = []
    for kind, limit in (
        ('Complete', spec.get('successfulJobsHistoryLimit', 3)),
        ('Failed', spec.get('failedJobsHistoryLimit', 1)),
    ):
        ended = [j for j in jobs if outcome(j) == kind and not deleting(j)]
        ended.sort(key=lambda j: (status_of(j).get('startTime') or '', name_of(j)))
        doomed += ended[: max(0, len(ended) - int(limit))]
    return tuple(doomed)
