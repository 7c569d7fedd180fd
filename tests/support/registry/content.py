"""Images as a registry keeps them: blobs by digest, and manifests by name."""

import gzip
import hashlib
import io
import json
import tarfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

INDEX = 'application/vnd.oci.image.index.v1+json'
MANIFEST = 'application/vnd.oci.image.manifest.v1+json'
DOCKER_MANIFEST = 'application/vnd.docker.distribution.manifest.v2+json'
LAYER = 'application/vnd.oci.image.layer.v1.tar'


@dataclass(frozen=True)
class Entry:
    """One file of a layer."""

    name: str
    data: bytes = b''
    kind: bytes = tarfile.REGTYPE
    mode: int = 0o755
    uid: int = 0
    gid: int = 0
    link: str = ''
    device: tuple[int, int] = (0, 0)
    pax: Mapping[str, str] = field(default_factory=dict)
    mtime: int = 0


def directory(name: str, **more: Any) -> Entry:
    return Entry(name, kind=tarfile.DIRTYPE, **more)


def link(name: str, target: str) -> Entry:
    return Entry(name, kind=tarfile.SYMTYPE, link=target)


def tar(entries: Sequence[Entry]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode='w', format=tarfile.PAX_FORMAT) as archive:
        for e in entries:
            info = tarfile.TarInfo(e.name)
            info.type = e.kind
            info.mode = e.mode
            info.uid = e.uid
            info.gid = e.gid
            info.linkname = e.link
            info.size, info.pax_headers = len(e.data), dict(e.pax)
            info.devmajor, info.devminor = e.device
            info.mtime = e.mtime
            archive.addfile(info, io.BytesIO(e.data))
    return packed.getvalue()


def header(name: str, size: int = 0, kind: bytes = tarfile.REGTYPE) -> bytes:
    """A tar header without its content."""
    info = tarfile.TarInfo(name)
    info.size = size
    info.type = kind
    return info.tobuf(tarfile.GNU_FORMAT)


def zstd(data: bytes) -> bytes:
    try:
        from compression import zstd as module
    except ImportError:
        from backports import zstd as module
    return module.compress(data, 1)


PACKERS: Mapping[str, Callable[[bytes], bytes]] = {
    'gzip': lambda data: gzip.compress(data, 1, mtime=0),
    'zstd': zstd,
    '': lambda data: data,
}


def digest_of(data: bytes) -> str:
    return f'sha256:{hashlib.sha256(data).hexdigest()}'


@dataclass
class Content:
    """What a registry has."""

    blobs: dict[str, bytes] = field(default_factory=dict)
    manifests: dict[tuple[str, str], tuple[str, bytes]] = field(default_factory=dict)
    """(repository, tag or digest) → (media type, text)."""

    def blob(self, data: bytes, media_type: str) -> dict[str, Any]:
        self.blobs[digest_of(data)] = data
        return {'mediaType': media_type, 'digest': digest_of(data), 'size': len(data)}

    def document(self, repository: str, target: str, document: Mapping[str, Any]) -> dict[str, Any]:
        """Store a manifest or index under a tag, or by its digest alone if the tag is empty."""
        text = json.dumps(document).encode()
        digest = digest_of(text)
        media_type = document['mediaType']
        for name in filter(None, (target, digest)):
            self.manifests[repository, name] = media_type, text
        return {'mediaType': media_type, 'digest': digest, 'size': len(text)}

    def image(
        self,
        repository: str,
        tag: str,
        layers: Sequence[bytes | Sequence[Entry]],
        *,
        config: Mapping[str, Any] | None = None,
        packing: str = 'gzip',
        architecture: str = 'amd64',
        media_type: str = MANIFEST,
    ) -> dict[str, Any]:
        """Make and keep an image. layers: tar archives or their entries, the lowest first. Returns its descriptor."""
        archives = [layer if isinstance(layer, bytes) else tar(layer) for layer in layers]
        kind = f'{LAYER}+{packing}' if packing else LAYER
        document = {
            'architecture': architecture,
            'os': 'linux',
            'config': dict(config or {}),
            'rootfs': {'type': 'layers', 'diff_ids': [digest_of(a) for a in archives]},
        }
        described = self.blob(json.dumps(document).encode(), 'application/vnd.oci.image.config.v1+json')
        packed = [self.blob(PACKERS[packing](a), kind) for a in archives]
        manifest = {'schemaVersion': 2, 'mediaType': media_type, 'config': described, 'layers': packed}
        return self.document(repository, tag, manifest)

    def index(self, repository: str, tag: str, images: Mapping[str, Mapping[str, Any]]) -> dict[str, Any]:
        """Store an image index. images: a descriptor for each platform, such as `linux/arm64/v8`."""
        entries = []
        for platform, image in images.items():
            system, architecture, *variant = platform.split('/')
            named = {'os': system, 'architecture': architecture, **({'variant': variant[0]} if variant else {})}
            entries.append({**image, 'platform': named})
        return self.document(repository, tag, {'schemaVersion': 2, 'mediaType': INDEX, 'manifests': entries})
