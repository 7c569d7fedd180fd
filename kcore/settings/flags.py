"""Reads settings from a command line, and explains each mistake by its flag."""

import argparse
import contextlib
import json
import re
import sys
from collections.abc import Mapping, Sequence
from typing import Any, Protocol, get_origin

from pydantic_core import ValidationError

from kcore.mistakes import mistakes

_SURROGATE = re.compile(r'[\ud800-\udfff]')


class Declared(Protocol):
    """What a flag needs to know of its setting."""

    @property
    def annotation(self) -> object: ...

    @property
    def description(self) -> str | None: ...


def load[C](kind: type[C], fields: Mapping[str, Declared], argv: Sequence[str] | None, prog: str) -> C:
    """Make settings of this class from flags. On a mistake, print one line that names the flag and exit with code 2."""
    parser = argparse.ArgumentParser(prog=prog, description=(kind.__doc__ or '').splitlines()[0], allow_abbrev=False)
    for name, field in fields.items():
        flag = f'--{name.replace("_", "-")}'
        text = (field.description or '').replace('%', '%%')
        if field.annotation is bool:
            parser.add_argument(flag, action=argparse.BooleanOptionalAction, default=argparse.SUPPRESS, help=text)
        else:
            action = 'append' if get_origin(field.annotation) is tuple else 'store'
            parser.add_argument(flag, action=action, default=argparse.SUPPRESS, metavar=name.upper(), help=text)
    words = [_as_switch(fields, word) for word in (sys.argv[1:] if argv is None else argv)]
    given = vars(parser.parse_args(words))
    for name, value in given.items():
        if isinstance(value, list):
            given[name] = _joined([_parse(fields[name].annotation, text) for text in value])
    try:
        return kind(**given)
    except ValidationError as e:
        for line in explain(e):
            print(f'{prog}: {line}', file=sys.stderr)
        raise SystemExit(2) from None


def from_text(annotation: object, value: object) -> object:
    """Prepare the value of a flag or a variable for validation as this type. Raises ValueError."""
    if not _is_utf8(value) and 'Path' not in str(annotation):
        raise ValueError('is not UTF-8')
    return _parse(annotation, value)


def _is_utf8(value: Any) -> bool:
    """Whether a text, or each in a list, was UTF-8. Python keeps other bytes of a command line as surrogates."""
    items = value if isinstance(value, list | tuple) else [value]
    return not any(isinstance(item, str) and _SURROGATE.search(item) for item in items)


def _as_switch(fields: Mapping[str, Declared], word: str) -> str:
    """Turn Go's `--flag=false` into `--no-flag`, and `--flag=true` into `--flag`. Any other word stays."""
    flag, _, value = word.partition('=')
    name = flag.removeprefix('--')
    field = fields.get(name.replace('-', '_'))
    if name == flag or field is None or field.annotation is not bool:
        return word
    if value.lower() in ('1', 't', 'true'):
        return flag
    return f'--no-{name}' if value.lower() in ('0', 'f', 'false') else word


def _joined(lists: Sequence[Any]) -> Any:
    """The items of a repeated flag. A value that is no list is returned for pydantic to refuse."""
    for value in lists:
        if not isinstance(value, list | tuple):
            return value
    return tuple(item for value in lists for item in value)


def explain(e: ValidationError) -> list[str]:
    """One line for each validation error, naming its flag."""
    lines = []
    for path, problem in mistakes(e):
        if not path:
            lines.append(f'flags: {problem}')
            continue
        name, *inner = path
        steps = (f'value {step + 1}' if isinstance(step, int) else step for step in inner)
        lines.append(': '.join((f'--{name}'.replace('_', '-'), *steps, problem)))
    return lines


def _parse(annotation: object, value: Any) -> Any:
    """Parse a flag's text: comma lists for tuples, `a=b` lists for dicts, or JSON for both. pydantic reads the rest."""
    if not isinstance(value, str):
        return value
    kind = str(annotation)
    if kind.startswith(('tuple[', 'dict[')) and value.lstrip().startswith(('[', '{')):
        with contextlib.suppress(ValueError, RecursionError):  # `[::1]:80` is no JSON
            return json.loads(value)
    if kind.startswith('tuple['):
        return tuple(part.strip() for part in value.split(',') if part.strip())
    if kind.startswith('dict['):
        return {k: v for k, _, v in (part.partition('=') for part in value.split(',') if part)}
    return value
