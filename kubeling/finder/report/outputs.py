"""The files that a report is written to."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from kclient.blocking.errors import CommandError
from kcore.env import Env


def prepare(path: Path) -> None:
    """Check before a long search that a report can be written, and remove an earlier one. Raises CommandError."""
    if path.exists() and not path.is_file():
        raise CommandError(f'error writing {path}: it is not a regular file')
    write(path, '')
    with _writing(path) as target:
        Env.real().disk.remove(target)


def write(path: Path, content: str) -> None:
    """Write a report, and create its directory. Raises CommandError."""
    with _writing(path) as target:
        target.parent.mkdir(parents=True, exist_ok=True)
        Env.real().disk.replace(target, content.encode(), 0o666, sync=False)


@contextmanager
def _writing(path: Path) -> Iterator[Path]:
    """Yield the file behind any links, and turn the errors of the system into CommandError."""
    try:
        yield Path(os.path.realpath(path))
    except OSError as e:
        raise CommandError(f'error writing {path}: {(e.strerror or str(e)).lower()}') from None
