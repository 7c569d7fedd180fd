"""Which pods a Service selects, and which Services select a pod."""

from collections.abc import Iterable

from kcontrol.controller import Ctx
from kcontrol.selecting import keys_selecting, objects_matching, watch_for_index
from kcore.meta.gvk import PODS, SERVICES
from kcore.meta.objects import Obj, namespace_of, spec_of, status_of
from kcore.meta.selectors import LabelSelector, from_labels


def _selector_of(service: Obj) -> LabelSelector:
    return from_labels(spec_of(service).get('selector'))


SELECTORS = watch_for_index(SERVICES, _selector_of)
"""The watch that prepares `services_of_pod`."""


def pods_of(c: Ctx, service: Obj) -> list[Obj]:
    return objects_matching(c, PODS, namespace_of(service), _selector_of(service))


def services_of_pod(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """Services that select the pod, by its labels before or after."""
    found = set(keys_selecting(c, SERVICES, _selector_of, old, new))
    return () if found and old is not None and new is not None and _shown(old) == _shown(new) else found


def _shown(pod: Obj) -> tuple[object, ...]:
    """The fields of a pod that affect a Service's endpoints."""
    spec = spec_of(pod)
    status = status_of(pod)
    meta = pod['metadata']
    ready = [x.get('status') for x in status.get('conditions') or () if x.get('type') == 'Ready']
    return (
        meta.get('labels'),
        meta.get('deletionTimestamp'),
        meta.get('uid'),
        spec.get('nodeName'),
        status.get('podIP'),
        status.get('podIPs'),
        status.get('phase'),
        ready,
    )
