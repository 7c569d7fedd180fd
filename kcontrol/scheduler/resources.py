"""Computes a pod's resource requests as integers (see `kcore.meta.podresources.in_integers`)."""

import math
from collections.abc import Iterable
from typing import NamedTuple

import orjson

from kcore.caches import sized_cache
from kcore.meta.objects import Obj, spec_of, status_of
from kcore.meta.podresources import in_integers, pod_total

Amounts = dict[str, int]

CPU = 'cpu'
MEMORY = 'memory'
EPHEMERAL = 'ephemeral-storage'
PODS = 'pods'
DEFAULT_CPU_MILLI = 100
"""Assumed for scoring when a container asks for no cpu, so that many such pods do not pile up on one node."""
DEFAULT_MEMORY = 200 * 1024 * 1024
"""The bytes assumed for scoring when a container asks for no memory."""
WHOLE_POD = ''
"""The key of the pod's own resources among those of its containers."""
DEMANDS_MAX = 1_024
"""The most parsed resource requests that are cached. A cluster has far fewer sizes of pods than pods."""


class Demand(NamedTuple):
    """The most resources that a pod uses at any one moment."""

    requests: Amounts
    """The pod's requests: only positive amounts, and 1 of `pods`."""
    scoring_cpu: int
    scoring_memory: int
    extended: bool
    """Whether an extended resource is among the requests."""


def demand(pod: Obj, given: dict[str, Amounts]) -> Demand:
    """The resources that a pod takes of its node. `given` is `held(pod)`.

    For a pod that is being resized, that is the larger of what it wants and what it has. A request that its node can
    never grant does not count. Source: component-helpers/resource/helpers.go determineContainerReqs.
    """
    spec = spec_of(pod)
    relevant = {'resources': spec.get('resources'), 'overhead': spec.get('overhead')}
    for kind in ('containers', 'initContainers'):
        containers = spec.get(kind)
        if containers:
            relevant[kind] = [
                {'resources': c.get('resources'), 'restartPolicy': c.get('restartPolicy'), 'has': given.get(c['name'])}
                for c in containers
            ]
    if not given:
        return _shared_demand(orjson.dumps(relevant).decode())  # orjson's bytes take at least 4 KiB
    infeasible = _is_infeasible(pod)
    has = given.get(WHOLE_POD)
    if has:
        asked = in_integers(spec['resources']['requests'])
        amounts = _counted(asked, has, infeasible)
        requests = {k: f'{amounts.get(k, 0)}m' if k == CPU else str(amounts.get(k, 0)) for k in asked}
        relevant['resources'] = {'requests': requests}
    return _demand(relevant, infeasible)


def _counted(asked: Amounts, has: Amounts, infeasible: bool) -> Amounts:
    return has if infeasible else {k: max(asked.get(k, 0), has.get(k, 0)) for k in asked.keys() | has.keys()}


@sized_cache(DEMANDS_MAX)
def _shared_demand(encoded: str) -> Demand:
    return _demand(orjson.loads(encoded), infeasible=False)


def _demand(spec: Obj, infeasible: bool) -> Demand:
    def of(container: Obj) -> Amounts:
        asked = in_integers((container['resources'] or {}).get('requests'))
        return asked if container['has'] is None else _counted(asked, container['has'], infeasible)

    exact = pod_total(spec, 'requests', in_integers, of)
    scoring = pod_total(
        spec, 'requests', in_integers, lambda c: {CPU: DEFAULT_CPU_MILLI, MEMORY: DEFAULT_MEMORY} | of(c)
    )
    requests = {PODS: 1, **{name: amount for name, amount in sorted(exact.items()) if amount > 0}}
    return Demand(requests, scoring.get(CPU, 0), scoring.get(MEMORY, 0), any('/' in name for name in requests))


def held(pod: Obj) -> dict[str, Amounts]:
    """The resources allocated to each container, or the whole pod, that differ from its requests. Mostly empty."""
    status = status_of(pod)
    statuses = [*(status.get('containerStatuses') or ()), *(status.get('initContainerStatuses') or ())]
    if not statuses and 'resources' not in status:
        return {}
    spec = spec_of(pod)
    containers = [*(spec.get('containers') or ()), *(spec.get('initContainers') or ())]
    asked = {c['name']: (c.get('resources') or {}).get('requests') for c in containers}
    if 'resources' in status:
        own = (spec.get('resources') or {}).get('requests')
        if own:
            asked[WHOLE_POD] = own
            statuses.append({**status, 'name': WHOLE_POD})
    found: dict[str, Amounts] = {}
    for s in statuses:
        for given in (s.get('allocatedResources'), (s.get('resources') or {}).get('requests')):
            if given and given != asked.get(s['name']):
                known = found.setdefault(s['name'], {})
                more = in_integers(given)
                known.update({k: max(known.get(k, 0), v) for k, v in more.items()})
    return found


def _is_infeasible(pod: Obj) -> bool:
    conditions = status_of(pod).get('conditions') or ()
    return any(c.get('type') == 'PodResizePending' and c.get('reason') == 'Infeasible' for c in conditions)


def evenness(used_shares: Iterable[float]) -> int:
    """How evenly the resources are used: 100 minus the standard deviation of their shares, in per cent."""
    shares = [min(1.0, share) for share in used_shares]
    if len(shares) <= 2:
        deviation = abs(shares[0] - shares[-1]) / 2 if shares else 0.0
    else:
        mean = sum(shares) / len(shares)
        deviation = math.sqrt(sum((share - mean) ** 2 for share in shares) / len(shares))
    return int((1 - deviation) * 100)
