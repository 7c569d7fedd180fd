"""Keeps the built-in FlowSchemas and priority levels up to date, and computes the Dangling condition. Pure.

Mandatory objects always get this release's spec. For suggested ones the annotation `autoupdate-spec` decides: with
`true` the server owns the spec, and with `false` the administrator does. Without it, the server owns a spec that was
never changed. Source: apiserver pkg/registry (flowcontrol/ensurer), pkg/util/flowcontrol/apf_controller.go.
"""

from collections.abc import Container
from datetime import datetime

from kapi.flow.defaults import AUTOUPDATE, MANDATORY_NAMES
from kapi.flow.fairness import level_of
from kcore.meta.objects import Obj, get_condition
from kcore.meta.times import format_time

DANGLING = 'Dangling'


def with_default_spec(have: Obj, wanted: Obj) -> Obj:
    """`have` with the spec of `wanted` if the server owns the spec, and with the annotation that states the owner."""
    meta = have['metadata']
    mark = (meta.get('annotations') or {}).get(AUTOUPDATE)
    if meta['name'] in MANDATORY_NAMES:
        ours = True
    else:
        ours = mark == 'true' if mark in {'true', 'false'} else meta.get('generation') == 1
    meta['annotations'] = {**(meta.get('annotations') or {}), AUTOUPDATE: 'true' if ours else 'false'}
    if ours:
        # How much an exempt level lends is for the administrator to say.
        kept = {'exempt': have['spec']['exempt']} if 'exempt' in have['spec'] and 'exempt' in wanted['spec'] else {}
        have['spec'] = {**wanted['spec'], **kept}
    return have


def dangling_status(schema: Obj, levels: Container[str], now: datetime) -> Obj:
    """A status with the condition that says whether the level of `schema` exists."""
    level = level_of(schema)
    text = f'This FlowSchema references the PriorityLevelConfiguration object named "{level}"'
    found = {'status': 'False', 'reason': 'Found', 'message': f'{text} and it exists'}
    missing = {'status': 'True', 'reason': 'NotFound', 'message': f'{text} but there is no such object'}
    condition = {'type': DANGLING, 'lastTransitionTime': format_time(now), **(found if level in levels else missing)}
    return {'conditions': [condition]}


def dangling_is_current(schema: Obj, levels: Container[str]) -> bool:
    """Whether the FlowSchema's Dangling condition is present and correct."""
    found = get_condition(schema, DANGLING)
    return found is not None and found.get('status') == ('False' if level_of(schema) in levels else 'True')
