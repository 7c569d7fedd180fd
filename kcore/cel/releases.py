"""Which libraries an expression may use. Source: apiserver pkg/cel/environment/base.go.

A release evaluates the libraries that it has, but accepts in new expressions only those of the release before it, so
that a cluster can be rolled back.
"""

from __future__ import annotations

from collections.abc import Mapping

SINCE: Mapping[str, int] = {
    'standard': 0, 'strings': 0, 'lists': 0, 'regex': 0, 'urls': 0,
    'authorizer': 27,
    'optionals': 28, 'quantities': 28,
    'formatting': 29, 'sets': 29, 'checked literals': 29,
    'addresses': 30,
    'formats': 31, 'selectors': 31,
    'two variables': 32,
    'semver': 33,
}  # fmt: skip
"""The minor release that introduced each library."""
UNRELEASED = frozenset({'patches', 'extras'})
"""The libraries of mutating policies, and the functions that Kubeling 0.1 and 0.2 accepted beyond Kubernetes."""
RELEASE = 33


def for_new_expressions(release: int = RELEASE) -> frozenset[str]:
    return frozenset(name for name, since in SINCE.items() if since < release)


NEW = for_new_expressions()
STORED = UNRELEASED | SINCE.keys()
