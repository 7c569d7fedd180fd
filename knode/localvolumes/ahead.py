"""Copies a volume's large files while its pods still run, so that their pause lasts only as long as the rest takes.

Such a copy is used if its file's time of change is still the same during the pause.
"""

import os
import stat

from knode.localvolumes import trees
from knode.node.linux import host

LARGE_BYTES = 1 << 20
SETTLED_NS = 2 * 10**9
"""The time for which a file must be unchanged to be copied early. Coarse timestamps could hide the next write."""
FILE_SYSTEMS = {b'ext4', b'xfs'}
"""The file systems on which a write through a memory map after a sync updates ctime. tmpfs and NFS need not."""


def is_useful(directory: str) -> bool:
    """Whether the directory's file system is one of FILE_SYSTEMS, and lacks reflinks. Source: proc_pid_mountinfo(5)."""
    if trees.has_reflinks(directory):
        return False
    device = os.stat(directory).st_dev
    number = b'%d:%d' % (os.major(device), os.minor(device))
    mounts = (line.split() for line in host.read_file('/proc/self/mountinfo').splitlines())
    return any(fields[2] == number and fields[fields.index(b'-') + 1] in FILE_SYSTEMS for fields in mounts)


class EarlyCopies:
    """A directory of early copies of large files. Each is named after the inode, ctime and size of its original."""

    def __init__(self, directory: str) -> None:
        os.makedirs(directory, 0o700, exist_ok=True)
        self._directory = directory
        self._by_inode = {int(name.partition('-')[0]): name for name in os.listdir(directory)}

    def fill(self, root: str, only: trees.Only = None) -> None:
        """Copy the large files of a tree that have not changed recently."""
        for entry in trees.walk(root, only=only):
            found = entry.stat
            is_large = stat.S_ISREG(found.st_mode) and found.st_size >= LARGE_BYTES
            if is_large and found.st_ino not in self._by_inode and host.wall_ns() - found.st_ctime_ns >= SETTLED_NS:
                with trees.opened(entry.pinned) as fd:
                    os.fdatasync(fd)
                draft = f'{self._directory}/{found.st_ino}-draft'  # a half copy must not have the name of a whole one
                trees.copy_content(entry, draft)
                os.rename(draft, f'{self._directory}/{_name(found)}')
                self._by_inode[found.st_ino] = _name(found)

    def copy_content(self, entry: trees.Entry, new: str) -> None:
        """Like `trees.copy_content`, but it links to the earlier copy if the file has not changed since."""
        name = self._by_inode.get(entry.stat.st_ino)
        if name == _name(entry.stat):
            os.link(f'{self._directory}/{name}', new, follow_symlinks=False)
            return
        if name is not None:
            os.unlink(f'{self._directory}/{self._by_inode.pop(entry.stat.st_ino)}')
        trees.copy_content(entry, new)


def _name(found: os.stat_result) -> str:
    return f'{found.st_ino}-{found.st_ctime_ns}-{found.st_size}'
