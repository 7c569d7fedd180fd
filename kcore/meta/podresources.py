"""A pod's total requests and limits. Pure.

Containers run together; ordinary init containers run one after another before them; restartable init containers
(sidecars) start in order and stay. What the pod itself asks for stands instead of its containers' sum, and overhead
comes on top. The arithmetic does not care what an amount is: callers count in integers or in exact decimals.
Source: component-helpers/resource/helpers.go; KEP-753 (sidecars), KEP-688 (overhead), KEP-2837 (pod-level resources).
"""

from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, Literal

from kcore.meta import quantity
from kcore.meta.objects import Obj

Side = Literal['requests', 'limits']


def long_running(spec: Obj) -> list[dict[str, Any]]:
    """The containers that run for as long as the pod does: the main ones, then the sidecars."""
    sidecars = [c for c in spec.get('initContainers') or () if c.get('restartPolicy') == 'Always']
    return [*(spec.get('containers') or ()), *sidecars]


def in_integers(quantities: Mapping[str, Any] | None) -> dict[str, int]:
    """Convert quantities to integers: cpu in millicores, everything else in whole units. Raises QuantityError."""
    return {k: quantity.milli(q) if k == 'cpu' else quantity.value(q) for k, q in (quantities or {}).items()}


def exactly(quantities: Mapping[str, Any] | None) -> dict[str, Decimal]:
    """Convert quantities to exact decimals. Raises QuantityError."""
    return {k: quantity.parse(q) for k, q in (quantities or {}).items()}


def pod_total[N: (int, Decimal)](
    spec: Obj,
    side: Side,
    amounts: Callable[[Mapping[str, Any] | None], dict[str, N]],
    of: Callable[[Obj], dict[str, N]] | None = None,
) -> dict[str, N]:
    """A pod's peak requests or limits. `of` gives what one container counts for, if that is not what it states."""
    total = _at_once(spec, of or (lambda c: amounts((c.get('resources') or {}).get(side))))
    total |= amounts((spec.get('resources') or {}).get(side))
    for name, amount in amounts(spec.get('overhead')).items():
        if side == 'requests' or name in total:  # what is not limited is not limited by overhead either
            total[name] = total[name] + amount if name in total else amount
    return total


def _at_once[N: (int, Decimal)](spec: Obj, of: Callable[[Obj], dict[str, N]]) -> dict[str, N]:
    total: dict[str, N] = {}
    for container in spec.get('containers') or ():
        _add(total, of(container))
    sidecars: dict[str, N] = {}
    peak: dict[str, N] = {}
    for container in spec.get('initContainers') or ():
        own = dict(of(container))
        if container.get('restartPolicy') == 'Always':
            _add(total, own)
            _add(sidecars, own)
            own = dict(sidecars)
        else:
            _add(own, sidecars)
        _raise_to(peak, own)
    _raise_to(total, peak)
    return total


def _add[N: (int, Decimal)](into: dict[str, N], more: Mapping[str, N]) -> None:
    for name, amount in more.items():
        into[name] = into[name] + amount if name in into else amount


def _raise_to[N: (int, Decimal)](into: dict[str, N], floor: Mapping[str, N]) -> None:
    for name, amount in floor.items():
        if name not in into or amount > into[name]:
            into[name] = amount
