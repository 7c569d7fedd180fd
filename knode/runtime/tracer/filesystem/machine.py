"""The root of a traced stand-in: the machine's files under a writable layer.

Unlike an image, the machine changes while the container runs, and it has huge and unreadable directories. So no
directory is read ahead. A name is looked up on the machine each time, until the container changes it.
"""

import errno
import os
import weakref
from collections.abc import Sequence
from stat import S_IFDIR

from kcore.tracing.system import FILE_TYPE_MASK, NAME_MAX, failure
from knode.runtime.tracer.filesystem.nodes import Caller, Entry, Node, kind_of
from knode.runtime.tracer.filesystem.notes import Notes
from knode.runtime.tracer.filesystem.overlay import Overlay


class MachineOverlay(Overlay):
    """An overlay of one lower layer that may change. A directory's `children` are its changed entries and mounts."""

    shows_machine = True

    def __init__(self, lower: Sequence[bytes], upper: bytes, notes: Notes) -> None:
        super().__init__(lower, upper, notes)
        self._in_use = weakref.WeakValueDictionary[bytes, Node]()
        """The unchanged files that anything refers to. A working directory has to be the node that gets copied."""

    def children(self, directory: Node) -> dict[bytes, Node]:
        if directory.children is None:
            directory.children = {}
        return directory.children

    def child(self, t: Caller, directory: Node, name: bytes) -> Node:
        if len(name) > NAME_MAX:
            raise failure(errno.ENAMETOOLONG)
        return self._of_machine(directory, name) or Node(self, directory, name, b'', 0)

    def _of_machine(self, directory: Node, name: bytes) -> Node | None:
        if not directory.layers:  # the container has made it
            return None
        host = directory.layers[0].rstrip(b'/') + b'/' + name
        if host in self.copied:  # the container has removed or renamed it
            return None
        try:
            found = os.lstat(host)
        except FileNotFoundError, NotADirectoryError:
            return None
        node = self._in_use.get(host) or Node(self, directory, name, host, 0)
        self._in_use[host] = node
        node.shared = True
        node.kind = found.st_mode & FILE_TYPE_MASK
        node.inode = found.st_ino
        node.layers = (host,) if node.kind == S_IFDIR else ()
        node.link = b''
        node.answer = None
        return node

    def entries(self, t: Caller, directory: Node) -> list[Entry]:
        return super().entries(t, directory) + self._unchanged_entries(directory)

    def _unchanged_entries(self, directory: Node) -> list[Entry]:
        if not directory.layers or not os.path.isdir(directory.layers[0]):
            return []
        changed = self.children(directory)
        return [
            (entry.name, kind_of(entry), entry.inode())
            for entry in os.scandir(directory.layers[0])
            if entry.name not in changed and entry.path not in self.copied
        ]

    def has_entries(self, directory: Node) -> bool:
        return bool(directory.children or self._unchanged_entries(directory))

    def pin(self, node: Node) -> None:
        while node.parent is not node:  # nothing else remembers the directories above it
            super().pin(node)
            node = node.parent

    def own(self, node: Node, *, content: bool = True) -> bytes:
        was_shared = node.shared and node.kind
        host = super().own(node, content=content)
        if was_shared:
            self.children(node.parent)[node.name] = node
        return host
