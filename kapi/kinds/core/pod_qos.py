"""A pod's class of service. Source: pkg/apis/core/v1/helper/qos."""

from __future__ import annotations

from typing import Any

from kcore.meta.objects import Obj, spec_of
from kcore.meta.quantity import QuantityError, parse

COMPUTE = ('cpu', 'memory')


def qos_class(pod: Obj) -> str:
    """Guaranteed: limits = requests for cpu and memory everywhere; BestEffort: none anywhere; else Burstable."""
    spec = spec_of(pod)
    guaranteed, best_effort = True, True
    containers = (*(spec.get('containers') or ()), *(spec.get('initContainers') or ()))
    for container in (spec,) if spec.get('resources') else containers:
        resources = container.get('resources') or {}
        limits, requests = resources.get('limits') or {}, resources.get('requests') or {}
        for name in COMPUTE:
            limited = _positive(limits.get(name))
            best_effort = best_effort and not limited and not _positive(requests.get(name))
            guaranteed = guaranteed and limited and _equal(limits[name], requests.get(name))
    return 'BestEffort' if best_effort else 'Guaranteed' if guaranteed else 'Burstable'


def _positive(amount: Any) -> bool:
    try:
        return amount is not None and parse(amount) > 0
    except QuantityError:
        return False


def _equal(a: Any, b: Any) -> bool:
    return b is None or parse(a) == parse(b)
