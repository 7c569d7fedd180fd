"""The aggregation controller. Source: pkg/controller/clusterroleaggregation."""

from collections.abc import Iterable

import orjson

from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.kinds import CLUSTERROLES
from kcontrol.selecting import objects_matching
from kcore.caches import sized_cache
from kcore.meta.objects import Obj, labels_of, name_of
from kcore.meta.selectors import LabelSelector, from_label_selector

AGGREGATED_MAX = 256
"""The most aggregated roles whose parsed selectors are cached. Each change of any role needs them all."""


def _aggregating(role: Obj) -> Iterable[str]:
    """Index function: the empty string for an aggregated role."""
    return ('',) if role.get('aggregationRule') else ()


def _selectors(role: Obj) -> list[LabelSelector]:
    return _parsed(orjson.dumps(role['aggregationRule'].get('clusterRoleSelectors')))


@sized_cache(AGGREGATED_MAX)
def _parsed(selectors: bytes) -> list[LabelSelector]:
    return [from_label_selector(selector) for selector in orjson.loads(selectors) or ()]


def if_aggregated(_c: Ctx, _old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The name of a changed role, if it is an aggregated one."""
    return (name_of(new),) if new and new.get('aggregationRule') else ()


def aggregates(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The names of the aggregated roles of which a changed role is or was a part."""
    labels = [labels_of(part) for part in (old, new) if part is not None]
    return [
        name_of(role)
        for role in c.indexed(CLUSTERROLES, _aggregating, '')
        if any(selector.matches(one) for selector in _selectors(role) for one in labels)
    ]


def rules_of(role: Obj, roles: Iterable[Obj]) -> list[Obj]:
    """The union of the rules of the roles that `role` aggregates, in the order of the roles' names. Pure."""
    others = sorted((other for other in roles if name_of(other) != name_of(role)), key=name_of)
    found: dict[bytes, Obj] = {}
    for selector in _selectors(role):
        for other in others:
            if selector.matches(labels_of(other)):
                for rule in other.get('rules') or ():
                    found.setdefault(orjson.dumps(rule, option=orjson.OPT_SORT_KEYS), rule)
    return [*found.values()]


@controller(
    'clusterrole-aggregation',
    primary=CLUSTERROLES,
    concerns=if_aggregated,
    watches=[Watching(CLUSTERROLES, aggregates)],
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    role = c.get(CLUSTERROLES, key)
    if role is None or not role.get('aggregationRule'):
        return None
    parts = {name_of(part): part for one in _selectors(role) for part in objects_matching(c, CLUSTERROLES, '', one)}
    wanted = rules_of(role, parts.values())
    if wanted != (role.get('rules') or []):
        await c.patch(CLUSTERROLES, role, {'rules': wanted})
    return None
