"""Whether one level of a schema is structural: every field's shape stands outside of `anyOf` and the like.

Source: apiextensions-apiserver pkg/apiserver/schema/{validation,complete}.go.
"""

from collections.abc import Iterator

from kapi.crd.rules import RULES_WORD
from kapi.registry.broken import forbidden, invalid, required
from kapi.registry.strategy import Invalid
from kapi.schemas.props import (
    EMBEDDED_RESOURCE,
    INT_OR_STRING,
    LIST_KEYS,
    LIST_TYPE,
    MAP_TYPE,
    PRESERVE_UNKNOWN,
    SchemaProps,
)
from kcore.meta import patterns

ROOT = 'at the root'
FIELD = 'for specified object fields'
ITEM = 'for specified array items'
_NOT_IN_JUNCTORS = {
    **dict.fromkeys(('type', 'title', 'description', LIST_KEYS, RULES_WORD), 'empty'),
    **dict.fromkeys(('nullable', PRESERVE_UNKNOWN, EMBEDDED_RESOURCE, INT_OR_STRING), 'false'),
    **dict.fromkeys(('default', LIST_TYPE, MAP_TYPE), 'undefined'),
}
_INT_OR_STRING = [{'type': 'integer'}, {'type': 'string'}]
_FREE_IN_METADATA = frozenset({'type', 'properties', 'default', 'example', 'externalDocs'})


def alternatives(props: SchemaProps, at: str) -> Iterator[tuple[SchemaProps, str]]:
    """The schemas of allOf, anyOf, oneOf and not, with their paths."""
    for word in ('allOf', 'anyOf', 'oneOf'):
        for i, part in enumerate(props.get(word) or ()):
            yield part, f'{at}.{word}[{i}]'
    if 'not' in props:
        yield props['not'], f'{at}.not'


def must_have_type(props: SchemaProps, at: str, wanted: str, when: str) -> Iterator[Invalid]:
    if props.get('type') != wanted:
        why = f'must be {wanted} if {when}'
        yield invalid(f'{at}.type', props['type'], why) if props.get('type') else required(f'{at}.type', why)


def check_structure(props: SchemaProps, at: str, level: str) -> Iterator[Invalid]:
    kind = props.get('type')
    if kind == 'array' and not isinstance(props.get('items'), dict):
        yield required(f'{at}.items', 'must be specified')
    for word in (PRESERVE_UNKNOWN, EMBEDDED_RESOURCE) if props.get(INT_OR_STRING) else ():
        if props.get(word):
            yield invalid(f'{at}.{word}', True, f'must be false if {INT_OR_STRING} is true')
    if props.get(EMBEDDED_RESOURCE):
        yield from _embedded(props, at)
    elif not (kind or props.get(INT_OR_STRING) or props.get(PRESERVE_UNKNOWN)):
        yield required(f'{at}.type', f'must not be empty {level}')
    if level == ROOT or props.get(EMBEDDED_RESOURCE):
        yield from _resource(props.get('properties') or {}, at)
    if level == ROOT:
        yield from _root(props, at)
    skipped = {f'{at}.anyOf'} if props.get('anyOf') == _INT_OR_STRING else set()
    if (props.get('allOf') or [{}])[0].get('anyOf') == _INT_OR_STRING:
        skipped.add(f'{at}.allOf[0].anyOf')
    yield from _value_rules(props, at, skipped)


def _embedded(props: SchemaProps, at: str) -> Iterator[Invalid]:
    yield from must_have_type(props, at, 'object', f'{EMBEDDED_RESOURCE} is true')
    if 'additionalProperties' in props:
        yield forbidden(f'{at}.additionalProperties', f'must not be used if {EMBEDDED_RESOURCE} is set')
    if not props.get(PRESERVE_UNKNOWN) and not props.get('properties'):
        yield required(
            f'{at}.properties', f'must not be empty if {EMBEDDED_RESOURCE} is true without {PRESERVE_UNKNOWN}'
        )


def _resource(fields: SchemaProps, at: str) -> Iterator[Invalid]:
    for key, wanted in (('apiVersion', 'string'), ('kind', 'string'), ('metadata', 'object')):
        if key in fields and fields[key].get('type') != wanted:
            yield invalid(f'{at}.properties[{key}].type', fields[key].get('type', ''), f'must be {wanted}')


def _root(props: SchemaProps, at: str) -> Iterator[Invalid]:
    if 'additionalProperties' in props:
        yield forbidden(f'{at}.additionalProperties', 'must not be used at the root')
    if props.get('type') and props['type'] != 'object':
        yield invalid(f'{at}.type', props['type'], 'must be object at the root')
    metadata = (props.get('properties') or {}).get('metadata') or {}
    if metadata.keys() - _FREE_IN_METADATA or (metadata.get('properties') or {}).keys() - {'name', 'generateName'}:
        why = 'must not specify anything other than name and generateName, but metadata is implicitly specified'
        yield forbidden(f'{at}.properties[metadata]', why)
    for part, where in alternatives(props, at):
        yield from _declared(part, where, props, at)


def _declared(part: SchemaProps, at: str, props: SchemaProps | None, declared_at: str) -> Iterator[Invalid]:
    """Errors for fields that an alternative names but the structure lacks. Upstream checks only the root's."""
    if props is None:
        yield required(declared_at, f'because it is defined in {at}')
        return
    for inner, where in alternatives(part, at):
        yield from _declared(inner, where, props, declared_at)
    if isinstance(part.get('items'), dict):
        items = props['items'] if isinstance(props.get('items'), dict) else None
        yield from _declared(part['items'], f'{at}.items', items, f'{declared_at}.items')
    for key, below in (part.get('properties') or {}).items():
        step = f'.properties[{key}]'
        yield from _declared(below, at + step, (props.get('properties') or {}).get(key), declared_at + step)


def _value_rules(props: SchemaProps, at: str, skipped: set[str]) -> Iterator[Invalid]:
    for part, where in alternatives(props, at):
        if where.rpartition('[')[0] not in skipped:
            yield from _alternative(part, where, skipped)
    if props.get('pattern'):
        try:
            patterns.check(props['pattern'])
        except patterns.BadPattern as e:
            yield invalid(f'{at}.pattern', props['pattern'], f"must be a valid regular expression, but isn't: {e}")


def _alternative(part: SchemaProps, at: str, skipped: set[str]) -> Iterator[Invalid]:
    yield from _value_rules(part, at, skipped)
    if isinstance(part.get('items'), dict):
        yield from _alternative(part['items'], f'{at}.items', skipped)
    for key, below in (part.get('properties') or {}).items():
        yield from _alternative(below, f'{at}.properties[{key}]', skipped)
        if key == 'metadata':
            yield forbidden(f'{at}.properties[metadata]', 'must not be specified in a nested context')
    if part.get('additionalProperties', False) is not False:
        yield forbidden(f'{at}.additionalProperties', 'must be undefined to be structural')
    for word, state in _NOT_IN_JUNCTORS.items():
        if word in part:
            yield forbidden(f'{at}.{word}', f'must be {state} to be structural')
