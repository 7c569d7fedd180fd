"""Keys and values from the command line, from files and from files of variables, for ConfigMaps and Secrets.

Source: kubectl pkg/cmd/create/create_configmap.go, pkg/cmd/util/env_file.go.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta import names
from kcore.meta.objects import Obj
from kctl.verbs.lib import flags
from kubeling.files import read

options: Callable[[Any], Any] = flags.together(
    click.option('--from-literal', 'literals', multiple=True, help='key=value; may be repeated.'),
    click.option('--from-file', 'from_files', multiple=True, callback=flags.listed, help='[key=]file, or a directory.'),
    click.option(
        '--from-env-file', 'env_files', multiple=True, callback=flags.listed, help='File with one key=value per line.'
    ),
)
OPTIONS = ('literals', 'from_files', 'env_files')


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


def collect(asked: dict[str, Any]) -> dict[str, bytes]:
    """The keys and values from all literals and files. Raises CommandError."""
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
            yield key if equals else path.name, read(path)
        elif equals:
            raise CommandError('cannot give a key name for a directory path')
        else:
            yield from ((f.name, read(f)) for f in sorted(path.iterdir()) if f.is_file() and not f.is_symlink())
    for name in asked['env_files']:
        yield from _variables(name)


def _variables(name: str) -> Iterator[tuple[str, bytes]]:
    try:
        text = read(Path(name)).decode('utf-8-sig')
    except UnicodeDecodeError as e:
        raise CommandError(f'env file {name} is not UTF-8: {e.reason} at byte {e.start}') from None
    for line in (line.removesuffix('\r').lstrip() for line in text.split('\n')):
        if line and not line.startswith('#'):
            key, equals, value = line.partition('=')
            yield key, (value if equals else os.environ.get(key, '')).encode()
