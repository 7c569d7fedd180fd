"""Layers as directories: unpacks those that a step runs on, and packs what it has changed. Use it in `isolated`.

Source: the OCI layer format.
"""

import errno
import hashlib
import os
import stat
import tarfile
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import IO, Any, NamedTuple

from kcore import presence
from knode.images.door.layers import (
    BLOCK,
    CHUNK_BYTES,
    FILES,
    Applier,
    LayerError,
    LayerStream,
    Owner,
    TarReader,
    changes,
    limits,
    remove,
    sync_file_system,
)
from knode.images.registry.manifests import chain_ids
from kubeling.build import images
from kubeling.build.cache import FACTS, MB, BuildCache, key_of
from kubeling.build.errors import BuildError
from kubeling.build.forks import forked
from kubeling.build.forms import LayerForm
from kubeling.build.images import Layer
from kubeling.build.sources import Pick, Source

NAME_CHARS = 24
"""The length of the directory name of an unpacked layer. 127 of them must fit into the options of one mount."""
END = bytes(2 * BLOCK)
HOLES_BYTES_MAX = 100 * MB
"""A sparse file with more bytes in its holes gets a warning."""
_XATTR = 'SCHILY.xattr.'
_KINDS = {
    stat.S_IFREG: tarfile.REGTYPE,
    stat.S_IFDIR: tarfile.DIRTYPE,
    stat.S_IFLNK: tarfile.SYMTYPE,
    stat.S_IFIFO: tarfile.FIFOTYPE,
    stat.S_IFCHR: tarfile.CHRTYPE,
    stat.S_IFBLK: tarfile.BLKTYPE,
}


class Stack(NamedTuple):
    """The unpacked layers of a stage."""

    trees: list[Path]
    """The directories of the layers in the cache, topmost first."""

    @property
    def directories(self) -> list[str]:
        return [str(tree / FILES) for tree in self.trees]


class Trees:
    """The unpacked layers in the builder's cache. Methods raise BuildError and OSError."""

    def __init__(self, cache: BuildCache, form: LayerForm) -> None:
        self._cache = cache
        self._form = form
        self.directory = cache.root / f'trees-{form.ids}'

    def stack(self, layers: Sequence[Layer]) -> Stack:
        """The layers' directories. Those that are missing are unpacked."""
        stack = Stack([])
        for layer, tree in zip(layers, self._paths(layers), strict=True):
            facts = self._facts(tree)
            if not facts:
                self._cache.verify([layer.digest])
                draft = self._cache.draft()
                facts = forked(partial(self._unpack, layer, stack, draft))
                if presence.exists(tree) and not self._facts(tree):  # damaged
                    tree.rename(self._cache.draft() / 'damaged')
                self._add(draft, tree, facts)
            stack = Stack([tree, *stack.trees])
        return stack

    def _facts(self, tree: Path) -> dict[str, Any]:
        """The record of an unpacked layer; empty if it is missing, or if any of its files has changed since.

        A build looks at the files of each tree once. It notes that among its drafts, since each step is a new process.
        """
        facts = self._cache.read(tree / FACTS) if self._cache.use(tree) else {}
        if 'fingerprint' not in facts:
            return {}
        checked = self._checked(facts['fingerprint'])
        if not presence.exists(checked):
            if _fingerprint(tree / FILES) != facts['fingerprint']:
                return {}
            self._cache.write(checked, {})
        return facts

    def _checked(self, fingerprint: str) -> Path:
        return self._cache.drafts / f'checked-{fingerprint}'

    def source(self, layers: Sequence[Layer]) -> Source:
        """The files of a stage, for reading."""
        return Source(self._form.view(self.stack(layers).directories, self._cache.draft()), is_stage=True)

    def commit(self, draft: Path, below: Sequence[Layer], warnings: list[str], *, keep: bool) -> Layer | None:
        """Make a layer of a step's changes; None if it has made none.

        warnings:  gets those about the layer's files.
        keep:      the draft becomes the layer's tree, which takes a sync of the whole file system.
        """
        top = self._form.listing(str(draft / FILES))
        if not (top.written or top.removed):
            return None
        digest, size = images.store(self._cache, _pack(str(draft / FILES), self._form, warnings))
        layer = Layer(digest, size, digest)
        if keep:
            self._add(draft, self._paths([*below, layer])[-1], {'bytes': disk_bytes(draft / FILES)})
        return layer

    def _paths(self, layers: Sequence[Layer]) -> list[Path]:
        chain = chain_ids([layer.diff_id for layer in layers])
        return [self.directory / name.removeprefix('sha256:')[:NAME_CHARS] for name in chain]

    def _unpack(self, layer: Layer, below: Stack, draft: Path) -> dict[str, object]:
        blob = self._cache.blob(layer.digest)
        entries_max = limits.entries_max(layer.size)
        blobs = os.open(blob.parent, os.O_PATH)
        with blob.open('rb') as packed:
            stream = LayerStream(packed, limits.bytes_max(layer.size))
            root = self._form.open_draft(below.trees, draft)
            try:
                reader = TarReader(stream)
                applied = Applier(root, entries_max).apply(reader)
                reader.drain()
                if stream.diff_id != layer.diff_id:
                    raise LayerError(f'its digest is {stream.diff_id}')
            except LayerError as e:
                os.unlink(blob.name, dir_fd=blobs)  # the next build pulls or makes it again
                raise BuildError(f'the layer {layer.diff_id} cannot be unpacked, and was removed: {e}') from e
        root.finish()
        return {'bytes': applied.bytes}

    def _add(self, draft: Path, tree: Path, facts: dict[str, object]) -> None:
        for name in set(os.listdir(draft)) - {FILES}:
            remove(str(draft / name))
        fingerprint = _fingerprint(draft / FILES)
        self._cache.write(draft / FACTS, facts | {'fingerprint': fingerprint})
        self._cache.write(self._checked(fingerprint), {})
        publish(draft, tree)


def publish(draft: Path, entry: Path) -> None:
    """Sync a directory and move it into the cache, unless another build was quicker."""
    fd = os.open(draft, os.O_RDONLY)
    sync_file_system(fd)
    os.close(fd)
    entry.parent.mkdir(0o700, exist_ok=True)
    try:
        draft.rename(entry)
    except OSError as e:
        if e.errno != errno.ENOTEMPTY:
            raise


def walk(top: str) -> Iterator[tuple[str, os.stat_result]]:
    """List a tree in order, with each file's relative path and status. Files that vanish meanwhile are left out."""
    waiting = ['']
    while waiting:
        name = waiting.pop()
        try:
            found = os.lstat(f'{top}/{name}')
            inside = sorted(os.listdir(f'{top}/{name}'), reverse=True) if stat.S_ISDIR(found.st_mode) else ()
        except FileNotFoundError, NotADirectoryError:
            continue
        waiting += (os.path.join(name, base) for base in inside)
        if name:
            yield name, found


def disk_bytes(top: Path) -> int:
    return sum(
        found.st_blocks * 512 // (1 if stat.S_ISDIR(found.st_mode) else found.st_nlink or 1)
        for _, found in walk(str(top))
    )


def _fingerprint(top: Path) -> str:
    """A digest that changes when anything in a directory is written, added or removed. No file is read for it."""
    summed = hashlib.sha256()
    for name, found in walk(str(top)):
        summed.update(b'%b\0%d %d\0' % (os.fsencode(name), found.st_size, found.st_ctime_ns))
    return summed.hexdigest()


def sparse_warning(name: str, found: os.stat_result) -> list[str]:
    """A warning if a file has large holes, which a layer fills with zeros."""
    used = found.st_blocks * 512
    if found.st_size - used <= HOLES_BYTES_MAX or used > found.st_size // 10:
        return []
    advice = ' `useradd --no-log-init` avoids it.' if name.endswith(('/lastlog', '/faillog')) else ''
    return [f'{name} is a sparse file, but takes its full {found.st_size // MB} MB in the image.{advice}']


def _pack(top: str, form: LayerForm, warnings: list[str]) -> Iterator[bytes]:
    """The tar archive of an unpacked layer."""
    first_names: dict[tuple[int, int], str] = {}
    files = form.view_changes(top)
    for name, is_marker in changes.walk(top, form.listing):
        if is_marker:
            yield _header(tarfile.TarInfo(name))
            continue
        path = f'{top}/{name}'
        found = files.status(f'/{name}')
        if stat.S_ISSOCK(found.st_mode):
            os.unlink(path)  # the directory stays in the cache, and must equal the archive
            continue
        entry = _entry(name, found, (found.st_uid, found.st_gid), files.attributes(f'/{name}'), first_names)
        if entry.issym():
            entry.linkname = os.readlink(path)
        yield _header(entry)
        if entry.size:
            warnings += sparse_warning(f'/{name}', found)
            with Path(path).open('rb', buffering=0) as file:
                yield from _content(file, entry.size)
    yield END


def flatten(pick: Pick) -> Iterator[bytes]:
    """The content of a picked directory as a tar archive."""
    first_names: dict[tuple[int, int], str] = {}
    for item in pick.items[1:]:
        entry = _entry(item.name, item.stat, item.owner, item.attributes, first_names)
        if entry.issym():
            entry.linkname = item.link
        yield _header(entry)
        if entry.size:
            with pick.source.open(item) as file:
                yield from _content(file, entry.size)
    yield END


def clamped(cache: BuildCache, layer: Layer, epoch: int) -> Layer:
    """Rewrite a layer of this build with `epoch` in place of all later file times. It needs no child process."""

    def chunks() -> Iterator[bytes]:
        with tarfile.open(cache.blob(layer.digest), 'r:', encoding='utf-8') as archive:
            for entry in archive:
                entry.mtime = min(int(entry.mtime), epoch)
                entry.pax_headers = {key: value for key, value in entry.pax_headers.items() if key.startswith(_XATTR)}
                yield _header(entry)
                file = archive.extractfile(entry) if entry.size else None
                if file:
                    yield from _content(file, entry.size)
        yield END

    key = key_of('clamped', layer.diff_id, epoch)
    blob = cache.recall(key).get('blob')
    if not blob or not cache.has_blob(*blob):
        cache.verify([layer.digest])
        blob = images.store(cache, chunks())
        cache.record(key, {'blob': blob})
    return Layer(blob[0], blob[1], blob[0])


def _entry(
    name: str,
    found: os.stat_result,
    owner: Owner,
    extended: Mapping[str, bytes],
    first_names: dict[tuple[int, int], str],
) -> tarfile.TarInfo:
    """The tar header of a file, without a symbolic link's target. first_names: the first path of each inode so far."""
    entry = tarfile.TarInfo(name)
    entry.type = _KINDS[stat.S_IFMT(found.st_mode)]
    entry.mode = stat.S_IMODE(found.st_mode)
    entry.uid, entry.gid = owner
    entry.mtime = int(found.st_mtime)
    entry.devmajor = os.major(found.st_rdev)
    entry.devminor = os.minor(found.st_rdev)
    entry.pax_headers = {_XATTR + key: value.decode(errors='surrogateescape') for key, value in extended.items()}
    if entry.isreg():
        first = first_names.setdefault((found.st_dev, found.st_ino), name) if found.st_nlink > 1 else name
        if first == name:
            entry.size = found.st_size
        else:
            entry.type = tarfile.LNKTYPE
            entry.linkname = first
    return entry


def _content(file: IO[bytes], size: int) -> Iterator[bytes]:
    yield from iter(partial(file.read, CHUNK_BYTES), b'')
    yield bytes(-size % BLOCK)


def _header(entry: tarfile.TarInfo) -> bytes:
    return entry.tobuf(tarfile.PAX_FORMAT, 'utf-8')
