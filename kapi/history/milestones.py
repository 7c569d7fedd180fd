"""The changes that belong on a timeline: rollouts, restarts, evictions, leader changes and node failures. Pure."""

import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

import orjson

from kapi.history.records import LEASE_PREFIX
from kapi.storage.base import Event
from kcore.meta.objects import Obj, condition_is, get_condition, get_path, namespace_of, spec_of, status_of

_PODS = '/registry/pods/'
_RESTARTS = re.compile(rb'restartCount":[1-9]')


class Milestone(NamedTuple):
    category: str
    reason: str
    severity: str
    message: str


def milestones(event: Event) -> list[Milestone]:
    """The milestones in a change of a key under PREFIXES. Most changes of pods are ruled out without decoding them."""
    value = event.value
    if event.key.startswith(_PODS) and (event.prev is None or _is_calm(value)):
        return []
    old, new = (value, None) if event.deleted else (event.prev, value)
    rule = next(rule for prefix, rule in _RULES.items() if event.key.startswith(prefix))
    return list(rule(orjson.loads(old or b'{}'), orjson.loads(new or b'{}')))


def _is_calm(pod: bytes) -> bool:
    status = pod.rpartition(b'"status":{')[2]
    return not (b'DisruptionTarget' in status or b'Evicted' in status or _RESTARTS.search(status))


def container_statuses(pod: Obj) -> list[Obj]:
    status = status_of(pod)
    return [*(status.get('initContainerStatuses') or ()), *(status.get('containerStatuses') or ())]


def eviction_of(pod: Obj) -> Obj | None:
    """The `reason` and `message` of the pod's eviction or preemption."""
    if status_of(pod).get('reason') == 'Evicted':
        return status_of(pod)
    return get_condition(pod, 'DisruptionTarget') if condition_is(pod, 'DisruptionTarget') else None


def _pod(old: Obj, new: Obj) -> Iterator[Milestone]:
    before = {c.get('name'): c.get('restartCount') or 0 for c in container_statuses(old)}
    for c in container_statuses(new):
        if (c.get('restartCount') or 0) > before.get(c.get('name'), 0):
            end = get_path(c, 'lastState.terminated')
            why = f' after exit code {end.get("exitCode")} ({end.get("reason", "Error")})' if end else ''
            yield Milestone('restart', 'Restarted', 'problem', f'Container {c.get("name")} restarted{why}')
    eviction = eviction_of(new)
    if eviction and not eviction_of(old):
        yield Milestone('eviction', 'Evicted', 'problem', eviction.get('message') or 'Evicted')


def _workload(old: Obj, new: Obj) -> Iterator[Milestone]:
    if not new:
        return
    was = spec_of(old)
    now = spec_of(new)
    if was.get('template') != now.get('template'):
        images = ', '.join(c.get('image', '') for c in get_path(now, 'template.spec.containers') or ())
        yield Milestone('rollout', 'RolloutStarted', 'info', f'New pod template with {images}')
    elif was.get('replicas') != now.get('replicas'):
        yield Milestone('rollout', 'Scaled', 'info', f'Scaled from {was.get("replicas")} to {now.get("replicas")}')
    progress = _progress(new)
    if progress != _progress(old):
        if progress == 'NewReplicaSetAvailable':
            yield Milestone('rollout', 'RolloutCompleted', 'info', 'All pods have the current template')
        elif progress == 'ProgressDeadlineExceeded':
            yield Milestone('rollout', 'RolloutStalled', 'problem', 'The rollout exceeded its progress deadline')


def _progress(workload: Obj) -> str:
    """The reason of a Deployment's Progressing condition, or its equivalent for other workloads."""
    status = status_of(workload)
    match workload.get('kind'):
        case 'StatefulSet':
            done = status.get('currentRevision') == status.get('updateRevision', '')
        case 'DaemonSet':
            done = status.get('desiredNumberScheduled') == status.get('updatedNumberScheduled', -1)
        case _:
            return str((get_condition(workload, 'Progressing') or {}).get('reason', ''))
    return 'NewReplicaSetAvailable' if done else ''


def _lease(old: Obj, new: Obj) -> Iterator[Milestone]:
    was = spec_of(old).get('holderIdentity')
    now = spec_of(new).get('holderIdentity')
    if now and now != was and namespace_of(new) != 'kube-node-lease':
        yield Milestone('leader', 'LeaderChanged', 'info', f'{now} took over from {was}' if was else f'{now} leads')


def _node(old: Obj, new: Obj) -> Iterator[Milestone]:
    if not old:
        yield Milestone('node', 'NodeJoined', 'info', 'The node joined the cluster')
    elif not new:
        yield Milestone('node', 'NodeRemoved', 'info', 'The node was removed')
    elif condition_is(new, 'Ready') and not condition_is(old, 'Ready'):
        yield Milestone('node', 'NodeReady', 'info', 'The node is ready')
    elif condition_is(old, 'Ready') and not condition_is(new, 'Ready'):
        message = (get_condition(new, 'Ready') or {}).get('message') or 'The node is not ready'
        yield Milestone('node', 'NodeNotReady', 'problem', message)


_RULES: dict[str, Callable[[Obj, Obj], Iterator[Milestone]]] = {
    _PODS: _pod,
    '/registry/apps/deployments/': _workload,
    '/registry/apps/statefulsets/': _workload,
    '/registry/apps/daemonsets/': _workload,
    '/registry/nodes/': _node,
    LEASE_PREFIX: _lease,
}
PREFIXES = tuple(_RULES)
