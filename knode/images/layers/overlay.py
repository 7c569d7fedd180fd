"""Makes a stack of layers the root directory of this process, with a writable directory on top."""

import ctypes
import errno
import os
import sys
from collections.abc import Sequence

CLONE_NEWNS = 0x00020000
MS_REC = 16384
MS_PRIVATE = 1 << 18
FILES = 'fs'
"""The subdirectory with the files of a layer."""
WORK = 'work'
"""The subdirectory of an unfinished layer that overlayfs needs for its own work."""
ROOT = 'root'
"""The subdirectory of an unfinished layer at which its overlay is mounted."""
OPAQUE_XATTR = 'user.overlay.opaque'
"""The extended attribute of a directory that hides the directories of the layers below."""
OPTIONS_BYTES_MAX = 4095
"""Limit of mount options: one page. With relative names it fits 127 layers, the most that any builder makes."""
OVERLAY = 'userxattr,volatile,index=off'
"""The mount options of an overlay.

`userxattr` lets unprivileged mounts read the layer, and `volatile` leaves syncs to the caller. Some kernels have
`index` on by default, which keeps hard links in the work directory.
"""

_libc = ctypes.CDLL(None, use_errno=True)


def enter(draft: str, below: Sequence[str]) -> None:
    """Chroot into a draft over the layers `below` (relative directories, topmost first). Raises OSError."""
    os.umask(0)
    os.mkdir(f'{draft}/{FILES}', 0o755)
    if below:
        _stack(draft, below)
    sys.meta_path.clear()  # a lazy import after the chroot would run code from the image
    os.chroot(f'{draft}/{ROOT if below else FILES}')
    os.chdir('/')


def has_attributes(directory: str) -> bool:
    """Whether a directory's file system keeps `user.*` attributes. tmpfs does only since Linux 6.6. Raises OSError."""
    try:
        os.setxattr(directory, 'user.kubeling', b'')
    except OSError as e:
        if e.errno != errno.ENOTSUP:
            raise
        return False
    os.removexattr(directory, 'user.kubeling')
    return True


def sync_file_system(directory: int) -> None:
    """Write a directory's file system to disk. One call costs far less than an fsync for each file."""
    _check(_libc.syncfs(directory), 'syncfs')


def _stack(draft: str, below: Sequence[str]) -> None:
    for name in (WORK, ROOT):
        os.mkdir(f'{draft}/{name}', 0o700)
    _check(_libc.unshare(CLONE_NEWNS), 'mount namespace')
    _mount('none', '/', '', MS_REC | MS_PRIVATE, '')
    top = f'/proc/self/fd/{os.open(draft, os.O_PATH)}'  # short, and without commas
    lower = ':'.join(f'{layer}/{FILES}' for layer in below)
    options = f'{OVERLAY},lowerdir={lower},upperdir={top}/{FILES},workdir={top}/{WORK}'
    if len(options) > OPTIONS_BYTES_MAX:
        raise OSError(errno.E2BIG, f'{len(below)} layers are more than the kernel can stack')
    _mount('overlay', f'{draft}/{ROOT}', 'overlay', 0, options)


def _mount(source: str, target: str, kind: str, flags: int, data: str) -> None:
    texts = [os.fsencode(text) if text else None for text in (source, target, kind, data)]
    _check(_libc.mount(*texts[:3], ctypes.c_ulong(flags), texts[3]), f'mounting {kind or source}')


def _check(result: int, what: str) -> None:
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, f'{what}: {os.strerror(number).lower()}')
