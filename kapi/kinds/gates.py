"""The fields behind each feature gate. `kcore/features/table.py` says in which releases a gate is open.

A write loses the fields of a closed gate, unless the stored object uses the gate already.
Source: pkg/features/kube_features.go, pkg/api/pod/util.go, and the strategies of the kinds.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.objects import Obj, controller_of, get_path

POD_SPECS = {
    'Pod': 'spec',
    'PodTemplate': 'template.spec',
    'CronJob': 'spec.jobTemplate.spec.template.spec',
    **dict.fromkeys(
        ('DaemonSet', 'Deployment', 'Job', 'ReplicaSet', 'ReplicationController', 'StatefulSet'), 'spec.template.spec'
    ),
}
_CONTAINERS = 'containers|initContainers|ephemeralContainers'
_REQUESTS = 'requests.exactly|firstAvailable'
_RESULTS = 'allocation.devices.results'
_STATUSES = 'status.containerStatuses|initContainerStatuses|ephemeralContainerStatuses'
_PROBES = f'{_CONTAINERS}.livenessProbe|readinessProbe|startupProbe'
_FILE_USERS = (
    'volumes.secret|configMap|downwardAPI|projected.defaultUser',
    'volumes.secret|configMap|downwardAPI.items.user',
    'volumes.projected.sources.secret|configMap|downwardAPI.items.user',
    'volumes.projected.sources.serviceAccountToken|clusterTrustBundle|podCertificate.user',
)


@dataclass(frozen=True)
class Gated:
    fields: Mapping[str, Sequence[str]]
    """The paths of the gated fields by kind, or by `PodSpec` for all kinds that have one.

    A path passes through lists; `|` gives a choice, and `*` stands for every key of a map.
    """
    drop: Callable[[Obj], None] | None = None
    """Drops the feature from the object or its pod spec, for gates that must remove more than their fields."""
    since: str = ''
    """The release rule from which the closed gate drops its fields. Older Kubernetes releases refuse them instead."""
    kept: Mapping[str, str] = field(default_factory=dict)
    """For some field names, the release rule under which the field is kept although the gate is closed.

    In the stored object, such a field still counts as a use of the feature.
    """
    is_ordinary: Callable[[Steps, Any], bool] | None = None
    """Whether a field's value is one that needs no gate."""
    kept_by: str = ''
    """A field whose presence in the stored object counts as a use of the feature, which keeps the gated fields."""


def _drop_stop_signals(spec: Obj) -> None:
    for container, key in [*_find(spec, steps_of(f'{_CONTAINERS}.lifecycle'))]:
        if container[key].pop('stopSignal', None) is not None and not container[key]:
            del container[key]


def _drop_image_volumes(spec: Obj) -> None:
    names = {volume.get('name') for volume in spec['volumes'] if 'image' in volume}
    for holder, key in [(spec, 'volumes'), *_find(spec, steps_of(f'{_CONTAINERS}.volumeMounts'))]:
        holder[key] = [item for item in holder[key] if item.get('name') not in names]
        if not holder[key]:
            del holder[key]


def _is_sidecar(path: Steps, value: Any) -> bool:
    return path[-2] == ('initContainers',) and value == 'Always'


def _drop_foreign_source(claim: Obj) -> None:
    if get_path(claim, 'spec.dataSourceRef.namespace'):
        del claim['spec']['dataSourceRef']


def _of_claims(*paths: str, status: Sequence[str] = ()) -> dict[str, list[str]]:
    """Build the gated paths of ResourceClaims and their templates from paths below `spec.devices` and `status`."""
    return {
        'ResourceClaim': [*(f'spec.devices.{path}' for path in paths), *(f'status.{path}' for path in status)],
        'ResourceClaimTemplate': [f'spec.spec.devices.{path}' for path in paths],
    }


FIELDS = {
    'AtomicWriteVolumeUserFields': Gated({'PodSpec': _FILE_USERS}),
    'ClusterTrustBundleProjection': Gated({'PodSpec': ['volumes.projected.sources.clusterTrustBundle']}),
    'ContainerRestartRules': Gated(
        {
            'PodSpec': [
                f'{_CONTAINERS}.restartPolicyRules',
                'containers|ephemeralContainers.restartPolicy',
                'initContainers.restartPolicy',
            ]
        },
        since=ungated.CONTAINER_RESTART_POLICIES,
        is_ordinary=_is_sidecar,
    ),
    'ContainerStopSignals': Gated({'PodSpec': [f'{_CONTAINERS}.lifecycle.stopSignal']}, _drop_stop_signals),
    'CoordinatedLeaderElection': Gated({'Lease': ['spec.strategy|preferredHolder']}),
    'CRDObservedGenerationTracking': Gated(
        {'CustomResourceDefinition': ['status.observedGeneration', 'status.conditions.observedGeneration']}
    ),
    'CrossNamespaceVolumeDataSource': Gated(
        {'PersistentVolumeClaim': ['spec.dataSourceRef.namespace']}, _drop_foreign_source, kept_by='spec.dataSourceRef'
    ),
    'CSIServiceAccountTokenSecrets': Gated({'CSIDriver': ['spec.serviceAccountTokenInSecrets']}),
    'CSIVolumeHealth': Gated(
        {
            'Pod': ['status.volumeHealth'],
            'PersistentVolumeClaim': ['status.healthStatus'],
            'CSINode': ['status.storageHealth'],
        }
    ),
    'DeploymentReplicaSetTerminatingReplicas': Gated(
        dict.fromkeys(('Deployment', 'ReplicaSet'), ('status.terminatingReplicas',))
    ),
    'DRAAdminAccess': Gated(_of_claims('requests.exactly.adminAccess', status=[f'{_RESULTS}.adminAccess'])),
    'DRAConsumableCapacity': Gated(
        _of_claims(
            f'{_REQUESTS}.capacity',
            'constraints.distinctAttribute',
            status=[f'{_RESULTS}.shareID|consumedCapacity', 'devices.shareID'],
        )
        | {'ResourceSlice': ['spec.devices.allowMultipleAllocations', 'spec.devices.capacity.*.requestPolicy']},
        kept={'distinctAttribute': ungated.CLAIMS_KEEP_GATED_FIELDS},
    ),
    'DRADerivedAttributes': Gated(_of_claims(f'{_REQUESTS}.derivedAttributes')),
    'DRADeviceBindingConditions': Gated(
        _of_claims(status=[f'{_RESULTS}.bindingConditions|bindingFailureConditions', 'allocation.allocationTimestamp'])
        | {'ResourceSlice': ['spec.devices.bindingConditions|bindingFailureConditions|bindsToNode']}
    ),
    'DRADeviceCompatibilityGroups': Gated({'ResourceSlice': ['spec.devices.consumesCounters.compatibilityGroups']}),
    'DRADeviceTaints': Gated(
        _of_claims(f'{_REQUESTS}.tolerations') | {'ResourceSlice': ['spec.devices.taints']},
        kept={'tolerations': ungated.CLAIMS_KEEP_GATED_FIELDS},
    ),
    'DRAExtendedResource': Gated(
        {'DeviceClass': ['spec.extendedResourceName'], 'Pod': ['status.extendedResourceClaimStatus']}
    ),
    'DRAListTypeAttributes': Gated({'ResourceSlice': ['spec.devices.attributes.*.bools|ints|strings|versions']}),
    'DRANodeAllocatableResources': Gated(
        {
            'Pod': ['status.nodeAllocatableResourceClaimStatuses'],
            'ResourceSlice': ['spec.devices.nodeAllocatableResourceMappings|nodeAllocatableResources'],
        }
    ),
    'DRAOptionalNodeOperations': Gated(
        _of_claims(status=[f'{_RESULTS}.skipNodeOperations']) | {'ResourceSlice': ['spec.skipNodeOperations']}
    ),
    'DRAPartitionableDevices': Gated(
        {
            'ResourceSlice': [
                'spec.sharedCounters|perDeviceNodeSelection',
                'spec.devices.consumesCounters|nodeName|nodeSelector|allNodes',
            ]
        }
    ),
    'DRAPartitionableDevicesType': Gated({'ResourceSlice': ['spec.partitionTypeAttribute']}),
    'DRAPrioritizedList': Gated(_of_claims('requests.firstAvailable')),
    'DynamicResourceAllocation': Gated(
        {'PodSpec': ['resourceClaims', f'{_CONTAINERS}.resources.claims'], 'Pod': ['status.resourceClaimStatuses']}
    ),
    'EmptyDirVolumeMode': Gated({'PodSpec': ['volumes.emptyDir.mode']}),
    'EnvFiles': Gated({'PodSpec': [f'{_CONTAINERS}.env.valueFrom.fileKeyRef']}),
    'EvictionRequestAPI': Gated({'PodSpec': ['evictionResponders']}),
    'GenericWorkload': Gated({'PodSpec': ['schedulingGroup|workloadRef']}),
    'GRPCContainerProbeTLS': Gated({'PodSpec': [f'{_PROBES}.grpc.mode']}),
    'H2CContainerProbe': Gated(
        {'PodSpec': [f'{_PROBES}.httpGet.protocol', f'{_CONTAINERS}.lifecycle.postStart|preStop.httpGet.protocol']}
    ),
    'HostnameOverride': Gated({'PodSpec': ['hostnameOverride']}),
    'HPAConfigurableTolerance': Gated({'HorizontalPodAutoscaler': ['spec.behavior.scaleUp|scaleDown.tolerance']}),
    'ImageVolume': Gated({'PodSpec': ['volumes.image']}, _drop_image_volumes),
    'ImageVolumeWithDigest': Gated({'Pod': [f'{_STATUSES}.volumeMounts.volumeStatus']}),
    'InPlacePodLevelResourcesVerticalScaling': Gated({'Pod': ['status.resources|allocatedResources']}),
    'InPlacePodVerticalScalingSchedulerPreemption': Gated({'Node': ['spec.podPreemptionPolicy']}),
    'MaxUnavailableStatefulSet': Gated({'StatefulSet': ['spec.updateStrategy.rollingUpdate.maxUnavailable']}),
    'MutableCSINodeAllocatableCount': Gated(
        {
            'CSIDriver': ['spec.nodeAllocatableUpdatePeriodSeconds'],
            'VolumeAttachment': ['status.attachError|detachError.errorCode'],
        },
    ),
    'NodeDeclaredFeatures': Gated({'Node': ['status.declaredFeatures']}),
    'PodCertificateRequest': Gated({'PodSpec': ['volumes.projected.sources.podCertificate']}),
    'PodLevelResources': Gated({'PodSpec': ['resources']}),
    'PodObservedGenerationTracking': Gated(
        {'Pod': ['status.observedGeneration', 'status.conditions.observedGeneration']}
    ),
    'PreferSameTrafficDistribution': Gated({'EndpointSlice': ['endpoints.hints.forNodes']}),
    'ResourceHealthStatus': Gated({'Pod': [f'{_STATUSES}.allocatedResourcesStatus']}),
    'ResourceHealthStatusMessage': Gated({'Pod': [f'{_STATUSES}.allocatedResourcesStatus.resources.message']}),
    'VolumeAttributesClass': Gated(
        {
            'PersistentVolume': ['spec.volumeAttributesClassName'],
            'PersistentVolumeClaim': [
                'spec.volumeAttributesClassName',
                'status.currentVolumeAttributesClassName|modifyVolumeStatus',
            ],
        },
    ),
    'VolumeBindMountOptions': Gated({'PodSpec': [f'{_CONTAINERS}.volumeMounts.bindMountOptions']}),
    'VolumeLimitScaling': Gated({'CSIDriver': ['spec.preventPodSchedulingIfMissing']}),
    'WorkloadWithJob': Gated({'Job': ['spec.scheduling'], 'CronJob': ['spec.jobTemplate.spec.scheduling']}),
}


def drop_gated(new: Obj, old: Obj | None, gates: Gates) -> None:
    """Drop the fields of closed gates, in place."""
    kind = new.get('kind', '')
    if not _touches(new, _tree(kind, gates), old or {}):
        return
    if kind == 'ReplicaSet' and old is None and _is_of_deployment(new):
        return
    for name, paths in _closed(kind, gates).items():
        gate = FIELDS[name]
        kept = {key for key, rule in gate.kept.items() if gates.is_enabled(rule)}
        found = [(holder, key) for holder, key in _uses(new, gate, paths) if key not in kept]
        if not found or _uses(old, gate, paths):
            continue
        if old and gate.kept_by and get_path(old, gate.kept_by):
            continue
        if gate.drop is not None:
            gate.drop(get_path(new, POD_SPECS[kind]) if 'PodSpec' in gate.fields else new)
        else:
            for holder, key in found:
                del holder[key]


def _uses(obj: Obj | None, gate: Gated, paths: list[Steps]) -> list[tuple[Obj, str]]:
    """Each place at which the object uses the gate: the holder and the key of a field."""
    places = ((path, holder, key) for path in paths for holder, key in _find(obj, path))
    return [(h, key) for path, h, key in places if not (gate.is_ordinary and gate.is_ordinary(path, h[key]))]


def _is_of_deployment(replica_set: Obj) -> bool:
    """Whether a Deployment controls the ReplicaSet.

    Its template must then stay equal to its owner's, which may be older than the gate, or the owner makes another.
    """
    return (controller_of(replica_set) or {}).get('kind') == 'Deployment'


Steps = tuple[tuple[str, ...], ...]
Tree = dict[str, 'Tree']


def steps_of(path: str) -> Steps:
    return tuple(tuple(step.split('|')) for step in path.split('.'))


@cache
def _closed(kind: str, gates: Gates) -> dict[str, list[Steps]]:
    found = {}
    for name, gate in FIELDS.items():
        in_spec = gate.fields.get('PodSpec', ()) if kind in POD_SPECS else ()
        paths = [*gate.fields.get(kind, ()), *(f'{POD_SPECS[kind]}.{path}' for path in in_spec)]
        if paths and not gates.is_enabled(name) and (not gate.since or gates.is_enabled(gate.since)):
            found[name] = [*map(steps_of, paths)]
    return found


@cache
def _tree(kind: str, gates: Gates) -> Tree:
    """The paths of a kind's closed gates as a tree, so that one walk shows whether an object uses any."""
    return tree_of(path for paths in _closed(kind, gates).values() for path in paths)


def tree_of(paths: Iterable[Steps]) -> Tree:
    tree: Tree = {}
    for path in sorted(paths, key=len, reverse=True):
        level = [tree]
        for keys in path:
            level = [node.setdefault(key, {}) for node in level for key in keys]
        for leaf in level:
            leaf.clear()  # a gated field may hold the fields of other gates
    return tree


def _touches(value: Any, tree: Tree, old: Obj) -> bool:
    """Whether the value has any of the tree's gated paths. A part that `old` has too is skipped."""
    for holder in value if isinstance(value, list) else (value,):
        for key in tree.keys() & holder:
            part = holder[key]
            below = tree[key]
            before = old.get(key)
            if part is None or part == before:
                continue
            if '*' in below and part:
                part = [*part.values()]
                below = below['*']
                before = None
            if not below or (part and _touches(part, below, before if type(before) is dict else {})):
                return True
    return False


def _find(value: Any, path: Steps) -> Iterator[tuple[Obj, str]]:
    """Yield each occurrence of the field at `path`, as the containing object and the key."""
    for holder in value if isinstance(value, list) else (value or {},):
        for key in holder if path[0] == ('*',) else path[0]:
            if len(path) > 1:
                yield from _find(holder.get(key), path[1:])
            elif holder.get(key) is not None:
                yield holder, key
