"""Opens the file, pipe or device that an `--output` names."""

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from kcore.env import Env


@contextmanager
def open_destination(path: str, env: Env) -> Iterator[IO[bytes]]:
    """A stream to a destination. A file replaces an earlier one only when it is finished, and keeps its mode."""
    from kubeling.cluster.archives.backup.file import new_file  # noqa: PLC0415 — a build that writes no file needs none of its imports

    if path == '-':
        with os.fdopen(os.dup(1), 'wb') as out:
            yield out
    elif os.path.abspath(path).startswith(('/dev/std', '/dev/fd/', '/proc/')) or _is_special(path):
        with Path(path).open('wb') as out:
            yield out
    else:
        with new_file(Path(os.path.realpath(path)), env, lambda _written: None) as draft:
            os.fchmod(draft.fileno(), _mode_for(path))
            yield draft


def _is_special(path: str) -> bool:
    return os.path.exists(path) and not os.path.isfile(path)


def _mode_for(path: str) -> int:
    if os.path.exists(path):
        return stat.S_IMODE(os.stat(path).st_mode)
    umask = os.umask(0o077)
    os.umask(umask)
    return 0o666 & ~umask
