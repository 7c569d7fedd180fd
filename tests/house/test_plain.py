"""House rules for plain code in the product, the scripts and the benchmarks: a statement does one thing.

Each rule is a function over source text, so that the rules themselves are tested below with text that breaks them.
"""

import ast
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import pytest

from kubeling.packages import PACKAGES
from tests.support.paths import ROOT, SUITES
from tests.support.sources import Source, read

Rule = Callable[[Source], Iterator[int]]
"""A function that yields the numbers of the lines that break a rule."""

TRUTH_FUNCTIONS = {'bool', 'any', 'all', 'isinstance', 'startswith', 'endswith', 'isdigit', 'isdecimal'}


def nested_conditionals(source: Source) -> Iterator[int]:
    """Find `a if x else b if y else c`."""
    for node in source.find(ast.IfExp):
        if any(isinstance(part, ast.IfExp) for part in (node.body, node.test, node.orelse)):
            yield node.lineno


def is_truth_value(node: ast.expr | None) -> bool:
    match node:
        case ast.Compare() | ast.UnaryOp(op=ast.Not()):
            return True
        case ast.Call(func=ast.Name(id=name) | ast.Attribute(attr=name)):
            return name in TRUTH_FUNCTIONS
        case ast.BoolOp(values=values):
            return is_truth_value(values[-1])
    return False


def truth_values_as_numbers(source: Source) -> Iterator[int]:
    """Find a multiplication or an index by an expression whose syntax shows that it is a truth value."""
    for product in source.find(ast.BinOp):
        if isinstance(product.op, ast.Mult) and (is_truth_value(product.left) or is_truth_value(product.right)):
            yield product.lineno
    for subscript in source.find(ast.Subscript):
        index = subscript.slice
        bounds = (index.lower, index.upper) if isinstance(index, ast.Slice) else (index,)
        if any(map(is_truth_value, bounds)):
            yield subscript.lineno


def is_swap(targets: list[ast.expr], values: list[ast.expr]) -> bool:
    """Whether one target gets the old value of another, as in `a, b = b, a` and `taken, queue = queue, []`."""
    names = [ast.unparse(target) for target in targets]
    return any(ast.unparse(value) in names[:i] + names[i + 1 :] for i, value in enumerate(values))


def paired_assignments(source: Source) -> Iterator[int]:
    """Find `a, b = x, y` inside a function, unless it is a swap."""
    for node in source.find(ast.Assign):
        target = node.targets[-1]
        if not isinstance(target, ast.Tuple) or not isinstance(node.value, ast.Tuple):
            continue
        if not is_swap(target.elts, node.value.elts) and node not in outside_functions(source.tree):
            yield node.lineno


def outside_functions(parent: ast.AST) -> Iterator[ast.stmt]:
    """Yield the statements at module and class level."""
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, ast.stmt) and not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield node
            yield from outside_functions(node)


def is_table(node: ast.expr | None) -> bool:
    """Whether this is a literal collection, bare or as the only argument of a call such as `frozenset`."""
    if isinstance(node, ast.Call) and len(node.args) == 1:
        return is_table(node.args[0])
    return isinstance(node, ast.Tuple | ast.List | ast.Set | ast.Dict)


def unformatted_code(source: Source) -> Iterator[int]:
    """Find the formatter switched off for anything but a table at module or class level."""
    if '# fmt:' not in source.text:
        return
    assignments = [node for node in outside_functions(source.tree) if isinstance(node, ast.Assign | ast.AnnAssign)]
    table_ends = {node.end_lineno for node in assignments if is_table(node.value)}
    for number, line in enumerate(source.text.split('\n'), 1):
        if '# fmt: off' in line or ('# fmt: skip' in line and number not in table_ends):
            yield number


def namesakes(sources: Iterable[Source]) -> list[str]:
    """Find public classes of one name in one folder."""
    files = defaultdict(list)
    for source in sources:
        for node in source.tree.body:
            if isinstance(node, ast.ClassDef) and not node.name.startswith('_'):
                files[source.path.parent, node.name].append(source.path.name)
    return [f'{folder}: {name} in {", ".join(found)}' for (folder, name), found in files.items() if len(found) > 1]


@pytest.fixture(scope='module')
def sources() -> list[Source]:
    folders = (*PACKAGES, *SUITES, 'scripts', 'bench')
    return [read(path) for folder in folders for path in sorted((ROOT / folder).rglob('*.py'))]


@pytest.mark.parametrize('rule', [nested_conditionals, truth_values_as_numbers, paired_assignments, unformatted_code])
def test_every_file_keeps_a_rule_of_plain_code(rule: Rule, sources: list[Source]) -> None:
    broken = [f'{source.path.relative_to(ROOT)}:{line}' for source in sources for line in rule(source)]
    assert not broken, '\n'.join(broken)


def test_the_public_classes_of_a_folder_have_different_names(sources: list[Source]) -> None:
    found = namesakes(sources)
    assert not found, '\n'.join(found)


@pytest.mark.parametrize(
    ('rule', 'broken', 'allowed'),
    [
        (nested_conditionals, 'a if x else b if y else c', 'a if x else b'),
        (nested_conditionals, '(a if x else b) if y else c', '(a if x else b, c if y else d)'),
        (truth_values_as_numbers, '"s" * (n != 1)', '"s" * (n or 1)'),
        (truth_values_as_numbers, 'bool(x) * [flag]', 'len(x) * [flag]'),
        (truth_values_as_numbers, '(a, b)[x and not y]', '(a, b)[-x]'),
        (truth_values_as_numbers, '"^" * x.startswith("^")', '"../" * x.count("/")'),
        (truth_values_as_numbers, 'row[not wide :]', 'row[first:]'),
        (paired_assignments, 'def f(): a, b = x, y', 'def f(): a, b = b, a'),
        (paired_assignments, 'def f(): a, b = a, []', 'def f(): taken, self.queue = self.queue, []'),
        (paired_assignments, 'class C:\n async def f(): a, b = 1, 2', 'class C: A, B = 1, 2'),
        (unformatted_code, 'def f():\n a = [1, 2]  # fmt: skip', 'class C:\n A = [1,\n 2]  # fmt: skip'),
        (unformatted_code, 'A = f(1, 2)  # fmt: skip', 'A = frozenset({1, 2})  # fmt: skip'),
        (unformatted_code, '# fmt: off\nf(1)', 'f(1)'),
    ],
)
def test_each_rule_tells_an_example_that_breaks_it_from_a_similar_one(rule: Rule, broken: str, allowed: str) -> None:
    assert list(rule(Source(Path('x.py'), broken)))
    assert not list(rule(Source(Path('x.py'), allowed)))


def test_namesakes_count_only_if_they_are_public_and_in_one_folder() -> None:
    examples = [Source(Path(name), 'class Plan: ...\nclass _Step: ...') for name in ('a/x.py', 'a/y.py', 'b/x.py')]
    assert namesakes(examples) == ['a: Plan in x.py, y.py']
