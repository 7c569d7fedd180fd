"""Reads images from the output of `docker save` or an OCI layout: a directory, or a plain, gzip or zstd tar archive.

Nothing is extracted by name, so an archive cannot write anywhere. The node verifies each layer when it unpacks it.
Source: opencontainers/image-spec image-layout.md; Docker's image specification 1.2 for manifest.json.
"""

import os
import posixpath
import shutil
import stat
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO

import orjson

from kcore import presence
from kcore.meta.objects import Obj
from knode.images.layers import limits, tar
from knode.images.layers.errors import LayerError
from knode.images.layers.stream import CHUNK_BYTES, LayerStream
from knode.images.registry import manifests
from knode.images.registry.manifests import Descriptor, ImageConfig
from knode.node.errors import ImageError

ENTRIES_MAX = 20_000
DOCUMENTS_MAX = 2_000
"""The most manifests and configurations that are read from one archive."""
DOCUMENTS_BYTES_MAX = 32 << 20


@dataclass(frozen=True, slots=True)
class ArchiveMember:
    """A file of the archive, as a byte range of an open file."""

    file: IO[bytes]
    offset: int
    size: int

    def chunks(self) -> Iterator[bytes]:
        for at in range(0, self.size, CHUNK_BYTES):
            wanted = min(CHUNK_BYTES, self.size - at)
            chunk = os.pread(self.file.fileno(), wanted, self.offset + at)
            if len(chunk) < wanted:
                raise ImageError('the archive changed while it was read')
            yield chunk


@dataclass(frozen=True, slots=True)
class ArchivedImage:
    """One platform of one image."""

    names: tuple[str, ...]
    digest: str
    """Digest of the manifest or index. Docker's older format has none."""
    config_text: bytes
    config: ImageConfig
    layers: tuple[ArchiveMember, ...]
    platform: str
    """The platform that the image's index entry names, or else its configuration."""


Lookup = Callable[[str], ArchiveMember | None]


@contextmanager
def open_archive(source: Path | IO[bytes]) -> Iterator[list[ArchivedImage]]:
    """Open an archive and yield its images, which can be read until the block ends. Raises ImageError, OSError."""
    with ExitStack() as stack:
        lookup: Lookup
        if isinstance(source, Path) and presence.is_dir(source):
            lookup = cache(partial(_file_in, source.resolve(), stack))
        else:
            file = stack.enter_context(source.open('rb')) if isinstance(source, Path) else source
            try:
                lookup = _members(file, stack).get
            except LayerError as e:
                raise ImageError(str(e)) from e
        yield _Contents(lookup).images()


def _file_in(directory: Path, stack: ExitStack, name: str) -> ArchiveMember | None:
    path = directory / name
    if not os.path.isfile(path) or not path.resolve().is_relative_to(directory):
        return None
    return ArchiveMember(stack.enter_context(path.open('rb')), 0, path.stat().st_size)


def _members(file: IO[bytes], stack: ExitStack) -> dict[str, ArchiveMember]:
    """Index a tar archive. A pipe or a compressed archive is copied to a temporary file."""
    if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
        pipe = file
        file = stack.enter_context(TemporaryFile())  # noqa: SIM115 — the stack closes it
        shutil.copyfileobj(pipe, file)
    file.seek(0)
    stream = LayerStream(file, limits.bytes_max(os.fstat(file.fileno()).st_size))
    plain = stack.enter_context(TemporaryFile()) if stream.compressed else file  # noqa: SIM115
    reader = tar.TarReader(stream)
    members = dict[str, ArchiveMember]()
    links = dict[str, str]()
    for count, entry in enumerate(reader):
        if count == ENTRIES_MAX:
            raise ImageError(f'the archive has more than {ENTRIES_MAX} entries')
        name = posixpath.normpath(os.fsdecode(entry.name))
        if entry.kind == tar.FILE:
            members[name] = ArchiveMember(plain, plain.tell() if stream.compressed else reader.offset, entry.size)
            if stream.compressed:
                plain.writelines(reader.content())
                plain.flush()
        elif entry.kind in {tar.LINK, tar.HARD_LINK}:  # `docker save` links layers that occur twice
            base = posixpath.dirname(name) if entry.kind == tar.LINK else ''
            links[name] = posixpath.normpath(posixpath.join(base, os.fsdecode(entry.link)))
    return members | {name: members[target] for name, target in links.items() if target in members}


@dataclass
class _Contents:
    """Finds the images among the files of an archive, and counts the documents that it reads."""

    lookup: Lookup
    documents: int = 0
    documents_bytes: int = 0

    def images(self) -> list[ArchivedImage]:
        """The archive's images. Docker 25 and later write both formats; only OCI has digests and several platforms."""
        images: list[ArchivedImage] = []
        if self.lookup('index.json'):
            for entry in manifests.entries(manifests.decode_document(self._read('index.json'), 'index')):
                images += self._oci(entry, _names(entry), Descriptor.of(entry).digest, 0)
        if not images and self.lookup('manifest.json'):
            images = self._docker()
        if not images:
            raise ImageError('no image found: expected the output of `docker save` or an OCI layout')
        return images

    def _docker(self) -> list[ArchivedImage]:
        try:
            listed = [
                (tuple(map(str, entry.get('RepoTags') or ())), str(entry['Config']), list(map(str, entry['Layers'])))
                for entry in orjson.loads(self._read('manifest.json'))
            ]
        except ValueError, KeyError, TypeError, AttributeError:
            raise ImageError('manifest.json is not a list of images with Config and Layers') from None
        return [self._image(names, '', self._read(config), layers) for names, config, layers in listed]

    def _oci(self, entry: Obj, names: tuple[str, ...], digest: str, depth: int) -> Iterator[ArchivedImage]:
        """The images below an OCI index entry, without artifacts such as signatures, and unsaved platforms."""
        if depth > manifests.INDEX_DEPTH_MAX:
            raise ImageError(f'indexes are nested more than {manifests.INDEX_DEPTH_MAX} deep')
        if depth and not self.lookup(_path(Descriptor.of(entry))):
            return
        document = manifests.decode_document(self._verified(Descriptor.of(entry)), 'manifest')
        if manifests.is_index(document):
            for child in manifests.entries(document):
                yield from self._oci(child, names, digest, depth + 1)
            return
        manifest = manifests.manifest(document)
        layers = [_path(layer) for layer in manifest.layers]
        if manifest.config.media_type in manifests.CONFIGS and (not depth or all(map(self.lookup, layers))):
            yield self._image(
                names, digest, self._verified(manifest.config), layers, manifests.platform_of_entry(entry)
            )

    def _image(
        self, names: tuple[str, ...], digest: str, text: bytes, layers: list[str], platform: str = ''
    ) -> ArchivedImage:
        config = manifests.config(text)
        return ArchivedImage(names, digest, text, config, tuple(map(self._member, layers)), platform or config.platform)

    def _verified(self, blob: Descriptor) -> bytes:
        text = self._read(_path(blob))
        if manifests.digest_of(text) != blob.digest:
            raise ImageError(f'{_path(blob)} has the digest {manifests.digest_of(text)}')
        return text

    def _read(self, name: str) -> bytes:
        member = self._member(name)
        if member.size > manifests.MANIFEST_BYTES_MAX:
            raise ImageError(f'{name} has {member.size} bytes; the limit is {manifests.MANIFEST_BYTES_MAX}')
        self.documents += 1
        self.documents_bytes += member.size
        if self.documents > DOCUMENTS_MAX or self.documents_bytes > DOCUMENTS_BYTES_MAX:
            raise ImageError(f'the archive has more than {DOCUMENTS_MAX} or {DOCUMENTS_BYTES_MAX} bytes of manifests')
        return b''.join(member.chunks())

    def _member(self, name: str) -> ArchiveMember:
        member = self.lookup(posixpath.normpath(name))
        if member is None:
            raise ImageError(f'the archive has no file {name!r}')
        return member


def _path(blob: Descriptor) -> str:
    return f'blobs/{blob.digest.replace(":", "/")}'


def _names(entry: Obj) -> tuple[str, ...]:
    """The names of an index entry. The standard annotation often holds only a tag, which is not a usable name."""
    annotations = manifests.object_at(entry, 'annotations')
    name = str(annotations.get('io.containerd.image.name') or annotations.get('org.opencontainers.image.ref.name'))
    return (name,) if ':' in name or '/' in name else ()
