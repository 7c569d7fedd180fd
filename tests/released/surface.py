"""Record the public Python names of a release: in its checkout, run `python PATH/TO/surface.py > VERSION.txt`.

Each line is `module:name`, followed by the parameters if the name is a function or a class.
"""

import enum
import importlib
import inspect
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

PUBLIC = ('kubeling.client', 'kubeling.controller', 'kubeling.finder', 'kubeling.store', 'kubeling.testing')


def parameters(value: Any) -> list[str] | None:
    """A callable's parameters as in a `def`, with `=` after optional ones and `async` first. None if it has no own."""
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


def _names(module: Any) -> Iterator[tuple[str, Any]]:
    for name in sorted(module.__all__):
        value = getattr(module, name)
        yield name, value
        if inspect.isclass(value):
            ours = [base for base in value.__mro__ if Path(base.__module__.partition('.')[0]).is_dir()]
            for member in sorted({member for base in ours for member in vars(base) if not member.startswith('_')}):
                yield f'{name}.{member}', getattr(value, member)


def main() -> None:
    sys.path.insert(0, '')
    for module in PUBLIC:
        for name, value in _names(importlib.import_module(module)):
            words = parameters(value)
            print(f'{module}:{name}' + ('' if words is None else f'({" ".join(words)})'))


if __name__ == '__main__':
    main()
