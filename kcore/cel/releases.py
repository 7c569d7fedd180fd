"""Which libraries an expression may use. Source: apiserver pkg/cel/environment/base.go.

A release evaluates the libraries that it has, but accepts in new expressions only those of the release before it, so
that a cluster can be rolled back.
"""

from collections.abc import Mapping

from kcore.features import ungated
from kcore.features.gates import Gates

_ALWAYS = frozenset({
    'standard', 'strings', 'lists', 'regex', 'urls', 'authorizer', 'optionals', 'quantities', 'formatting', 'sets',
    'checked literals', 'addresses', 'formats', 'selectors', 'two variables',
})  # fmt: skip
_EVALUATED = {'list extensions': ungated.CEL_LIST_EXTENSIONS, 'includes': ungated.CEL_INCLUDES}
_ACCEPTED = {
    'semver': ungated.NEW_CEL_SEMVER,
    'list extensions': ungated.NEW_CEL_LIST_EXTENSIONS,
    'includes': ungated.NEW_CEL_INCLUDES,
}
"""For each CEL library, the gate or rule that lets new expressions use it. `_EVALUATED` has those for evaluation."""
STORED = _ALWAYS | _ACCEPTED.keys() | {'patches', 'stored forms', 'withdrawn'}
"""The libraries with which a stored expression compiles. Evaluation has only those of `libraries_of_release`."""
NOT_EVERYWHERE = frozenset({'withdrawn', *_EVALUATED})
"""The libraries that some release of Kubernetes does not evaluate."""


def for_new_expressions(gates: Gates) -> frozenset[str]:
    return _ALWAYS | _open(_ACCEPTED, gates)


def libraries_of_release(gates: Gates) -> frozenset[str]:
    """The libraries that Kubernetes evaluates in this release."""
    return _ALWAYS | (_ACCEPTED.keys() - _EVALUATED.keys()) | _open(_EVALUATED, gates)


def _open(rules: Mapping[str, str], gates: Gates) -> set[str]:
    return {library for library, rule in rules.items() if gates.is_enabled(rule)}
