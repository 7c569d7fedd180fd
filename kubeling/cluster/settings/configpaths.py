"""The paths in a configuration file. They are relative to that file, so they mean the same in every directory."""

import os
import re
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
    if text in ('', '-') or '\0' in text:
        return text
    return os.path.abspath(file.resolve().parent / os.path.expanduser(text))
