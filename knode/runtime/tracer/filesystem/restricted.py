"""Resolves a path under the restrictions that openat2 can ask for. Source: openat2(2)."""

import errno
from stat import S_IFLNK

from kcore.tracing.system import failure
from knode.runtime.tracer.filesystem.nodes import Caller, Node
from knode.runtime.tracer.filesystem.view import LINKS_MAX, View

RESOLVE_NO_XDEV = 0x01
RESOLVE_NO_MAGICLINKS = 0x02
RESOLVE_NO_SYMLINKS = 0x04
RESOLVE_BENEATH = 0x08
RESOLVE_IN_ROOT = 0x10
RESOLVE_CACHED = 0x20
ALL = 0x3F
SCOPED = RESOLVE_BENEATH | RESOLVE_IN_ROOT
"""The flags that keep a lookup below the directory in which it began."""


class RestrictedView:
    """Finds files as a view does, but checks each step against the flags `RESOLVE_…`. All methods raise OSError."""

    def __init__(self, view: View, flags: int) -> None:
        self._view = view
        self._flags = flags

    def find(self, t: Caller, directory: int, path: bytes, follow: bool) -> Node:
        if not path:
            raise failure(errno.ENOENT)
        root = self._view.opened(t, directory) if self._flags & RESOLVE_IN_ROOT else self._view.current_root()
        if path.startswith(b'/'):
            self._refuse(RESOLVE_BENEATH, errno.EXDEV)
            node = root
        else:
            node = self._view.opened(t, directory)
        names = path.split(b'/')[::-1]
        depth = links = 0
        while names:
            name = names.pop()
            found = self._view.walk(t, node, name, False)
            if name == b'..' and depth == 0 and self._flags & SCOPED:
                self._refuse(RESOLVE_BENEATH, errno.EXDEV)
            elif found.kind != S_IFLNK or not (follow or names):
                node = self._move(node, found)
                depth += {b'': 0, b'.': 0, b'..': -1}.get(name, 1)
            else:
                links += 1
                if not any(names):
                    t.check_protection(found)
                target = self._target(t, found, links)
                if isinstance(target, Node):
                    node = self._move(node, target)
                    continue
                names += target.split(b'/')[::-1]
                if target.startswith(b'/'):
                    node = self._move(node, root)
                    depth = 0
        return node

    def _target(self, t: Caller, link: Node, count: int) -> bytes | Node:
        """Where a link leads. count: how many links the lookup has met."""
        if count > LINKS_MAX or self._flags & RESOLVE_NO_SYMLINKS:
            raise failure(errno.ELOOP)
        target = link.tree.follow(t, link)
        if isinstance(target, Node):  # a magic link of /proc, which leads to a file and not to a path
            self._refuse(RESOLVE_NO_MAGICLINKS, errno.ELOOP)
            self._refuse(SCOPED, errno.EXDEV)
        elif target.startswith(b'/'):
            self._refuse(RESOLVE_BENEATH, errno.EXDEV)
        return target

    def _move(self, origin: Node, destination: Node) -> Node:
        if destination.tree is not origin.tree:
            self._refuse(RESOLVE_NO_XDEV, errno.EXDEV)
        return destination

    def _refuse(self, flags: int, error: int) -> None:
        if self._flags & flags:
            raise failure(error)
