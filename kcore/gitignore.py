"""Keeps data directories, which hold keys and Secrets, out of Git. Source: gitignore(5)."""

from collections.abc import Iterable
from pathlib import Path

from kcore.env import Disk

FILE = '.gitignore'
HEAD = b'# Written by Kubeling: keys and Secrets must not get into Git.\n'


def write(disk: Disk, directory: Path, patterns: Iterable[str] = ('*',)) -> None:
    """Make Git ignore these files of a directory. Raises OSError."""
    disk.replace(directory / FILE, HEAD + ''.join(f'{pattern}\n' for pattern in patterns).encode(), 0o644, sync=False)


def make_directory(disk: Disk, directory: Path) -> None:
    """Create a data directory that Git ignores. One that has files already is left as it is. Raises OSError."""
    disk.mkdir(directory)
    if not disk.listdir(directory):
        write(disk, directory)


def is_ours(disk: Disk, directory: Path) -> bool:
    """Whether a directory has a file that `write` has made."""
    return (directory / FILE).is_file() and disk.read(directory / FILE).startswith(HEAD)
