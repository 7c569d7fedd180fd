"""The files that a report is written to."""

import os
from pathlib import Path

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kubeling import files


def check(path: Path) -> None:
    """Check before a long search that a report can be written here without a loss. Raises CommandError."""
    if os.path.exists(path) and not (path.is_file() and files.read_argument_file(path)[:1] in {b'', b'<'}):
        raise CommandError(f'{path} exists and is no report; name another file')
    folder = next(filter(os.path.exists, Path(os.path.realpath(path)).parents))
    if not (folder.is_dir() and os.access(folder, os.W_OK | os.X_OK)):
        raise CommandError(f'error writing {path}: {folder} is no writable directory')


def write(path: Path, content: str) -> None:
    """Write a report, and create its directory. Raises CommandError."""
    target = Path(os.path.realpath(path))
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        Env.real().disk.replace(target, content.encode(), 0o666, sync=False)
    except OSError as e:
        raise CommandError(f'error writing {path}: {(e.strerror or str(e)).lower()}') from None
