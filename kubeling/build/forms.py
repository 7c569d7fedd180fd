"""The two forms of unpacked layers behind one interface: those of overlayfs, and the plain layers of the tracer.

Use a form only in a child process, because the first one mounts and changes the root directory.
"""

import os
import stat
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Protocol

from knode.images.door.layers import FILES, DirectoryChanges, DirectoryRoot, Owner, PlainRoot, Root, changes, open_root
from knode.node.linux.userns import UserIdMode
from knode.runtime.door.commands import open_layers
from kubeling.build.sources import OpenDirectory

Spec = dict[str, Any]
"""A container or a mount in the form that the node's runtime takes."""


def mount_spec(source: Path, target: str, *, read_only: bool = False) -> Spec:
    return {'source': str(source), 'target': target, 'read_only': read_only, 'sub_path': '', 'recursive': True}


def owned_mount(directory: Path, target: str, *, read_only: bool) -> Spec:
    """Describe the mount of a file or tree that was written through `LayerForm.open_mount`."""
    return mount_spec(directory, target, read_only=read_only) | {'sub_path': FILES, 'notes': True}


class LayerForm(Protocol):
    """Reads and writes unpacked layers. Methods raise OSError."""

    ids: UserIdMode
    """The kind of user ids that the files have. Each kind has its own directories in the cache."""
    shares_mounts: bool
    """Whether two builds can write to one cache mount at the same time."""

    def open_draft(self, trees: Sequence[Path], draft: Path) -> Root:
        """Begin a new layer in `draft`, on top of the layers in `trees`, which are given topmost first."""
        store = str(trees[0].parent) if trees else '/'
        return open_root(self.ids, str(draft), store, [tree.name for tree in trees])

    def open_mount(self, directory: Path) -> Root:
        """Open an empty directory, to write the file or tree `/fs` that a RUN will mount with its owners."""

    def open_output(self, directory: Path) -> Root:
        """Open a directory of the machine, to write ordinary files of the caller."""

    def view(self, layers: Sequence[str], empty: Path) -> Root:
        """Open a stack of layers for reading. empty: a directory that the view may use."""

    def view_changes(self, layer: str) -> Root:
        """Open a single layer for reading."""

    def listing(self, directory: str) -> DirectoryChanges:
        """List a directory of a single layer."""


class OverlayForm(LayerForm):
    """Layers as the upper directories of overlayfs, with real owners. It needs root's ids or a range."""

    shares_mounts = True

    def __init__(self, ids: UserIdMode) -> None:
        self.ids = ids

    def open_mount(self, directory: Path) -> Root:
        return self.open_output(directory)

    def open_output(self, directory: Path) -> Root:
        sys.meta_path.clear()  # an import would now run code of the image
        os.chroot(directory)
        os.chdir('/')
        return Root()

    def view(self, layers: Sequence[str], empty: Path) -> Root:
        if not layers:
            return OpenDirectory(os.open(empty, os.O_PATH))
        return OpenDirectory(open_layers(layers, empty))

    def view_changes(self, layer: str) -> Root:
        return OpenDirectory(os.open(layer, os.O_PATH))

    def listing(self, directory: str) -> DirectoryChanges:
        return changes.of_overlay(directory)


class PlainForm(LayerForm):
    """Layers as plain directories, with their owners in a file of notes. It needs no privilege."""

    ids = UserIdMode.TRACED
    shares_mounts = False

    def open_mount(self, directory: Path) -> Root:
        return PlainRoot([], str(directory))

    def open_output(self, directory: Path) -> Root:
        return _OutputRoot(str(directory))

    def view(self, layers: Sequence[str], empty: Path) -> Root:
        return PlainRoot(layers or [str(empty)])

    def view_changes(self, layer: str) -> Root:
        return PlainRoot([layer])

    def listing(self, directory: str) -> DirectoryChanges:
        return changes.of_plain(directory)


class _OutputRoot(DirectoryRoot):
    """A directory that an ordinary user can fill. Read-only directories get their modes only at the end."""

    def __init__(self, directory: str) -> None:
        super().__init__(directory)
        self._closed: dict[str, int] = {}

    def set_owner(self, path: str, owner: Owner) -> bool:
        return True

    def set_mode(self, path: str, mode: int) -> None:
        if mode & stat.S_IRWXU != stat.S_IRWXU and self.kind(path) == stat.S_IFDIR:
            self._closed[self._resolve_parents(path)] = mode
            mode |= stat.S_IRWXU
        super().set_mode(path, mode)

    def finish(self) -> None:
        for path, mode in sorted(self._closed.items(), reverse=True):
            if self.kind(path) == stat.S_IFDIR:  # a later entry of an archive may have replaced it
                super().set_mode(path, mode)
