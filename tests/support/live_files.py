"""Reading the directories of a running program, which renames and removes files at any time."""

import os
from pathlib import Path


def paths_below(root: Path) -> list[Path]:
    """All paths below a directory, sorted. `rglob` would fail on a directory that is removed meanwhile."""
    return sorted(Path(parent, name) for parent, folders, files in os.walk(root) for name in (*folders, *files))


def content_of(path: Path) -> bytes:
    """The bytes of a listed path. They are empty if it is no regular file, or is gone by now."""
    try:
        return path.read_bytes() if path.is_file() else b''
    except FileNotFoundError:  # typically the temporary file of an atomic write
        return b''
