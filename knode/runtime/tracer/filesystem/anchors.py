"""Keeps the lasting nodes of a view true, although containers and the user rename and replace what they stand for.

The kernel gets the path of the machine that a node holds. If a link took a name on that path, the kernel would follow
it on the machine. So such a node has an anchor, which checks the path each time that a lookup passes the node.
"""

import os
from collections.abc import Callable
from stat import S_IFDIR

from knode.runtime.tracer.filesystem.nodes import Node, kind_at


class Source:
    """The anchor of a volume's mount. Like a bind mount, it stays with the file or directory that it began with."""

    def __init__(self, fd: int, moved: Callable[[], None]) -> None:
        """Take over a descriptor of the source. moved: called after the source has got another path."""
        self._fd = fd
        self._moved = moved
        self.link = b'/proc/%d/fd/%d' % (os.getpid(), fd)
        self._reported = b''
        self.path = b''
        """The path by which /proc names the open files of this mount."""

    def update(self, node: Node) -> bool:
        reported = os.readlink(self.link)
        if reported == self._reported:
            return True
        self._reported = reported
        if self._is_at(reported):
            node.host = self.path = reported
        else:  # it is removed or unmounted, and only the descriptor leads to it
            node.host = self.link + b'/.' if node.kind == S_IFDIR else self.link
            self.path = reported if reported.endswith(b' (deleted)') else self.link
        self._moved()
        return True

    def _is_at(self, path: bytes) -> bool:
        try:
            return os.path.samestat(os.lstat(path), os.fstat(self._fd))
        except OSError:
            return False

    def __del__(self) -> None:
        os.close(self._fd)


class _Waypoint:
    """The anchor of a directory in a volume that leads to another mount. It counts while a directory has its name."""

    def update(self, node: Node) -> bool:
        node.host = node.parent.host.rstrip(b'/') + b'/' + node.name
        return kind_at(node.host) == S_IFDIR


WAYPOINT = _Waypoint()
