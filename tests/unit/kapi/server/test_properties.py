"""Properties of strategic merge patches and of applies, on random objects."""

import copy
import json
import random
from typing import Any

import orjson
import pytest

from kapi.kinds import KINDS
from kapi.schemas import schema_for
from kcore.meta.fields import Manager, apply
from kcore.meta.fieldsets import leaves
from kcore.meta.objects import Obj
from kcore.meta.patch import strategic_merge_patch
from kcore.meta.schema import Node
from tests.support.kapi.objects import value_of
from tests.support.kcore.meta.things import NOW


def _merged(old: Any, change: Any, node: Node) -> Any:
    """Strategic merge, slowly: lists with a merge key become maps, and everything is RFC 7386 then."""
    if isinstance(change, dict):
        base = old if isinstance(old, dict) else {}
        out = {k: v for k, v in base.items() if k not in change}
        for key, value in change.items():
            if value is not None:
                out[key] = _merged(base.get(key), value, node.child(key) or Node('any'))
        return out
    if isinstance(change, list) and node.merge_key and 'merge' in node.strategies and node.items is not None:
        items = {i[node.merge_key]: i for i in old or ()}
        for item in change:
            items[item[node.merge_key]] = _merged(items.get(item[node.merge_key]), item, node.items)
        return list(items.values())
    if isinstance(change, list) and 'merge' in node.strategies and node.items is not None:
        return [*(old or ()), *(v for v in change if v not in (old or ()))]
    return change


def _keyed(value: Any, node: Node, rng: random.Random, key: str = 'merge_key') -> Any:
    """`value` with a distinct key for each item of a keyed list, as merging requires."""
    if isinstance(value, dict):
        return {k: _keyed(v, node.child(k) or Node('any'), rng, key) for k, v in value.items()}
    if isinstance(value, list) and node.items is not None:
        keys = node.keys if key == 'keys' else (node.merge_key,) if node.merge_key else ()
        found = {}
        for item in value:
            made = _keyed(item, node.items, rng, key)
            if keys and isinstance(made, dict):
                for k in keys:
                    scalar = node.items.fields[k].type
                    made[k] = rng.choice((1, 2, 3)) if scalar.startswith('int') else rng.choice(('a', 'b', 'c'))
            found[orjson.dumps([made[k] for k in keys] if keys and isinstance(made, dict) else made)] = made
        return list(found.values())
    return value


def _comparable(value: Any) -> Any:
    """The value with its lists sorted, because merging is free to choose their order."""
    if isinstance(value, dict):
        return {k: _comparable(v) for k, v in value.items()}
    return sorted(json.dumps(_comparable(v), sort_keys=True) for v in value) if isinstance(value, list) else value


MERGED = [
    k for k in KINDS if k.resource.plural in {'pods', 'services', 'deployments', 'ingresses', 'persistentvolumes'}
]


@pytest.mark.parametrize('kind', MERGED, ids=lambda k: str(k.resource))
def test_strategic_merge_agrees_with_a_slow_reference(kind):
    rng = random.Random(7)
    root = schema_for(kind.resource).root
    for _ in range(150):
        old, change = (_keyed(value_of(root, rng), root, rng) for _ in range(2))
        held = copy.deepcopy(old)
        assert _comparable(strategic_merge_patch(old, change, root)) == _comparable(_merged(held, change, root))
        assert old == held


@pytest.mark.parametrize('kind', MERGED, ids=lambda k: str(k.resource))
def test_a_second_apply_replaces_exactly_the_fields_of_the_first(kind):
    rng = random.Random(7)
    root = schema_for(kind.resource).root
    who = Manager('m', 'Apply', kind.resource.api_version)
    for _ in range(100):
        first, second = (_applied(_keyed(value_of(root, rng), root, rng, 'keys')) for _ in range(2))
        live = apply(None, first, root, who, NOW).merged
        now = apply(live, second, root, who, NOW).merged
        assert _said(now, root) == _said(second, root)


def _applied(obj: Obj) -> Obj:
    """The object as a client applies it: with a name, but without status or server-set fields."""
    kept = {k: v for k, v in (obj.get('metadata') or {}).items() if k in {'labels', 'annotations', 'finalizers'}}
    own = {k: v for k, v in obj.items() if k not in {'apiVersion', 'kind', 'status'}}
    return {**own, 'metadata': {**kept, 'name': 'x'}}


def _said(obj: Obj, root: Node) -> Any:
    metadata = {k: v for k, v in obj['metadata'].items() if k != 'managedFields'}
    found = leaves({**obj, 'metadata': metadata}, root)
    return {path: value for path, value in found.items() if value not in ({}, [], None)}
