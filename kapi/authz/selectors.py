"""The field and label selectors of a request, as authorizers see them.

A selector only narrows a request. So a part that cannot be understood is left out, and the wider request is authorized.
Source: apiserver plugin/pkg/authorizer/webhook, resourceAttributesFrom.
"""

from typing import NamedTuple

from kcore.meta.selectors import SelectorError, parse_field_selector, parse_label_selector

_OPERATORS = {
    '=': 'In',
    '==': 'In',
    'in': 'In',
    '!=': 'NotIn',
    'notin': 'NotIn',
    'exists': 'Exists',
    '!': 'DoesNotExist',
}


class Requirement(NamedTuple):
    """One condition of a selector, in the form of a SubjectAccessReview."""

    key: str
    operator: str
    values: tuple[str, ...]


Selector = str | tuple[Requirement, ...]
"""The text from a URL, which is parsed only if an authorizer needs it, or the requirements from a review."""


def field_requirements(selector: Selector) -> tuple[Requirement, ...]:
    if not isinstance(selector, str):
        return selector
    try:
        parsed = parse_field_selector(selector).requirements
    except SelectorError:
        return ()
    return tuple(Requirement(r.field, _OPERATORS[r.op], (r.value,)) for r in sorted(parsed, key=str))


def label_requirements(selector: Selector) -> tuple[Requirement, ...]:
    if not isinstance(selector, str):
        return selector
    try:
        parsed = parse_label_selector(selector).requirements
    except SelectorError:
        return ()
    return tuple(Requirement(r.key, _OPERATORS[r.op], tuple(sorted(r.values))) for r in parsed if r.op in _OPERATORS)
