"""Tells a missing file from one that cannot be looked at. `Path.exists` answers False for both."""

import errno
import os
from pathlib import Path

_MISSING = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: Path) -> bool:
    """Whether a path leads to a file. Raises OSError if that is unknown, as without permission or on a bad disk."""
    try:
        os.stat(path)
    except OSError as e:
        if e.errno not in _MISSING:
            raise
        return False
    except ValueError:  # no file has a zero byte in its name
        return False
    return True
