"""The temporary folders of test clusters. Those of a killed test run are removed by the next one.

Irreversible: a folder is removed only if it belongs to this user, and has our lock file with a free lock.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path

from kcore import filelocks
from knode.images.door.directories import remove_tree, temporary_directory

_LOCK = 'held-by-a-test'
"""The file that a folder's process keeps locked. The kernel releases the lock, however that process ends."""


@contextmanager
def test_folder() -> Iterator[Path]:
    """A new folder, which is removed at the end of the block."""
    folder = temporary_directory()
    _remove_abandoned(folder.parent)
    with open(folder / f'{_LOCK}.new', 'wb') as lock:
        with suppress(OSError):  # without locks, the file keeps a name that marks no folder as abandoned
            filelocks.lock(lock.fileno())
            os.rename(lock.name, folder / _LOCK)
        try:
            yield folder
        finally:
            with suppress(OSError):  # a component that still runs may add a file; the next run removes the rest
                remove_tree(folder)


@cache
def _remove_abandoned(parent: Path) -> None:
    for marker in parent.glob(f'kubeling-*/{_LOCK}'):
        # It is in use, or another run removes it, or it belongs to another user.
        with suppress(OSError), filelocks.locked(marker, os.O_RDWR, wait=False):
            if marker.parent.lstat().st_uid == os.getuid() and not marker.parent.is_symlink():
                remove_tree(marker.parent)
