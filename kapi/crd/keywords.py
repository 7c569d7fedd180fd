"""Which keywords one level of a schema may have, and how they must agree.

Source: apiextensions-apiserver pkg/apis/apiextensions/validation/validation.go.
"""

from collections.abc import Iterator

from kapi.crd.expressions import check_rule_fields
from kapi.crd.rules import RULES_WORD
from kapi.crd.structure import must_have_type
from kapi.registry.broken import forbidden, invalid, not_supported, required
from kapi.registry.strategy import Invalid
from kapi.schemas.props import LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE_UNKNOWN, SchemaProps
from kcore.features.gates import Gates

TYPES = ('array', 'boolean', 'integer', 'number', 'object', 'string')
UNSUPPORTED = ('$ref', 'id', 'definitions', 'dependencies', 'patternProperties', 'additionalItems')
_FINE_IF_EMPTY = ('definitions', 'patternProperties')
_BESIDE_STATUS = {
    **{
        word[0].lower() + word[1:]: word
        for word in (
            'Description',
            'Type',
            'Format',
            'Title',
            'Maximum',
            'ExclusiveMaximum',
            'Minimum',
            'ExclusiveMinimum',
            'MaxLength',
            'MinLength',
            'Pattern',
            'MaxItems',
            'MinItems',
            'UniqueItems',
            'MultipleOf',
            'Required',
            'Items',
            'Properties',
            'ExternalDocs',
            'Example',
        )
    },
    PRESERVE_UNKNOWN: 'XPreserveUnknownFields',
    RULES_WORD: 'XValidations',
}
"""The keywords that a root schema may have if the status is a subresource, with the names that the error uses."""


def check_root(props: SchemaProps, at: str, *, has_status: bool) -> Iterator[Invalid]:
    when = 'at the root of the schema if the status subresource is enabled'
    if has_status and props.get('type', 'object') != 'object':
        yield invalid(f'{at}.type', props['type'], f'only "object" is allowed as the type {when}')
    elif has_status:
        others = sorted(props.keys() - _BESIDE_STATUS.keys())
        if others:
            yield invalid(at, others, f'only [{" ".join(_BESIDE_STATUS.values())}] fields are allowed {when}')
    if props.get('nullable'):
        yield forbidden(f'{at}.nullable', 'nullable cannot be true at the root')


def check_keywords(props: SchemaProps, at: str, gates: Gates) -> Iterator[Invalid]:
    kind = props.get('type')
    if kind and kind not in TYPES:
        yield not_supported(f'{at}.type', kind, TYPES)
    if kind == 'null':
        yield forbidden(f'{at}.type', 'type cannot be set to null, use nullable as an alternative')
    for word in UNSUPPORTED:
        if props.get(word) if word in _FINE_IF_EMPTY else word in props:
            yield forbidden(f'{at}.{word}', f'{word} is not supported')
    if props.get('items') and isinstance(props['items'], list):
        yield forbidden(f'{at}.items', 'items must be a schema object and not an array')
    if props.get('uniqueItems'):
        why = 'uniqueItems cannot be set to true since the runtime complexity becomes quadratic'
        yield forbidden(f'{at}.uniqueItems', why)
    if props.get('properties') and props.get('additionalProperties', True) is not True:
        yield forbidden(f'{at}.additionalProperties', 'additionalProperties and properties are mutual exclusive')
    if props.get(PRESERVE_UNKNOWN) is False:
        yield invalid(f'{at}.{PRESERVE_UNKNOWN}', False, 'must be true or undefined')
    if MAP_TYPE in props:
        yield from must_have_type(props, at, 'object', f'{MAP_TYPE} is specified')
        if props[MAP_TYPE] not in {'atomic', 'granular'}:
            yield not_supported(f'{at}.{MAP_TYPE}', props[MAP_TYPE], ('atomic', 'granular'))
    if LIST_TYPE in props or LIST_KEYS in props:
        yield from _list(props, at)
    yield from check_rule_fields(props, at, gates)


def _list(props: SchemaProps, at: str) -> Iterator[Invalid]:
    listing = props.get(LIST_TYPE)
    items = props.get('items')
    if props.get(LIST_KEYS) and listing != 'map':
        where = f'{at}.{LIST_TYPE}'
        why = f'must be map if {LIST_KEYS} is non-empty'
        yield required(where, why) if listing is None else invalid(where, listing, why)
    if listing is None:
        return
    yield from must_have_type(props, at, 'array', f'{LIST_TYPE} is specified')
    if listing not in {'atomic', 'set', 'map'}:
        yield not_supported(f'{at}.{LIST_TYPE}', listing, ('atomic', 'set', 'map'))
    if listing == 'map':
        yield from _map_list(props.get(LIST_KEYS) or [], items, at)
    if listing in {'set', 'map'} and isinstance(items, dict) and items.get('nullable'):
        yield forbidden(f'{at}.items.nullable', f'cannot be nullable when {LIST_TYPE} is {listing}')
    if listing == 'set' and props.get('type') == 'array' and isinstance(items, dict):
        for kind, word, default in (('array', LIST_TYPE, 'atomic'), ('object', MAP_TYPE, 'granular')):
            if items.get('type') == kind and items.get(word, default) != 'atomic':
                why = f'must be atomic as item of a list with {LIST_TYPE}=set'
                yield invalid(f'{at}.items.{word}', items.get(LIST_TYPE, 'null'), why)


def _map_list(keys: list[str], items: SchemaProps | list[SchemaProps] | None, at: str) -> Iterator[Invalid]:
    if not keys:
        yield required(f'{at}.{LIST_KEYS}', f'must not be empty if {LIST_TYPE} is map')
    if items is None:
        yield required(f'{at}.items', f'must have a schema if {LIST_TYPE} is map')
    elif isinstance(items, list):
        yield invalid(f'{at}.items', items, f'must only have a single schema if {LIST_TYPE} is map')
    else:
        if items.get('type') != 'object':
            why = f"must be object if parent array's {LIST_TYPE} is map"
            yield invalid(f'{at}.items.type', items.get('type', ''), why)
        yield from _keys(keys, items, at)


def _keys(keys: list[str], items: SchemaProps, at: str) -> Iterator[Invalid]:
    fields = items.get('properties') or {}
    needed = set(items.get('required') or ())
    is_object = items.get('type') == 'object'
    if is_object and not fields.keys() >= set(keys):
        yield invalid(f'{at}.{LIST_KEYS}', keys, 'entries must all be names of item properties')
    if is_object and len(set(keys)) < len(keys):
        yield invalid(f'{at}.{LIST_KEYS}', keys, 'must not contain duplicate entries')
    for key in filter(fields.__contains__, keys):
        where = f'{at}.items.properties[{key}]'
        since = f'this property is in {LIST_KEYS}, so it'
        if is_object and fields[key].get('type') in {'array', 'object'}:
            yield invalid(f'{where}.type', 'object', f"must be a scalar type if parent array's {LIST_TYPE} is map")
        if 'default' not in fields[key] and key not in needed:
            yield required(f'{where}.default', f'{since} must have a default or be a required property')
        if fields[key].get('nullable'):
            yield forbidden(f'{where}.nullable', f'{since} cannot be nullable')
