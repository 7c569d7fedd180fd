"""Rules for a Job's status, which bind external controllers too. Source: pkg/apis/batch/validation/validation.go."""

import itertools

from kapi.kinds.batch.job_spec import check_indexes
from kapi.kinds.field import Field, unique
from kapi.kinds.workloads import check_counts
from kcore.features import ungated
from kcore.meta.times import parse_time

_SUCCESS = ('Complete', 'SuccessCriteriaMet')
"""The final condition of a successful Job, and the condition that must precede it."""
_FAILURE = ('Failed', 'FailureTarget')
"""The final condition of a failed Job, and the condition that must precede it."""


def check_job_status(status: Field) -> None:
    spec = status.parent['spec']
    now, before = (
        {c.get('type') for c in s['conditions'] if c.get('status') == 'True'} for s in (status, status.stored)
    )
    _conditions(status['conditions'], now, before)
    _counts(status, spec)
    _indexes(status, spec)
    _times(status, complete='Complete' in now, may_restart=bool(spec['suspend']) or 'Suspended' in before - now)
    if now & {'Complete', 'Failed'}:
        for count in status.filled('active', 'terminating'):
            count.at_most(0, f'{count.key}>0 is invalid for finished job')
        uncounted = status['uncountedTerminatedPods']
        if uncounted.filled('succeeded', 'failed'):
            uncounted.invalid('uncountedTerminatedPods needs to be empty for finished job')
        if not (spec['suspend'] and spec.get('completions') == 0):
            status['startTime'].require('startTime is required for finished job')


def _conditions(conditions: Field, now: set[str], before: set[str]) -> None:
    for success, failure in itertools.product(_SUCCESS, _FAILURE):
        if {success, failure} <= now:
            conditions.wrong(f'cannot set {success}=True and {failure}=true conditions')
    for final, early in (_FAILURE, _SUCCESS):
        if final in now and early not in now:
            conditions.wrong(f'cannot set {final}=True condition without the {early}=true condition')
    for kind in (*_FAILURE, *_SUCCESS):
        if kind in before - now:
            conditions.wrong(f'cannot disable the {"" if kind == _SUCCESS[1] else "terminal "}{kind}=True condition')


def _counts(status: Field, spec: Field) -> None:
    check_counts(status)
    status['ready'].at_most(status['active'].number, 'cannot set more ready pods than active')
    elastic = spec.get('completionMode') == 'Indexed' and spec.get('completions') == spec.get('parallelism')
    for key in ('failed',) if elastic else ('failed', 'succeeded'):
        if status[key].number < status[key].stored.number:
            status[key].holding(status[key].number).invalid(f'cannot decrease the {key} counter')
    uids = status['uncountedTerminatedPods'].each('succeeded', 'failed')
    unique([uid for uid in uids if uid])
    for uid in uids:
        if not uid:
            uid.invalid('must not be empty')


def _indexes(status: Field, spec: Field) -> None:
    completed = status['completedIndexes']
    failed = status['failedIndexes']
    per_index = 'backoffLimitPerIndex' in spec
    if failed.given and not per_index:
        failed.invalid('cannot set non-null failedIndexes when backoffLimitPerIndex is null')
    if completed and spec.get('completionMode') != 'Indexed':
        completed.invalid('cannot set non-empty completedIndexes when non-indexed completion mode')
    if 'completions' in spec:
        fields = (completed, failed) if per_index else (completed,)
        intervals = [i for field in fields for i in check_indexes(field, spec['completions'].number)]
        for lower, higher in itertools.pairwise(sorted(intervals, key=lambda interval: interval.start)):
            if higher.start < lower.stop:
                failed.invalid(f'failedIndexes and completedIndexes overlap at index: {higher.start}')
                break


def _times(status: Field, *, complete: bool, may_restart: bool) -> None:
    start = status['startTime']
    end = status['completionTime']
    if complete:
        end.require('completionTime is required for Complete jobs')
    elif end:
        end.invalid('cannot set completionTime when there is no Complete=True condition')
    if start and end and _moment(end) < _moment(start):
        end.invalid('completionTime cannot be set before startTime')
    if end and end.old and _moment(end) != _moment(end.stored):
        end.invalid('completionTime cannot be mutated')
    if start.old and not may_restart and (not start or _moment(start) != _moment(start.stored)):
        if status.gates.is_enabled(ungated.DECLARATIVE_ERRORS):
            start.invalid('field is immutable for unsuspended job once set')
        else:
            start.required('startTime cannot be removed for unsuspended job')


def _moment(field: Field) -> int:
    """A timestamp in whole seconds since the epoch, because clients write the same time in several ways."""
    try:
        return int(parse_time(field.text).timestamp())
    except ValueError:
        field.invalid('must be a time in RFC 3339 form')
        return 0
