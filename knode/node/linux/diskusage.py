"""Measures a directory tree as `du` does."""

import os
from typing import NamedTuple


class Measured(NamedTuple):
    """The disk usage of a directory tree."""

    bytes: int
    """The size of the allocated blocks. A file with several links counts once."""
    inodes: int
    closed: bool
    """Whether a part was closed to this user, and is missing from the figures."""


def measure(root: str, skip: tuple[str, ...]) -> Measured:
    """Measure the tree below `root`, without other file systems and the names that end in one of `skip`."""
    total = count = 0
    closed = False
    waiting = [root]
    seen = set[int]()
    try:
        device = os.lstat(root).st_dev
    except OSError:
        return Measured(0, 0, closed)
    while waiting:
        try:
            entries = [entry for entry in os.scandir(waiting.pop()) if not entry.name.endswith(skip)]
        except OSError as e:  # gone, or closed
            closed |= isinstance(e, PermissionError)
            continue
        for entry in entries:
            try:
                found = entry.stat(follow_symlinks=False)
            except OSError as e:
                closed |= isinstance(e, PermissionError)
                continue
            if found.st_dev != device or found.st_ino in seen:
                continue
            if entry.is_dir(follow_symlinks=False):
                waiting.append(entry.path)
            elif found.st_nlink > 1:
                seen.add(found.st_ino)
            total += found.st_blocks * 512
            count += 1
    return Measured(total, count, closed)
