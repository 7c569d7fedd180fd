"""Private directories in /dev/shm, for the secrets of a build that cannot mount a tmpfs.

Each is locked while it is in use. A build that is killed leaves its directories, and the next build removes them.
"""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from kcore import filelocks
from knode.localvolumes.trees import opened

PARENT = Path('/dev/shm')  # noqa: S108 — only the parent of directories from mkdtemp
PREFIX = 'kubeling-build-'


@contextmanager
def directory() -> Iterator[Path]:
    """Create an empty directory that exists during the block. Raises OSError."""
    private = tempfile.mkdtemp(prefix=PREFIX, dir=PARENT)
    with opened(private) as fd:
        try:
            filelocks.lock(fd)
            yield Path(private)
        finally:
            shutil.rmtree(private)


def remove_abandoned() -> None:
    """Remove the directories that killed builds of this user have left."""
    for path in PARENT.glob(f'{PREFIX}*'):
        # An error means that it is in use, already gone, or another user's.
        with suppress(OSError), opened(str(path), os.O_DIRECTORY | os.O_NOFOLLOW) as fd:
            if os.fstat(fd).st_uid == os.geteuid() and os.listdir(fd):  # an empty one may be about to be locked
                filelocks.lock(fd, wait=False)
                shutil.rmtree(path)
