"""Safely reads the end of a file that a container may have replaced with something else."""

import os
import stat
from pathlib import Path


def end_of(path: Path, most: int) -> bytes:
    """At most `most` bytes from the end of a regular file. Empty for a missing file, a link or a pipe."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK)
    except OSError:
        return b''
    try:
        found = os.fstat(fd)
        return os.pread(fd, most, max(0, found.st_size - most)) if stat.S_ISREG(found.st_mode) else b''
    finally:
        os.close(fd)
