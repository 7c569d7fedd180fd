"""Reading the directories of a running program, which renames and removes files at any time.

Each function leaves out what has gone since it was listed. `Path.glob` and `Path.rglob` would fail on such a directory.
"""

import contextlib
import glob
import os
from collections.abc import Iterable
from pathlib import Path


def paths_below(root: Path) -> list[Path]:
    """All paths below a directory, sorted."""
    return sorted(Path(parent, name) for parent, folders, files in os.walk(root) for name in (*folders, *files))


def paths_matching(root: Path, pattern: str) -> list[Path]:
    """The paths below a directory that match a pattern, sorted."""
    return sorted(root / name for name in glob.glob(pattern, root_dir=root, include_hidden=True))


def content_of(path: Path) -> bytes:
    """The bytes of a listed path. They are empty if it is no regular file, or is gone by now."""
    try:
        return path.read_bytes() if path.is_file() else b''
    except FileNotFoundError:  # typically the temporary file of an atomic write
        return b''


def stats_of(paths: Iterable[Path]) -> dict[Path, os.stat_result]:
    """The result of `lstat` for each listed path that still exists."""
    found = {}
    for path in paths:
        with contextlib.suppress(FileNotFoundError):
            found[path] = path.lstat()
    return found


def open_files(pid: int) -> list[str]:
    """The targets of a process's descriptors, such as a path or `socket:[7]`."""
    targets = []
    for descriptor in Path(f'/proc/{pid}/fd').iterdir():
        with contextlib.suppress(FileNotFoundError):
            targets.append(os.readlink(descriptor))
    return targets
