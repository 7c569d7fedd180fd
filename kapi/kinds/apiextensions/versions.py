"""The checks of a definition's versions. Source: apiextensions-apiserver pkg/apis/apiextensions/validation.

Upstream's internal form stores a field once if all versions agree on it, so its errors name a path below `spec`.
"""

import re
from collections.abc import Iterator
from functools import cache
from typing import Any

from kapi.crd.checks import check_schema
from kapi.crd.expressions import expressions_of
from kapi.crd.formats import schema_warnings
from kapi.crd.paths import BadPath, resolve_field_path
from kapi.kinds.field import Field
from kapi.registry.broken import too_many
from kapi.registry.strategy import Invalid
from kapi.schemas.props import SchemaProps
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta import names
from kcore.meta.objects import Obj, get_path

SELECTABLE_FIELDS_MAX = 8
DEPRECATION_BYTES_MAX = 256
_COLUMN_TYPES = ('boolean', 'date', 'integer', 'number', 'string')
_COLUMN_FORMATS = ('byte', 'date', 'date-time', 'double', 'float', 'int32', 'int64', 'password')
_NO_PATH = 'must be a simple json path starting with .'
_RULE_NUMBER = re.compile(r'(?<=x-kubernetes-validations)\[\d+\]')


def joined_label(text: str) -> names.Complaints:
    """Check a DNS-1035 label. A definition reports all complaints about a name as one."""
    found = names.dns_1035_label(text)
    return (','.join(found),) if found else ()


def check_versions(spec: Field) -> None:
    """Validate a definition's versions, apart from their schemas."""
    versions = spec['versions']
    listed = versions.holding([version.get('name') for version in versions])
    if len(set(listed.value)) < len(listed):
        listed.invalid('must contain unique version names')
    if sum(bool(version.get('storage')) for version in versions) != 1:
        listed.invalid('must have exactly one version marked as storage version')
    if listed:
        spec['version'].holding(listed.value[0]).optional(joined_label)
    for version in versions:
        version['name'].matches(joined_label)
        _deprecation(version)
        if _schema(version.value) is None:
            why = '' if spec.gates.is_enabled(ungated.SHORTER_ERRORS) else 'schemas are required'
            version['schema']['openAPIV3Schema'].required(why)
    for columns, _ in _hoisted(spec, 'additionalPrinterColumns'):
        for column in columns:
            _column(column)
    for subresources, _ in _hoisted(spec, 'subresources'):
        for scale in subresources.present('scale'):
            _scale(scale)
    # A stored definition may have them apart, and it must stay changeable.
    is_apart = _are_apart(versions.value or []) and not _are_apart(versions.old or [])
    for selectable, owner in _hoisted(spec, 'selectableFields'):
        if is_apart and selectable:
            _refuse_apart(selectable, is_hoisted=selectable.parent is spec)
        else:
            _selectable(selectable, _schema(owner) or {})


def _are_apart(versions: list[Obj]) -> bool:
    """Whether the versions agree on only one of their selectable fields and their schema.

    Upstream then looks for the fields' schema in the wrong place of its internal form, and finds none.
    """
    selectable = [version.get('selectableFields') or [] for version in versions]
    return any(selectable) and _all_equal(selectable) != _all_equal([*map(_schema, versions)])


def _all_equal(values: list[Any]) -> bool:
    return all(value == values[0] for value in values[1:])


def _refuse_apart(selectable: Field, *, is_hoisted: bool) -> None:
    is_short = selectable.gates.is_enabled(ungated.SHORTER_ERRORS)
    schema = '`version.schema.openAPIV3Schema`' if is_short else 'version.schema.openAPIV3Schema'
    why = 'may only be set when ' + ('validations.schema is included' if is_hoisted else f'{schema} is not included')
    selectable.holding('').invalid(why if is_short else f'selectableFields {why}')


def _schema(version: Obj) -> SchemaProps | None:
    found: SchemaProps | None = get_path(version, 'schema.openAPIV3Schema')
    return found


def _hoisted(spec: Field, key: str) -> list[tuple[Field, Obj]]:
    """The field `key` of each version, with that version. If all agree, it appears once, at a path below `spec`."""
    found = [(version[key], version.value) for version in spec['versions']]
    if found and all(field.value == found[0][0].value for field, _ in found):
        return [(spec[key].holding(found[0][0].value), found[0][1])]
    return found


def _deprecation(version: Field) -> None:
    for warning in version.present('deprecationWarning'):
        if not version['deprecated']:
            warning.invalid('can only be set for deprecated versions')
        elif not warning:
            warning.invalid('must not be an empty string')
        elif len(warning.text.encode()) > DEPRECATION_BYTES_MAX:
            warning.invalid(f'must be <= {DEPRECATION_BYTES_MAX} characters long')
        elif not warning.text.isprintable():
            warning.invalid('must only contain printable UTF-8 characters')


def _column(column: Field) -> None:
    column['name'].require()
    column['type'].require(f'must be one of {",".join(_COLUMN_TYPES)}')
    for field, known in ((column['type'], _COLUMN_TYPES), (column['format'], _COLUMN_FORMATS)):
        if field and field.value not in known:
            field.invalid(f'must be one of {",".join(known)}')
    path = column['JSONPath'].holding(column.get('jsonPath'))
    if path.require() and not path.text.startswith('.'):
        path.invalid(_NO_PATH)


def _scale(scale: Field) -> None:
    for key, parents, shown in (
        ('specReplicasPath', ('.spec.',), '.spec'),
        ('statusReplicasPath', ('.status.',), '.status'),
        ('labelSelectorPath', ('.spec.', '.status.'), 'either .spec or .status'),
    ):
        path = scale[key]
        if (path if key == 'labelSelectorPath' else path.require()) and not path.text.startswith(parents):
            path.invalid(f'should be a json path under {shown}' if path.text.startswith('.') else _NO_PATH)


def _selectable(fields: Field, props: SchemaProps) -> None:
    seen: set[str] = set()
    for path in (field['jsonPath'] for field in fields if field['jsonPath'].require()):
        try:
            found, target = resolve_field_path(path.text, props, brackets=False)
        except BadPath as e:
            path.invalid(f'is an invalid path: {e}')
            continue
        if found.partition('.')[0] == 'metadata':
            path.invalid('must not point to fields in metadata')
        if target.get('type') not in ('string', 'boolean', 'integer'):
            path.invalid(
                'must point to a field of type string, boolean or integer. '
                'Enum string fields and strings with formats are allowed.'
            )
        if found in seen:
            path.duplicate()
        seen.add(found)
    if len(seen) > SELECTABLE_FIELDS_MAX:
        fields.report(too_many(fields.path, len(seen), SELECTABLE_FIELDS_MAX))


def schema_errors(versions: list[Obj], before: list[Obj], gates: Gates) -> Iterator[Invalid]:
    """The errors in the versions' schemas.

    An error that a schema of the stored versions (`before`) has too is tolerated, even if its rule has moved.
    """
    known = _schemas(before)
    stored = {text for _, props, _ in known for text in expressions_of(props)}

    def errors(at: str, props: SchemaProps, has_status: bool) -> dict[Invalid, tuple[str, str]]:
        found = check_schema(props, at, has_status=has_status, stored=stored, gates=gates)
        return {e: (_RULE_NUMBER.sub('', e.field.removeprefix(at)), e.message.replace(at, '')) for e in found}

    spared = cache(lambda: {gist for schema in known for gist in errors(*schema).values()})
    for at, props, has_status in _schemas(versions):
        if not any(props == old and has_status <= had_status for _, old, had_status in known):
            yield from (error for error, gist in errors(at, props, has_status).items() if gist not in spared())


def new_warnings(versions: list[Obj], before: list[Obj], gates: Gates) -> list[str]:
    """The warnings about the versions' schemas that the stored versions did not get."""
    new, old = ([props for _, props, _ in _schemas(listed)] for listed in (versions, before))
    found = schema_warnings(new, gates) if new != old else []
    given = set(schema_warnings(old, gates)) if found else ()
    return [text for text in found if text not in given]


def _schemas(versions: list[Obj]) -> list[tuple[str, SchemaProps, bool]]:
    """Each version's schema as (path, schema, whether the version has a status subresource)."""
    found = [
        (f'spec.versions[{i}].schema.openAPIV3Schema', props, get_path(version, 'subresources.status') is not None)
        for i, version in enumerate(versions)
        if (props := _schema(version)) is not None
    ]
    if found and len(found) == len(versions) and all(props == found[0][1] for _, props, _ in found):
        return [('spec.validation.openAPIV3Schema', found[0][1], any(has_status for *_, has_status in found))]
    return found
