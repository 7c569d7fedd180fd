"""The mounts of a checked container, and who owns the files in each.

A file's note lies in its extended attributes, also in the writable layer. A file without one is root's in the image
and in what the node has written. In a volume with data its owner is unknown, as in the tracing sandbox.
"""

import contextlib
import ctypes
import os
import stat
import struct
from collections.abc import Iterable

from kcore.tracing import system
from knode.runtime.shim.permissions import view
from knode.runtime.shim.permissions.procfs import Proc
from knode.runtime.shim.permissions.threads import CheckedThread
from knode.runtime.tracer.filesystem import stored
from knode.runtime.tracer.filesystem.layers import OwnerNote
from knode.runtime.tracer.filesystem.nodes import Caller, Node, Tree
from knode.runtime.tracer.filesystem.streams import STREAMS
from knode.runtime.tracer.filesystem.volumes import Volume, VolumeNotes
from knode.runtime.tracer.settings import Mount

OWNER = 'user.kubeling.owner'
"""The attribute with the `UID:GID` of an image's file. `knode.images.layers.roots` writes it."""
_STATFS_BYTES = 120
_OVERLAYFS = 0x794C7630
_PROCFS = 0x9FA0
_PIPEFS = 0x50495045


class Mounts:
    """The trees of one container's mounts, by their ids in the kernel."""

    def __init__(self, notes: VolumeNotes) -> None:
        self.notes = notes
        self._trees: dict[int, Tree] = {}

    def tree_of(self, mount: int, host: bytes) -> Tree:
        """A `view.TreeOf`. If the container's spec lacks the mount, its file system type decides. Raises OSError."""
        tree = self._trees.get(mount)
        if tree is None:
            tree = self._trees[mount] = self._by_type(host)
        return tree

    def _by_type(self, host: bytes) -> Tree:
        found = ctypes.create_string_buffer(_STATFS_BYTES)
        system.call('statfs', host, found)
        [magic] = struct.unpack_from('q', found)
        if magic == _PIPEFS:
            return STREAMS
        if magic == _PROCFS:
            return Proc()
        return (_Image if magic == _OVERLAYFS else _Unnamed)(self, Mount('', ''), os.stat(host))

    def add(self, t: CheckedThread, named: Iterable[Mount]) -> None:
        """Find the mounts that a container has started with. One that it has removed or covered since is skipped."""
        for mount in (Mount('', '/proc'), Mount('', '/dev'), *named):
            with contextlib.suppress(OSError, view.LeftToKernel):
                node = t.view.walk(t, t.view.current_root(), os.fsencode(mount.target), True, checked=False)
                if not (node.kind and node.is_mount):
                    continue
                source = os.fsdecode(view.real_path(node.host))
                tree: Tree = _Volume(self, mount._replace(source=source), node.status())
                if isinstance(node.tree, Proc):
                    tree = Proc(None if mount.has_data else t.container)
                self._trees[view.identify(node.host)[2]] = tree


class _Volume(Volume):
    """A mount of the container's spec. Its `source` is its path in the container."""

    def __init__(self, mounts: Mounts, mount: Mount, top: os.stat_result) -> None:
        super().__init__(mount, mounts.notes, top)
        self._tree_of = mounts.tree_of

    def child(self, t: Caller, directory: Node, name: bytes) -> Node:
        return view.look_up(self._tree_of, directory, name)

    def check_writable(self, node: Node) -> None:
        self.read_only = bool(
            os.statvfs((node.parent if node.kind == stat.S_IFLNK else node).host).f_flag & os.ST_RDONLY
        )
        super().check_writable(node)

    def _of_node(self, host: bytes, mode: int) -> OwnerNote:
        return super()._of_node(view.real_path(host) if self._users and stat.S_ISREG(mode) else host, mode)


class _Unnamed(_Volume):
    """Any other mount, such as /sys or one that the container has made. Nothing tells who owns its files."""

    def _of_node(self, host: bytes, mode: int) -> OwnerNote:
        return stored.without_note(os.stat(host, follow_symlinks=not stat.S_ISLNK(mode)))


class _Image(_Volume):
    """An overlay of an image's layers."""

    def __init__(self, mounts: Mounts, mount: Mount, top: os.stat_result) -> None:
        super().__init__(mounts, mount._replace(has_data=True), top)

    def _of_data(self, host: bytes, found: os.stat_result) -> OwnerNote:
        return self._notes.read(host, found) or OwnerNote(*_owner_in_image(host, found), stat.S_IMODE(found.st_mode))

    def set_note(self, host: bytes, found: os.stat_result, note: OwnerNote) -> None:
        self._notes.removals.update(found)
        self._notes.write(host, found, note)


def _owner_in_image(host: bytes, found: os.stat_result) -> tuple[int, int]:
    if not stored.is_special(found.st_mode):
        with contextlib.suppress(OSError, ValueError):  # root's file has no such attribute
            uid, gid = os.getxattr(host, OWNER).split(b':')
            return int(uid) & 0xFFFFFFFF, int(gid) & 0xFFFFFFFF
    return 0, 0
