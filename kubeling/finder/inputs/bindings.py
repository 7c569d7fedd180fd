"""Evaluates the expressions of chainsaw that only put bindings together, such as `(join('-', ['a', $namespace]))`.

Chainsaw has all of JMESPath, and bindings that come from scripts. Any such expression is refused.
Source: chainsaw's pkg/expressions/parse.go and pkg/mutate/parse.go.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from kcore.meta.objects import Obj

Bindings = Mapping[str, Any]

_EXPRESSION = re.compile(r'\((.+)\)')
_VARIABLE = re.compile(r'\$\w+')
_TERM = rf"\s*({_VARIABLE.pattern}|'[^'\\]*')\s*"
_JOIN = re.compile(rf'join\({_TERM},\s*\[{_TERM}(,{_TERM})*\]\s*\)')
_CONCAT = re.compile(rf'concat\({_TERM},{_TERM}\)')


class NotEvaluated(Exception):
    """The value of an expression is unknown. The text is the expression."""


def extended(known: Bindings, declared: Iterable[Obj] | None) -> Bindings:
    """Add the bindings that a test, step or operation declares. An unknown value matters only where it is used."""
    bindings = dict(known)
    for binding in declared or ():
        try:
            bindings[binding['name']] = evaluated(binding['value'], bindings)
        except NotEvaluated:
            bindings.pop(binding['name'], None)
    return bindings


def evaluated(value: Any, bindings: Bindings) -> Any:
    """A JSON value with the results of its expressions in their place. Raises NotEvaluated."""
    if isinstance(value, dict):
        return {key: evaluated(item, bindings) for key, item in value.items()}
    if isinstance(value, list):
        return [evaluated(item, bindings) for item in value]
    match = _EXPRESSION.fullmatch(value) if isinstance(value, str) else None
    # Without a variable or a call, it is rather a pattern such as `(.*)`, in a suite that has turned templates off.
    if not match or not (_VARIABLE.search(value) or re.match(r'\w+\(', match[1])):
        return value
    statement = match[1].strip()
    try:
        terms = [bindings[term[1:]] if term[0] == '$' else term[1:-1] for term in re.findall(_TERM, statement)]
    except KeyError:
        raise NotEvaluated(value) from None
    if re.fullmatch(_TERM, statement):
        return terms[0]
    are_texts = all(isinstance(term, str) for term in terms)
    if are_texts and _JOIN.fullmatch(statement):
        return terms[0].join(terms[1:])
    if are_texts and _CONCAT.fullmatch(statement):
        return ''.join(terms)
    raise NotEvaluated(value)
