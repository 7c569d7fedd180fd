"""Draws the schemas of fields as operators declare them, and values for them."""

from typing import Any

from kcore.meta.objects import Obj
from tests.twin.cases._definitions import (
    INT,
    INT_OR_STRING,
    KEYS,
    LIST_TYPE,
    PRESERVE,
    STR,
    array,
    fields,
    ruled,
)
from tests.twin.chains.dice import Dice

MAP_TYPE = 'x-kubernetes-map-type'
WORDS = ('a', 'b', 'c')
"""There are few values, so that managers often agree on one and share its field."""
_SCALARS = (
    *(STR, INT, {'type': 'boolean'}) * 3,
    STR | {'enum': WORDS},
    STR | {'default': 'a'},
    STR | {'nullable': True},
    INT | {'default': 1},
    INT | {'minimum': 1},
    {INT_OR_STRING: True},
)
_RULED = (ruled(INT, 'self <= 3'), ruled(STR | {'maxLength': 20}, 'self == oldSelf'))


def draw_schema(dice: Dice, depth: int = 2) -> Obj:
    """The schema of one field, with at most `depth` levels below it."""
    if depth == 0 or dice.chance(0.4):
        return dice.choice(_RULED if depth == 2 and dice.chance(0.15) else _SCALARS)
    members = {name: draw_schema(dice, depth - 1) for name in dice.some(('mode', 'limit', 'ref'), 1, 3)}
    struct = fields(**members)
    mapping = {'type': 'object', 'additionalProperties': dice.mostly(STR, struct, rate=0.3)}
    item = fields(name=STR, **members) | {'required': ['name']}
    choices: tuple[Obj, ...] = (
        struct,
        struct | dice.one({}, {'default': {}}, {MAP_TYPE: 'atomic'}),
        mapping | dice.mostly({}, {MAP_TYPE: 'atomic'}),
        array(dice.one(STR, item)),
        array(STR, **{LIST_TYPE: 'set'}),
        array(item, **{LIST_TYPE: 'map', KEYS: ['name']}),
        {'type': 'object', PRESERVE: True},
    )
    return dice.choices(choices, weights=(2, 2, 3, 2, 1, 3, 1))[0]


def draw_value(dice: Dice, schema: Obj) -> Any:
    """A value of the schema's type. A few of them break a bound or a rule."""
    if schema.get('nullable') and dice.chance(0.3):
        return None
    match schema.get('type'):
        case 'string':
            return dice.choice(WORDS)
        case 'integer':
            return dice.mostly(dice.randint(1, 3), 0, 4, rate=0.1)
        case 'boolean':
            return dice.chance(0.5)
        case 'array':
            return _draw_list(dice, schema['items'])
        case 'object':
            return _draw_object(dice, schema)
    return dice.one(1, '50%')


def _draw_list(dice: Dice, items: Obj) -> list[Any]:
    names = dice.some(WORDS, dice.mostly(1, 0), 3)
    if items['type'] == 'string':
        return names
    return [draw_value(dice, items) | {'name': name} for name in names]


def _draw_object(dice: Dice, schema: Obj) -> Obj:
    if 'properties' in schema:
        return {name: draw_value(dice, below) for name, below in schema['properties'].items() if dice.chance(0.7)}
    keys = dice.some(WORDS, dice.mostly(1, 0))
    if PRESERVE in schema:
        return {key: dice.one('a', 1, ['a'], {'a': 'b'}, {'b': 1}) for key in keys}
    return {key: draw_value(dice, schema['additionalProperties']) for key in keys}


def revised(dice: Dice, schema: Obj) -> Obj:
    """A field's schema as a new release of the operator could change it."""
    kind = schema.get('type')
    if kind == 'object':
        return schema | {MAP_TYPE: 'granular' if schema.get(MAP_TYPE) == 'atomic' else 'atomic'}
    if kind == 'array':
        if LIST_TYPE in schema:
            return array(schema['items'])
        if schema['items']['type'] == 'string':
            return schema | {LIST_TYPE: 'set'}
        return schema | {LIST_TYPE: 'map', KEYS: ['name']}
    if kind == 'integer':
        return dice.one(INT | {'maximum': 2}, INT | {'default': 2}, ruled(INT, 'self != 1'), STR)
    if kind == 'string':
        return dice.one(STR | {'enum': WORDS[:2]}, STR | {'default': 'b'}, fields(mode=STR))
    return STR
