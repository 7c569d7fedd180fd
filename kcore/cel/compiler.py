"""Whether an expression is accepted: its syntax, its types and its constants."""

from collections.abc import Mapping

from kcore.cel import literals
from kcore.cel.checker import Checker, TypedNode
from kcore.cel.lexer import CompileError, located
from kcore.cel.parser import TooDeep, parse
from kcore.cel.types import Type
from kcore.cel.values import EvalError

MISTAKES_MAX = 100
"""The most errors that are reported for one expression; cel-go's figure."""


def check(source: str, names: Mapping[str, Type], libraries: frozenset[str]) -> TypedNode:
    """Parse and type-check an expression. `libraries` are those of `kcore.cel.releases`. Raises CompileError."""
    is_new = 'stored forms' not in libraries
    try:
        checker = Checker(parse(source, strict=is_new), names, libraries)
        mistakes = checker.mistakes
        if not mistakes and is_new:
            mistakes += literals.mixed(checker.tree)
            if 'checked literals' in libraries:
                mistakes += literals.malformed(checker.tree)
    except RecursionError:
        raise TooDeep from None
    if mistakes:
        found = sorted(dict.fromkeys(mistakes[:MISTAKES_MAX]), key=lambda mistake: mistake[0])
        raise CompileError('\n'.join(located(source, *mistake) for mistake in found))
    return checker.tree


def instantiation_error(tree: TypedNode) -> str:
    """Why a checked expression can never run; empty if it can."""
    try:
        literals.fold(tree)
    except EvalError as error:
        return f'instantiation failed: {error}'
    return ''
