"""Layers as directories: unpacks those that a step runs on, and packs what it has changed. Use it in `isolated`.

A step works in an overlay, so its changes are the overlay's upper directory.
Source: the OCI layer format; the kernel's filesystems/overlayfs.rst.
"""

from __future__ import annotations

import errno
import os
import stat
import tarfile
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from kctl.builder import images
from kctl.builder.cache import FACTS, Cache
from kctl.builder.errors import BuildError
from kctl.builder.forks import forked
from kctl.builder.images import Layer
from kctl.builder.owners import Owner, Owners, attributes
from kctl.builder.sources import Source
from knode.images.layers import limits, overlay
from knode.images.layers.apply import Applier
from knode.images.layers.errors import LayerError
from knode.images.layers.overlay import FILES
from knode.images.layers.stream import CHUNK_BYTES, LayerStream
from knode.images.layers.tar import BLOCK, TarReader
from knode.images.layers.tree import remove
from knode.images.registry.manifests import chain_ids
from knode.node.linux.userns import Ids
from knode.runtime.shim import mounts

NAME_CHARS = 24
"""Length of a tree's name. 127 of them must fit into the options of one mount."""
END = bytes(2 * BLOCK)
_KINDS = {
    stat.S_IFREG: tarfile.REGTYPE, stat.S_IFDIR: tarfile.DIRTYPE, stat.S_IFLNK: tarfile.SYMTYPE,
    stat.S_IFIFO: tarfile.FIFOTYPE, stat.S_IFCHR: tarfile.CHRTYPE, stat.S_IFBLK: tarfile.BLKTYPE,
}  # fmt: skip


class Stack(NamedTuple):
    """Unpacked layers."""

    trees: list[Path]
    """Topmost first."""
    owners: Owners

    @property
    def directories(self) -> list[str]:
        return [str(tree / FILES) for tree in self.trees]

    def enter(self, draft: Path) -> None:
        """Make the layers the caller's root directory, with the draft on top."""
        os.chdir(self.trees[0].parent if self.trees else '/')
        overlay.enter(str(draft), [tree.name for tree in self.trees])


class Trees:
    """Methods raise BuildError and OSError."""

    def __init__(self, cache: Cache, ids: Ids) -> None:
        self._cache, self._real = cache, ids is not Ids.SINGLE
        self.directory = cache.root / f'trees-{ids}'

    def stack(self, layers: Sequence[Layer]) -> Stack:
        """The layers' directories. Those that are missing are unpacked."""
        stack = Stack([], Owners(self._real, {}))
        for layer, tree in zip(layers, self._paths(layers), strict=True):
            if not (self._cache.use(tree) and (facts := self._cache.read(tree / FACTS))):
                draft = self._cache.draft()
                facts = forked(partial(self._unpack, layer, stack, draft))
                if tree.exists() and not self._cache.read(tree / FACTS):  # damaged
                    tree.rename(self._cache.draft() / 'damaged')
                self._add(draft, tree, facts)
            stack = Stack([tree, *stack.trees], Owners(self._real, facts['links']))
        return stack

    def source(self, layers: Sequence[Layer]) -> Source:
        """The files of a stage, for reading."""
        stack, empty = self.stack(layers), str(self._cache.draft())
        mount = {'source': empty, 'sub_path': '', 'layers': stack.directories}
        return Source(next(mounts.separate([mount])) if layers else os.open(empty, os.O_PATH), owners=stack.owners)

    def commit(self, draft: Path, below: Sequence[Layer], links: dict[str, Owner], *, keep: bool) -> Layer | None:
        """Make a layer of a step's changes; None if it has made none.

        keep:  the draft becomes the layer's tree, which takes a sync of the whole file system.
        """
        if not os.listdir(draft / FILES):
            return None
        digest, size = images.store(self._cache, _pack(str(draft / FILES), Owners(self._real, links)))
        layer = Layer(digest, size, digest)
        if keep:
            self._add(draft, self._paths([*below, layer])[-1], {'bytes': disk_bytes(draft / FILES), 'links': links})
        return layer

    def _paths(self, layers: Sequence[Layer]) -> list[Path]:
        chain = chain_ids([layer.diff_id for layer in layers])
        return [self.directory / name.removeprefix('sha256:')[:NAME_CHARS] for name in chain]

    def _unpack(self, layer: Layer, below: Stack, draft: Path) -> dict[str, object]:
        def chown(path: bytes, uid: int, gid: int) -> bool:
            below.owners.set(os.fsdecode(path), (uid, gid))
            return True

        blob, entries_max = self._cache.blob(layer.digest), limits.entries_max(layer.size)
        blobs, applier = os.open(blob.parent, os.O_PATH), Applier(True, entries_max, *(() if self._real else (chown,)))
        with blob.open('rb') as packed:
            stream = LayerStream(packed, limits.bytes_max(layer.size))
            below.enter(draft)
            try:
                applied = applier.apply(reader := TarReader(stream))
                reader.drain()
                if stream.diff_id != layer.diff_id:
                    raise LayerError(f'its digest is {stream.diff_id}')
            except LayerError as e:
                os.unlink(blob.name, dir_fd=blobs)  # the next build pulls or makes it again
                raise BuildError(f'the layer {layer.diff_id} cannot be unpacked, and was removed: {e}') from e
        return {'bytes': applied.bytes, 'links': below.owners.links}

    def _add(self, draft: Path, tree: Path, facts: dict[str, object]) -> None:
        for name in set(os.listdir(draft)) - {FILES}:
            remove(str(draft / name))
        self._cache.write(draft / FACTS, facts)
        publish(draft, tree)


def publish(draft: Path, entry: Path) -> None:
    """Sync a directory and move it into the cache, unless another build was quicker."""
    overlay.sync(fd := os.open(draft, os.O_RDONLY))
    os.close(fd)
    try:
        draft.rename(entry)
    except OSError as e:
        if e.errno != errno.ENOTEMPTY:
            raise


def walk(top: str) -> Iterator[tuple[str, os.stat_result]]:
    """All that is in a directory, by relative path and in order. What vanishes meanwhile is left out."""
    waiting = ['']
    while waiting:
        name = waiting.pop()
        try:
            found = os.lstat(f'{top}/{name}')
            inside = sorted(os.listdir(f'{top}/{name}'), reverse=True) if stat.S_ISDIR(found.st_mode) else ()
        except (FileNotFoundError, NotADirectoryError):
            continue
        waiting += (os.path.join(name, base) for base in inside)
        if name:
            yield name, found


def disk_bytes(top: Path) -> int:
    return sum(
        found.st_blocks * 512 // (1 if stat.S_ISDIR(found.st_mode) else found.st_nlink or 1)
        for _, found in walk(str(top))
    )


def _pack(top: str, owners: Owners) -> Iterator[bytes]:
    """An overlay's upper directory as the tar archive of a layer."""
    first_names: dict[int, str] = {}
    for name, found in walk(top):
        path, entry = f'{top}/{name}', tarfile.TarInfo(name)
        if stat.S_ISCHR(found.st_mode) and not found.st_rdev:
            yield _header(tarfile.TarInfo(os.path.join(os.path.dirname(name), f'.wh.{os.path.basename(name)}')))
            continue
        if stat.S_ISSOCK(found.st_mode):
            os.unlink(path)  # the directory stays in the cache, and must equal the archive
            continue
        entry.type, entry.mode = _KINDS[stat.S_IFMT(found.st_mode)], stat.S_IMODE(found.st_mode)
        entry.uid, entry.gid = owners.of(path, f'/{name}', found)
        entry.mtime, entry.devmajor, entry.devminor = (
            int(found.st_mtime),
            os.major(found.st_rdev),
            os.minor(found.st_rdev),
        )
        entry.pax_headers = {
            f'SCHILY.xattr.{key}': value.decode(errors='surrogateescape') for key, value in attributes(path).items()
        }
        if entry.issym():
            entry.linkname = os.readlink(path)
        elif entry.isreg() and found.st_nlink > 1 and (first := first_names.setdefault(found.st_ino, name)) != name:
            entry.type, entry.linkname = tarfile.LNKTYPE, first
        elif entry.isreg():
            entry.size = found.st_size
        yield _header(entry)
        if entry.size:
            with Path(path).open('rb', buffering=0) as file:
                yield from iter(partial(file.read, CHUNK_BYTES), b'')
            yield bytes(-entry.size % BLOCK)
        elif entry.isdir() and 'user.overlay.opaque' in os.listxattr(path):
            yield _header(tarfile.TarInfo(f'{name}/.wh..wh..opq'))
    yield END


def _header(entry: tarfile.TarInfo) -> bytes:
    return entry.tobuf(tarfile.PAX_FORMAT, 'utf-8')
