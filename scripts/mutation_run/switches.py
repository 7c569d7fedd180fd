"""Puts mutants behind switches in a shared file, which works in every process that a test starts.

Byte 0 of the file is the number of the mutant that is on, or 0. Byte N becomes 1 when the statement of mutant N runs.
"""

from __future__ import annotations

import ast
from collections import defaultdict
from pathlib import Path

SIZE = 256
PRELUDE = """
try:
    with __import__('io').open({path!r}, 'r+b') as _switch_file:
        _switches = __import__('mmap').mmap(_switch_file.fileno(), 0)
except FileNotFoundError:  # in a container
    _switches = bytearray({size})

def _mutant_is_on(number):
    _switches[number] = 1
    return _switches[0] == number
"""


def switchable(source: str, mutated: dict[int, str], switches: Path) -> str:
    """A module that acts as `source`, and as `mutated[N]` while mutant N is on."""
    module = ast.parse(source)
    guard = _Guard()
    for number, text in mutated.items():
        original, changed = _differing_statements(module, ast.parse(text))[-1]
        guard.variants[original][number] = changed
    guard.visit(module)
    start = next(index for index, node in enumerate(module.body) if not isinstance(node, ast.Expr | ast.ImportFrom))
    module.body[start:start] = ast.parse(PRELUDE.format(path=str(switches), size=SIZE)).body
    return ast.unparse(module)


def _differing_statements(original: ast.AST, changed: ast.AST) -> list[tuple[ast.stmt, ast.stmt]]:
    """The pairs of statements that contain the whole difference, outermost first."""
    found = [(original, changed)] if isinstance(original, ast.stmt) and isinstance(changed, ast.stmt) else []
    before = list(ast.iter_child_nodes(original))
    after = list(ast.iter_child_nodes(changed))
    if len(before) == len(after):
        pairs = [(old, new) for old, new in zip(before, after, strict=True) if ast.dump(old) != ast.dump(new)]
        if len(pairs) == 1:
            found += _differing_statements(*pairs[0])
    return found


class _Guard(ast.NodeTransformer):
    def __init__(self) -> None:
        self.variants: dict[ast.stmt, dict[int, ast.stmt]] = defaultdict(dict)

    def visit(self, node: ast.AST) -> ast.AST:
        self.generic_visit(node)
        if not isinstance(node, ast.stmt):
            return node
        guarded = node
        for number, changed in self.variants[node].items():
            guarded = ast.If(ast.parse(f'_mutant_is_on({number})', mode='eval').body, [changed], [guarded])
        return guarded
