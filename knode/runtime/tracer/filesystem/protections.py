"""Keeps a user from being tricked by another's file in a sticky directory such as /tmp. Root gets no exception.

The machine's sysctls decide, as they do for a container with namespaces. Source: proc_sys_fs(5).
"""

import errno
import functools
from stat import S_IFIFO, S_IFLNK, S_IFREG, S_ISVTX, S_IWGRP, S_IWOTH

from kcore.tracing.system import failure
from knode.node.linux import host
from knode.runtime.tracer.filesystem.layers import UNKNOWN_ID
from knode.runtime.tracer.filesystem.nodes import Node

_SYSCTLS = {S_IFLNK: 'protected_symlinks', S_IFREG: 'protected_regular', S_IFIFO: 'protected_fifos'}
_WRITERS = (0, S_IWOTH, S_IWOTH | S_IWGRP)
"""For each value of a sysctl: the mode bits of the sticky directories in which it applies."""


@functools.cache
def level(kind: int) -> int:
    """The machine's setting for a type of file."""
    try:
        return int(host.read_file(f'/proc/sys/fs/{_SYSCTLS[kind]}')) if kind in _SYSCTLS else 0
    except FileNotFoundError, PermissionError:  # an emulated kernel lacks them, and an old one shows them to root
        return 0


def check(node: Node, uid: int) -> None:
    """Raise OSError if this user may not follow a link at a path's end, or open an existing file with O_CREAT."""
    writers = _WRITERS[level(node.kind)]
    if not writers or node.is_mount:
        return
    directory = node.parent.note or node.parent.read_note()
    if directory.mode & S_ISVTX and directory.mode & writers and directory.uid != UNKNOWN_ID:
        owner = (node.note or node.read_note()).uid
        if owner not in {uid, directory.uid, UNKNOWN_ID}:
            raise failure(errno.EACCES)
