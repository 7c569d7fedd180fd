"""The images that were pushed to the cluster's own registry (`kubeling.build.registry`).

Nodes read them from its directory.
    version                                    the version of this format
    blobs/<hex>                                layers, configurations and manifests, by their SHA-256
    repositories/<name>/tags/<tag>             the digest of a manifest
    repositories/<name>/manifests/<hex>        its media type, and how it was pushed
    repositories/<name>/blobs/<hex>            an empty file for each blob of the repository
    former-ports                               the registry's ports in the saved clusters that this one is a copy of
    uploads/<id>                               unfinished blobs

A `/` of a name is written as `+`. No node uses the registry's port, which any program could take while it is down.
"""

import os
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from kcore import presence
from kcore.contracts.registry import FOLDER
from kcore.env import Disk
from kcore.ip import join_address
from knode.images.reference import Reference
from knode.images.registry import manifests
from knode.images.registry.installer import Incoming, Installer
from knode.images.registry.progress import Progress
from knode.images.registry.records import StoredImage
from knode.images.registry.resolver import resolve
from knode.node.errors import ImageError, os_text

FORMER_PORTS = 'former-ports'
FORMER_PORTS_MAX = 100


@dataclass(frozen=True, slots=True)
class Files:
    """The registry's directory. Names, tags and digests must be valid, because they become parts of paths."""

    disk: Disk
    root: Path

    def blob(self, digest: str) -> Path:
        return self.root / 'blobs' / digest.removeprefix('sha256:')

    def repository(self, name: str) -> Path:
        return self.root / 'repositories' / name.replace('/', '+')

    def tag(self, name: str, tag: str) -> Path:
        return self.repository(name) / 'tags' / tag

    def entry(self, name: str, digest: str) -> Path:
        return self.repository(name) / 'manifests' / digest.removeprefix('sha256:')

    def link(self, name: str, digest: str) -> Path:
        return self.repository(name) / 'blobs' / digest.removeprefix('sha256:')

    def digest(self, name: str, target: str) -> str:
        """The digest of the manifest with this tag or digest; empty if the repository has none. Raises OSError."""
        try:
            digest = target if ':' in target else self.disk.read(self.tag(name, target)).decode(errors='replace')
        except FileNotFoundError:
            return ''
        return digest if manifests.DIGEST.fullmatch(digest) and self.disk.exists(self.entry(name, digest)) else ''


@dataclass(frozen=True, slots=True)
class _Repository:
    """Reads the manifests and configurations of one repository from the registry's directory."""

    files: Files
    name: str

    async def document(self, path: str) -> bytes:
        kind, _, target = path.partition('/')
        digest = self.files.digest(self.name, target) if kind == 'manifests' else target
        if not digest:
            raise ImageError("not found in the cluster's registry; push it first")
        file = self.files.blob(digest)
        if file.stat().st_size > manifests.MANIFEST_BYTES_MAX:
            raise ImageError(f'{path} is larger than {manifests.MANIFEST_BYTES_MAX} bytes')
        text = self.files.disk.read(file)
        if manifests.digest_of(text) != digest:
            raise ImageError(f'{file} is damaged; push the image again')
        return text


def _former_ports(disk: Disk, images: Path) -> list[str]:
    file = images / FOLDER / FORMER_PORTS
    return disk.read(file).decode(errors='replace').split()[-FORMER_PORTS_MAX:] if presence.is_file(file) else []


def add_former_port(disk: Disk, images: Path, port: int) -> None:
    """Make image names with the registry port of a saved cluster refer to this image registry. Raises OSError."""
    ports = dict.fromkeys([*_former_ports(disk, images), str(port)])
    disk.replace(images / FOLDER / FORMER_PORTS, ' '.join(ports).encode())


def names_of(ports: Iterable[int | str]) -> frozenset[str]:
    """The hosts in image names that stand for a registry at these ports of localhost."""
    return frozenset(join_address(host, port) for port in ports for host in ('localhost', '127.0.0.1', '::1'))


class Hosted:
    """A node's access to the cluster's own image registry."""

    def __init__(self, disk: Disk, images: Path, port: int) -> None:
        """Use the files of the cluster's image registry.

        images: the nodes' image directory.
        port: that of the registry on localhost.
        """
        self.files = Files(disk, images / FOLDER)
        self.hosts = names_of([port, *_former_ports(disk, images)])
        """The registry's names in image references."""

    def pushed(self, reference: Reference) -> str:
        """The digest of the registry's image of this name; empty if it has none. Raises OSError."""
        return self.files.digest(reference.repository, reference.target)

    def _has_other(self, reference: Reference, stored: StoredImage) -> bool:
        """Whether the registry has an image of this name that is not the node's `stored`. Raises OSError."""
        digest = self.pushed(reference)
        return bool(digest) and f'{reference.name}@{digest}' not in stored.digests

    async def install(
        self, installer: Installer, reference: Reference, architecture: str, progress: Progress
    ) -> StoredImage:
        """Unpack a pushed image, and again if its tag has moved meanwhile. Raises ImageError."""
        try:
            while True:
                stored = await installer.install(await self._incoming(installer, reference, architecture), progress)
                if not self._has_other(reference, stored):
                    return stored
        except (ImageError, OSError) as e:
            why = os_text(e) if isinstance(e, OSError) else e
            raise ImageError(f'failed to pull and unpack image "{reference}": {why}') from e

    async def _incoming(self, installer: Installer, reference: Reference, architecture: str) -> Incoming:
        resolved = await resolve(_Repository(self.files, reference.repository), reference, architecture)
        manifest = resolved.manifest
        chain = manifests.chain_ids(resolved.config.diff_ids)

        async def fetch(index: int) -> Path:
            path = installer.store.blob(chain[index], manifest.layers[index].digest)
            path.unlink(missing_ok=True)
            os.link(self.files.blob(manifest.layers[index].digest), path, follow_symlinks=False)
            return path

        image = StoredImage(manifest.config.digest, resolved.config, chain, manifest.size)
        return Incoming(image, [reference], resolved.digest, [layer.size for layer in manifest.layers], fetch)
