"""Overwrites bytes in a member's files."""

from pathlib import Path


def overwrite(file: Path, old: bytes, new: bytes) -> None:
    """Replace bytes in a file in place, so that a running member sees the change too."""
    data = file.read_bytes()
    assert old in data
    with file.open('r+b') as f:
        f.write(data.replace(old, new))
