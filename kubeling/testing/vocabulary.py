"""The conditions, phases and fields that a kind can have, even if none of its objects had them in a test."""

import re
from collections.abc import Iterator

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kubeling.testing.seen import Steps

CONDITIONS = {
    'apiservices.apiregistration.k8s.io': 'Available',
    'certificatesigningrequests.certificates.k8s.io': 'Approved Denied Failed',
    'customresourcedefinitions.apiextensions.k8s.io': 'Established NamesAccepted NonStructuralSchema Terminating '
    'KubernetesAPIApprovalPolicyConformant StorageMigrating',
    'deployments.apps': 'Available Progressing ReplicaFailure',
    'flowschemas.flowcontrol.apiserver.k8s.io': 'Dangling',
    'horizontalpodautoscalers.autoscaling': 'AbleToScale ScaledToZero ScalingActive ScalingLimited',
    'jobs.batch': 'Complete Failed FailureTarget SuccessCriteriaMet Suspended',
    'namespaces': 'NamespaceContentRemaining NamespaceDeletionContentFailure NamespaceDeletionDiscoveryFailure '
    'NamespaceDeletionGroupVersionParsingFailure NamespaceFinalizersRemaining',
    'nodes': 'DiskPressure MemoryPressure NetworkUnavailable PIDPressure Ready',
    'persistentvolumeclaims': 'ControllerResizeError FileSystemResizePending ModifyingVolume ModifyVolumeError '
    'NodeResizeError Resizing Unused',
    'poddisruptionbudgets.policy': 'DisruptionAllowed',
    'pods': 'ContainersReady DisruptionTarget Initialized PodReadyToStartContainers PodResizeInProgress '
    'PodResizePending PodScheduled Ready',
    'replicasets.apps': 'ReplicaFailure',
    'replicationcontrollers': 'ReplicaFailure',
    'servicecidrs.networking.k8s.io': 'Ready',
    'storageversionmigrations.storagemigration.k8s.io': 'Failed Running Succeeded',
}
PHASES = {
    'namespaces': 'Active Terminating',
    'persistentvolumeclaims': 'Bound Lost Pending',
    'persistentvolumes': 'Available Bound Failed Pending Released',
    'pods': 'Failed Pending Running Succeeded Unknown',
}
CONVENTIONAL = (
    'Accepted Available Complete Completed Degraded Error Failed Pending Progressing Ready Reconciling Running '
    'Stalled Succeeded Suspended Synced Terminating'
)
"""The conditions and phases of a custom resource whose schema lists none."""
PHASE = ('status', 'phase')
CONDITION_TYPE = ('status', 'conditions', 'type')
_STEP = re.compile(r"""(?:^|\.)((?:\\.|[^.\[\s\\])+)|\['([^']*)'\]|\[[^\]]*\]""")


def steps_of(path: str) -> Steps:
    """The names of the fields in a JSONPath, up to the first step that can match any field."""
    path = path.lstrip('$@')
    at = 0
    steps = []
    while (step := _STEP.match(path, at)) and step[1] != '*':
        at = step.end()
        name = step[1] or step[2]
        if name:
            steps.append(name.replace('\\', ''))
    return tuple(steps)


class Schema:
    """One kind in the OpenAPI document of its group."""

    def __init__(self, document: Obj, resource: Resource) -> None:
        self._all: dict[str, Obj] = document.get('components', {}).get('schemas', {})
        gvk = {'group': resource.group, 'version': resource.version, 'kind': resource.kind}
        roots = (schema for schema in self._all.values() if gvk in schema.get('x-kubernetes-group-version-kind', ()))
        self._root: Obj = next(roots, {})

    def find(self, steps: Steps) -> Obj | None:
        node = self._root
        for step in steps:
            values = node.get('additionalProperties')
            if step in node.get('properties', ()):
                node = self._resolved(node['properties'][step])
            elif isinstance(values, dict):
                node = self._resolved(values)
            else:
                return None
        return node

    def values(self, steps: Steps) -> list[str]:
        """The `enum` of a field."""
        return [value for value in (self.find(steps) or {}).get('enum', ()) if isinstance(value, str)]

    def fields(self, steps: Steps) -> list[str]:
        return list((self.find(steps) or {}).get('properties', ()))

    def all_fields(self) -> Iterator[str]:
        """The names of the fields at any depth."""
        todo = [self._root]
        visited = set()
        while todo:
            node = self._resolved(todo.pop())
            if id(node) not in visited:
                visited.add(id(node))
                yield from node.get('properties', ())
                todo += node.get('properties', {}).values()
                values = node.get('additionalProperties')
                if isinstance(values, dict):
                    todo.append(values)

    def _resolved(self, node: Obj) -> Obj:
        """Follow references, and go from a list to its items."""
        reference = node.get('$ref') or node.get('allOf', [{}])[0].get('$ref')
        if reference:
            return self._resolved(self._all[reference.rpartition('/')[2]])
        return self._resolved(node['items']) if 'items' in node else node
