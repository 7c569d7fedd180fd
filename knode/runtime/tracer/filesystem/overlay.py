"""The layers of an image under a writable layer, merged as the kernel's overlayfs merges them.

The layers never change, and every change of a name in the writable layer passes through here. So a directory is read
once, and a removed name needs no whiteout until the writable layer becomes a layer of an image.
Source: the kernel's filesystems/overlayfs.rst.
"""

import contextlib
import errno
import os
from collections.abc import Iterator, Sequence
from stat import S_IFDIR, S_IFREG

from kcore.tracing.system import NAME_MAX, failure
from knode.node.linux import host
from knode.runtime.tracer.filesystem import copies, layers
from knode.runtime.tracer.filesystem.nodes import Caller, Entry, Node, kind_of
from knode.runtime.tracer.filesystem.notes import Key, NotedTree, Notes, key

DEVICE = os.makedev(0, 0xFFFFF)
"""The device that an overlay's directories show: the last one that the kernel would give to a file system without disk.

Programs such as MinIO recognise a volume by a device other than that of /. As in overlayfs, files show their layer's.
"""
_WHITEOUT = layers.WHITEOUT_PREFIX.encode()
_OPAQUE = layers.OPAQUE_MARKER.encode()
_DRAFTS = b'/.wh..wh.drafts'
"""A directory in the writable layer that the container does not see, and so cannot watch."""


class Overlay(NotedTree):
    """A mount of layers, whose directories are kept in memory."""

    remembers = True

    def __init__(self, lower: Sequence[bytes], upper: bytes, notes: Notes) -> None:
        super().__init__(notes, read_only=False)
        self.writable: list[bytes] = []
        """The directories that `read_only` does not apply to, each with a slash at its end."""
        self.copied: dict[bytes, Node | None] = {}
        """What has become of files of the image, which may still be open; None if they have been removed."""
        self.outdated: set[Key] = set()
        """The files of the image that have been copied."""
        self._noted = {
            layer + os.fsencode(path.rstrip('/')): note
            for layer in lower
            for path, note in layers.read_notes(os.fsdecode(layer)).items()
        }
        self._edited: set[Node] = set()
        """Directories of which the image's copy has other entries."""
        self._watched: set[Node] = set()
        self._placeholders: set[Node] = set()
        """Files of the image for which the writable layer has an empty file. See `prepare_watch`."""
        self._drafts = upper + _DRAFTS
        self.root = Node(self, None, b'', upper, S_IFDIR)
        self.root.layers = tuple(lower)
        os.makedirs(upper, 0o755, exist_ok=True)
        top = os.stat(lower[0])
        os.chmod(upper, layers.disk_mode(top.st_mode))
        os.utime(upper, ns=(top.st_atime_ns, top.st_mtime_ns))
        notes.forget(os.stat(upper))
        notes.set(os.stat(upper), self._noted.get(lower[0]) or notes.of(top))

    # --- reading

    def children(self, directory: Node) -> dict[bytes, Node]:
        if directory.children is None:
            directory.children = self._merge(directory, directory.layers)
        return directory.children

    def _merge(self, directory: Node, sources: Sequence[bytes]) -> dict[bytes, Node]:
        found: dict[bytes, Node] = {}
        hidden: set[bytes] = set()
        for source in sources:
            whiteouts = []
            for entry in os.scandir(source):
                name = entry.name
                if name.startswith(_WHITEOUT):
                    whiteouts.append(name)
                elif name in hidden:
                    continue
                elif name not in found:
                    found[name] = self._node(directory, entry)
                elif found[name].layers and entry.is_dir(follow_symlinks=False):
                    found[name].layers += (entry.path,)
                else:
                    hidden.add(name)
            if whiteouts:
                self._edited.add(directory)
                hidden.update(name[len(_WHITEOUT) :] for name in whiteouts)
            if _OPAQUE in whiteouts:
                break
        return found

    def _node(self, directory: Node, entry: os.DirEntry[bytes]) -> Node:
        node = Node(self, directory, entry.name, entry.path, kind_of(entry))
        node.shared = True
        node.inode = entry.inode()
        if node.kind == S_IFDIR:
            node.layers = (node.host,)
        if node.host in self._noted:
            found = os.lstat(node.host)
            node.inode = found.st_ino
            self._notes.set(found, self._noted[node.host])
        return node

    def child(self, t: Caller, directory: Node, name: bytes) -> Node:
        if len(name) > NAME_MAX:
            raise failure(errno.ENAMETOOLONG)
        return self.children(directory).get(name) or Node(self, directory, name, b'', 0)

    def read_link(self, t: Caller, node: Node) -> bytes:
        node.link = node.link or os.readlink(node.host)
        return node.link

    def entries(self, t: Caller, directory: Node) -> list[Entry]:
        return [(name, node.kind, node.inode or 1) for name, node in self.children(directory).items()]

    def has_entries(self, directory: Node) -> bool:
        return bool(self.children(directory))

    def is_plain(self, directory: Node) -> bool:
        self.children(directory)
        return len(directory.layers) == int(directory.shared) and directory not in self._edited

    def pin(self, node: Node) -> None:
        """Add a mount, or a directory on the way to one."""
        self.children(node.parent)[node.name] = node
        self._edited.add(node.parent)

    # --- changing

    def check_writable(self, node: Node) -> None:
        if self.read_only and not (node.path + b'/').startswith(tuple(self.writable)):
            raise failure(errno.EROFS)

    def own(self, node: Node, *, content: bool = True) -> bytes:
        if not node.kind:
            node.host = self.own(node.parent) + b'/' + node.name
        elif node.shared:
            target = self.own(node.parent) + b'/' + node.name
            original = os.lstat(node.host)
            with self._unnoticed(node, target) as path:
                copies.copy(node.host, path, original, content=content)
            copy = os.lstat(target)
            self._notes.forget(copy)
            self._notes.set(copy, self._notes.of(original))
            if node.kind == S_IFDIR or original.st_nlink == 1:
                self._notes.set_origin(copy, original)
                node.inode = original.st_ino
            else:
                node.inode = copy.st_ino
            self.outdated.add(key(original))
            self.copied[node.host] = node
            node.host = target
            node.shared = False
            node.note = None
        return node.host

    def prepare_watch(self, node: Node) -> None:
        """Copy a file for inotify, whose events arise in the writable layer.

        The entries of a directory have to be there too, or a copy would count as a new file and a removal as nothing.
        Regular files may be large, so an empty file holds the place of each.
        """
        self.own(node)
        if not node.layers or node in self._watched or self.shows_machine:
            return
        if not self._watched:
            with copies.same_times(self.root.host):
                os.mkdir(self._drafts)
        with self._same_times(node):
            for entry in self.children(node).values():
                if entry.tree is not self or not entry.shared:
                    continue
                if entry.kind == S_IFREG:
                    self._hold_place(entry)
                else:
                    self.own(entry)
        self._watched.add(node)

    def _hold_place(self, node: Node) -> None:
        host.make_file(os.fsdecode(node.parent.host + b'/' + node.name), 0o600)
        self._placeholders.add(node)

    def _free_place(self, node: Node) -> None:
        os.unlink(node.parent.host + b'/' + node.name)
        self._placeholders.remove(node)

    def _same_times(self, directory: Node) -> contextlib.AbstractContextManager[None]:
        """Keep the times of a directory, unless a watch of its parent would report that they were set."""
        return contextlib.nullcontext() if directory.parent in self._watched else copies.same_times(directory.host)

    @contextlib.contextmanager
    def _unnoticed(self, node: Node, target: bytes) -> Iterator[bytes]:
        """Give the path at which the copy of a file can be written without an event for the container."""
        if node not in self._placeholders:
            with self._same_times(node.parent):
                yield target
            return
        draft = self._drafts + b'/copy'
        # inotify reports a write only to the directory through which the file was opened.
        os.link(target, draft, follow_symlinks=False)
        try:
            yield draft
            self._placeholders.remove(node)
        finally:
            with contextlib.suppress(FileNotFoundError):  # a copy that fails removes its file
                os.unlink(draft)

    def added(self, node: Node, found: os.stat_result) -> None:
        node.inode = self._notes.origins.get(key(found), key(found))[1]
        self.children(node.parent)[node.name] = node

    def remove(self, node: Node, path: bytes) -> None:
        if node.kind == S_IFDIR and self.has_entries(node):
            raise failure(errno.ENOTEMPTY)
        if node.shared:
            self._remove_shared(node)
            self.copied[node.host] = None
        else:
            super().remove(node, path)
        self.children(node.parent).pop(node.name, None)
        node.kind = 0

    def _remove_shared(self, node: Node) -> None:
        """Cause the events and the new times of the directory that the removal of a file would."""
        if node not in self._placeholders and node.parent.parent in self._watched:
            self._hold_place(node)  # see `_same_times`
        if node in self._placeholders:
            self._free_place(node)
        else:
            os.utime(self.own(node.parent))

    def check_move(self, source: Node, target: Node, *, exchange: bool) -> None:
        if source.layers or (exchange and target.layers):
            raise failure(errno.EXDEV)  # as overlayfs does; programs then copy the directory
        if target.kind == S_IFDIR and not exchange and self.has_entries(target):
            raise failure(errno.ENOTEMPTY)
        if target in self._placeholders:
            self.own(target)  # or it would be removed first, which a watch would report

    def moved(self, source: Node, target: Node, *, exchange: bool) -> None:
        directory = source.parent
        name = source.name
        del self.children(directory)[name]
        self._place(source, target.parent, target.name)
        if exchange:
            self._place(target, directory, name)
        else:
            target.kind = 0

    def _place(self, node: Node, directory: Node, name: bytes) -> None:
        node.parent = directory
        node.name = name
        self.children(directory)[name] = node
        pending = [node]
        for below in pending:
            below.host = below.parent.host + b'/' + below.name
            pending.extend((below.children or {}).values())

    def complete(self) -> None:
        """Give the writable layer the whiteouts and notes of a layer."""
        for node in list(self._placeholders):
            with copies.same_times(node.parent.host):
                self._free_place(node)
        if self._watched:
            with copies.same_times(self.root.host):
                os.rmdir(self._drafts)
        self._notes.save(os.fsdecode(self.root.host))
        pending = [self.root]
        for directory in pending:
            before = self._merge(directory, directory.layers)
            now = self.children(directory)
            for name in before.keys() - now.keys():
                _mark(directory, _WHITEOUT + name)
            for name, node in now.items():
                if node.tree is not self or node.kind != S_IFDIR or node.shared:
                    continue
                if node.layers:
                    pending.append(node)
                elif name in before:
                    _mark(node, _OPAQUE)


def _mark(directory: Node, name: bytes) -> None:
    with copies.same_times(directory.host):
        host.make_file(os.fsdecode(directory.host + b'/' + name), 0o644)
