"""The paths in a configuration file. They are relative to that file, so they mean the same in every directory."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path
from urllib.parse import quote, unquote

_STORAGE_FILE = re.compile(r'(?<=[?&])(ca|cert|key|password_file)=([^&]+)')


def anchored(key: str, text: str, file: Path, *, is_path: bool) -> str:
    """One value of a key, with each path in it made absolute. is_path: whether the whole value is a path."""
    if key in ('mount', 'node-mounts'):
        source, colon, rest = text.partition(':')
        return f'{_absolute(source, file)}:{rest}' if colon else text
    if key == 'devices':
        from knode.node.devices import declared  # noqa: PLC0415 — few clusters have devices

        return ','.join(_absolute(one, file) if declared.is_path(one) else one for one in text.split(','))
    if key == 'storage':
        return _STORAGE_FILE.sub(lambda found: f'{found[1]}={quote(_absolute(unquote(found[2]), file))}', text)
    return _absolute(text, file) if is_path else text


def _absolute(text: str, file: Path) -> str:
    """Resolve one path.

    Releases up to 0.2.1 took it from the working directory. One that exists only there stays in use, with a warning,
    because it may hold a cluster's volumes or backups.
    """
    if text in ('', '-') or '\0' in text:
        return text
    path = os.path.expanduser(text)
    folder = file.resolve().parent
    beside = os.path.abspath(folder / path)
    if os.path.lexists(beside) or not os.path.lexists(path):
        return beside
    print(
        f'! {file}: {text} is taken from the working directory, since {beside} does not exist. '
        f'Paths are relative to the file: write {os.path.relpath(path, folder)}.',
        file=sys.stderr,
    )
    return os.path.abspath(path)
