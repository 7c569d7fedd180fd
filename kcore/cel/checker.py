"""Gives each node of an expression its type, and finds unknown names, fields and functions and misfitting operands.

It accepts what cel-go accepts, and reports in cel-go's words. Source: cel-go checker/checker.go.
"""

from collections import ChainMap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from kcore.cel.library import FUNCTIONS, Overload
from kcore.cel.macros import ACCUMULATOR_NAME, expand
from kcore.cel.parser import Expr
from kcore.cel.types import BOOL, DYN, ERROR, INT, OPTIONAL, Inference, Type, more_general, optional_of
from kcore.cel.values import TYPE_NAMES

_TYPE_PARAMETERS = {'list': (DYN,), 'map': (DYN, DYN), OPTIONAL: (DYN,)}
Mistake = tuple[int, str]
"""A type error, as its offset in the expression and its message."""


@dataclass(slots=True)
class TypedNode:
    """A node of an expression, with its inferred type."""

    e: Expr
    type: Type
    parts: Sequence[TypedNode] = ()
    """The typed operands, parallel to those of `e`. A macro has its range and the results of `expand`."""
    overloads: Sequence[Overload] = ()
    """The overloads that this call may resolve to."""


class Checker:
    """Type-checks one expression. Raises CompileError, and RecursionError for an expression that is too large."""

    def __init__(self, e: Expr, names: Mapping[str, Type], libraries: frozenset[str]) -> None:
        self._names = ChainMap(dict(names))
        self._libraries = libraries
        self._types = Inference()
        self._nodes: list[TypedNode] = []
        self.mistakes: list[Mistake] = []
        self.tree = self._of(e)
        for node in self._nodes:
            node.type = self._types.resolved(node.type, DYN)

    def _wrong(self, e: Expr, why: str) -> Type:
        self.mistakes.append((e.offset, why))
        return ERROR

    def _undeclared(self, e: Expr, name: str) -> Type:
        return self._wrong(e, f"undeclared reference to '{name}' (in container '')")

    def _mismatch(self, e: Expr, wanted: Type, found: Type) -> Type:
        wanted, found = (self._types.resolved(t, DYN) for t in (wanted, found))
        return self._wrong(e, f"expected type '{wanted}' but found '{found}'")

    def _of(self, e: Expr) -> TypedNode:
        node = TypedNode(e, ERROR)
        self._nodes.append(node)
        if e.kind == 'loop':
            node.type = self._optional_map(node) if e.word.startswith('opt') else self._loop(node)
            return node
        if 'bindings' in self._libraries and e.binds:
            value = self._of(e.parts[2])
            node.parts = [value, *self._within({e.parts[1].word: value.type}, e.parts[3])]
            node.type = node.parts[1].type
            return node
        node.parts = list(map(self._of, e.parts))
        match e.kind:
            case 'literal':
                node.type = Type(e.word)
            case 'name':
                node.type = self._name(e)
            case 'select' | 'has':
                found = self._select(e, self._types.resolved(node.parts[0].type))
                node.type = BOOL if e.kind == 'has' else found
            case 'item':
                node.type = self._content(node.parts[-1]) if e.optional else node.parts[-1].type
            case 'map' if e.word:
                node.type = DYN if 'patches' in self._libraries else self._undeclared(e, e.word)
            case 'list' | 'map':
                keys = [self._joined([item.parts[0] for item in node.parts])] if e.kind == 'map' else []
                node.type = Type(e.kind, (*keys, self._joined(node.parts)))
            case _:
                node.type = self._call(node, e.function, [part.type for part in node.parts], method=e.kind == 'method')
        return node

    def _name(self, e: Expr) -> Type:
        found = self._names.get(e.word)
        if found is not None:
            return found
        named = TYPE_NAMES.get(e.word)
        if named is not None:
            return Type('type', (Type(named.name, _TYPE_PARAMETERS.get(named.name, ())),))
        return self._undeclared(e, e.word.partition('.')[0])

    def _select(self, e: Expr, on: Type) -> Type:
        optional = on.name == OPTIONAL
        on = on.of[0] if optional else on
        found = DYN
        if on.fields is not None:
            found = on.fields(e.word) or self._wrong(e, f"undefined field '{e.word}'")
        elif on.name == 'map':
            found = on.of[1]
        elif on.variable:
            self._types.fit([(DYN, on)])
        elif on not in {DYN, ERROR}:
            self._wrong(e, f"type '{self._types.resolved(on, DYN)}' does not support field selection")
        return optional_of(found) if optional or e.optional else found

    def _content(self, item: TypedNode) -> Type:
        if item.type.name == OPTIONAL:
            return item.type.of[0]
        if item.type != DYN:
            self._mismatch(item.e, optional_of(item.type), item.type)
        return item.type

    def _joined(self, elements: Sequence[TypedNode]) -> Type:
        found = elements[0].type if elements else self._types.fresh()
        for element in elements[1:]:
            found = more_general(found, element.type) if self._types.fit([(found, element.type)]) else DYN
        return found

    def _within(self, names: Mapping[str, Type], *parts: Expr) -> list[TypedNode]:
        self._names = self._names.new_child(dict(names))
        found = list(map(self._of, parts))
        self._names = self._names.parents
        return found

    def _loop(self, node: TypedNode) -> Type:
        e = node.e
        if e.word == 'sortBy':
            library = 'list extensions'
        elif len(e.bound) == 2:
            library = 'two variables'
        else:
            library = 'standard'
        if library not in self._libraries:
            return self._undeclared(e, e.word)
        first, condition, following, last = expand(e)
        source = self._of(e.parts[0])
        start = self._of(first)
        over = self._types.resolved(source.type)
        if over.name in {'list', 'map'}:
            types = (INT, *over.of) if len(over.of) < len(e.bound) else over.of
        elif over in {DYN, ERROR} or over.variable:
            self._types.fit([(DYN, over)])
            types = DYN, DYN
        else:
            why = f"expression of type '{over}' cannot be range of a comprehension (must be list, map, or dynamic)"
            types = (self._wrong(e.parts[0], why),) * 2
        turn = self._within(
            {ACCUMULATOR_NAME: start.type, **dict(zip(e.bound, types, strict=False))}, condition, following
        )
        if not self._types.fit([(start.type, turn[1].type)]):
            self._mismatch(following, start.type, turn[1].type)
        node.parts = [source, start, *turn, *self._within({ACCUMULATOR_NAME: start.type}, last)]
        found = self._types.resolved(node.parts[-1].type)
        return self._call(node, '@sortByAssociatedKeys', [over, found], method=True) if e.word == 'sortBy' else found

    def _optional_map(self, node: TypedNode) -> Type:
        e = node.e
        source = self._of(e.parts[0])
        present = self._call(node, 'hasValue', [source.type], method=True)
        [body] = self._within({e.bound[0]: self._call(node, 'value', [source.type], method=True)}, e.parts[1])
        node.parts = [source, body]
        found = self._call(node, 'optional.of', [body.type]) if e.word == 'optMap' else body.type
        return self._call(node, '_?_:_', [present, found, optional_of(self._types.fresh())])

    def _call(self, node: TypedNode, name: str, given: list[Type], *, method: bool = False) -> Type:
        e = node.e
        if name in {'_&&_', '_||_'}:
            wrong = [self._mismatch(p.e, BOOL, p.type) for p in node.parts if not self._types.fit([(p.type, BOOL)])]
            return ERROR if wrong else BOOL
        known = [o for o in FUNCTIONS.get(name, ()) if o.library in self._libraries]
        if not known:
            if '.' in name:  # without the library, its namespace is read as a variable
                namespace, _, name = name.rpartition('.')
                self._undeclared(Expr('name', e.offset - len(name) - len(namespace) - 1), namespace)
            return self._undeclared(e, name)
        fitting = [(o, t) for o in known if o.method == method and (t := self._result(o, given)) is not None]
        node.overloads = [o for o, _ in fitting]
        if fitting:
            return fitting[0][1] if all(t == fitting[0][1] for _, t in fitting) else DYN
        shown = [str(self._types.resolved(t, DYN)) for t in given]
        applied = f'{shown[0] + "." if method else ""}({", ".join(shown[method:])})'
        return self._wrong(e, f"found no matching overload for '{name}' applied to '{applied}'")

    def _result(self, overload: Overload, given: list[Type]) -> Type | None:
        if overload.parameters is None:
            return overload.result
        variables: dict[str, Type] = {}
        wanted = (self._types.instance(p, variables) for p in overload.parameters)
        if len(given) == len(overload.parameters) and self._types.fit(zip(given, wanted, strict=True)):
            return self._types.resolved(self._types.instance(overload.result, variables))
        return None
