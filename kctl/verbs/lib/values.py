"""Parses the values of flags: pairs, quantities, selectors, and the entries of ConfigMaps and Secrets.

Source: kubectl pkg/cmd/create/create_configmap.go, pkg/cmd/util/env_file.go.
"""

import os
import re
from collections.abc import Callable, Iterator, Sequence
from itertools import takewhile
from pathlib import Path
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta import names
from kcore.meta.objects import Obj
from kctl.verbs.lib import flags
from kubeling.files import read_argument_file, read_argument_text

options: Callable[[Any], Any] = flags.together(
    click.option('--from-literal', 'literals', multiple=True, help='key=value; may be repeated.'),
    click.option('--from-file', 'from_files', multiple=True, callback=flags.listed, help='[key=]file, or a directory.'),
    click.option(
        '--from-env-file', 'env_files', multiple=True, callback=flags.listed, help='File with one key=value per line.'
    ),
)
OPERATORS = {'in': 'In', 'notin': 'NotIn', 'exists': 'Exists', '!': 'DoesNotExist'}


def given(fields: Obj) -> Obj:
    """The fields that are not empty."""
    return {key: value for key, value in fields.items() if value}


def pair(text: str, what: str) -> tuple[str, str]:
    """Split `key=value`. Raises CommandError."""
    key, equals, value = text.partition('=')
    if not equals or not key:
        raise CommandError(f'invalid {what} {text}, expected key=value')
    return key, value


def pairs(text: str) -> dict[str, str]:
    """The labels in `a=b,c=d`. Raises CommandError."""
    return dict(pair(part, 'label') for part in text.split(',') if text)


def int_or_string(text: str) -> int | str:
    """A port or an amount, which is a number if it looks like one."""
    return int(text) if re.fullmatch('[-+]?[0-9]{1,10}', text) else text


def quantities(text: str) -> dict[str, str]:
    """The resources in `cpu=1,memory=1Gi`. Raises CommandError."""
    from kcore.meta import quantity  # noqa: PLC0415 — with `decimal`, it would delay each `kctl label`

    try:
        found = (pair(part, 'resource') for part in text.split(',') if text)
        return {name: quantity.canonical(amount) for name, amount in found}
    except quantity.QuantityError as e:
        raise CommandError(str(e)) from None


def label_selector(text: str) -> Obj:
    """A selector such as `a=b,c in (d)`, in the form of the API's objects. Raises CommandError."""
    from kcore.meta import selectors  # noqa: PLC0415 — few commands parse one

    try:
        requirements = selectors.parse_label_selector(text).requirements
    except selectors.SelectorError as e:
        raise CommandError(f'couldn\'t parse the selector string "{text}": {e}') from None
    labels = {}
    expressions = []
    for each in requirements:
        if each.op in ('=', '=='):
            [labels[each.key]] = each.values
        elif each.op in OPERATORS:
            expressions.append(given({'key': each.key, 'operator': OPERATORS[each.op], 'values': sorted(each.values)}))
        else:
            raise CommandError(f'"{each.op}" is not a valid label selector operator')
    return given({'matchLabels': labels, 'matchExpressions': expressions})


def split_changes(args: Sequence[str], noun: str, is_change: Callable[[str], bool]) -> tuple[list[str], list[str]]:
    """Split arguments into those that name objects, and the changes that follow them. Raises CommandError."""
    objects = list(takewhile(lambda arg: not is_change(arg), args))
    changes = list(args[len(objects) :])
    for arg in changes:
        if not is_change(arg):
            raise CommandError(f'all resources must be specified before {noun} changes: {arg}')
    return objects, changes


def is_assignment(arg: str) -> bool:
    """Whether an argument is `key=value` or `key-`."""
    return arg.find('=') > 0 or (arg.endswith('-') and arg != '-')


def collect(asked: dict[str, Any]) -> dict[str, bytes]:
    """The keys and values from all literals and files. Raises CommandError."""
    if asked['env_files'] and (asked['literals'] or asked['from_files']):
        raise CommandError('from-env-file cannot be combined with from-file or from-literal')
    found: dict[str, bytes] = {}
    for key, value in _entries(asked):
        complaints = names.config_key(key)
        if complaints:
            raise CommandError(f'"{key}" is not a valid key name: {";".join(complaints)}')
        if key in found:
            raise CommandError(f'cannot add key "{key}", another key by that name already exists')
        found[key] = value
    return found


def _entries(asked: dict[str, Any]) -> Iterator[tuple[str, bytes]]:
    for key, value in (pair(text, 'literal source') for text in asked['literals']):
        yield key, os.fsencode(value)
    for text in asked['from_files']:
        key, equals, name = text.partition('=')
        if equals and not name:
            raise CommandError(f'file path for key name {key} missing')
        path = Path(name or text)
        if not path.is_dir():
            yield key if equals else path.name, read_argument_file(path)
        elif equals:
            raise CommandError('cannot give a key name for a directory path')
        else:
            files = sorted(entry.name for entry in os.scandir(path) if entry.is_file(follow_symlinks=False))
            yield from ((file, read_argument_file(path / file)) for file in files)
    for name in asked['env_files']:
        yield from _variables(name)


def _variables(name: str) -> Iterator[tuple[str, bytes]]:
    text = read_argument_text(Path(name))
    for line in (line.removesuffix('\r').lstrip() for line in text.split('\n')):
        if line and not line.startswith('#'):
            key, equals, value = line.partition('=')
            yield key, (value if equals else os.environ.get(key, '')).encode()
