"""Which of the loaded modules another one imports. Python keeps no record of that, so it is read from the source."""

import ast
import importlib.util
import linecache
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from types import ModuleType
from typing import NamedTuple

_LOADERS = {'__import__', 'entry_points', 'exec_module', 'import_module', 'load_module', 'resolve_name', 'run_module'}
"""The functions by which code imports a module whose name is computed."""


def package_of(name: str) -> str:
    return name.partition('.')[0]


@dataclass(slots=True)
class Imports:
    """The names of the modules that importing one module leads to."""

    certain: set[str] = field(default_factory=set)
    in_functions: set[str] = field(default_factory=set)
    """Further ones, if the right functions are called."""
    loaders: set[str] = field(default_factory=set)
    """Those that can import any other module."""


class _Statement(NamedTuple):
    module: str
    """Relative names begin with dots."""
    member: str
    bound: str
    """The variable that shows whether a conditional statement has run; empty if it always runs."""
    is_in_function: bool


def imports_of(root: ModuleType, is_relevant: Callable[[ModuleType], bool]) -> Imports:
    """Follow the import statements from `root`, through the relevant modules."""
    found = Imports()
    certain = [root.__name__, *_parents(root.__name__)]
    later: list[str] = []
    for waiting, reached in ((certain, found.certain), (later, found.in_functions)):
        while waiting:
            name = waiting.pop()
            module = root if name == root.__name__ else sys.modules.get(name)
            if name in found.certain or name in reached or not isinstance(module, ModuleType):
                continue
            reached.add(name)
            if module is root or is_relevant(module):
                statements, has_loader = _read(module)
                found.loaders |= {name} if has_loader else set()
                for statement in statements:
                    (later if statement.is_in_function else waiting).extend(_targets(module, statement))
    return found


def _parents(name: str) -> list[str]:
    parts = name.split('.')
    return ['.'.join(parts[:end]) for end in range(1, len(parts))]


def _targets(module: ModuleType, statement: _Statement) -> list[str]:
    if statement.bound and not statement.is_in_function and statement.bound not in vars(module):
        return []
    try:
        name = importlib.util.resolve_name(statement.module, module.__package__)
    except ImportError:  # a relative import that has failed, or has not run
        return []
    members = getattr(sys.modules.get(name), '__all__', ()) if statement.member == '*' else [statement.member]
    return [name, *_parents(name), *(f'{name}.{member}' for member in members if member)]


def _read(module: ModuleType) -> tuple[tuple[_Statement, ...], bool]:
    """The module's import statements, and whether it has a loader. Without source, its variables show the imports."""
    file = str(vars(module).get('__file__'))
    linecache.checkcache(file)
    lines = linecache.getlines(file, vars(module)) if file.endswith('.py') else []
    if lines or file.endswith('__init__.py') or (file == 'None' and hasattr(module, '__path__')):
        return _parse(''.join(lines))
    names = (
        value.__name__ if isinstance(value, ModuleType) else getattr(value, '__module__', None)
        for value in vars(module).values()
    )
    return tuple(_Statement(name, '', '', False) for name in names if isinstance(name, str)), False


@lru_cache(4096)
def _parse(source: str) -> tuple[tuple[_Statement, ...], bool]:
    tree = ast.parse(source)
    used = (getattr(node, 'attr', None) or getattr(node, 'id', None) for node in ast.walk(tree))
    return tuple(_statements(tree, is_conditional=False, is_in_function=False)), not _LOADERS.isdisjoint(used)


def _statements(parent: ast.AST, *, is_conditional: bool, is_in_function: bool) -> Iterator[_Statement]:
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, ast.Import | ast.ImportFrom):
            for alias in node.names:
                bound = (alias.asname or package_of(alias.name)) if is_conditional and alias.name != '*' else ''
                if isinstance(node, ast.Import):
                    yield _Statement(alias.name, '', bound, is_in_function)
                else:
                    yield _Statement('.' * node.level + (node.module or ''), alias.name, bound, is_in_function)
        elif not isinstance(node, ast.expr):
            is_scope = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef)
            yield from _statements(node, is_conditional=True, is_in_function=is_in_function or is_scope)
