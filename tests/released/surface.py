"""Record the public Python names of a release: in its checkout, run `python PATH/TO/surface.py > VERSION.txt`.

Each line is `module:name`, followed by the parameters if the name is a function or a class.
"""

from __future__ import annotations

import ast
import enum
import importlib
import inspect
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, TypeVar

PUBLIC = (
    'kclient', 'kcore', 'kcontrol.controller', 'kcontrol.kinds',
    'kstore.client', 'kstore.errors', 'kstore.model', 'kstore.recipes', 'kctl.testing',
)  # fmt: skip
SHOWN = (
    'kapi.registry.broken:forbidden', 'kapi.registry.kind:Kind', 'kapi.registry.strategy:Invalid',
    'kapi.registry.write:Part', 'kapi.server.context:Context', 'kapi.server.context:Reply',
    'kcontrol.controllers.replicaset.plan:plan_replicas', 'knode.errors:VolumeError', 'knode.volumes.payload',
    'knode.volumes.types.volume:Volume', 'kstore.member.leader:Leader', 'knode.images.hello:main',
    'kctl.pytest_plugin',
)  # fmt: skip
"""Internal names that the manual imports or puts into manifests. Only their paths are recorded."""
HANDED_OUT = (
    'kctl.testing.clock:Clock', 'kctl.testing.faults:ApiFaults', 'kctl.testing.machine:Machine',
    'kctl.testing.nodes:Node', 'kctl.testing.stores:Store',
)  # fmt: skip
"""Classes that tests reach through the attributes of a `Cluster`."""


def parameters(value: Any) -> list[str] | None:
    """As in a `def`, with `=` after optional ones and `async` in front of a coroutine's. None if it has no own."""
    if inspect.isclass(value):
        own = inspect.isfunction(value.__init__) or inspect.isfunction(value.__new__)
        if not own or issubclass(value, enum.Enum) or getattr(value, '_is_protocol', False):
            return None
    elif not (inspect.isfunction(inspect.unwrap(value)) or inspect.ismethod(value)):
        return None
    signature = inspect.signature(value)
    bare = [
        p.replace(annotation=p.empty, default=p.empty if p.default is p.empty else 0)
        for p in signature.parameters.values()
    ]
    words = str(inspect.Signature(bare))[1:-1].replace('=0', '=').replace(',', '').split()
    return ['async', *words] if inspect.iscoroutinefunction(value) else words


def _modules() -> Iterator[str]:
    for name in PUBLIC:
        paths = [] if '.' in name else sorted(Path(name).rglob('*.py'))
        yield from ['.'.join(p.with_suffix('').parts).removesuffix('.__init__') for p in paths] or [name]


def _defined(module: Any) -> Iterator[str]:
    yield from getattr(module, '__all__', ())
    for node in ast.parse(inspect.getsource(module)).body:
        match node:
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
                yield name
            case ast.Assign() | ast.AnnAssign():
                yield from (n.id for n in ast.walk(node) if isinstance(n, ast.Name) and isinstance(n.ctx, ast.Store))


def _names(module: Any) -> Iterator[tuple[str, Any]]:
    for name in sorted(set(_defined(module)) & set(vars(module))):
        value = getattr(module, name)
        if name.startswith('_') or name == 'log' or isinstance(value, TypeVar):
            continue
        yield name, value
        if inspect.isclass(value):
            ours = [base for base in value.__mro__ if Path(base.__module__.partition('.')[0]).is_dir()]
            for member in sorted({member for base in ours for member in vars(base) if not member.startswith('_')}):
                yield f'{name}.{member}', getattr(value, member)


def main() -> None:
    sys.path.insert(0, '')
    for module, _, only in (path.partition(':') for path in (*_modules(), *HANDED_OUT)):
        for name, value in _names(importlib.import_module(module)):
            if only in {'', name.partition('.')[0]}:
                words = parameters(value)
                print(f'{module}:{name}' + ('' if words is None else f'({" ".join(words)})'))
    print(*SHOWN, sep='\n')


if __name__ == '__main__':
    main()
