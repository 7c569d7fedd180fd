"""What `pods/resize` may change: cpu and memory of containers and sidecars, within the pod's class of service.

Source: pkg/apis/core/validation ValidatePodResize (1.33).
"""

from __future__ import annotations

from kapi.kinds.core.pod_qos import COMPUTE, qos_class
from kapi.kinds.field import Field
from kapi.kinds.podspec.annotated import MIRROR
from kcore.meta.objects import Obj, annotations_of

FIELDS = ('containers', 'initContainers')
SIDES = ('requests', 'limits')


def check_resize(pod: Field) -> None:
    spec = pod['spec']
    if MIRROR in annotations_of(pod.old):
        pod.entry('').forbidden('static pods cannot be resized')
    elif spec['resources'] or spec['resources'].old:
        pod.entry('').forbidden('pods with pod-level resources cannot be resized')
    elif spec['os'].get('name') == 'windows':
        pod.entry('').forbidden('windows pods cannot be resized')
    elif all(_same_containers(spec[key]) for key in FIELDS):
        was_class = pod['status']['qosClass'].old or qos_class(pod.old)
        if qos_class(pod.value) != was_class:
            spec.holding(was_class).invalid('Pod QOS Class may not change as a result of resizing')
        running = [status for status in pod['status']['containerStatuses'] if 'running' in status['state']]
        if running and 'resources' not in running[0]:
            spec.forbidden('Pod running on node without support for resize')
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


def _container(container: Field, spec: Field) -> None:
    resources = container['resources']
    if container.parent.key == 'initContainers' and container.get('restartPolicy') != 'Always':
        if resources.changed:
            spec.forbidden('resources for non-sidecar init containers are immutable')
        return
    for side in SIDES:
        if any(name not in resources[side] for name in resources[side].old or ()):
            resources[side].forbidden(f'resource {side} cannot be removed')
    memory = resources['limits'].entry('memory')
    restarts = {'resourceName': 'memory', 'restartPolicy': 'RestartContainer'} in container['resizePolicy']
    if memory and not restarts and (not memory.old or memory.amount < memory.stored.amount):
        change = 'decreased' if memory.old else 'added'
        memory.forbidden(f'memory limits cannot be {change} unless resizePolicy is RestartContainer')
    if _rest(container.value) != _rest(container.old):
        whose = ' for sidecar containers' if container.parent.key == 'initContainers' else ''
        spec.forbidden(f'only cpu and memory resources{whose} are mutable')


def _rest(c: Obj) -> tuple[object, ...]:
    """The parts of a container's resources that a resize must not change."""
    resources = c.get('resources') or {}
    kept = tuple({k: v for k, v in (resources.get(side) or {}).items() if k not in COMPUTE} for side in SIDES)
    return *kept, resources.get('claims') or [], c.get('resizePolicy') or []
