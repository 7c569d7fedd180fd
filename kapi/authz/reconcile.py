"""Completes a stored default role or binding: adds what it lacks and removes nothing.

An object with the annotation `autoupdate: "false"` is left alone, and so is the replacement of a built-in role.
Source: component-helpers/auth/rbac/reconciliation.
"""

from kapi.addons import REPLACES_ANNOTATION
from kapi.authz.policy import AUTOUPDATE
from kapi.authz.rules import rule_of, uncovered_rules
from kcore.meta.objects import Obj, annotations_of


def add_missing_defaults(stored: Obj, wanted: Obj) -> None:
    meta = stored['metadata']
    if annotations_of(stored).get(AUTOUPDATE) == 'false' or REPLACES_ANNOTATION in annotations_of(stored):
        return
    if stored.get('roleRef') != wanted.get('roleRef'):
        return  # the administrator's own binding: the default subjects must not get its role
    for field in ('labels', 'annotations'):
        meta[field] = {**wanted['metadata'][field], **(meta.get(field) or {})}
    if wanted.get('rules') != stored.get('rules'):
        held = [rule_of(r) for r in stored.get('rules') or ()]
        _add(stored, 'rules', [r for r in wanted.get('rules', ()) if any(uncovered_rules([rule_of(r)], held))])
    aggregation = wanted.get('aggregationRule')
    if aggregation:
        _add(stored.setdefault('aggregationRule', {}), 'clusterRoleSelectors', aggregation['clusterRoleSelectors'])
    _add(stored, 'subjects', wanted.get('subjects', []))


def _add(obj: Obj, field: str, items: list[Obj]) -> None:
    present = obj.get(field) or []
    missing = [item for item in items if item not in present]
    if missing:
        obj[field] = [*present, *missing]
