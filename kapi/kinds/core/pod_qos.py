"""A pod's class of service. Source: pkg/apis/core/v1/helper/qos."""

from typing import Any

from kapi.kinds.podspec.pod_resources import is_pod_level
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import Obj, spec_of
from kcore.meta.quantity import QuantityError, parse

COMPUTE = ('cpu', 'memory')


def qos_class(pod: Obj, gates: Gates = DEFAULT) -> str:
    """The pod's quality-of-service class.

    Guaranteed: limits = requests for cpu and memory everywhere; BestEffort: none anywhere; else Burstable.
    """
    spec = spec_of(pod)
    guaranteed = True
    best_effort = True
    containers = (*(spec.get('containers') or ()), *(spec.get('initContainers') or ()))
    for container in (spec,) if 'resources' in spec and _decides(spec['resources'], gates) else containers:
        resources = container.get('resources') or {}
        limits = resources.get('limits') or {}
        requests = resources.get('requests') or {}
        for name in COMPUTE:
            limited = _positive(limits.get(name))
            best_effort = best_effort and not limited and not _positive(requests.get(name))
            guaranteed = guaranteed and limited and _equal(limits[name], requests.get(name))
    if best_effort:
        return 'BestEffort'
    return 'Guaranteed' if guaranteed else 'Burstable'


def _decides(resources: Obj, gates: Gates) -> bool:
    """Whether the pod's own resources decide its class, instead of those of its containers."""
    if not gates.is_enabled('PodLevelResourcesFixKubeletQOSClass'):
        return True
    return any(map(is_pod_level, (resources.get('limits') or {}) | (resources.get('requests') or {})))


def _positive(amount: Any) -> bool:
    try:
        return amount is not None and parse(amount) > 0
    except QuantityError:
        return False


def _equal(a: Any, b: Any) -> bool:
    return b is None or parse(a) == parse(b)
