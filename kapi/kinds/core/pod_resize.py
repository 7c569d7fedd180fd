"""What `pods/resize` may change: the cpu and memory of a pod and its containers, within the pod's class of service.

Source: pkg/apis/core/validation ValidatePodResize, pkg/registry/core/pod/strategy.go.
"""

from kapi.kinds.core.pod_qos import COMPUTE, qos_class
from kapi.kinds.field import Field
from kapi.kinds.podspec.annotated import MIRROR_ANNOTATION
from kapi.kinds.podspec.defaults import LATE_DEFAULTS, default_pod
from kapi.kinds.podspec.pod_resources import default_pod_resources
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.objects import Obj, annotations_of, spec_of

FIELDS = ('containers', 'initContainers')
SIDES = ('requests', 'limits')
_WHOLE_PODS = 'InPlacePodLevelResourcesVerticalScaling'


def take_pod_resources(wanted: Obj, pod: Obj, gates: Gates) -> None:
    """Copy the requested `spec.resources` into the pod, which has the requested resources of its containers."""
    if not (gates.is_enabled(_WHOLE_PODS) and gates.is_enabled('PodLevelResources')):
        return
    if 'resources' in spec_of(wanted):
        pod['spec']['resources'] = wanted['spec']['resources']
    elif not gates.is_enabled(LATE_DEFAULTS):
        pod['spec'].pop('resources', None)
    if 'resources' in pod['spec'] and gates.is_enabled(LATE_DEFAULTS):
        default_pod(pod, gates)
        default_pod_resources(pod['spec'], thorough=True)


def check_resize(pod: Field) -> None:
    spec = pod['spec']
    has_own = spec['resources'] or spec['resources'].old
    if MIRROR_ANNOTATION in annotations_of(pod.old):
        pod.entry('').forbidden('static pods cannot be resized')
    elif has_own and not pod.gates.is_enabled(_WHOLE_PODS):
        pod.entry('').forbidden('pods with pod-level resources cannot be resized')
    elif spec['os'].get('name') == 'windows':
        pod.entry('').forbidden('windows pods cannot be resized')
    else:
        was_class = pod['status']['qosClass'].old or qos_class(pod.old, pod.gates)
        if qos_class(pod.value, pod.gates) != was_class:
            spec.holding(was_class).invalid('Pod QOS Class may not change as a result of resizing')
        running = [status for status in pod['status']['containerStatuses'] if 'running' in status['state']]
        if running and 'resources' not in running[0]:
            spec.forbidden('Pod running on node without support for resize')
        if has_own:
            _whole_pod(spec['resources'])
        if all([_same_containers(spec[key]) for key in FIELDS]):  # noqa: C419 — each list reports its own errors
            for container in spec.each(*FIELDS):
                _container(container, spec)


def _same_containers(containers: Field) -> bool:
    if len(containers) != len(containers.stored):
        containers.forbidden(f'{containers.key} may not be added or removed on resize')
        return False
    renamed = [container['name'] for container in containers if container['name'].changed]
    for name in renamed:
        name.forbidden(f'{containers.key} may not be renamed or reordered on resize')
    return not renamed


def _whole_pod(resources: Field) -> None:
    if not resources.given:
        resources.forbidden('pod-level resources cannot be removed')
        return
    _none_removed(resources, 'pod-level resource')
    if _fixed(resources.value) != _fixed(resources.old):
        resources.parent.forbidden('only cpu and memory resources are mutable at pod-level')


def _container(container: Field, spec: Field) -> None:
    resources = container['resources']
    is_init = container.parent.key == 'initContainers'
    resizes_init = container.gates.is_enabled('InPlacePodVerticalScalingInitContainers')
    if is_init and container.get('restartPolicy') != 'Always' and container.changed:
        if not resizes_init:
            spec.forbidden('resources for non-sidecar init containers are immutable')
            return
        if any(policy.get('restartPolicy') == 'RestartContainer' for policy in container['resizePolicy']):
            container.forbidden(
                'non-sidecar init containers with a resize policy of RestartContainer cannot be resized'
            )
    _none_removed(resources, 'resource')
    if not container.gates.is_enabled(ungated.RESIZE_LOWERS_MEMORY_LIMIT):
        _memory_limit(resources['limits'].entry('memory'), container)
    # Upstream drops the claims before it compares a container with the stored one, so any claim is a change.
    is_compared_whole = is_init and container.get('restartPolicy') != 'Always' and not resizes_init
    is_same = _fixed(resources.value) == _fixed(resources.old) and not container['resizePolicy'].changed
    if is_same and (is_compared_whole or not resources['claims']):
        return
    if is_init and resizes_init:
        container.forbidden('only cpu and memory resources for init or sidecar containers are mutable')
    else:
        spec.forbidden(f'only cpu and memory resources{" for sidecar containers" if is_init else ""} are mutable')


def _none_removed(resources: Field, what: str) -> None:
    for side in SIDES:
        if any(name not in resources[side] for name in resources[side].old or ()):
            resources[side].forbidden(f'{what} {side} cannot be removed')


def _memory_limit(memory: Field, container: Field) -> None:
    restarts = {'resourceName': 'memory', 'restartPolicy': 'RestartContainer'} in container['resizePolicy']
    if memory and not restarts and (not memory.old or memory.amount < memory.stored.amount):
        change = 'decreased' if memory.old else 'added'
        memory.forbidden(f'memory limits cannot be {change} unless resizePolicy is RestartContainer')


def _fixed(resources: Obj | None) -> tuple[object, ...]:
    """The parts of the resources that a resize must not change."""
    given = resources or {}
    kept = tuple({k: v for k, v in (given.get(side) or {}).items() if k not in COMPUTE} for side in SIDES)
    return *kept, given.get('claims') or []
