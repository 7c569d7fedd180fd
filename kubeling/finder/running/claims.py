"""Finds claims that were deleted although they are still needed. This needs no second run."""

from collections.abc import Iterator, Sequence

from kcore.meta.objects import Obj, controller_of, deleting, get_path, name_of, namespace_of, spec_of, uid_of
from kubeling.finder.judging.records import IN_USE, Effect, Event, Key, State
from kubeling.finder.results import Severity
from kubeling.finder.running.cluster import FinderCluster
from kubeling.testing import Write

_CLAIMS = 'persistentvolumeclaims'
_POD_SPECS = {
    'apps/statefulsets': 'spec.template.spec',
    'apps/deployments': 'spec.template.spec',
    'apps/daemonsets': 'spec.template.spec',
    'apps/replicasets': 'spec.template.spec',
    'batch/cronjobs': 'spec.jobTemplate.spec.template.spec',
    'pods': 'spec',
}
"""The workloads that go on needing their claims, each with the path to the spec of its pods."""
_BUILT_IN_OWNERS = frozenset({'StatefulSet', 'Deployment', 'DaemonSet', 'ReplicaSet'})
_REQUEST = ('accessModes', 'resources', 'storageClassName', 'volumeMode', 'selector', 'dataSource')
"""The fields of a claim that say which volume it asks for. Few of them can change without a new claim."""


def lost_claims(
    cluster: FinderCluster, before: State, after: State, events: Sequence[Event], writes: Sequence[Write]
) -> Iterator[Effect]:
    """An effect for each claim whose data a run has given up while they are still wanted. The cluster is at rest."""
    run = _Run(cluster, before, after, events, writes)
    for event in events:
        if event.key.resource == _CLAIMS and event.change == 'delete':
            loss = run.loss_by(event)
            if loss:
                yield Effect(Severity.LOST_DATA, IN_USE, f'{event.key} {loss}', event.key)


class _Run:
    def __init__(
        self, cluster: FinderCluster, before: State, after: State, events: Sequence[Event], writes: Sequence[Write]
    ) -> None:
        self._cluster = cluster
        self._before = before
        self._after = after
        self._writes = writes
        actions = [event for event in events if event.actor == 'scenario']
        self._is_one_step = len({action.key for action in actions}) == len(actions)
        self._deleted = {action.uid for action in actions if action.change == 'delete'}
        """The uids of what the scenario has deleted."""

    def loss_by(self, deletion: Event) -> str:
        """The words that say why the deletion of a claim loses wanted data; empty if it does not."""
        claim = next(w.before for w in self._writes if w.resource_version == deletion.revision and w.before)
        if self._is_asked_for(deletion, claim):
            return ''
        users = self._users(claim)
        in_use = f'is deleted, although {users[0]} still uses it' if users else ''
        successor = next((other for other in self._cluster.stored(_CLAIMS) if _is_namesake(other, claim)), None)
        if successor and uid_of(successor) == deletion.uid:  # it stays Terminating, and goes with its pod
            return in_use
        # A claim of this run has no data yet. And a second step may ask again for what the first has given up.
        if deletion.uid not in self._before or not self._is_one_step:
            return ''
        if successor is None:
            return in_use
        if not _is_empty_twin(successor, claim):
            return ''
        if users or self._deleted or self._is_scratch(claim):
            return in_use
        return 'is deleted, and an empty one takes its place'

    def _is_asked_for(self, deletion: Event, claim: Obj) -> bool:
        """Whether the scenario has deleted the claim or its owner, or the claim is meant to end with its pod."""
        owners = claim['metadata'].get('ownerReferences') or ()
        if deletion.actor == 'operator':
            return any(owner['uid'] in self._deleted for owner in owners)
        return bool(self._deleted) or any(owner['kind'] == 'Pod' for owner in owners)

    def _users(self, claim: Obj) -> list[Key]:
        """The workloads that need a claim."""
        users = []
        for resource, path in _POD_SPECS.items():
            for obj in self._cluster.stored(resource):
                is_near = namespace_of(obj) == namespace_of(claim) and uid_of(obj) in self._after
                if is_near and name_of(claim) in _needed_by(obj, path) and self._is_kept(obj):
                    users.append(self._after[uid_of(obj)].key)
        return users

    def _is_kept(self, workload: Obj) -> bool:
        """Whether a workload is no leftover of a deleted sample, and no new member in the place of a deleted pod."""
        uid = uid_of(workload)
        if self._deleted and workload['kind'] == 'Pod' and uid not in self._before:
            return False
        deletes_sample = any(self._before[gone].creator == 'scenario' for gone in self._deleted & self._before.keys())
        return not deletes_sample or self._has_living_sample(uid)

    def _has_living_sample(self, uid: str) -> bool:
        """Whether an object descends from a sample that the run has neither created nor deleted."""
        ancestors: set[str] = set()
        owners = set(self._after[uid].owners)
        while owners:
            ancestors |= owners
            owners = {owner for one in owners & self._after.keys() for owner in self._after[one].owners} - ancestors
        living = (ancestors & self._before.keys()) - self._deleted
        return any(self._before[ancestor].creator == 'scenario' for ancestor in living)

    def _is_scratch(self, claim: Obj) -> bool:
        """Whether a pod of this run has mounted the claim. If no workload needs it, that pod was meant to finish."""
        pods = (w.after for w in self._writes if w.resource == 'pods' and w.namespace == namespace_of(claim))
        return any(name_of(claim) in _mounted(spec_of(pod)) for pod in pods if pod)


def _is_namesake(one: Obj, other: Obj) -> bool:
    return (namespace_of(one), name_of(one)) == (namespace_of(other), name_of(other))


def _is_empty_twin(successor: Obj, claim: Obj) -> bool:
    """Whether a new claim asks for the same as the old one, and has not got the old one's volume."""
    new = spec_of(successor)
    old = spec_of(claim)
    keeps_volume = bool(old.get('volumeName')) and new.get('volumeName') == old['volumeName']
    return not keeps_volume and all(new.get(field) == old.get(field) for field in _REQUEST)


def _needed_by(workload: Obj, path: str) -> set[str]:
    """The names of the claims that a workload needs as it is specified now. Its old pods may still mount others."""
    spec = spec_of(workload)
    replicas = spec.get('replicas', 1)
    has_built_in_owner = (controller_of(workload) or {}).get('kind') in _BUILT_IN_OWNERS
    is_batch_pod = spec.get('restartPolicy', 'Always') != 'Always'
    if deleting(workload) or has_built_in_owner or is_batch_pod or not replicas:
        return set()
    first = get_path(spec, 'ordinals.start') or 0
    return _mounted(get_path(workload, path)) | {
        f'{name_of(template)}-{name_of(workload)}-{ordinal}'
        for template in spec.get('volumeClaimTemplates') or ()
        for ordinal in range(first, first + replicas)
    }


def _mounted(pod_spec: Obj) -> set[str]:
    volumes = pod_spec.get('volumes') or ()
    return {volume['persistentVolumeClaim']['claimName'] for volume in volumes if 'persistentVolumeClaim' in volume}
