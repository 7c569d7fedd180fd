"""Project quotas, which limit the size of a directory tree on XFS and ext4.

Source: quotactl(2), ioctl_xfs_fsgetxattr(2), <linux/quota.h>, <linux/dqblk_xfs.h>. `quotactl_fd` needs Linux 5.14.
"""

import ctypes
import errno
import fcntl
import os
import struct

SYS_QUOTACTL_FD = 443
PRJQUOTA = 2
Q_GETQUOTA = 0x800007
Q_SETQUOTA = 0x800008
Q_XGETQSTAT = 0x5805
QIF_BLIMITS = 1
BLOCK_BYTES = 1024
FS_QUOTA_PDQ_ENFD = 1 << 5
FS_IOC_FSGETXATTR = 0x801C581F
FS_IOC_FSSETXATTR = 0x401C5820
FS_XFLAG_PROJINHERIT = 0x200
FSXATTR = struct.Struct('5I8x')
"""The layout of struct fsxattr: flags, extent size, extents, project, copy-on-write extent size."""
DQBLK = struct.Struct('8QI4x')
"""The kernel's quota record: hard and soft limit, bytes used, inode limits, inodes used, grace times, valid fields."""
FIRST_PROJECT = 1 << 30
"""The lowest project id that the store uses. Lower ids are left to the administrator."""

_libc = ctypes.CDLL(None, use_errno=True)


def works(directory: int) -> bool:
    """Whether the file system enforces project quotas and this process may manage them."""
    try:
        state = _control(directory, Q_XGETQSTAT, 0)
        _read(directory, FIRST_PROJECT)
    except OSError:
        return False
    return bool(struct.unpack_from('bH', state)[1] & FS_QUOTA_PDQ_ENFD)


def start_project(directory: int) -> None:
    """Give an empty directory a project of its own, which all that is created below it inherits."""
    if not works(directory) or _project(directory):
        return
    project = FIRST_PROJECT + os.fstat(directory).st_ino % FIRST_PROJECT
    while _read(directory, project)[5]:
        project += 1
    flags, extent, extents, _, cow = _attributes(directory)
    fcntl.ioctl(directory, FS_IOC_FSSETXATTR, FSXATTR.pack(flags | FS_XFLAG_PROJINHERIT, extent, extents, project, cow))


def limit(directory: int, size: int) -> None:
    """Limit the directory's project, if it has one. 0 lifts the limit."""
    project = _project(directory) if works(directory) else 0
    if project:
        _control(directory, Q_SETQUOTA, project, DQBLK.pack(-(-size // BLOCK_BYTES), 0, 0, 0, 0, 0, 0, 0, QIF_BLIMITS))


def used_bytes(directory: int) -> int | None:
    """The bytes that the directory's project uses; None if no quota applies."""
    project = _project(directory) if works(directory) else 0
    return _read(directory, project)[2] if project else None


def _attributes(directory: int) -> tuple[int, ...]:
    return FSXATTR.unpack(fcntl.ioctl(directory, FS_IOC_FSGETXATTR, bytes(FSXATTR.size)))


def _project(directory: int) -> int:
    project = _attributes(directory)[3]
    return project if project >= FIRST_PROJECT else 0


def _read(directory: int, project: int) -> tuple[int, ...]:
    try:
        return DQBLK.unpack_from(_control(directory, Q_GETQUOTA, project))
    except OSError as e:
        if e.errno != errno.ENOENT:  # XFS has no record of an unused project
            raise
        return DQBLK.unpack(bytes(DQBLK.size))


def _control(directory: int, command: int, project: int, data: bytes = b'') -> bytes:
    buffer = ctypes.create_string_buffer(data, 256)
    if _libc.syscall(SYS_QUOTACTL_FD, directory, ctypes.c_uint(command << 8 | PRJQUOTA), project, buffer) < 0:
        raise OSError(ctypes.get_errno(), f'quotactl: {os.strerror(ctypes.get_errno())}')
    return buffer.raw
