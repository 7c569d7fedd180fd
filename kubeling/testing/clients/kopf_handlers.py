"""Gives a kopf module or file the handlers that `kopf run` gives it, whatever other tests have imported.

A module registers its handlers once, when it is first imported. So kopf's default registry keeps the handlers of all
modules that stay imported, and each run gets a registry of its own with those that the operator imports.
Source: kopf/_cogs/helpers/loaders.py of kopf 1.45.
"""

import functools
import importlib.util
import inspect
import os
import sys
import traceback
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from types import ModuleType
from typing import Any, NamedTuple

import kopf

from kubeling.testing.beside import OPERATOR, with_advice
from kubeling.testing.clients.imports import imports_of, package_of
from kubeling.testing.errors import UsageError

_imported_by: defaultdict[str, set[str]] = defaultdict(set)
"""For an operator's file, the modules that have registered handlers while it ran."""
_registered_by: dict[int, dict[str, Any]] = {}
"""For the id of a handler that an import has registered during a run, the variables of the imported module."""
_registries: list[kopf.OperatorRegistry] = []
"""While operators run: kopf's original default registry, and then theirs."""


class _Handler(NamedTuple):
    section: str
    """The attribute of a registry that holds it."""
    value: Any

    @property
    def variables(self) -> dict[str, Any]:
        """Those of the module that has registered it, if that was seen, or else of the one with its function."""
        function = inspect.unwrap(self.value.fn)
        while isinstance(function, functools.partial):
            function = inspect.unwrap(function.func)
        defining = getattr(function, '__globals__', None) or vars(inspect.getmodule(function) or kopf)
        return _registered_by.get(id(self.value), defining)

    @property
    def module(self) -> str:
        return str(self.variables.get('__name__'))

    def belongs_to(self, module: object) -> bool:
        return self.variables is getattr(module, '__dict__', None)


def shows_handlers() -> bool:
    """Whether the installed kopf keeps its handlers where this module looks for them."""
    return all(hasattr(section, '_handlers') for section in vars(kopf.OperatorRegistry()).values())


@contextmanager
def loaded(source: ModuleType | str | os.PathLike[str]) -> Iterator[kopf.OperatorRegistry]:
    """Yield the registry of an operator's module or file. Raises UsageError, and what the file raises."""
    key = os.path.abspath(_file_of(source) if isinstance(source, ModuleType) else source)
    with ExitStack() as stack:
        registry = stack.enter_context(_new_default_registry(_imported_by[key]))
        logins = _handlers(registry)
        _fill(registry, [])
        root = source if isinstance(source, ModuleType) else stack.enter_context(_executed(os.fspath(source)))
        handlers = [*_imported_handlers(root, key, _handlers(_registries[0])), *_handlers(registry)]
        if not handlers:
            raise UsageError(_without_handlers(root))
        _fill(registry, [*logins, *handlers])
        yield registry


def _file_of(module: ModuleType) -> str:
    return str(vars(module).get('__file__') or module.__name__)


def _handlers(registry: kopf.OperatorRegistry) -> list[_Handler]:
    return [_Handler(name, value) for name, section in vars(registry).items() for value in section._handlers]


def _fill(registry: kopf.OperatorRegistry, handlers: list[_Handler]) -> None:
    for name, section in vars(registry).items():
        section._handlers[:] = {id(one.value): one.value for one in handlers if one.section == name}.values()


@contextmanager
def _new_default_registry(imported: set[str]) -> Iterator[kopf.OperatorRegistry]:
    """Give the calling operator a registry, which also gets the handlers that it registers while it runs.

    imported:  gets the names of the modules that register handlers as the operator imports them.
    """
    if not _registries:
        _registries.append(kopf.get_default_registry())
    original = _registries[0]
    registry = type(original)()
    operator = OPERATOR.get()

    def register(section: str, handler: Any) -> None:
        module = _being_imported()
        is_operators = OPERATOR.get() is operator
        if module:
            _registered_by[id(handler)] = module
            imported.update([module['__name__']] if is_operators else [])
        if module or not is_operators:
            vars(original)[section].append(handler)
        if is_operators:
            vars(registry)[section]._handlers.append(handler)

    for name, section in vars(registry).items():
        section.append = functools.partial(register, name)
    _registries.append(registry)
    kopf.set_default_registry(registry)
    try:
        yield registry
    finally:
        _registries.remove(registry)
        kopf.set_default_registry(_registries[-1])
        if _registries == [original]:
            _registries.clear()
            _drop_unimported(original)


def _being_imported() -> dict[str, Any] | None:
    """The variables of the innermost module whose import has led to this call. An operator's file is none."""
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        if frame.f_code.co_name == '<module>':
            is_imported = getattr(frame.f_globals.get('__spec__'), '_initializing', False)
            return frame.f_globals if is_imported else None
    return None


def _drop_unimported(registry: kopf.OperatorRegistry) -> None:
    """Drop the handlers of the modules that runs have imported, and that will be imported anew."""
    seen = [one for one in _handlers(registry) if id(one.value) in _registered_by]
    dropped = {id(one.value) for one in seen if not one.belongs_to(sys.modules.get(one.module))}
    _fill(registry, [one for one in _handlers(registry) if id(one.value) not in dropped])
    for key in dropped:
        del _registered_by[key]


def _imported_handlers(root: ModuleType, key: str, known: list[_Handler]) -> list[_Handler]:
    """Those of the known handlers that the operator gets by its imports. Raises UsageError if that is uncertain."""
    modules = {**sys.modules, root.__name__: root}
    live = [
        one for one in known if not getattr(one.value, '_fallback', False) and one.belongs_to(modules.get(one.module))
    ]
    if all(handler.belongs_to(root) for handler in live):
        return live
    packages = {package_of(name) for name in (root.__name__, *(handler.module for handler in live))} - {'kopf'}
    imports = imports_of(root, lambda module: package_of(module.__name__) in packages or not _is_installed(module))
    own_packages = {package_of(name) for name in imports.certain if not _is_installed(modules[name])}
    own_packages.add(package_of(root.__name__))
    has_loader = not own_packages.isdisjoint(map(package_of, imports.loaders))
    chosen = []
    for handler in live:
        name = handler.module
        is_possible = name in imports.in_functions or has_loader
        is_certain = name in imports.certain or name in _imported_by[key] or package_of(name) == 'kopf'
        if is_certain or (is_possible and package_of(name) in own_packages):
            chosen.append(handler)
        elif is_possible:
            problem = (
                f'cannot tell whether the handler {handler.value.id} of the module {name} belongs to this operator, '
                f'which imports modules in a function or by a computed name. If it does, import {name} at the top.'
            )
            raise UsageError(with_advice(problem))
    return chosen


def _is_installed(module: ModuleType) -> bool:
    """Whether a module is Python's or a library's, and so imports no handlers of the user's project."""
    name = package_of(module.__name__)
    return name in sys.stdlib_module_names or name == 'kubeling' or '-packages/' in str(vars(module).get('__file__'))


def _without_handlers(root: ModuleType) -> str:
    others = sorted({one.module for one in _handlers(_registries[0]) if package_of(one.module) != 'kopf'})
    hint = f' It does not import {", ".join(others)}.' if others else ''
    name = root.__file__ if root.__name__.startswith('__kopf_script') else f'module {root.__name__}'
    return with_advice(f'{name} has no kopf handlers; pass its main function or its own registry.{hint}')


@contextmanager
def _executed(path: str) -> Iterator[ModuleType]:
    """Execute a file under kopf's name for it. During the block, its folder comes first on the import path."""
    folder = os.path.abspath(os.path.dirname(path))
    was_importable = folder in map(os.path.abspath, sys.path)
    before = set(sys.modules)
    name = f'__kopf_script_0__{path}'
    spec = importlib.util.spec_from_file_location(name, path)
    assert spec is not None
    assert spec.loader is not None
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    sys.path.insert(0, folder)
    importlib.invalidate_caches()
    try:
        spec.loader.exec_module(module)
        yield module
    finally:
        sys.modules.pop(name, None)
        if folder in sys.path:
            sys.path.remove(folder)
        if not was_importable:
            _forget_neighbours(folder, sys.modules.keys() - before)


def _forget_neighbours(folder: str, new: set[str]) -> None:
    """Forget the modules that were found only through the folder. Another operator may have others of those names."""
    neighbours = {name for name in new if '.' not in name and _is_in(folder, name)}
    for name in new:
        if package_of(name) in neighbours:
            del sys.modules[name]


def _is_in(folder: str, name: str) -> bool:
    variables = getattr(sys.modules[name], '__dict__', {})
    places = (variables.get('__file__'), *getattr(variables.get('__path__'), '_path', variables.get('__path__') or ()))
    return any(place and os.path.dirname(place) == folder for place in places)
