"""Feature gates that are closed in the served release, and the fields behind them.

A write loses such a field, unless the stored object uses the gate already. Code asks `is_open`, never for a version.
Source: pkg/features/kube_features.go, pkg/api/pod/util.go, and the strategies of the kinds.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from kapi.kinds.field import Root
from kapi.kinds.resources import check_resources
from kcore import KUBERNETES
from kcore.meta.objects import Obj, controller_of, get_path
from kcore.meta.quantity import QuantityError, parse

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


@dataclass(frozen=True, eq=False)
class Gate:
    opens: int | None
    """The first minor release that has it open by default; None if none has yet."""
    fields: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Paths by kind, or by `PodSpec` for all kinds that have one. A path passes through lists; `|` gives a choice."""
    drop: Callable[[Obj], None] | None = None
    """Takes the object or its pod spec, where more than the field has to go."""
    served: Callable[[Any], bool] | None = None
    """For a field that Kubeling implements all the same: whether the value is valid. Then it stays, with a warning."""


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


def _are_pod_resources(resources: Obj) -> bool:
    check_resources(root := Root(resources))
    return not root.errors and bool(resources.get('limits') or resources.get('requests'))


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
        served=lambda tolerance: parse(tolerance) >= 0,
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
    'PodLevelResources': Gate(34, {'PodSpec': ['resources']}, served=_are_pod_resources),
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


def drop_gated(new: Obj, old: Obj | None) -> list[str]:
    """Drop the fields of closed gates in place. Returns warnings about those that are served all the same."""
    kind, warnings = new.get('kind', ''), []
    for gate, paths in _closed(kind).items() if _touches(new, _tree(kind), old or {}) else ():
        found = [place for path in paths for place in _find(new, path)]
        if not found:
            continue
        stored = [holder[key] for path in paths for holder, key in _find(old, path)]
        if gate.served is not None:
            for holder, key in found:
                if holder[key] in stored:
                    continue
                if (kind == 'Pod' and old and not stored) or not _is_valid(gate.served, holder[key]):
                    del holder[key]  # where serving it would be an error, upstream's answer is better
                else:
                    warnings.append(f'{key}: Kubernetes 1.{MINOR} drops this field; it needs 1.{gate.opens} or later')
        elif stored or (kind == 'ReplicaSet' and old is None and _is_of_deployment(new)):
            continue
        elif gate.drop is not None:
            gate.drop(get_path(new, _POD_SPECS[kind]) if 'PodSpec' in gate.fields else new)
        else:
            for holder, key in found:
                del holder[key]
    return [*dict.fromkeys(warnings)]


def _is_of_deployment(replica_set: Obj) -> bool:
    """Its template must stay equal to its owner's, which may be older than the gate. Else the owner makes another."""
    return (controller_of(replica_set) or {}).get('kind') == 'Deployment'


def _is_valid(check: Callable[[Any], bool], value: Any) -> bool:
    try:
        return check(value)
    except QuantityError:
        return False


Steps = tuple[tuple[str, ...], ...]
Tree = dict[str, 'Tree']


def _steps(path: str) -> Steps:
    return tuple(tuple(step.split('|')) for step in path.split('.'))


@cache
def _closed(kind: str) -> dict[Gate, list[Steps]]:
    found = {}
    for name, gate in GATES.items():
        in_spec = gate.fields.get('PodSpec', ()) if kind in _POD_SPECS else ()
        paths = [*gate.fields.get(kind, ()), *(f'{_POD_SPECS[kind]}.{path}' for path in in_spec)]
        if paths and not is_open(name):
            found[gate] = [*map(_steps, paths)]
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
    """Whether the value has a path of the tree. A part that it shares with `old` is skipped."""
    for holder in value if isinstance(value, list) else (value,):
        for key, below in tree.items():
            part = holder.get(key)
            if part is not None and part is not old.get(key) and (not below or (part and _touches(part, below, {}))):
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
