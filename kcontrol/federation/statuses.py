"""The health of one copy, and a template's status from all of its copies. Pure."""

from collections.abc import Sequence
from datetime import datetime

from kcontrol.federation.model import conditions, kind_of, replicas_of
from kcore.meta.objects import Obj, condition_is, get_condition, get_path, status_of

_REPLICAS = ('replicas', 'readyReplicas', 'availableReplicas')
COUNTERS = {
    'Deployment.apps': (*_REPLICAS, 'updatedReplicas', 'unavailableReplicas'),
    'StatefulSet.apps': (*_REPLICAS, 'updatedReplicas', 'currentReplicas'),
    'ReplicaSet.apps': _REPLICAS,
    'ReplicationController': _REPLICAS,
    'DaemonSet.apps': (
        'currentNumberScheduled',
        'desiredNumberScheduled',
        'updatedNumberScheduled',
        'numberMisscheduled',
        'numberReady',
        'numberAvailable',
        'numberUnavailable',
    ),
    'PodDisruptionBudget.policy': ('currentHealthy', 'desiredHealthy', 'expectedPods', 'disruptionsAllowed'),
}


def is_finished(obj: Obj) -> bool:
    return kind_of(obj) == 'Job.batch' and (condition_is(obj, 'Complete') or condition_is(obj, 'Failed'))


def health(copy: Obj) -> str:
    """The health of a copy: Healthy, Unhealthy, or Unknown while no controller of the member has seen it."""
    status = status_of(copy)
    if kind_of(copy) not in COUNTERS:
        return 'Unhealthy' if condition_is(copy, 'Ready', 'False') or condition_is(copy, 'Failed') else 'Healthy'
    if not _observed(copy):
        return 'Unknown'
    available = status.get('availableReplicas', status.get('numberAvailable', 0))
    desired = status.get('desiredNumberScheduled', replicas_of(copy) or 0)
    return 'Healthy' if available >= desired else 'Unhealthy'


def _observed(copy: Obj) -> bool:
    return replicas_of(copy) == 0 or status_of(copy).get('observedGeneration', 0) >= copy['metadata']['generation']


def gathered(template: Obj, copies: Sequence[Obj], now: datetime, *, complete: bool) -> Obj:
    """The template's status fields, aggregated from its copies.

    `complete` says that each chosen member has the template's present version.
    """
    kind = kind_of(template)
    if kind == 'Job.batch':
        return _job(template, copies, complete=complete)
    if kind == 'CronJob.batch':
        return {key: max(times) for key in ('lastScheduleTime', 'lastSuccessfulTime') if (times := _times(copies, key))}
    if kind == 'HorizontalPodAutoscaler.autoscaling':
        return _sums(copies, 'currentReplicas', 'desiredReplicas')
    if kind not in COUNTERS:
        return {}
    status = _sums(copies, *COUNTERS[kind])
    if complete and all(map(_observed, copies)):
        status['observedGeneration'] = template['metadata']['generation']
    if kind == 'Deployment.apps':
        up = complete and all(condition_is(copy, 'Available') or not replicas_of(copy) for copy in copies)
        reason = 'MinimumReplicasAvailable' if up else 'MinimumReplicasUnavailable'
        stalled = [get_condition(copy, 'Progressing') for copy in copies if condition_is(copy, 'Progressing', 'False')]
        found = conditions(template, now, Available=(up, reason, 'Gathered from the member clusters.'))
        status['conditions'] = [c for c in found if c['type'] == 'Available'] + stalled[:1]
    return status


def _sums(copies: Sequence[Obj], *keys: str) -> Obj:
    return {key: sum(status_of(copy).get(key, 0) for copy in copies) for key in keys}


def _times(copies: Sequence[Obj], key: str) -> list[str]:
    return [time for copy in copies if (time := status_of(copy).get(key))]


def _job(template: Obj, copies: Sequence[Obj], *, complete: bool) -> Obj:
    """A Job's status, summed over its copies.

    The API server lets neither a counter decrease nor the start time change.
    """
    before = status_of(template)
    status = _sums(copies, 'active', 'ready')
    status |= {key: max(count, before.get(key, 0)) for key, count in _sums(copies, 'succeeded', 'failed').items()}
    starts = _times(copies, 'startTime')
    if starts:
        status['startTime'] = before.get('startTime') or min(starts)
    if complete and all(map(is_finished, copies)):
        last = max(copies, key=lambda job: (condition_is(job, 'Failed'), get_path(job, 'status.completionTime') or ''))
        status |= {key: value for key, value in last['status'].items() if key in {'conditions', 'completionTime'}}
    return status
