"""Manifests and configurations of images, as OCI and Docker write them.

Source: opencontainers/image-spec; containerd core/images/image.go (Manifest) and containerd/platforms (Only).
"""

import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import orjson

from kcore.meta.objects import Obj
from knode.node.errors import ImageError

INDEX_MEDIA_TYPES = (
    'application/vnd.oci.image.index.v1+json',
    'application/vnd.docker.distribution.manifest.list.v2+json',
)
MANIFESTS = ('application/vnd.oci.image.manifest.v1+json', 'application/vnd.docker.distribution.manifest.v2+json')
CONFIGS = ('application/vnd.oci.image.config.v1+json', 'application/vnd.docker.container.image.v1+json')
ACCEPTED = ', '.join((*INDEX_MEDIA_TYPES, *MANIFESTS))
MANIFEST_BYTES_MAX = 4 << 20
LAYERS_MAX = 127
INDEX_DEPTH_MAX = 4
"""The deepest nesting of image indexes that a pull or load accepts."""
ALSO_RUNS = {'amd64': '386', 'arm64': 'arm'}
"""The 32-bit architecture that a processor takes if an image has nothing better."""
_ALIASES = {'x86_64': 'amd64', 'x86-64': 'amd64', 'aarch64': 'arm64', 'i386': '386', 'armhf': 'arm', 'armel': 'arm'}
DIGEST = re.compile(r'sha256:[0-9a-f]{64}')


@dataclass(frozen=True, slots=True)
class Descriptor:
    """A reference to a blob."""

    digest: str
    size: int
    media_type: str = ''

    @classmethod
    def of(cls, found: Any) -> Descriptor:
        """Parse a descriptor from a manifest. Raises ImageError."""
        if not isinstance(found, Mapping) or not DIGEST.fullmatch(str(found.get('digest'))):
            raise ImageError('the manifest names a blob without a sha256 digest')
        size = found.get('size')
        if not isinstance(size, int) or size < 0:
            raise ImageError('the manifest names a blob without a size')
        return cls(found['digest'], size, str(found.get('mediaType') or ''))


@dataclass(frozen=True, slots=True)
class Manifest:
    """The blobs of an image for one platform. The lowest layer is first."""

    config: Descriptor
    layers: tuple[Descriptor, ...]

    @property
    def size(self) -> int:
        return self.config.size + sum(layer.size for layer in self.layers)


@dataclass(frozen=True, slots=True)
class ImageConfig:
    """The parts of an image's configuration that a node uses."""

    diff_ids: tuple[str, ...]
    """Digests of the unpacked layers, the lowest first."""
    platform: str = ''
    entrypoint: tuple[str, ...] = ()
    cmd: tuple[str, ...] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    cwd: str = ''
    user: str = ''
    stop_signal: str = ''
    volumes: tuple[str, ...] = ()


def digest_of(data: bytes) -> str:
    return f'sha256:{hashlib.sha256(data).hexdigest()}'


def decode_document(data: bytes, what: str) -> Obj:
    """Decode a JSON document. Raises ImageError."""
    try:
        found = orjson.loads(data)
    except ValueError as e:
        raise ImageError(f'the {what} is not JSON: {e}') from None
    if not isinstance(found, dict):
        raise ImageError(f'the {what} is not a JSON object')
    return found


def object_at(document: Obj, key: str) -> Obj:
    """An object within a document; empty if it is missing or of another type."""
    value = document.get(key)
    return value if isinstance(value, dict) else {}


def entries(index: Obj) -> list[Obj]:
    """The entries of an index. Lower processor variants come first, because every processor runs them."""
    listed = index.get('manifests')
    objects = [entry for entry in listed if isinstance(entry, dict)] if isinstance(listed, list) else []
    return sorted(objects, key=lambda entry: str(object_at(entry, 'platform').get('variant') or ''))


def is_index(document: Obj) -> bool:
    """Whether a document is an image index, judged by its fields because the media type is optional."""
    return 'manifests' in document and 'layers' not in document


def best_for_platform[T](candidates: Iterable[tuple[str, T]], architecture: str) -> T:
    """Pick the candidate whose platform suits a processor best. One without a platform is last. Raises ImageError."""
    by_platform: dict[str, T] = {}
    for platform, candidate in candidates:
        by_platform.setdefault(platform, candidate)
    for platform in (f'linux/{architecture}', f'linux/{ALSO_RUNS.get(architecture)}', ''):
        if platform in by_platform:
            return by_platform[platform]
    has = sorted(set(by_platform) - {'unknown/unknown'})  # it marks attestations
    why = f'this node is linux/{architecture}, the image is for {", ".join(has) or "no platform"}'
    raise ImageError(f'no match for platform in manifest: not found ({why})')


def platform_of_entry(entry: Obj) -> str:
    """The platform that an entry of an index names; empty if it names none."""
    return _platform(object_at(entry, 'platform'))


def check_runnable(image: ImageConfig, layers: int) -> None:
    """Raise ImageError if the image's system or its number of layers is not supported.

    Its processor is not checked: cross-built images often name the builder's, and binfmt_misc may run another one.
    """
    if image.platform.partition('/')[0] not in {'linux', ''}:
        raise ImageError(f'no match for platform in manifest: not found (the image is for {image.platform})')
    if not 1 <= layers <= LAYERS_MAX:
        raise ImageError(f'the image has {layers} layers; a container needs 1 to {LAYERS_MAX}')
    if len(image.diff_ids) != layers:
        raise ImageError('the manifest and the configuration of the image name different numbers of layers')


def manifest(document: Obj) -> Manifest:
    """Parse an image manifest. Raises ImageError."""
    if document.get('schemaVersion') == 1:
        raise ImageError('the image has a manifest of schema 1, which is no longer supported: please rebuild it')
    layers = document.get('layers')
    if not isinstance(layers, list):
        raise ImageError('this is not a container image: its manifest has no layers')
    return Manifest(Descriptor.of(document.get('config')), tuple(Descriptor.of(layer) for layer in layers))


def config(text: bytes) -> ImageConfig:
    """Parse an image configuration. Raises ImageError."""
    document = folded_keys(decode_document(text, 'configuration'))
    diff_ids = object_at(document, 'rootfs').get('diff_ids')
    if not isinstance(diff_ids, list) or not all(DIGEST.fullmatch(str(d)) for d in diff_ids):
        raise ImageError('this is not a container image: its configuration names no layers')
    of = folded_keys(object_at(document, 'config'))
    pairs = (pair.partition('=') for pair in _texts(of.get('env')))
    return ImageConfig(
        tuple(diff_ids),
        _platform(document),
        entrypoint=_texts(of.get('entrypoint')),
        cmd=_texts(of.get('cmd')),
        env={name: value for name, equals, value in pairs if name and equals},
        cwd=str(of.get('workingdir') or ''),
        user=str(of.get('user') or ''),
        stop_signal=str(of.get('stopsignal') or ''),
        volumes=tuple(object_at(of, 'volumes')),
    )


def folded_keys(document: Obj) -> Obj:
    """Put the keys of a document into lower case. Go ignores their case, so some images have `cmd` for `Cmd`."""
    return {name.lower(): value for name, value in document.items()}


def chain_ids(diff_ids: Sequence[str]) -> tuple[str, ...]:
    """Identify each layer together with the layers below it, on which its unpacked form depends."""
    chain: list[str] = []
    for diff_id in diff_ids:
        chain.append(digest_of(f'{chain[-1]} {diff_id}'.encode()) if chain else diff_id)
    return tuple(chain)


def architecture_of(processor: str) -> str:
    """The name that images have for a processor, such as amd64 for x86_64."""
    return _ALIASES.get(processor, processor)


def _platform(document: Obj) -> str:
    system, processor = (str(document.get(key) or '').lower() for key in ('os', 'architecture'))
    return f'{system or "linux"}/{architecture_of(processor)}' if system or processor else ''


def _texts(found: Any) -> tuple[str, ...]:
    """A JSON list of strings as a tuple. Go writes an empty list as null."""
    return tuple(map(str, found)) if isinstance(found, list) else ()
