"""Which `format` words a release knows, and the warnings about a definition's schemas.

Source: apiextensions-apiserver pkg/apiserver/validation/formats.go, pkg/registry/customresourcedefinition/strategy.go.
"""

from collections.abc import Iterator

from kapi.schemas.props import LIST_TYPE, SchemaProps, child_schemas
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.formats import FORMATS, NAME_FORMATS, FormatCheck, mac_of_go_1_26

_NUMERIC = {'integer': ('int32', 'int64'), 'number': ('float', 'double')}
_FLOAT_MAX = (2 - 2**-24) * 2.0**127
"""The first number that is rounded to infinity in 32 bits."""
_LIMITS = {'int32': (-(2**31), 2**31 - 1), 'float': (-_FLOAT_MAX + 2**76, _FLOAT_MAX - 2**76)}


def text_check(props: SchemaProps, gates: Gates) -> FormatCheck | None:
    """The check of a string's format, whose hyphens do not count; None if the release ignores that format."""
    word = props.get('format', '').replace('-', '')
    if not word or (props.get('type', 'string') != 'string' and gates.is_enabled(ungated.NUMBERS_MUST_FIT_FORMAT)):
        return None
    if word == 'mac' and gates.is_enabled(ungated.MAC_WITHOUT_SEPARATORS):
        return mac_of_go_1_26
    return FORMATS.get(word) or (NAME_FORMATS.get(word) if gates.is_enabled(ungated.CRD_NAME_FORMATS) else None)


def number_format(props: SchemaProps, gates: Gates) -> str:
    """The format of a number; empty if the release ignores it."""
    word: str = props.get('format', '')
    return (
        word
        if word in _NUMERIC.get(props.get('type', ''), ()) and gates.is_enabled(ungated.NUMBERS_MUST_FIT_FORMAT)
        else ''
    )


def number_range(props: SchemaProps, gates: Gates) -> tuple[float, float] | None:
    """The lowest and the highest number that a type and its format can hold; None if nothing checks that."""
    if not gates.is_enabled(ungated.NUMBERS_MUST_FIT_FORMAT):
        return None
    whole = (-(2**63), 2**63 - 1) if props.get('type') == 'integer' else None
    return _LIMITS.get(number_format(props, gates), whole)


def schema_warnings(schemas: list[SchemaProps], gates: Gates) -> list[str]:
    if not gates.is_enabled(ungated.UNKNOWN_FORMAT_WARNING):
        return []
    everywhere = [found for props in schemas for found in _all(props)]
    found = [f'unrecognized format "{props["format"]}"' for props in everywhere if _is_unknown(props, gates)]
    if gates.is_enabled(ungated.OBJECT_SET_WARNING):
        sets = {
            p['items'].get('type') for p in everywhere if p.get(LIST_TYPE) == 'set' and type(p.get('items')) is dict
        }
        why = 'is not supported by server-side apply or CEL validation rules'
        found += (f'{LIST_TYPE}: set for items of type "{kind}" {why}' for kind in ('array', 'object') if kind in sets)
    return found


def _is_unknown(props: SchemaProps, gates: Gates) -> bool:
    is_judged = 'format' in props and (
        props.get('type') == 'string' or gates.is_enabled(ungated.NUMBERS_MUST_FIT_FORMAT)
    )
    return is_judged and not (text_check(props, gates) or number_format(props, gates))


def _all(props: SchemaProps) -> Iterator[SchemaProps]:
    """Yield each nested schema that has a format or a list type.

    It uses a stack, because nested generators are slow on large schemas.
    """
    todo = [props]
    while todo:
        found = todo.pop()
        if 'format' in found or LIST_TYPE in found:
            yield found
        below = [
            *child_schemas(found),
            *(part for word in ('allOf', 'anyOf', 'oneOf') for part in found.get(word) or ()),
        ]
        todo += reversed([*below, found['not']] if 'not' in found else below)
