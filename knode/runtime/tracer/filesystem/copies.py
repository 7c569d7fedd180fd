"""Copies one file of an image into a writable layer."""

import contextlib
import errno
import os
import stat
from collections.abc import Iterator

from knode.runtime.tracer.filesystem import layers


@contextlib.contextmanager
def same_times(directory: bytes | str) -> Iterator[None]:
    """Keep the times of a directory, whose entries do not change for the container."""
    before = os.stat(directory)
    yield
    os.utime(directory, ns=(before.st_atime_ns, before.st_mtime_ns))


def copy(source: bytes, target: bytes, found: os.stat_result, *, content: bool) -> None:
    """Copy a file with its mode, times and attributes; a directory without its entries. Raises OSError."""
    mode = layers.disk_mode(found.st_mode)
    if stat.S_ISLNK(found.st_mode):
        os.symlink(os.readlink(source), target)
    elif stat.S_ISDIR(found.st_mode):
        os.mkdir(target)
        os.chmod(target, mode)
    elif stat.S_ISREG(found.st_mode):
        _copy_content(source if content else b'', target, mode)
    else:
        os.mknod(target, stat.S_IFMT(found.st_mode) | mode)
    _copy_attributes(source, target)
    os.utime(target, ns=(found.st_atime_ns, found.st_mtime_ns), follow_symlinks=False)


def _copy_content(source: bytes, target: bytes, mode: int) -> None:
    fd = os.open(target, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, mode)
    try:
        os.fchmod(fd, mode)  # an empty file may hold the place already
        if source:
            with open(source, 'rb', buffering=0) as original:
                while os.sendfile(fd, original.fileno(), None, 1 << 30):
                    pass
    except OSError:
        os.ftruncate(fd, 0)  # it may have a second name
        os.unlink(target)
        raise
    finally:
        os.close(fd)


def _copy_attributes(source: bytes, target: bytes) -> None:
    try:
        for name in os.listxattr(source, follow_symlinks=False):
            if name.startswith('user.'):
                os.setxattr(target, name, os.getxattr(source, name))
    except OSError as e:
        if e.errno != errno.ENOTSUP:
            raise
