"""Writes the call of `cluster.run` that runs an operator as a command, for the user to paste."""

import functools
import inspect
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from types import ModuleType
from typing import Any

from kubeling.testing.operators import is_kopf

_UNKNOWN = "'YOUR_OPERATOR.py'"


def command_form(operator: Any, *, service_account: str, options: Mapping[str, Any]) -> str:
    words, root = _kopf_command(operator, options) if is_kopf(operator) else _python_command(operator)
    keywords: dict[str, object] = {'time': 'virtual'}
    if service_account:
        keywords['service_account'] = service_account
    if root:
        keywords['env'] = {'PYTHONPATH': root}
    rest = ', '.join(f'{name}={value!r}' for name, value in keywords.items())
    return f'cluster.run([{", ".join(words)}], {rest})'


def _kopf_command(operator: Any, options: Mapping[str, Any]) -> tuple[list[str], str]:
    """The command's words as Python source, and the folder that it needs on its import path, if any."""
    namespaces = options.get('namespaces') or filter(None, [options.get('namespace')])
    scope = [f'--namespace={namespace}' for namespace in namespaces] or ['-A']
    words = list(map(repr, ['kopf', 'run', *scope]))
    if isinstance(operator, str | os.PathLike):
        return [*words, repr(os.fspath(operator))], _root_above(os.fspath(operator))
    file = getattr(operator, '__file__', None)
    if not file:
        return [*words, _UNKNOWN], ''
    if operator.__package__:
        return [*words, "'-m'", repr(operator.__name__)], _import_root(operator)
    return [*words, repr(os.path.relpath(file))], _root_above(file)


def _python_command(operator: Any) -> tuple[list[str], str]:
    while isinstance(operator, functools.partial):
        operator = operator.func
    module = sys.modules.get(getattr(operator, '__module__', ''))
    name = getattr(operator, '__qualname__', '')
    if not (module and getattr(module, '__file__', None) and name.isidentifier()):
        return ['sys.executable', _UNKNOWN], ''
    if any(parameter.default is parameter.empty for parameter in _named_parameters(operator)):
        return ['sys.executable', repr(os.path.relpath(str(module.__file__)))], _root_above(str(module.__file__))
    call = f'import asyncio; asyncio.run({name}())' if inspect.iscoroutinefunction(operator) else f'{name}()'
    return ['sys.executable', "'-c'", repr(f'from {module.__name__} import {name}; {call}')], _import_root(module)


def _named_parameters(function: Any) -> list[inspect.Parameter]:
    parameters = inspect.signature(function).parameters.values()
    return [one for one in parameters if one.kind not in {one.VAR_POSITIONAL, one.VAR_KEYWORD}]


def _root_above(file: str) -> str:
    """The folder above a script's own from which the test can import, as pytest arranges it; empty if there is none."""
    importable = {Path(folder).absolute() for folder in sys.path}
    return next((os.path.relpath(folder) for folder in Path(file).absolute().parents[1:] if folder in importable), '')


def _import_root(module: ModuleType) -> str:
    """The folder from which the module's name can be imported."""
    parents = Path(str(module.__file__)).absolute().parents
    depth = module.__name__.count('.') + (1 if hasattr(module, '__path__') else 0)
    return os.path.relpath(parents[min(depth, len(parents) - 1)])
