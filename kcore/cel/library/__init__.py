"""The functions and operators of CEL in Kubernetes, by library; `kcore.cel.releases` says which may be used.

Each library is a table from signature to implementation, which serves the evaluator, the type checker and the cost
estimate. `string.split(string) list<string>` is a method, `ip/isCanonical(string) bool` is the function
`ip.isCanonical`. `a|b` accepts either type, a capital letter any one type, `a?` may be left out, and `...` is any
number of arguments.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, lru_cache
from itertools import product
from typing import Any

from kcore.cel.library import authorizer, conversions, formats, lists, network, operators, strings, times, units
from kcore.cel.library.table import Table
from kcore.cel.library.withdrawn import STORED_FORMS, WITHDRAWN
from kcore.cel.types import DYN, Type
from kcore.cel.values import EvalError, NoOverload, UnreadableValue, type_name

_SIGNATURE = re.compile(r'(?:(?P<receiver>[\w.|<,>]+)\.)?(?P<name>[^(]+)\((?P<parameters>.*)\) (?P<result>\S+)')
LIBRARIES: Mapping[str, Table] = {
    'standard': {**operators.STANDARD, **conversions.STANDARD, **strings.STANDARD, **times.STANDARD},
    'optionals': operators.OPTIONALS,
    'two variables': operators.TWO_VARIABLES,
    'strings': strings.STRINGS,
    'regex': strings.REGEX,
    'patches': strings.PATCHES,
    'formatting': conversions.FORMATTING,
    'lists': lists.LISTS,
    'list extensions': lists.EXTENSIONS,
    'includes': lists.INCLUDES,
    'sets': lists.SETS,
    'quantities': units.QUANTITIES,
    'semver': units.SEMVER,
    'addresses': network.ADDRESSES,
    'urls': network.URLS,
    'formats': formats.FORMATS_BY_NAME,
    'authorizer': authorizer.AUTHORIZER,
    'selectors': authorizer.SELECTORS,
    'withdrawn': WITHDRAWN,
    'stored forms': STORED_FORMS,
}


@dataclass(frozen=True, slots=True)
class Overload:
    library: str
    method: bool
    parameters: tuple[Type, ...] | None
    """The parameter types, with the receiver first; None accepts any arguments."""
    result: Type
    call: Callable[..., Any]

    def accepts(self, names: Sequence[str]) -> bool:
        """Whether the overload takes arguments of these type names. This run-time check ignores element types."""
        return self.parameters is None or (
            len(names) == len(self.parameters)
            and all(p.name == name or p.variable or p == DYN for p, name in zip(self.parameters, names, strict=True))
        )


@cache
def _type(text: str) -> Type:
    """Parse a type of a signature. A map is the only type with two parameters, and its key has none."""
    name, _, inner = text.removesuffix('>').partition('<')
    return Type(name, tuple(map(_type, inner.split(',', name == 'map'))) if inner else ())


def _parameter_lists(written: list[str]) -> Iterator[tuple[Type, ...] | None]:
    if written == ['...']:
        yield None
        return
    for count in range(sum(not p.endswith('?') for p in written), len(written) + 1):
        yield from product(*(map(_type, p.rstrip('?').split('|')) for p in written[:count]))


def _collect() -> Mapping[str, Sequence[Overload]]:
    functions: dict[str, list[Overload]] = {}
    for library, table in LIBRARIES.items():
        for signature, call in table.items():
            parts = _SIGNATURE.fullmatch(signature)
            assert parts is not None, signature
            written = list(filter(None, (parts['receiver'], *parts['parameters'].split(', '))))
            functions.setdefault(re.sub('(?<=[a-z0-9])/', '.', parts['name']), []).extend(
                Overload(library, bool(parts['receiver']), parameters, _type(parts['result']), call)
                for parameters in _parameter_lists(written)
            )
    return functions


FUNCTIONS = _collect()


@lru_cache(4_096)
def implementation(name: str, *types: type) -> Overload:
    """The function's overload for arguments of the given Python types. Raises EvalError."""
    for given in types:
        if issubclass(given, UnreadableValue):
            raise EvalError(given.error)
    names = [type_name(t) for t in types]
    for overload in FUNCTIONS.get(name, ()):
        if overload.accepts(names):
            return overload
    raise NoOverload
