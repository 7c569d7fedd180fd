"""Manifests and configurations of images, as OCI and Docker write them. Source: opencontainers/image-spec."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import orjson

from knode.errors import ImageError

INDEXES = ('application/vnd.oci.image.index.v1+json', 'application/vnd.docker.distribution.manifest.list.v2+json')
MANIFESTS = ('application/vnd.oci.image.manifest.v1+json', 'application/vnd.docker.distribution.manifest.v2+json')
ACCEPTED = ', '.join((*INDEXES, *MANIFESTS))
MANIFEST_BYTES_MAX = 4 << 20
LAYERS_MAX = 127
_DIGEST = re.compile(r'sha256:[0-9a-f]{64}')

Obj = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Descriptor:
    """What a manifest says of a blob."""

    digest: str
    size: int
    media_type: str = ''

    @classmethod
    def of(cls, found: Any) -> Descriptor:
        """Raises ImageError."""
        if not isinstance(found, Mapping) or not _DIGEST.fullmatch(str(found.get('digest'))):
            raise ImageError('the manifest names a blob without a sha256 digest')
        size = found.get('size')
        if not isinstance(size, int) or size < 0:
            raise ImageError('the manifest names a blob without a size')
        return cls(found['digest'], size, str(found.get('mediaType') or ''))


@dataclass(frozen=True, slots=True)
class Manifest:
    """One platform's image. Layers: the lowest first."""

    digest: str
    config: Descriptor
    layers: tuple[Descriptor, ...]

    @property
    def size(self) -> int:
        return self.config.size + sum(layer.size for layer in self.layers)


@dataclass(frozen=True, slots=True)
class ImageConfig:
    """What containers of an image start with."""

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


def decode(data: bytes, what: str) -> Obj:
    """Raises ImageError."""
    try:
        found = orjson.loads(data)
    except ValueError as e:
        raise ImageError(f'the {what} is no JSON: {e}') from None
    if not isinstance(found, dict):
        raise ImageError(f'the {what} is no JSON object')
    return found


def is_index(document: Obj) -> bool:
    """By what it has: the media type is optional."""
    return 'manifests' in document and 'layers' not in document


def choose(index: Obj, architecture: str) -> Descriptor:
    """The manifest for this platform. Of several variants the plainest, which every processor has.

    Raises ImageError in containerd's words.
    """
    found, others = list[tuple[str, Obj]](), set[str]()
    for entry in index.get('manifests') or ():
        platform = entry.get('platform') or {} if isinstance(entry, Mapping) else {}
        name = f'{platform.get("os")}/{platform.get("architecture")}'
        if name == f'linux/{architecture}':
            found.append((str(platform.get('variant') or ''), entry))
        elif platform.get('os') not in {None, 'unknown'}:
            others.add(name)
    if not found:
        raise wrong_platform(sorted(others), architecture)
    return Descriptor.of(min(found, key=lambda f: f[0])[1])


def wrong_platform(has: Sequence[str], architecture: str) -> ImageError:
    why = f'this node is linux/{architecture}, the image is for {", ".join(has) or "no platform"}'
    return ImageError(f'no match for platform in manifest: not found ({why})')


def manifest(document: Obj, digest: str) -> Manifest:
    """Raises ImageError."""
    if document.get('schemaVersion') == 1:
        raise ImageError('the image has a manifest of schema 1, which is no longer supported: please rebuild it')
    layers = document.get('layers')
    if not isinstance(layers, list):
        raise ImageError('this is no container image: its manifest has no layers')
    if len(layers) > LAYERS_MAX:
        raise ImageError(f'the image has {len(layers)} layers; {LAYERS_MAX} are the most that a container can have')
    return Manifest(digest, Descriptor.of(document.get('config')), tuple(Descriptor.of(layer) for layer in layers))


def config(document: Obj) -> ImageConfig:
    """Raises ImageError."""
    diff_ids = (document.get('rootfs') or {}).get('diff_ids')
    if not isinstance(diff_ids, list) or not all(_DIGEST.fullmatch(str(d)) for d in diff_ids):
        raise ImageError('this is no container image: its configuration names no layers')
    of = document.get('config') or {}
    return ImageConfig(
        tuple(diff_ids),
        f'{document.get("os")}/{document.get("architecture")}',
        entrypoint=_texts(of.get('Entrypoint')),
        cmd=_texts(of.get('Cmd')),
        env=dict(text.partition('=')[::2] for text in _texts(of.get('Env'))),
        cwd=str(of.get('WorkingDir') or ''),
        user=str(of.get('User') or ''),
        stop_signal=str(of.get('StopSignal') or ''),
        volumes=tuple(of['Volumes']) if isinstance(of.get('Volumes'), dict) else (),
    )


def chain_ids(diff_ids: Sequence[str]) -> tuple[str, ...]:
    """Names of layers together with all below them: what a layer removes or follows depends on those."""
    chain: list[str] = []
    for diff_id in diff_ids:
        chain.append(digest_of(f'{chain[-1]} {diff_id}'.encode()) if chain else diff_id)
    return tuple(chain)


def _texts(found: Any) -> tuple[str, ...]:
    """Go writes an empty list as null."""
    return tuple(map(str, found)) if isinstance(found, list) else ()
