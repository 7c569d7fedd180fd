"""Finds, without evaluating it, the calls in a stored expression for which a release of Kubernetes has no function."""

from collections.abc import Iterable, Iterator, Mapping

from kcore.caches import sized_cache
from kcore.cel.checker import Checker, TypedNode
from kcore.cel.lexer import CompileError
from kcore.cel.library import FUNCTIONS, Overload
from kcore.cel.library.withdrawn import advice
from kcore.cel.parser import EXPRESSIONS_KEPT, parse
from kcore.cel.releases import NOT_EVERYWHERE, STORED, libraries_of_release
from kcore.cel.types import DYN, ERROR, Type
from kcore.features.gates import Gates

_CALLS = frozenset({'call', 'method', 'operator'})
_SUSPECTS = frozenset(name for name, known in FUNCTIONS.items() if any(o.library in NOT_EVERYWHERE for o in known))
_DOUBTS = {
    'contains': 'contains() fails on a list or a map, and the type is not known here; '
    'write `x in y` for those, and `string(y).contains(x)` for a string',
    'reverse': 'reverse() fails on a string, and the type is not known here',
}
"""The functions that work on some values of JSON and fail on others."""


@sized_cache(EXPRESSIONS_KEPT)
def is_suspect(source: str) -> bool:
    """Whether an expression names a function that may fail. This is much cheaper than `failing_calls`."""
    try:
        return any(e.kind in _CALLS and e.function in _SUSPECTS for level in parse(source).levels() for e in level)
    except CompileError:
        return False


def typed(source: str, names: Mapping[str, Type]) -> TypedNode | None:
    """A stored expression with its types, also if they have mistakes; None if it cannot be parsed."""
    try:
        return Checker(parse(source), names, STORED | {'bindings'}).tree
    except CompileError, RecursionError:
        return None


def failing_calls(source: str, scopes: Iterable[Mapping[str, Type]], gates: Gates) -> list[str]:
    """A sentence with the remedy for each call that fails, or may fail. scopes: the types that its names can have."""
    trees = filter(None, (typed(source, names) for names in scopes))
    missing = NOT_EVERYWHERE - libraries_of_release(gates)
    return [*dict.fromkeys(text for tree in trees for text in _failures(tree, missing))]


def _failures(tree: TypedNode, missing: frozenset[str]) -> Iterator[str]:
    nodes = [tree]
    for node in nodes:
        nodes += node.parts
        name = node.e.function
        if node.e.kind not in _CALLS or name not in _SUSPECTS:
            continue
        given = list(map(_type_at_run_time, node.parts))
        fitting = [o for o in FUNCTIONS[name] if o.library != 'stored forms' and _may_take(o, given)]
        failing = [o for o in fitting if o.library in missing]
        if failing and failing == fitting:
            yield advice(name, failing[0].library)
        elif failing and name in _DOUBTS and given[0] != ERROR:
            yield _DOUBTS[name]


def _type_at_run_time(node: TypedNode) -> Type:
    if (node.e.kind, node.e.word, len(node.parts)) == ('call', 'dyn', 1):
        return _type_at_run_time(node.parts[0])
    return node.type if node.type.fields is None else Type('map')


def _may_take(overload: Overload, given: list[Type]) -> bool:
    """Whether the overload accepts the arguments, if those of unknown type have the type that it wants."""
    wanted = iter(overload.parameters or ())
    pairs = ((one, next(wanted, DYN)) for one in given)
    return overload.accepts([(parameter if one in {DYN, ERROR} else one).name for one, parameter in pairs])
