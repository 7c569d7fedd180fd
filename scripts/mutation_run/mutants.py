"""Finds the mutants of a module, and rewrites it so that each chosen one can be switched on while it runs.

There are four kinds, all inside functions. Each could pass the type checker, as a slip in a real change would:

- A condition, or one operand of its `and` or `or`, is always true or always false.
- A comparison has the other boundary, such as `<=` for `<`.
- A function returns `None`, or the empty value of its type, where its annotation allows that.
- A call lacks a keyword argument that has a default. The fields of log events are left alone.
"""

import ast
import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from scripts.mutation_run.probes import OTHER_BOUNDARY
from tests.support.paths import ROOT

PROBES = 'kcore._probes'
"""The name of `probes.py` in the mutated checkout. Below a package, it goes along when a test copies the product."""
_PREAMBLE = f"""
if __name__ == '__main__':  # a program such as the shim is run by its path, and finds no package yet
    __import__('sys').path.append({str(ROOT)!r})
import {PROBES} as _probes
"""
_SYMBOLS = {ast.Lt: '<', ast.LtE: '<=', ast.Gt: '>', ast.GtE: '>='}
_EMPTY_VALUES = {
    r'.* \| None': 'None',
    r'(list|Sequence)\[.*\]': '[]',
    r'(dict|Mapping)\[.*\]': '{}',
    r'set\[.*\]': 'set()',
    r'frozenset\[.*\]': 'frozenset()',
    r'tuple\[.*, \.\.\.\]': '()',
    'str': "''",
    'bytes': "b''",
    'int': '0',
    'float': '0.0',
}


@dataclass(frozen=True)
class Site:
    """One mutant of a module."""

    function: str
    change: str
    """What the mutant does, in words."""
    occurrence: int
    """How many earlier mutants of the function have the same words."""
    lines: range

    @property
    def key(self) -> str:
        """A name that outlasts edits of the module's other functions."""
        return f'{self.function}: {self.change} #{self.occurrence}'


def sites(source: str, required: Mapping[str, set[str]]) -> list[Site]:
    """All mutants of a module. `required` is the result of `signatures.required_arguments`."""
    mutator = _Mutator({}, required)
    mutator.visit(ast.parse(source))
    return mutator.found


def switchable(source: str, numbers: Mapping[str, int]) -> str:
    """A module that acts as `source` while no mutant is on. `numbers` has the switch for each chosen `Site.key`."""
    module = ast.parse(source)
    _Mutator(numbers, {}).visit(module)
    start = next(index for index, node in enumerate(module.body) if not _must_come_first(node))
    module.body[start:start] = ast.parse(_PREAMBLE).body
    return ast.unparse(module)


def _must_come_first(node: ast.stmt) -> bool:
    return isinstance(node, ast.Expr) or (isinstance(node, ast.ImportFrom) and node.module == '__future__')


def _probe(name: str, number: int, *arguments: ast.expr) -> ast.expr:
    return ast.Call(ast.Attribute(ast.Name('_probes'), name), [ast.Constant(number), *arguments], [])


def _callee(call: ast.Call) -> str:
    return ast.unparse(call.func).rpartition('.')[2]


class _Mutator(ast.NodeTransformer):
    """Notes each mutant in `found`, and puts a probe into the tree for each that has a number."""

    def __init__(self, numbers: Mapping[str, int], required: Mapping[str, set[str]]) -> None:
        self.found: list[Site] = []
        self._numbers = numbers
        self._required = required
        self._seen: Counter[tuple[str, str]] = Counter()
        self._scopes: list[str] = []
        self._returns: str | None = None
        """The annotation of the innermost function, or None outside of functions."""

    def _note(self, node: ast.expr | ast.keyword, change: str, *, is_wanted: bool = True) -> int | None:
        """Note a mutant, and return its number if it has one."""
        function = '.'.join(self._scopes)
        lines = range(node.lineno, (node.end_lineno or node.lineno) + 1)
        site = Site(function, change, self._seen[function, change], lines)
        self._seen[function, change] += 1
        if self._returns is None or not is_wanted:
            return None
        self.found.append(site)
        return self._numbers.get(site.key)

    def _forcing(self, node: ast.expr, truths: tuple[bool, ...]) -> ast.expr:
        """A condition with one mutant for each of the `truths`, and with the mutants of its parts."""
        text = ast.unparse(node)
        if isinstance(node, ast.BoolOp):
            # The mutants of the operands make the whole more often true for `and`, and more often false for `or`.
            truths = tuple(truth for truth in truths if truth is not isinstance(node.op, ast.And))
        elif isinstance(node, ast.Constant):
            truths = tuple(truth for truth in truths if truth is not bool(node.value))
        numbers = {truth: self._note(node, f'`{text}` is always {str(truth).lower()}') for truth in truths}
        changed = self._parts_of_condition(node)
        for truth, number in numbers.items():
            if number is not None:
                changed = _probe('forced', number, changed, ast.Constant(truth))
        return changed

    def _parts_of_condition(self, node: ast.expr) -> ast.expr:
        if isinstance(node, ast.BoolOp):
            node.values = [self._forcing(value, (isinstance(node.op, ast.And),)) for value in node.values]
            return node
        if isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not):
            node.operand = self._parts_of_condition(node.operand)
            return node
        if isinstance(node, ast.Compare):
            return self._boundary(node)
        return self._visited(node)

    def _visited(self, node: ast.expr) -> ast.expr:
        changed: ast.expr = self.visit(node)
        return changed

    def _boundary(self, node: ast.Compare) -> ast.expr:
        symbol = _SYMBOLS.get(type(node.ops[0])) if len(node.ops) == 1 else None
        number = self._note(node, f'`{ast.unparse(node)}` has `{OTHER_BOUNDARY[symbol]}`') if symbol else None
        self.generic_visit(node)
        if number is None:
            return node
        return _probe('compared', number, node.left, ast.Constant(symbol), node.comparators[0])

    def _branch(self, node: ast.If | ast.IfExp | ast.While, truths: tuple[bool, ...]) -> ast.AST:
        test = self._forcing(node.test, truths)
        node.test = ast.Constant(None)  # or the visit would note the test's mutants again
        self.generic_visit(node)
        node.test = test
        return node

    def visit_If(self, node: ast.If) -> ast.AST:
        return self._branch(node, (True, False))

    def visit_IfExp(self, node: ast.IfExp) -> ast.AST:
        return self._branch(node, (True, False))

    def visit_While(self, node: ast.While) -> ast.AST:
        # An endless loop, and a `while True` that never runs, would fail any test.
        return self._branch(node, () if isinstance(node.test, ast.Constant) else (False,))

    def visit_comprehension(self, node: ast.comprehension) -> ast.AST:
        node.iter = self._visited(node.iter)
        node.ifs = [self._forcing(test, (True, False)) for test in node.ifs]
        return node

    def visit_Compare(self, node: ast.Compare) -> ast.AST:
        return self._forcing(node, (True, False))

    def visit_BoolOp(self, node: ast.BoolOp) -> ast.AST:
        """An `and` or `or` whose value is used. Its last operand may be a default, as in `labels or {}`."""
        truths = (isinstance(node.op, ast.And),)
        *first, last = node.values
        node.values = [self._forcing(value, truths) for value in first]
        is_condition = isinstance(last, ast.Compare | ast.BoolOp | ast.UnaryOp)
        node.values.append(self._forcing(last, truths) if is_condition else self._visited(last))
        return node

    def visit_Assert(self, node: ast.Assert) -> ast.AST:
        return node  # it never fails, so no test can tell whether it is there

    def visit_Return(self, node: ast.Return) -> ast.AST:
        if node.value is None:
            return node
        if self._returns == 'bool':
            node.value = self._forcing(node.value, (True, False))
            return node
        text = ast.unparse(node.value)
        empty = next((value for kind, value in _EMPTY_VALUES.items() if re.fullmatch(kind, self._returns or '')), text)
        number = self._note(node.value, f'`{empty}` is returned for `{text}`', is_wanted=empty != text)
        node.value = self._visited(node.value)
        if number is not None:
            node.value = _probe('emptied', number, node.value, ast.parse(empty, mode='eval').body)
        return node

    def visit_Call(self, node: ast.Call) -> ast.AST:
        if ast.unparse(node.func).startswith('log.'):
            return node
        callee = _callee(node)
        required = self._required.get(callee, ())
        numbers = [
            self._note(each, f'`{callee}` lacks `{ast.unparse(each)}`', is_wanted=each.arg not in (None, *required))
            for each in node.keywords
        ]
        self.generic_visit(node)
        for each, number in zip(node.keywords, numbers, strict=True):
            if number is not None:
                each.value = _probe('keyword', number, ast.Constant(each.arg), each.value)
                each.arg = None
        return node

    def _function(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> ast.AST:
        outer = self._returns
        self._returns = ast.unparse(node.returns) if node.returns else ''
        self._scopes.append(node.name)
        node.body = [self.visit(statement) for statement in node.body]
        self._scopes.pop()
        self._returns = outer
        return node

    def visit_FunctionDef(self, node: ast.FunctionDef) -> ast.AST:
        return self._function(node)

    def visit_AsyncFunctionDef(self, node: ast.AsyncFunctionDef) -> ast.AST:
        return self._function(node)

    def visit_ClassDef(self, node: ast.ClassDef) -> ast.AST:
        self._scopes.append(node.name)
        self.generic_visit(node)
        self._scopes.pop()
        return node
