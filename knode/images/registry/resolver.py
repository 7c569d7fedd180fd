"""Reads the manifest and the configuration of an image for this platform from a repository."""

from dataclasses import dataclass
from typing import Protocol

from kcore.meta.objects import Obj
from knode.images.reference import Reference
from knode.images.registry import manifests
from knode.images.registry.client import BUSY, Repository
from knode.images.registry.manifests import Descriptor, ImageConfig, Manifest
from knode.node.errors import ImageError, RegistryRefused


@dataclass(frozen=True, slots=True)
class Resolved:
    """The manifest and the configuration to which an image name refers."""

    digest: str
    """Digest of the index if there is one, else of the manifest."""
    manifest: Manifest
    config: ImageConfig
    config_text: bytes


class Documents(Protocol):
    """A repository from which manifests and configurations can be read."""

    async def document(self, path: str) -> bytes:
        """Read `manifests/TAG`, `manifests/DIGEST` or `blobs/DIGEST`. Raises ImageError."""


async def resolve(repository: Documents, reference: Reference, architecture: str) -> Resolved:
    """Read an image's manifest and configuration for this architecture. Raises ImageError."""
    document, digest = await _document(repository, reference.target)
    unlabelled = False
    for _ in range(manifests.INDEX_DEPTH_MAX):
        if manifests.is_index(document):
            listed = ((manifests.platform_of_entry(entry), entry) for entry in manifests.entries(document))
            entry = manifests.best_for_platform(listed, architecture)
            unlabelled = not manifests.platform_of_entry(entry)
            document, _digest = await _document(repository, Descriptor.of(entry).digest)
    manifest = manifests.manifest(document)
    text = await _blob(repository, manifest.config)
    config = manifests.config(text)
    if unlabelled:
        config = manifests.best_for_platform([(config.platform, config)], architecture)
    manifests.check_runnable(config, len(manifest.layers))
    return Resolved(digest, manifest, config, text)


async def current_digest(repository: Repository, target: str) -> str:
    """The digest of a manifest by a HEAD request, which Docker Hub does not count as a pull. Empty if not given."""
    try:
        answer = await repository.request('HEAD', f'manifests/{target}', {'Accept': manifests.ACCEPTED})
    except RegistryRefused as e:
        if e.status in BUSY:
            raise
        return ''  # only the response to a GET has the reason in its body
    answer.release()
    return answer.headers.get('Docker-Content-Digest', '')


async def _document(repository: Documents, target: str) -> tuple[Obj, str]:
    """A manifest or index, with its digest."""
    text = await repository.document(f'manifests/{target}')
    digest = manifests.digest_of(text)
    if ':' in target and target != digest:
        raise ImageError(f'the manifest is {digest} instead of {target}')
    return manifests.decode_document(text, 'manifest'), digest


async def _blob(repository: Documents, blob: Descriptor) -> bytes:
    """Read a small blob, and verify it."""
    text = await repository.document(f'blobs/{blob.digest}')
    if (len(text), manifests.digest_of(text)) != (blob.size, blob.digest):
        raise ImageError(f'the downloaded blob is {manifests.digest_of(text)} instead of {blob.digest}')
    return text
