"""Rules of the subresources that write one part of a spec."""

from collections.abc import Iterable

from kapi.kinds.core import namespace
from kapi.kinds.core.pod import pod_ephemeral, pod_resize
from kapi.kinds.core.pod_resize import take_pod_resources
from kapi.registry.strategy import Invalid
from kapi.registry.write import Part
from kcore.features.gates import Gates
from kcore.meta.objects import Obj, spec_of


def _copy_ephemeral(wanted: Obj, pod: Obj, _gates: Gates) -> None:
    given = spec_of(wanted).get('ephemeralContainers') or []
    if given or 'ephemeralContainers' in pod['spec']:
        pod['spec']['ephemeralContainers'] = given


def _copy_resources(wanted: Obj, pod: Obj, gates: Gates) -> None:
    """Copy the requested resources into the pod.

    Names and extra containers are copied too, so that validation can refuse them.
    """
    for field in ('containers', 'initContainers'):
        present = pod['spec'].get(field) or []
        asked = spec_of(wanted).get(field) or []
        if len(present) != len(asked):
            pod['spec'][field] = asked
            continue
        for container, other in zip(present, asked, strict=True):
            container['name'] = other.get('name')
            for part in ('resources', 'resizePolicy'):
                container.pop(part, None)
                if part in other:
                    container[part] = other[part]
    take_pod_resources(wanted, pod, gates)


def _copy_finalizers(wanted: Obj, namespace: Obj, _gates: Gates) -> None:
    namespace['metadata'] = wanted['metadata']
    names = spec_of(wanted).get('finalizers')
    namespace['spec'] = {'finalizers': list(names)} if names else {}


def _validate_namespace(new: Obj, old: Obj, gates: Gates) -> Iterable[Invalid]:
    return namespace.KIND.under(gates).strategy.validate(new, old)


EPHEMERAL_CONTAINERS = Part(_copy_ephemeral, pod_ephemeral, takes_gates=True, owns_ignored=True)
CONTAINER_RESOURCES = Part(_copy_resources, pod_resize, takes_gates=True, owns_ignored=True)
NAMESPACE_FINALIZERS = Part(_copy_finalizers, _validate_namespace, counts_generation=False, takes_gates=True)
