"""backoffLimitPerIndex: failures are counted for each completion index by itself. Pure.

A replacement carries the count of its index's failures as an annotation. Until the cache shows the replacement, the
pod with the highest count keeps its finalizer, so that the count cannot get lost.
Source: pkg/controller/job/backoff_utils.go, indexed_job_utils.go (getPodsWithDelayedDeletionPerIndex); KEP-3850.
"""

from collections.abc import Iterable
from datetime import datetime

from kcontrol.controllers.job.backoff import ended_at, pause_left_s
from kcontrol.controllers.job.indexes import index_of, parse
from kcontrol.controllers.job.policy import action_of
from kcore.meta.objects import Obj, annotations_of, spec_of, status_of, uid_of

FAILURES = 'batch.kubernetes.io/job-index-failure-count'
IGNORED = 'batch.kubernetes.io/job-index-ignored-failure-count'
Counts = dict[str, str]
"""The failure-count annotations of a replacement pod."""


def per_index(job: Obj) -> bool:
    return spec_of(job).get('backoffLimitPerIndex') is not None


def _number(pod: Obj, annotation: str) -> int:
    text = annotations_of(pod).get(annotation, '')
    return int(text) if text.isdigit() else 0


def failures_of(job: Obj, pod: Obj) -> tuple[int, int]:
    """The numbers of failures and of ignored failures of the pod's completion index, including this pod."""
    failed = _number(pod, FAILURES)
    ignored = _number(pod, IGNORED)
    if action_of(job, pod)[0] == 'Ignore':
        return failed, ignored + 1
    return failed + 1, ignored


def exhausted(job: Obj, pod: Obj) -> bool:
    """Whether this failed pod makes its index fail for good."""
    if action_of(job, pod)[0] == 'FailIndex':
        return True
    return failures_of(job, pod)[0] > int(job['spec']['backoffLimitPerIndex'])


def failed_indexes(job: Obj, failed: Iterable[Obj]) -> set[int]:
    """The failed indexes in the Job's status, and those that the `failed` pods add."""
    held = parse(status_of(job).get('failedIndexes'))
    return held | {i for p in failed if (i := index_of(p)) is not None and exhausted(job, p)}


def waiting(job: Obj, failed: Iterable[Obj], over: set[int], active: Iterable[Obj]) -> dict[int, Obj]:
    """For each index that waits for a replacement, the failed pod whose count it takes over.

    `over` holds the indexes that need no replacement.
    """
    taken = over | {i for p in active if (i := index_of(p)) is not None}
    found: dict[int, Obj] = {}
    for pod in failed:
        index = index_of(pod)
        if index is None or index in taken:
            continue
        known = found.get(index)
        if known is None or _rank(job, pod) > _rank(job, known):
            found[index] = pod
    return found


def _rank(job: Obj, pod: Obj) -> tuple[int, str]:
    return sum(failures_of(job, pod)), uid_of(pod)


def replacement(job: Obj, pod: Obj | None) -> Counts:
    """The failure-count annotations for the pod that replaces `pod`, or for the first pod of an index."""
    failed, ignored = failures_of(job, pod) if pod is not None else (0, 0)
    return {FAILURES: str(failed)} | ({IGNORED: str(ignored)} if ignored else {})


def pause_s(job: Obj, pod: Obj, now: datetime) -> float:
    """Seconds until the index of this failed pod may be tried again."""
    return pause_left_s(sum(failures_of(job, pod)), ended_at(pod), now)
