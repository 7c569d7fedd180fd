"""The device files of a container.

A bind mount shares its inode with the machine, so a container's `chmod` or `chown` would change the machine's file.
Root therefore makes new nodes for the same devices. A user cannot, and gets the machine's, read-only if they are that
user's to change. A device on a read-only mount can still be written to.
Source: mknod(2); createDevices and reOpenDevNull in runc's libcontainer/rootfs_linux.go.
"""

import contextlib
import os
import stat
from collections.abc import Iterator

from knode.node.linux import host, kernel, userns
from knode.node.linux.dev import DEFAULT_DEVICES


def is_node(found: os.stat_result) -> bool:
    return stat.S_ISCHR(found.st_mode) or stat.S_ISBLK(found.st_mode)


def is_usual(found: os.stat_result) -> bool:
    """Whether every container has this device anyway. Charts mount /dev/null over a file, and urandom over random."""
    return (
        stat.S_ISCHR(found.st_mode) and (os.major(found.st_rdev), os.minor(found.st_rdev)) in DEFAULT_DEVICES.values()
    )


def nodes_below(directory: str) -> Iterator[str]:
    """The device files in a directory of /dev and its subdirectories, without those of other file systems."""
    if os.stat(directory).st_dev != os.stat('/dev').st_dev or not os.access(directory, os.R_OK | os.X_OK):
        return
    for entry in os.scandir(directory):
        if entry.is_dir(follow_symlinks=False):
            yield from nodes_below(entry.path)
        elif not entry.is_symlink() and is_node(entry.stat()):
            yield entry.path


def make_node(path: str, like: os.stat_result, first_id: int = 0) -> bool:
    """Make a node for the same device, with the same mode and owner. Returns False if the caller may not.

    first_id:  the id of the container's root.
    """
    try:
        os.mknod(path, like.st_mode, like.st_rdev)
    except PermissionError:
        return False
    os.chmod(path, stat.S_IMODE(like.st_mode))
    os.chown(path, first_id + like.st_uid, first_id + like.st_gid)
    return True


def root_may_change(found: os.stat_result) -> bool:
    """Whether root of the caller's user namespace may change a file. It may not if the namespace lacks the owner."""
    unmapped = int(host.read_file('/proc/sys/kernel/overflowuid'))
    return found.st_uid != unmapped or userns.has_all_ids()


def protect(tree: int) -> int:
    """Make the mount of a node of the machine read-only where that is needed. It would refuse `touch /dev/null`."""
    if root_may_change(os.fstat(tree)):
        kernel.restrict(tree, kernel.MS_RDONLY, recursive=False)
    return tree


class OwnNodes:
    """Replaces mounts of the machine's nodes. The caller has its own mount namespace, and still the machine's /proc."""

    def __init__(self, scratch: str, first_id: int) -> None:
        """scratch: a directory to cover with the new nodes. The container must not see it, for it lacks nodev."""
        kernel.mount('tmpfs', scratch, 'tmpfs', kernel.MS_NOSUID | kernel.MS_NOEXEC, 'mode=700')
        self._scratch = scratch
        self._first_id = first_id
        self._count = 0

    def instead_of(self, tree: int) -> int:
        """A detached mount of the same device, through which the machine's node cannot be changed. Raises OSError."""
        self._count += 1
        path = f'{self._scratch}/{self._count}'
        if make_node(path, os.fstat(tree), self._first_id):
            return kernel.copy_tree(path)
        return protect(tree)


def reopen_null_input() -> None:
    """If standard input is the null device, replace it by the caller's /dev/null. Raises OSError.

    The descriptor was opened on the machine, and /dev/stdin leads to its inode. If a volume has put something else at
    that path, the input becomes a pipe that has ended.
    """
    if _is_null(os.fstat(0)):
        own = _open_null()
        os.dup2(own, 0)
        os.close(own)


def _open_null() -> int:
    with contextlib.suppress(OSError):
        if _is_null(os.lstat('/dev/null')):
            return os.open('/dev/null', os.O_RDONLY | os.O_NOFOLLOW | os.O_NOCTTY)
    ended, writer = os.pipe()
    os.close(writer)
    return ended


def _is_null(found: os.stat_result) -> bool:
    return stat.S_ISCHR(found.st_mode) and found.st_rdev == os.makedev(*DEFAULT_DEVICES['null'])
