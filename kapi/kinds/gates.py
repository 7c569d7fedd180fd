"""Feature gates that are closed in the served release, and the fields behind them.

A write loses such a field, unless the stored object uses the gate already. Code asks `is_open`, never for a version.
Source: pkg/features/kube_features.go, pkg/api/pod/util.go, and the strategies of the kinds.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from kcore import KUBERNETES
from kcore.meta.objects import Obj, controller_of, get_path
from kcore.tasks import BadSetting

MINOR = int(KUBERNETES.split('.')[1])
_POD_SPECS = {
    'Pod': 'spec',
    'PodTemplate': 'template.spec',
    'CronJob': 'spec.jobTemplate.spec.template.spec',
    **dict.fromkeys(
        ('DaemonSet', 'Deployment', 'Job', 'ReplicaSet', 'ReplicationController', 'StatefulSet'), 'spec.template.spec'
    ),
}
_CONTAINERS = 'containers|initContainers|ephemeralContainers'


@dataclass(frozen=True)
class Gate:
    opens: int | None
    """The first minor release in which the gate is open by default; None if there is none yet."""
    fields: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Paths by kind, or by `PodSpec` for all kinds that have one. A path passes through lists; `|` gives a choice."""
    drop: Callable[[Obj], None] | None = None
    """Drops the feature from the object or its pod spec, for gates that must remove more than their fields."""
    works: bool = False
    """Kubeling implements the feature, so `--feature-gates` may open the gate."""


def _drop_stop_signals(spec: Obj) -> None:
    for container, key in [*_find(spec, _steps(f'{_CONTAINERS}.lifecycle'))]:
        if container[key].pop('stopSignal', None) is not None and not container[key]:
            del container[key]


def _drop_image_volumes(spec: Obj) -> None:
    names = {volume.get('name') for volume in spec['volumes'] if 'image' in volume}
    for holder, key in [(spec, 'volumes'), *_find(spec, _steps(f'{_CONTAINERS}.volumeMounts'))]:
        holder[key] = [item for item in holder[key] if item.get('name') not in names]
        if not holder[key]:
            del holder[key]


def _drop_foreign_source(claim: Obj) -> None:
    if get_path(claim, 'spec.dataSourceRef.namespace'):
        del claim['spec']['dataSourceRef']


GATES = {
    'ClusterTrustBundleProjection': Gate(None, {'PodSpec': ['volumes.projected.sources.clusterTrustBundle']}),
    'ContainerStopSignals': Gate(None, {'PodSpec': [f'{_CONTAINERS}.lifecycle.stopSignal']}, _drop_stop_signals),
    'CoordinatedLeaderElection': Gate(None, {'Lease': ['spec.strategy|preferredHolder']}),
    'CrossNamespaceVolumeDataSource': Gate(
        None, {'PersistentVolumeClaim': ['spec.dataSourceRef.namespace']}, _drop_foreign_source
    ),
    'DeploymentReplicaSetTerminatingReplicas': Gate(
        35, dict.fromkeys(('Deployment', 'ReplicaSet'), ('status.terminatingReplicas',))
    ),
    'DynamicResourceAllocation': Gate(
        34, {'PodSpec': ['resourceClaims', f'{_CONTAINERS}.resources.claims'], 'Pod': ['status.resourceClaimStatuses']}
    ),
    'HPAConfigurableTolerance': Gate(
        35,
        {'HorizontalPodAutoscaler': ['spec.behavior.scaleUp|scaleDown.tolerance']},
        works=True,
    ),
    'HPAScaleToZero': Gate(None),
    'ImageVolume': Gate(35, {'PodSpec': ['volumes.image']}, _drop_image_volumes),
    'MaxUnavailableStatefulSet': Gate(None, {'StatefulSet': ['spec.updateStrategy.rollingUpdate.maxUnavailable']}),
    'MutableCSINodeAllocatableCount': Gate(
        35,
        {
            'CSIDriver': ['spec.nodeAllocatableUpdatePeriodSeconds'],
            'VolumeAttachment': ['status.attachError|detachError.errorCode'],
        },
    ),
    'PodLevelResources': Gate(34, {'PodSpec': ['resources']}, works=True),
    'PodObservedGenerationTracking': Gate(
        34, {'Pod': ['status.observedGeneration', 'status.conditions.observedGeneration']}
    ),
    'PreferSameTrafficDistribution': Gate(34, {'EndpointSlice': ['endpoints.hints.forNodes']}),
    'ResourceHealthStatus': Gate(
        36,
        {'Pod': ['status.containerStatuses|initContainerStatuses|ephemeralContainerStatuses.allocatedResourcesStatus']},
    ),
    'SELinuxMount': Gate(None),
    'VolumeAttributesClass': Gate(
        34,
        {
            'PersistentVolume': ['spec.volumeAttributesClassName'],
            'PersistentVolumeClaim': [
                'spec.volumeAttributesClassName',
                'status.currentVolumeAttributesClassName|modifyVolumeStatus',
            ],
        },
    ),
}


def is_open(name: str) -> bool:
    opens = GATES[name].opens
    return opens is not None and opens <= MINOR


def opened_by(settings: Sequence[str]) -> frozenset[str]:
    """The gates that `--feature-gates` opens. Raises BadSetting."""
    working, states = [name for name, gate in GATES.items() if gate.works], {}
    for setting in settings:
        name, _, state = (part.strip() for part in setting.partition('='))
        if name not in working:
            raise BadSetting(f'--feature-gates: {name} cannot be set; there are {", ".join(working)}')
        if state.lower() not in {'true', 'false'}:
            raise BadSetting(f'--feature-gates: write {name}=true or {name}=false')
        states[name] = state.lower() == 'true'
    return frozenset(name for name, opened in states.items() if opened)


def drop_gated(new: Obj, old: Obj | None, opened: Collection[str] = ()) -> None:
    """Drop the fields of closed gates, in place."""
    kind = new.get('kind', '')
    if not _touches(new, _tree(kind), old or {}) or (kind == 'ReplicaSet' and old is None and _is_of_deployment(new)):
        return
    for name, paths in _closed(kind).items():
        gate, found = GATES[name], [place for path in paths for place in _find(new, path)]
        if not found or name in opened or any(next(_find(old, path), None) for path in paths):
            continue
        if gate.drop is not None:
            gate.drop(get_path(new, _POD_SPECS[kind]) if 'PodSpec' in gate.fields else new)
        else:
            for holder, key in found:
                del holder[key]


def _is_of_deployment(replica_set: Obj) -> bool:
    """Whether a Deployment controls the ReplicaSet.

    Its template must then stay equal to its owner's, which may be older than the gate, or the owner makes another.
    """
    return (controller_of(replica_set) or {}).get('kind') == 'Deployment'


Steps = tuple[tuple[str, ...], ...]
Tree = dict[str, 'Tree']


def _steps(path: str) -> Steps:
    return tuple(tuple(step.split('|')) for step in path.split('.'))


@cache
def _closed(kind: str) -> dict[str, list[Steps]]:
    found = {}
    for name, gate in GATES.items():
        in_spec = gate.fields.get('PodSpec', ()) if kind in _POD_SPECS else ()
        paths = [*gate.fields.get(kind, ()), *(f'{_POD_SPECS[kind]}.{path}' for path in in_spec)]
        if paths and not is_open(name):
            found[name] = [*map(_steps, paths)]
    return found


@cache
def _tree(kind: str) -> Tree:
    """All gated paths of a kind, so that one walk clears an object that has none."""
    tree: Tree = {}
    for path in (path for paths in _closed(kind).values() for path in paths):
        level = [tree]
        for keys in path:
            level = [node.setdefault(key, {}) for node in level for key in keys]
    return tree


def _touches(value: Any, tree: Tree, old: Obj) -> bool:
    """Whether the value has any of the tree's gated paths. A part that `old` has too is skipped."""
    for holder in value if isinstance(value, list) else (value,):
        for key in holder.keys() & tree.keys():
            part, below = holder[key], tree[key]
            if part is not None and part != old.get(key) and (not below or (part and _touches(part, below, {}))):
                return True
    return False


def _find(value: Any, path: Steps) -> Iterator[tuple[Obj, str]]:
    """Each place that has the field: its holder and its key."""
    for holder in value if isinstance(value, list) else (value or {},):
        for key in path[0]:
            if len(path) > 1:
                yield from _find(holder.get(key), path[1:])
            elif holder.get(key) is not None:
                yield holder, key
