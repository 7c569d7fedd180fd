"""Images in the cache: those that were built and those that were pulled, and their form in archives.

Source: the OCI image specification; Docker's image specification 1.2 for manifest.json.
"""

import hashlib
import json
import tarfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from io import BytesIO
from pathlib import Path
from typing import IO, NamedTuple

from kcore.env import Env
from kcore.meta.objects import Obj
from knode.images.archive import ArchivedImage, ArchiveMember, open_archive
from knode.images.reference import Reference, parse_reference
from knode.images.registry import manifests
from kubeling.build.cache import BuildCache, key_of, location, opened
from kubeling.build.platforms import Platform

_COMPRESSIONS = {b'\x1f\x8b': '+gzip', b'\x28\xb5': '+zstd'}


class Layer(NamedTuple):
    """A packed layer in the builder's cache."""

    digest: str
    """The digest of the blob, which is compressed if it differs from `diff_id`."""
    size: int
    diff_id: str


@dataclass(frozen=True, slots=True)
class Image:
    """An image in the builder's cache."""

    config_text: bytes
    layers: tuple[Layer, ...]
    pulled_as: str = ''
    """The digest that the image's name had at its registry; empty if it was neither pulled nor pushed."""

    @property
    def id(self) -> str:
        return manifests.digest_of(self.config_text)

    @property
    def document(self) -> Obj:
        return manifests.decode_document(self.config_text, 'configuration')


class Entry(NamedTuple):
    """An image under one of its names, or without a name."""

    name: Reference | None
    image: Image

    @property
    def pinned(self) -> str:
        """The repository with the image's digest there; empty if it was neither pulled nor pushed."""
        return f'{self.name.name}@{self.image.pulled_as}' if self.name and self.image.pulled_as else ''


def keep(cache: BuildCache, image: Image, name: Reference | None, pulled_for: Platform | None = None) -> None:
    """Record an image under a name, or by its id.

    pulled_for: the platform for which a build has pulled it as a base. Such an image is not in `list_images`.
    """
    key = _key(name.key if name else image.id, pulled_for)
    cache.record(key, {'config': image.config_text.decode(), 'layers': image.layers, 'pulled_as': image.pulled_as})
    if pulled_for is None:
        cache.write(cache.names / key, {'name': name.key if name else ''})


def forget(cache: BuildCache, entry: Entry) -> None:
    cache.forget(_key(entry.image.id))
    if entry.name:
        cache.forget(_key(entry.name.key))


def list_images(cache: BuildCache) -> list[Entry]:
    """The user's images, sorted by name."""
    found = []
    for path in cache.names.iterdir():
        name = cache.read(path).get('name')
        image = _recall(cache, path.name)
        if image and name is not None:
            found.append(Entry(parse_reference(name) if name else None, image))
    named = {image.id for name, image in found if name}
    shown = [entry for entry in found if entry.name or entry.image.id not in named]
    return sorted(shown, key=lambda entry: str(entry.name))


def _key(name: str, pulled_for: Platform | None = None) -> str:
    return key_of('image', name, str(pulled_for).removeprefix('linux/') if pulled_for else '')


def find(cache: BuildCache, name: Reference, pulled_for: Platform | None = None) -> Image | None:
    """The image that `keep` has recorded, if the cache still has all of it."""
    return _recall(cache, _key(name.key, pulled_for))


def _recall(cache: BuildCache, key: str) -> Image | None:
    found = cache.recall(key)
    if not found:
        return None
    cache.use(cache.names / key)
    layers = tuple(Layer(*layer) for layer in found['layers'])
    image = Image(found['config'].encode(), layers, found.get('pulled_as', ''))
    return image if all(cache.has_blob(layer.digest, layer.size) for layer in image.layers) else None


@contextmanager
def find_built_image(name: str) -> Iterator[ArchivedImage | None]:
    """The image that was last built with this name, for loading; None if there is none. Raises ImageError, OSError."""
    reference = parse_reference(name)
    if not location().is_dir():
        yield None
        return
    with opened(Env.real()) as cache, ExitStack() as stack:
        image = find(cache, reference)
        yield stack.enter_context(as_archived(cache, image, [reference], image.pulled_as)) if image else None


@contextmanager
def as_archived(
    cache: BuildCache, image: Image, names: Sequence[Reference], digest: str = ''
) -> Iterator[ArchivedImage]:
    """The image in the form that nodes load."""
    config = manifests.config(image.config_text)
    with ExitStack() as stack:
        files = [stack.enter_context(cache.blob(layer.digest).open('rb')) for layer in image.layers]
        members = tuple(ArchiveMember(file, 0, layer.size) for file, layer in zip(files, image.layers, strict=True))
        yield ArchivedImage(tuple(map(str, names)), digest, image.config_text, config, members, config.platform)


def from_archive(cache: BuildCache, path: Path, platform: Platform) -> Image:
    """Copy the image of an OCI layout or of `docker save` into the cache. Raises ImageError, OSError."""
    with open_archive(path) as found:
        return copied(cache, found, platform)


def copied(cache: BuildCache, found: Sequence[ArchivedImage], platform: Platform) -> Image:
    """Copy the image that fits a platform best into the cache. Raises ImageError, OSError."""
    image = found[0] if len(found) == 1 else _best(found, platform)
    manifests.check_runnable(image.config, len(image.layers))
    pairs = zip(image.layers, image.config.diff_ids, strict=True)
    return Image(image.config_text, tuple(Layer(*store(cache, blob.chunks()), diff_id) for blob, diff_id in pairs))


def _best(found: Sequence[ArchivedImage], platform: Platform) -> ArchivedImage:
    named = [
        (Platform.from_document(manifests.decode_document(image.config_text, 'configuration')), image)
        for image in found
    ]
    return platform.best(named) or manifests.best_for_platform(
        ((image.platform, image) for image in found), platform.architecture
    )


def store(cache: BuildCache, chunks: Iterable[bytes]) -> tuple[str, int]:
    """Add a blob, and return its digest and its size."""
    path = cache.draft() / 'blob'
    summed = hashlib.sha256()
    size = 0
    with path.open('wb') as file:
        for chunk in chunks:
            summed.update(chunk)
            size += file.write(chunk)
    digest = f'sha256:{summed.hexdigest()}'
    cache.add_blob(path, digest)
    return digest, size


def manifest(cache: BuildCache, image: Image) -> bytes:
    layers = []
    for layer in image.layers:
        with cache.blob(layer.digest).open('rb') as file:
            compression = _COMPRESSIONS.get(file.read(2), '') if layer.digest != layer.diff_id else ''
        layers.append(_descriptor(f'application/vnd.oci.image.layer.v1.tar{compression}', layer.digest, layer.size))
    config = _descriptor(manifests.CONFIGS[0], image.id, len(image.config_text))
    return encode({'schemaVersion': 2, 'mediaType': manifests.MANIFESTS[0], 'config': config, 'layers': layers})


def documents(cache: BuildCache, named: Mapping[Image, Sequence[Reference]]) -> dict[str, bytes]:
    """The JSON files of an archive of images, by path. They make it an OCI layout that `docker load` also reads.

    Each comes after those that it names.
    """
    blobs: dict[str, bytes] = {}
    index: list[dict[str, object]] = []
    for_docker = []
    for image, names in named.items():
        text = manifest(cache, image)
        entry = _descriptor(manifests.MANIFESTS[0], manifests.digest_of(text), len(text))
        blobs |= {blob_path(image.id): image.config_text, blob_path(entry['digest']): text}
        index += [entry | {'annotations': _annotations(name)} for name in names] or [entry]
        paths = [blob_path(layer.digest) for layer in image.layers]
        for_docker.append({'Config': blob_path(image.id), 'RepoTags': list(map(str, names)), 'Layers': paths})
    return blobs | {
        'oci-layout': encode({'imageLayoutVersion': '1.0.0'}),
        'manifest.json': encode(for_docker),
        'index.json': encode({'schemaVersion': 2, 'mediaType': manifests.INDEX_MEDIA_TYPES[0], 'manifests': index}),
    }


def _annotations(name: Reference) -> dict[str, str]:
    return {'io.containerd.image.name': str(name), 'org.opencontainers.image.ref.name': name.tag}


def write_archive(cache: BuildCache, named: Mapping[Image, Sequence[Reference]], out: IO[bytes]) -> None:
    """Write an archive that is both an OCI layout and what `docker load` reads."""
    with tarfile.open(fileobj=out, mode='w|', bufsize=1 << 18) as archive:

        def add(name: str, size: int, content: IO[bytes]) -> None:
            member = tarfile.TarInfo(name)
            member.size = size
            archive.addfile(member, content)

        for name, data in documents(cache, named).items():
            add(name, len(data), BytesIO(data))
        for layer in dict.fromkeys(layer for image in named for layer in image.layers):
            with cache.blob(layer.digest).open('rb') as file:
                add(blob_path(layer.digest), layer.size, file)


def encode(document: object) -> bytes:
    return json.dumps(document, ensure_ascii=False, separators=(',', ':'), sort_keys=True).encode(errors='replace')


def _descriptor(media_type: str, digest: str, size: int) -> Obj:
    return {'mediaType': media_type, 'digest': digest, 'size': size}


def blob_path(digest: str) -> str:
    """The place of a blob in an OCI layout."""
    return f'blobs/{digest.replace(":", "/")}'
