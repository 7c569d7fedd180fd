"""The functions and operators of CEL in Kubernetes 1.33. Source: apiserver pkg/cel/environment/base.go.

Each module has a table from signature to implementation, which serves the evaluator, the type checker and the cost
estimate. `string.split(string) list` is a method, `ip/isCanonical(string) bool` is the function `ip.isCanonical`.
`a|b` accepts either type, `dyn` accepts all, `a?` may be left out, and `...` is any number of arguments.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from kapi.cel.library import authorizer, conversions, extras, formats, lists, network, operators, strings, times, units
from kapi.cel.values import NoOverload, type_name

_SIGNATURE = re.compile(r'(?:(?P<receiver>[\w.|]+)\.)?(?P<name>[^(]+)\((?P<parameters>.*)\) (?P<result>\S+)')


@dataclass(frozen=True, slots=True)
class Overload:
    method: bool
    parameters: tuple[str, ...]
    """A receiver comes first."""
    result: str
    call: Callable[..., Any]

    def accepts(self, types: Sequence[str]) -> bool:
        if self.parameters == ('...',):
            return True
        needed = sum(not p.endswith('?') for p in self.parameters)
        return needed <= len(types) <= len(self.parameters) and all(
            'dyn' in (given, wanted) or given in wanted.rstrip('?').split('|')
            for given, wanted in zip(types, self.parameters, strict=False)
        )


def _collect() -> Mapping[str, Sequence[Overload]]:
    functions: dict[str, list[Overload]] = {}
    for module in (operators, conversions, strings, lists, times, units, network, formats, authorizer, extras):
        for signature, call in module.TABLE.items():
            parts = _SIGNATURE.fullmatch(signature)
            assert parts is not None, signature
            parameters = tuple(filter(None, (parts['receiver'], *parts['parameters'].split(', '))))
            name = re.sub('(?<=[a-z0-9])/', '.', parts['name'])
            functions.setdefault(name, []).append(Overload(bool(parts['receiver']), parameters, parts['result'], call))
    return functions


FUNCTIONS = _collect()


@lru_cache(4_096)
def implementation(name: str, *types: type) -> Callable[..., Any]:
    """The function for arguments of these Python types. Raises NoOverload."""
    names = [type_name(t) for t in types]
    for overload in FUNCTIONS.get(name, ()):
        if overload.accepts(names):
            return overload.call
    raise NoOverload


def result_type(name: str, types: Sequence[str], *, method: bool) -> str | None:
    """`dyn` when it depends on the values; None when no overload fits."""
    results = {o.result for o in FUNCTIONS.get(name, ()) if o.method == method and o.accepts(types)}
    return 'dyn' if len(results) > 1 else next(iter(results), None)
