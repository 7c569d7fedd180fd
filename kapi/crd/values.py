"""Validates a custom resource against its schema.

A compiled validator accepts quickly, and a slow walk words the errors.

On an update, what did not change is not held against the writer (validation ratcheting), so that a schema may become
stricter. Sources: kube-openapi pkg/validation/{validate,errors} for the texts, apiextensions-apiserver
pkg/apiserver/validation/{validation,ratcheting}.go, pkg/apiserver/schema/listtype.
"""

import math
from collections import Counter
from collections.abc import Callable, Iterator
from functools import cached_property, partial
from typing import Any

import orjson

from kapi.crd.formats import number_format, number_range, text_check
from kapi.errors import first_causes
from kapi.registry.broken import duplicate, format_value, required, too_long, too_many
from kapi.registry.strategy import Cause, Invalid
from kapi.schemas.props import INT_OR_STRING, LIST_KEYS, LIST_TYPE, SchemaProps, child_schema, child_schemas
from kapi.schemas.pruning import WholeFloat
from kapi.schemas.sizes import in_path, values_in
from kcore.cel.library.conversions import to_string
from kcore.effort import spend
from kcore.features import ungated
from kcore.features.gates import DEFAULT, Gates
from kcore.meta import patterns
from kcore.meta.equality import equal

MISSING: Any = object()
"""Marks that there is no old value, or that none can be matched with the new element."""
NO_FIELD = '<nil>'
"""The field of an error about the whole object."""
_VISIT_EFFORT = 24
_FEW_CHECKS = 16
_QUICK_CHECKS_MAX = 1_000_000
"""The compiled validator holds the GIL. `Judge` decides alone on an object that may need more checks than this."""
_INT64 = range(-(2**63), 2**63)
_EXACT_MAX = 2**53 - 1
_TYPE_NAMES = {type(None): 'null', bool: 'boolean', str: 'string', int: 'integer', float: 'number', list: 'array'}
_BOUNDS = {'multipleOf': 'MultipleOf', 'minimum': 'Minimum boundary', 'maximum': 'Maximum boundary'}
_KEPT_WORDS = (
    'required', 'minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum', 'minLength', 'maxLength', 'minItems',
    'maxItems', 'minProperties', 'maxProperties',
)  # fmt: skip


class Values:
    """Validates values against one version's schema."""

    def __init__(self, props: SchemaProps, gates: Gates = DEFAULT) -> None:
        self.props = props
        self._gates = gates

    @cached_property
    def _unique(self) -> SchemaProps | None:
        return _towards_unique_lists(self.props)

    @cached_property
    def _accepts(self) -> Callable[[Any], bool]:
        """A quick test for valid values. `Judge` decides on those that fail it."""
        import jsonschema_rs  # noqa: PLC0415 — compiled on first use

        formats: dict[str, Callable[[str], bool]] = {}
        schema = json_schema(self.props, formats, self._gates)
        try:
            return jsonschema_rs.Draft4Validator(schema, formats=formats, validate_formats=True).is_valid
        except ValueError:  # Kubernetes allows more than draft 4, such as an enum that repeats a value
            return lambda _: False

    @cached_property
    def _checks(self) -> int:
        return _checks_of_value(self.props)

    def _is_quick(self, obj: Any) -> bool:
        return self._checks <= _FEW_CHECKS or self._checks * values_in(orjson.dumps(obj)) <= _QUICK_CHECKS_MAX

    def validate(self, new: Any, old: Any = MISSING, *, only: str = '') -> list[Invalid]:
        """Every broken rule of `new`, or of its field `only`; `old` is the stored object on an update."""
        try:
            if self._is_quick(new) and self._accepts(new):
                return []
        except ValueError:  # the quick test does not take all values, such as a WholeFloat
            pass
        judge = Judge(only, self._gates)
        if not only:
            return judge.errors(self.props, new, old)
        return (
            judge.errors(child_schema(self.props, only) or {}, new[only], old.get(only, MISSING)) if only in new else []
        )

    def repetitions(self, new: Any, old: Any = MISSING) -> list[Invalid]:
        """Errors for duplicates in a set or a keyed list. If the stored object has a duplicate, all are tolerated."""
        if self._unique is None or not _repeats(self._unique, new):
            return []
        return [] if _repeats(self._unique, old) else first_causes(_repeated(self.props, new))


def _checks_of_value(props: SchemaProps) -> int:
    """The most checks that a schema makes of one value: its alternatives, and the entries of their lists."""
    parts = [part for word in ('allOf', 'anyOf', 'oneOf') for part in props.get(word) or ()]
    if 'not' in props:
        parts.append(props['not'])
    own = 1 + len(props.get('enum') or ()) + len(props.get('required') or ())
    return max([own, *map(_checks_of_value, child_schemas(props))]) + sum(map(_checks_of_value, parts))


def _towards_unique_lists(props: SchemaProps) -> SchemaProps | None:
    """The part of a schema that leads to its sets and keyed lists; None if it has none."""
    kept = {word: props[word] for word in (LIST_TYPE, LIST_KEYS) if word in props and _is_unique(props)}
    for word in ('additionalProperties', 'items'):
        if isinstance(props.get(word), dict):
            below = _towards_unique_lists(props[word])
            if below:
                kept[word] = below
    fields = (props.get('properties') or {}).items()
    named = {key: below for key, p in fields if isinstance(p, dict) and (below := _towards_unique_lists(p))}
    return kept | {'properties': named} if kept or named else None


def _is_unique(props: SchemaProps) -> bool:
    return props.get(LIST_TYPE) in {'map', 'set'}


def _repeats(towards: SchemaProps, value: Any) -> bool:
    """Quickly test whether a set or keyed list has duplicates. The full walk of `_repeated` takes 5 % of a create."""
    if isinstance(value, dict):
        named = towards['properties']
        others = towards.get('additionalProperties')
        for key in value if others else named.keys() & value:
            below = named.get(key, others)
            if below and _repeats(below, value[key]):
                return True
    elif isinstance(value, list):
        if towards.get(LIST_TYPE) == 'map' and not all(isinstance(item, dict | None) for item in value):
            return True
        if LIST_TYPE in towards and len(value) > 1 and len({_key(towards, item) for item in value}) < len(value):
            return True
        return 'items' in towards and any(_repeats(towards['items'], item) for item in value)
    return False


def json_schema(props: SchemaProps, formats: dict[str, Callable[[str], bool]], gates: Gates) -> dict[str, Any]:
    """A draft 4 schema that accepts nothing which `Judge` refuses. Patterns and formats become checks in `formats`."""
    built: dict[str, Any] = {word: props[word] for word in _KEPT_WORDS if word in props}
    also: list[dict[str, Any]] = [json_schema(part, formats, gates) for part in props.get('allOf') or ()]
    checks = {f'format {props.get("format")}': text_check(props, gates)}
    pattern = props.get('pattern')
    if pattern:
        checks[f'pattern {pattern}'] = partial(_matches, pattern)
    formats |= {name: check for name, check in checks.items() if check}
    also += ({'format': name} for name, check in checks.items() if check)
    types = _types(props)
    if types:
        built['type'] = [*types, 'null'] if props.get('nullable') else types
    if 'integer' in types:
        also.append({'minimum': -_EXACT_MAX, 'maximum': _EXACT_MAX})
    limits = number_range(props, gates)
    if limits:
        also.append({'not': {}} if any(_misfits(props, limits)) else {'minimum': limits[0], 'maximum': limits[1]})
    if props.get('enum'):
        built['enum'] = [value for value in props['enum'] if value is not None] or [{}]
    if _is_odd(props):
        also.append({'not': {}})
    if 'properties' in props:
        built['properties'] = {k: json_schema(v, formats, gates) for k, v in props['properties'].items()}
    for word in ('additionalProperties', 'items'):
        if isinstance(props.get(word), dict):
            built[word] = json_schema(props[word], formats, gates)
    if props.get('anyOf'):
        built['anyOf'] = [json_schema(part, formats, gates) for part in props['anyOf']]
    if props.get('oneOf'):
        built['oneOf'] = [json_schema(part, formats, gates) for part in props['oneOf']]
    if 'not' in props:
        built['not'] = json_schema(props['not'], formats, gates)
    return built | {'allOf': also} if also else built


def _is_odd(props: SchemaProps) -> bool:
    """Whether the fast JSON Schema validator might disagree with `Judge` here, so that only `Judge` may decide."""
    limits = [props[word] for word in ('minimum', 'maximum') if word in props]
    negated = [props['not']] if 'not' in props else []
    return (
        'multipleOf' in props
        or props.get('additionalProperties') is False
        or any(limit % 1 for limit in limits)
        or any(_has_odd(part) for part in (*(props.get('oneOf') or ()), *negated))
    )


def _misfits(props: SchemaProps, limits: tuple[float, float], value: float = 0) -> Iterator[str]:
    """Yield upstream's label for the value and for each bound, if the schema's type cannot hold that number."""
    for name, number in (('Checked', value), *((name, props.get(word, 0)) for word, name in _BOUNDS.items())):
        if not limits[0] <= number <= limits[1] or (props['type'] == 'integer' and number % 1):
            yield name


def _has_odd(props: SchemaProps) -> bool:
    inner = (*child_schemas(props), *(props.get('allOf') or ()), *(props.get('anyOf') or ()))
    return _is_odd(props) or any(map(_has_odd, inner))


def _matches(pattern: str, text: str) -> bool:
    try:
        return patterns.matches(pattern, text)
    except patterns.BadPattern:  # stored by a Kubeling version with another regex engine
        return True


def _types(props: SchemaProps) -> list[str]:
    if props.get(INT_OR_STRING):
        return ['integer', 'string']
    return [props['type']] if props.get('type') else []


def _like(value: float, bound: float) -> float:
    """A bound in the type of the value. An integer has 64 bits."""
    return float(bound) if isinstance(value, float) else max(_INT64[0], min(int(bound), _INT64[-1]))


def _is_whole(number: float) -> bool:
    return abs(number) <= _EXACT_MAX and math.isclose(number, round(number), rel_tol=1e-9)


def printed(value: Any) -> str:
    """A value as Go prints it in an error."""
    return to_string(value) if isinstance(value, float) else format_value(value)


def printed_null(gates: Gates) -> str:
    return 'null' if gates.is_enabled(ungated.NULL_WITHOUT_QUOTES) else '"null"'


class Judge:
    """Walks a value and reports how it violates its schema.

    `base` is the field at which the walk starts. Errors name it, but their texts leave it out.
    """

    def __init__(self, base: str = '', gates: Gates = DEFAULT) -> None:
        self._gates = gates
        self._base = base
        self._visits = 0

    def errors(self, props: SchemaProps, value: Any, old: Any = MISSING, at: str = '') -> list[Invalid]:
        self._visits += 1
        spend(_VISIT_EFFORT + 4 * len(props.get('enum') or ()) + len(props.get('required') or ()) + len(at) // 256)
        if type(value) is WholeFloat:
            value = int(value)
        elif type(value) is int and value not in _INT64:
            value = float(value)
        found = list(self._type(props, value, at))
        if value is not None:
            found += self._junctors(props, value, old, at)
        match value:
            case bool():
                pass
            case str():
                found += self._text(props, value, at)
            case int() | float():
                found += self._number(props, value, at)
            case list():
                found += first_causes(self._list(props, value, old, at))
        if props.get('enum') and not any(_is_choice(value, choice) for choice in props['enum']):
            choices = ', '.join(format_value(e if isinstance(e, str) else format_value(e)) for e in props['enum'])
            given = printed_null(self._gates) if value is None else printed(value)
            why = f'Unsupported value: {given}: supported values: {choices}'
            found.append(Invalid(self._field(at), why, 'FieldValueNotSupported'))
        if isinstance(value, dict):
            found += first_causes(self._object(props, value, old, at))
        if not found:
            return []
        spend(sum(len(error.field) + len(error.message) for error in found) // 8)
        return [] if unchanged(props, value, old) else list(dict.fromkeys(found))

    def _field(self, at: str) -> str:
        return '.'.join(filter(None, (self._base, at.removeprefix('.')))) or NO_FIELD

    def _wrong(self, at: str, value: Any, detail: str, cause: Cause = 'FieldValueInvalid') -> Invalid:
        return Invalid(self._field(at), f'Invalid value: {printed(value)}: {at} in body {detail}', cause)

    def _mistyped(self, at: str, wanted: str, given: str) -> Invalid:
        return self._wrong(at, given, f'must be of type {wanted}: {format_value(given)}', 'FieldValueTypeInvalid')

    def _type(self, props: SchemaProps, value: Any, at: str) -> Iterator[Invalid]:
        """Check the value's type. As upstream, a list is also accepted for a string with a format."""
        wanted = _types(props)
        given = _TYPE_NAMES.get(type(value), 'object')
        if not wanted or given in wanted or (value is None and props.get('nullable')):
            return
        if (given == 'integer' and 'number' in wanted) or (
            given == 'number' and 'integer' in wanted and _is_whole(value)
        ):
            return
        if value is not None and (text_check(props, self._gates) or number_format(props, self._gates)):
            if given not in {'string', 'array'}:
                yield self._mistyped(at, props['format'], {'integer': 'int64', 'number': 'float64'}.get(given, ''))
                return
            if {'integer', 'number'}.isdisjoint(wanted):
                return
        yield self._mistyped(at, ','.join(wanted), given)

    def _text(self, props: SchemaProps, value: str, at: str) -> Iterator[Invalid]:
        if len(value) > props.get('maxLength', math.inf):
            yield too_long(self._field(at), props['maxLength'])
        elif len(value) < props.get('minLength', 0):
            yield self._wrong(at, value, f'should be at least {props["minLength"]} chars long')
        elif props.get('pattern') and not _matches(props['pattern'], value):
            yield self._wrong(at, value, f"should match '{props['pattern']}'")
        check = text_check(props, self._gates)
        if check and not check(value):
            yield self._mistyped(at, props['format'], value)

    def _number(self, props: SchemaProps, value: float, at: str) -> Iterator[Invalid]:
        """Check the bounds of a number. As upstream, they are truncated to integers for an integer."""
        limits = number_range(props, self._gates)
        if limits:
            word = number_format(props, self._gates)
            form = f'with format {word}' if word else '(default format)'
            for name in _misfits(props, limits, value):
                why = f'{name} value must be of type {props["type"]} {form} in {at}'
                yield Invalid(self._field(''), f'Invalid value: "": {why}')
        step, low, high = (_like(value, props[w]) if w in props else None for w in ('multipleOf', 'minimum', 'maximum'))
        if step is not None and step <= 0:
            why = f'factor MultipleOf declared for {at} must be positive: {printed(step)}'
            yield Invalid(self._field(at), f'Invalid value: {printed(step)}: {why}')
        elif step is not None and (value % step if isinstance(value, int) else not _is_whole(value / step)):
            yield self._wrong(at, value, f'should be a multiple of {printed(step)}')
        for limit, sign, word, side in (
            (low, 1, 'exclusiveMinimum', 'greater'),
            (high, -1, 'exclusiveMaximum', 'less'),
        ):
            if limit is not None and (sign * value < sign * limit or (value == limit and props.get(word))):
                equal_too = '' if props.get(word) else ' or equal to'
                yield self._wrong(at, value, f'should be {side} than{equal_too} {printed(limit)}')

    def _list(self, props: SchemaProps, value: list[Any], old: Any, at: str) -> Iterator[Invalid]:
        if isinstance(props.get('items'), dict):
            for i, (item, before) in enumerate(paired(props, value, old)):
                yield from self.errors(props['items'], item, before, f'{at}[{i}]')
        yield from self._count(props, len(value), 'Items', at)

    def _count(self, props: SchemaProps, count: int, what: str, at: str) -> Iterator[Invalid]:
        if count < props.get(f'min{what}', 0):
            yield self._wrong(at, count, f'should have at least {props[f"min{what}"]} {what.lower()}')
        if count > props.get(f'max{what}', count):
            yield too_many(self._field(at), count, props[f'max{what}'])

    def _object(self, props: SchemaProps, value: dict[str, Any], old: Any, at: str) -> Iterator[Invalid]:
        yield from self._count(props, len(value), 'Properties', at)
        for key, item in value.items():
            below = child_schema(props, key)
            if below is not None:
                before = old.get(key, MISSING) if isinstance(old, dict) else MISSING
                yield from self.errors(below, item, before, f'{at}.{in_path(key)}' if at else in_path(key))
            elif props.get('additionalProperties') is False:
                yield Invalid(
                    self._field(at), f'Invalid value: {format_value(key)}: {at}.{key} in body is a forbidden property'
                )
        yield from (required(self._field(f'{at}.{key}')) for key in props.get('required') or () if key not in value)

    def _junctors(self, props: SchemaProps, value: Any, old: Any, at: str) -> Iterator[Invalid]:
        """Check allOf, anyOf, oneOf and not.

        If no alternative fits, the errors of the one that reaches furthest into the value are shown.
        """

        def complaint(rule: str) -> Invalid:
            return Invalid(self._field(''), f'Invalid value: "": "{at}" {rule}')

        for word in ('anyOf', 'oneOf'):
            if not props.get(word):
                continue
            judges = [(Judge(self._base, self._gates), part) for part in props[word]]
            tried = [(judge, judge.errors(part, value, MISSING, at)) for judge, part in judges]
            fitting = sum(not found for _, found in tried)
            if word == 'oneOf' and fitting != 1:
                outcome = f'Found {fitting} valid alternatives' if fitting else 'Found none valid'
                yield complaint(f'must validate one and only one schema (oneOf). {outcome}')
            elif not fitting:
                yield complaint('must validate at least one schema (anyOf)')
            if not fitting:
                yield from max(tried, key=lambda attempt: attempt[0]._visits)[1]
        results = [self.errors(part, value, old, at) for part in props.get('allOf') or ()]
        if any(results):
            yield from (error for found in results for error in found)
            yield complaint(f'must validate all the schemas (allOf){". None validated" if all(results) else ""}')
        if 'not' in props and not Judge('', self._gates).errors(props['not'], value):
            yield complaint('must not validate the schema (not)')


def _is_choice(value: Any, choice: Any) -> bool:
    return choice is not None and equal(int(value) if type(value) is float and type(choice) is int else value, choice)


def unchanged(props: SchemaProps, new: Any, old: Any) -> bool:
    """Whether a value equals its old one, for validation ratcheting.

    As upstream, the order of a keyed list does not count, and a field without a schema has always changed.
    """
    if isinstance(new, dict) and isinstance(old, dict):
        if new.keys() != old.keys():
            return False
        for key, item in new.items():
            below = child_schema(props, key)
            if below is None or not unchanged(below, item, old[key]):
                return False
        return True
    if isinstance(new, list) and isinstance(old, list) and props.get(LIST_TYPE) == 'map':
        return len(new) == len(old) and all(unchanged(props['items'], *pair) for pair in paired(props, new, old))
    return old is not MISSING and equal(old, new)


def _key(props: SchemaProps, item: Any) -> str:
    """The identity of an element of a set or a keyed list."""
    if props[LIST_TYPE] == 'map':
        spend(len(props.get(LIST_KEYS) or ()))
        item = {key: item[key] for key in props.get(LIST_KEYS) or () if key in item} if isinstance(item, dict) else {}
    return orjson.dumps(item, option=orjson.OPT_SORT_KEYS).decode()  # orjson's bytes keep a larger buffer


def paired(props: SchemaProps, new: list[Any], old: Any) -> list[tuple[Any, Any]]:
    """Pair each element of a list with its old value. Only the elements of a keyed list have one."""
    if props.get(LIST_TYPE) != 'map' or not isinstance(old, list):
        return [(item, MISSING) for item in new]
    before = {_key(props, item): item for item in reversed(old)}
    return [(item, before.get(_key(props, item), MISSING)) for item in new]


def step(props: SchemaProps, at: str, key: str) -> str:
    """The path of a field, or of an entry of a map."""
    if key not in (props.get('properties') or ()):
        return f'{at}[{in_path(key)}]'
    return f'{at}.{in_path(key)}' if at else in_path(key)


def places(props: SchemaProps, value: Any, at: str = '') -> Iterator[tuple[SchemaProps, Any, str]]:
    """Yield `value` and each list and map nested in it for which there is a schema."""
    yield props, value, at
    if isinstance(value, dict):
        for key, item in value.items():
            if isinstance(item, dict | list):
                below = child_schema(props, key)
                if below is not None:
                    yield from places(below, item, step(props, at, key))
    elif isinstance(value, list) and isinstance(props.get('items'), dict):
        for i, item in enumerate(value):
            if isinstance(item, dict | list):
                yield from places(props['items'], item, f'{at}[{i}]')


def _repeated(root: SchemaProps, obj: Any) -> Iterator[Invalid]:
    for props, value, at in places(root, obj):
        if not isinstance(value, list) or not _is_unique(props):
            continue
        if props[LIST_TYPE] == 'map':
            odd = [i for i, v in enumerate(value) if not isinstance(v, dict | None)]
            if odd:
                why = 'must be an object for an array of list-type map'
                yield Invalid(f'{at}[{odd[0]}]', f'Invalid value: {printed(value[odd[0]])}: {why}')
                continue
        seen = Counter[str]()
        for i, key in enumerate(map(partial(_key, props), value)):
            seen[key] += 1
            if seen[key] == 2:
                yield duplicate(f'{at}[{i}]', orjson.loads(key))
