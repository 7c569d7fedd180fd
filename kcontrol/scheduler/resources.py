"""What a pod asks for, in the integers that nodes are filled with (`kcore.meta.podresources.in_integers`)."""

from __future__ import annotations

import math
from collections.abc import Iterable

from kcore.meta.objects import Obj, spec_of, status_of
from kcore.meta.podresources import in_integers, pod_total

Amounts = dict[str, int]

CPU, MEMORY, EPHEMERAL, PODS = 'cpu', 'memory', 'ephemeral-storage', 'pods'
DEFAULT_CPU_MILLI = 100
"""Assumed for scoring when a container asks for no cpu, so that many such pods do not pile up on one node."""
DEFAULT_MEMORY = 200 * 1024 * 1024
"""The same for memory, in bytes."""


def pod_requests(pod: Obj) -> tuple[Amounts, Amounts]:
    """The most that the pod uses at any one moment, and the same with the defaults that scoring assumes.

    Of a pod that is being resized the larger of what it wants and what it has; a wish that its node can never grant
    does not count. Source: component-helpers/resource/helpers.go determineContainerReqs.
    """
    spec, given = spec_of(pod), held(pod)
    hopeless = bool(given) and _is_infeasible(pod)
    explicit = True

    def of(container: Obj) -> Amounts:
        nonlocal explicit
        asked = in_integers((container.get('resources') or {}).get('requests'))
        if (has := given.get(container['name'])) is not None:
            asked = has if hopeless else {k: max(asked.get(k, 0), has.get(k, 0)) for k in asked.keys() | has.keys()}
        explicit = explicit and CPU in asked and MEMORY in asked
        return asked

    exact = pod_total(spec, 'requests', in_integers, of)
    if explicit:
        return exact, exact
    defaults = {CPU: DEFAULT_CPU_MILLI, MEMORY: DEFAULT_MEMORY}
    return exact, pod_total(spec, 'requests', in_integers, lambda container: defaults | of(container))


def held(pod: Obj) -> dict[str, Amounts]:
    """What the node has given containers, by name, where it is not what they ask for: of most pods nothing."""
    status = status_of(pod)
    statuses = [*(status.get('containerStatuses') or ()), *(status.get('initContainerStatuses') or ())]
    if not statuses:
        return {}
    spec = spec_of(pod)
    containers = [*(spec.get('containers') or ()), *(spec.get('initContainers') or ())]
    asked = {c['name']: (c.get('resources') or {}).get('requests') for c in containers}
    found: dict[str, Amounts] = {}
    for s in statuses:
        for given in (s.get('allocatedResources'), (s.get('resources') or {}).get('requests')):
            if given and given != asked.get(s['name']):
                known, more = found.setdefault(s['name'], {}), in_integers(given)
                known.update({k: max(known.get(k, 0), v) for k, v in more.items()})
    return found


def _is_infeasible(pod: Obj) -> bool:
    conditions = status_of(pod).get('conditions') or ()
    return any(c.get('type') == 'PodResizePending' and c.get('reason') == 'Infeasible' for c in conditions)


def evenness(used_shares: Iterable[float]) -> int:
    """100 minus their standard deviation in per cent."""
    shares = [min(1.0, share) for share in used_shares]
    if len(shares) <= 2:
        deviation = abs(shares[0] - shares[-1]) / 2 if shares else 0.0
    else:
        mean = sum(shares) / len(shares)
        deviation = math.sqrt(sum((share - mean) ** 2 for share in shares) / len(shares))
    return int((1 - deviation) * 100)
