"""Tells a missing file from one that cannot be looked at. `Path.exists`, `is_dir` and the like answer False for both.

Each function raises OSError if its answer is unknown, as without permission or on a bad disk.
"""

import errno
import os
import stat
from pathlib import Path

_MISSING = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: Path) -> bool:
    return _mode(path) is not None


def is_dir(path: Path, *, follow_symlinks: bool = True) -> bool:
    return stat.S_ISDIR(_mode(path, follow_symlinks=follow_symlinks) or 0)


def is_file(path: Path) -> bool:
    return stat.S_ISREG(_mode(path) or 0)


def is_symlink(path: Path) -> bool:
    return stat.S_ISLNK(_mode(path, follow_symlinks=False) or 0)


def _mode(path: Path, *, follow_symlinks: bool = True) -> int | None:
    """The type and the rights of the file that a path leads to; None if there is none."""
    try:
        return os.stat(path, follow_symlinks=follow_symlinks).st_mode
    except OSError as e:
        if e.errno not in _MISSING:
            raise
        return None
    except ValueError:  # no file has a zero byte in its name
        return None
