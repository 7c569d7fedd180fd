"""The apiVersion, kind and metadata of objects inside a custom resource (`x-kubernetes-embedded-resource`).

Source: apiextensions-apiserver pkg/apiserver/schema/objectmeta/validation.go.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from kapi.crd.values import MISSING, places
from kapi.errors import first_causes
from kapi.registry.broken import errors_from_complaints, invalid, required
from kapi.registry.metadata import validate_embedded
from kapi.registry.strategy import Invalid
from kapi.schemas.builtin import builtin_definitions
from kapi.schemas.props import EMBEDDED_RESOURCE, TYPE_META, SchemaProps
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta import names
from kcore.meta.objects import Obj


def check_embedded(gates: Gates, props: SchemaProps, new: Any, old: Any, at: str = '') -> Iterator[Invalid]:
    """The errors of embedded resources.

    Those that the stored object has too are tolerated, so that it can still be updated.
    """
    found = first_causes(_errors(gates, props, new, at))
    if found and old is not MISSING:
        stored = set(_errors(gates, props, old, at))
        found = first_causes(error for error in _errors(gates, props, new, at) if error not in stored)
    return iter(found)


def _errors(gates: Gates, props: SchemaProps, obj: Any, at: str) -> Iterator[Invalid]:
    for below, value, where in places(props, obj, at):
        if where and below.get(EMBEDDED_RESOURCE) and isinstance(value, dict):
            yield from (replace(error, field=f'{where}.{error.field}') for error in _resource(gates, value))


def kind_complaints(kind: str) -> names.Complaints:
    found = names.dns_1035_label(kind.lower())
    return (f'may have mixed case, but should otherwise match: {",".join(found)}',) if found else ()


def _resource(gates: Gates, obj: Obj) -> Iterator[Invalid]:
    for key in TYPE_META[:2]:
        text = obj.get(key)
        if key not in obj:
            yield required(key, '' if gates.is_enabled(ungated.SHORTER_ERRORS) else 'must not be empty')
        elif not isinstance(text, str):
            yield invalid(key, text, 'must be a string')
        elif not text:
            yield invalid(key, text, 'must not be empty')
        elif key == 'kind':
            yield from errors_from_complaints(key, text, kind_complaints(text))
        elif text.count('/') > 1:
            yield invalid(key, text, f'unexpected GroupVersion string: {text}')
    if obj.get('metadata') is not None:
        why = builtin_definitions(gates).object_meta.inspect(obj['metadata']).type_error
        if why:
            yield invalid('metadata', obj['metadata'], why)
        else:
            yield from validate_embedded(obj['metadata'], gates)
