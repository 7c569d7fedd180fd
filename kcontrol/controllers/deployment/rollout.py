"""The arithmetic of a rollout: how large each ReplicaSet should be next. Pure.

Invariants, also under lag: the sizes never add up to more than replicas + maxSurge, and scaling down never takes the
available pods below replicas − maxUnavailable.
Source: pkg/controller/deployment/rolling.go, sync.go (scale).
"""

import math
from collections.abc import Iterable, Sequence

from kcontrol.controllers.deployment.history import MAX, by_age
from kcontrol.numbers import rollout_bounds
from kcore.meta.objects import Obj, annotations_of, name_of, spec_of, status_of

Sizes = dict[str, int]
"""The wanted replicas of each ReplicaSet, by name."""


def size(rs: Obj) -> int:
    return int(spec_of(rs).get('replicas', 1))


def observed(rs: Obj, field: str) -> int:
    return int(status_of(rs).get(field) or 0)


def wanted(deployment: Obj) -> int:
    return int(spec_of(deployment).get('replicas', 1))


def strategy(deployment: Obj) -> str:
    return str((spec_of(deployment).get('strategy') or {}).get('type') or 'RollingUpdate')


def bounds(deployment: Obj) -> tuple[int, int]:
    """The Deployment's maxSurge and maxUnavailable as counts. A Recreate rollout never surges."""
    if strategy(deployment) != 'RollingUpdate':
        return 0, 0
    rolling = (spec_of(deployment).get('strategy') or {}).get('rollingUpdate') or {}
    replicas = wanted(deployment)
    surge, unavailable = rollout_bounds(rolling.get('maxSurge', '25%'), rolling.get('maxUnavailable', '25%'), replicas)
    return surge, min(unavailable, replicas)


def total(sets: Iterable[Obj]) -> int:
    return sum(size(rs) for rs in sets)


def new_set_size(deployment: Obj, new: Obj | None, old: Sequence[Obj]) -> int:
    """The next size of the new ReplicaSet: as large as the surge allows. With Recreate, the old sets are empty."""
    goal = wanted(deployment)
    present = size(new) if new is not None else 0
    surge, _ = bounds(deployment)
    room = goal + surge - present - total(old)
    if room <= 0:
        return present
    return present + min(room, goal - present)


def rolling_step(deployment: Obj, new: Obj, old: Sequence[Obj]) -> Sizes:
    """One step of a rolling update: grow the new set, or if it cannot grow, shrink the old ones.

    Empty when nothing moves.
    """
    goal = wanted(deployment)
    if size(new) > goal:
        return {name_of(new): goal}
    grown = new_set_size(deployment, new, old)
    if grown != size(new):
        return {name_of(new): grown}
    return _shrink_old(deployment, new, by_age(old))


def _shrink_old(deployment: Obj, new: Obj, old: Sequence[Obj]) -> Sizes:
    """Scale down the old sets.

    Unhealthy pods go first, since they serve no traffic; then healthy ones, as far as availability allows.
    """
    _, unavailable = bounds(deployment)
    floor = wanted(deployment) - unavailable
    # Pods of the new set that are not available yet must be counted as if they never came.
    budget = total([new, *old]) - floor - (size(new) - observed(new, 'availableReplicas'))
    if budget <= 0:
        return {}
    sizes: Sizes = {}
    for rs in old:
        unhealthy = max(0, size(rs) - observed(rs, 'availableReplicas'))
        drop = min(budget, unhealthy)
        if drop:
            sizes[name_of(rs)] = size(rs) - drop
            budget -= drop
    available = sum(min(size(rs), observed(rs, 'availableReplicas')) for rs in [new, *old])
    spare = available - floor
    for rs in old:
        left = sizes.get(name_of(rs), size(rs))
        drop = min(spare, left, budget)
        if drop > 0:
            sizes[name_of(rs)] = left - drop
            spare -= drop
            budget -= drop
    return sizes


def recreate_step(deployment: Obj, new: Obj | None, old: Sequence[Obj], pods_left: bool) -> Sizes:
    """One step of a Recreate rollout.

    The old sets go to zero, and once their pods have ended, the new set goes to its full size.
    """
    down = {name_of(rs): 0 for rs in old if size(rs)}
    if down:
        return down
    if pods_left or new is None:
        return {}
    return {name_of(new): wanted(deployment)} if size(new) != wanted(deployment) else {}


def saturated(deployment: Obj, rs: Obj) -> bool:
    """Whether the ReplicaSet has the Deployment's full size, and all its pods are available."""
    goal = wanted(deployment)
    desired = annotations_of(rs).get('deployment.kubernetes.io/desired-replicas')
    return size(rs) == goal and str(goal) == desired and observed(rs, 'availableReplicas') == goal


def proportional(deployment: Obj, new: Obj | None, old: Sequence[Obj]) -> Sizes:
    """Spread a change of the Deployment's size over its ReplicaSets in proportion.

    This also applies while it is paused.
    """
    goal = wanted(deployment)
    active = [rs for rs in ([new] if new is not None else []) + [*old] if size(rs)]
    if len(active) <= 1:
        only = active[0] if active else new
        if only is None and old:
            only = by_age(old)[-1]
        return {name_of(only): goal} if only is not None else {}
    if new is not None and saturated(deployment, new):
        return {name_of(rs): 0 for rs in old if size(rs)}
    if strategy(deployment) != 'RollingUpdate':
        return {}
    surge, _ = bounds(deployment)
    add = (goal + surge if goal > 0 else 0) - total(active)
    ordered = _largest_first(active, newest=add > 0)
    return _spread(deployment, ordered, add, surge)


def _largest_first(sets: Sequence[Obj], *, newest: bool) -> list[Obj]:
    aged = by_age(sets)
    if newest:
        aged.reverse()
    return sorted(aged, key=size, reverse=True)


def _spread(deployment: Obj, ordered: Sequence[Obj], add: int, surge: int) -> Sizes:
    sizes: Sizes = {}
    added = 0
    for rs in ordered:
        share = _share(deployment, rs, surge)
        # Wrong annotations must not scale a set in the opposite direction to its Deployment.
        share = max(0, min(share, add - added)) if add > 0 else min(0, max(share, add - added))
        sizes[name_of(rs)] = size(rs) + share
        added += share
    left = add - added
    for rs in ordered:  # what rounding left over goes to the first; more than it holds cannot be taken from it
        name = name_of(rs)
        change = max(left, -sizes[name])
        sizes[name] += change
        left -= change
    return sizes


def _share(deployment: Obj, rs: Obj, surge: int) -> int:
    """The change of a ReplicaSet's size that keeps its proportion of the Deployment, ignoring the other sets."""
    goal = wanted(deployment)
    if goal == 0:
        return -size(rs)
    try:
        before = int(annotations_of(rs).get(MAX, '0'))
    except ValueError:
        before = 0
    before = before or int(status_of(deployment).get('replicas') or 0) or goal + surge
    exact = size(rs) * (goal + surge) / before
    return math.floor(exact + 0.5) - size(rs)
