"""Finds the arguments that the product's functions and classes require. A call without one could only crash."""

import ast
from collections.abc import Iterable, Iterator


def required_arguments(modules: Iterable[ast.Module]) -> dict[str, set[str]]:
    """For each name of a function or class, the parameters that no definition of that name gives a default."""
    required: dict[str, set[str]] = {}
    optional: dict[str, set[str]] = {}
    for module in modules:
        for node in ast.walk(module):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
                for parameter, has_default in _parameters(node):
                    (optional if has_default else required).setdefault(node.name, set()).add(parameter)
    return {name: parameters - optional.get(name, set()) for name, parameters in required.items()}


def _parameters(node: ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) -> Iterator[tuple[str, bool]]:
    """Each parameter's name, and whether it has a default. Those of a class are its fields and its constructor's."""
    if isinstance(node, ast.ClassDef):
        for member in node.body:
            if isinstance(member, ast.AnnAssign) and isinstance(member.target, ast.Name):
                yield member.target.id, member.value is not None
            elif isinstance(member, ast.FunctionDef) and member.name == '__init__':
                yield from _parameters(member)
        return
    first_default = len(node.args.args) - len(node.args.defaults)
    for position, parameter in enumerate(node.args.args):
        yield parameter.arg, position >= first_default
    for parameter, default in zip(node.args.kwonlyargs, node.args.kw_defaults, strict=True):
        yield parameter.arg, default is not None
