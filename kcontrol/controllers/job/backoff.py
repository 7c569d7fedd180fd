"""The pause before a failed pod is replaced: it doubles with each failure since the last success. Pure.

Source: pkg/controller/job/backoff_utils.go.
"""

from collections.abc import Iterable, Sequence
from datetime import datetime, timedelta

from kcore.meta.objects import Obj, deleting, get_condition, status_of
from kcore.meta.restarts import sidecar_statuses
from kcore.meta.times import parse_time

BASE_S = 10.0
CAP_S = 600.0


def pause_left_s(failures: int, last: datetime, now: datetime) -> float:
    pause: float = min(CAP_S, BASE_S * 2 ** min(failures - 1, 16))
    return max(0.0, pause - (now - last).total_seconds())


def backoff_left_s(pods: Sequence[Obj], now: datetime, lost: Iterable[datetime] = ()) -> float:
    """The seconds until a failed pod may be replaced. `lost` holds the failure times of pods that were deleted."""
    failures = [*lost, *(ended_at(p) for p in pods if status_of(p).get('phase') == 'Failed' and not deleting(p))]
    if failures:
        success = last_success(pods)
        if success:
            failures = [at for at in failures if at > success]
    return pause_left_s(len(failures), max(failures), now) if failures else 0.0


def last_success(pods: Iterable[Obj]) -> datetime | None:
    return max((ended_at(p) for p in pods if status_of(p).get('phase') == 'Succeeded'), default=None)


def _exit_times(statuses: Iterable[Obj]) -> list[str]:
    """When each container exited; '' for one that has not."""
    return [((s.get('state') or {}).get('terminated') or {}).get('finishedAt') or '' for s in statuses]


def ended_at(pod: Obj) -> datetime:
    """When the last main container or sidecar exited; or else when the pod turned unready, or was deleted.

    The exits count only once all sidecars have exited, and those of the main containers only once all of these have.
    """
    meta = pod['metadata']
    mains = _exit_times(status_of(pod).get('containerStatuses') or ())
    times = _exit_times(sidecar_statuses(pod)) + (mains if all(mains) else [])
    if times and all(times):
        return parse_time(max(times))
    ready = get_condition(pod, 'Ready') or {}
    if ready.get('status') == 'False' and ready.get('lastTransitionTime'):
        return parse_time(ready['lastTransitionTime'])
    if deleting(pod):
        return parse_time(meta['deletionTimestamp']) - timedelta(seconds=meta.get('deletionGracePeriodSeconds') or 0)
    return parse_time(meta.get('creationTimestamp') or '1970-01-01T00:00:00Z')
