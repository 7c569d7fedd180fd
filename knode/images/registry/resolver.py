"""Reads the manifest and the configuration of an image for this platform from a repository."""

from __future__ import annotations

from dataclasses import dataclass

import aiohttp

from kcore.meta.objects import Obj
from kcore.network.http import TooLarge, read_all
from knode.images.reference import Reference
from knode.images.registry import manifests
from knode.images.registry.client import BUSY, Repository
from knode.images.registry.manifests import Descriptor, ImageConfig, Manifest
from knode.node.errors import ImageError, RegistryRefused, RegistryUnreachable


@dataclass(frozen=True, slots=True)
class Resolved:
    digest: str
    """Digest of the index if there is one, else of the manifest."""
    manifest: Manifest
    config: ImageConfig


async def resolve(repository: Repository, reference: Reference, architecture: str) -> Resolved:
    """Read an image's manifest and configuration for this architecture. Raises ImageError."""
    document, digest = await _document(repository, reference.target)
    unlabelled = False
    for _ in range(manifests.INDEX_DEPTH_MAX):
        if manifests.is_index(document):
            listed = ((manifests.platform_of_entry(entry), entry) for entry in manifests.entries(document))
            entry = manifests.best(listed, architecture)
            unlabelled = not manifests.platform_of_entry(entry)
            document, _digest = await _document(repository, Descriptor.of(entry).digest)
    manifest = manifests.manifest(document)
    config = manifests.config(await _read(repository, f'blobs/{manifest.config.digest}', manifest.config))
    if unlabelled:
        config = manifests.best([(config.platform, config)], architecture)
    manifests.check_runnable(config, len(manifest.layers))
    return Resolved(digest, manifest, config)


async def current_digest(repository: Repository, reference: Reference) -> str:
    """The digest of a name by a HEAD request, which Docker Hub does not count as a pull. Empty if it is not given."""
    try:
        answer = await repository.request('HEAD', f'manifests/{reference.target}', {'Accept': manifests.ACCEPTED})
    except RegistryRefused as e:
        if e.status in BUSY:
            raise
        return ''  # only the response to a GET has the reason in its body
    answer.release()
    return answer.headers.get('Docker-Content-Digest', '')


async def _document(repository: Repository, target: str) -> tuple[Obj, str]:
    """A manifest or index, with its digest."""
    text = await _read(repository, f'manifests/{target}')
    digest = manifests.digest_of(text)
    if ':' in target and target != digest:
        raise ImageError(f'the manifest is {digest} instead of {target}')
    return manifests.decode(text, 'manifest'), digest


async def _read(repository: Repository, path: str, blob: Descriptor | None = None) -> bytes:
    """Read a small document, and verify it against `blob`. Raises ImageError."""
    answer = await repository.request('GET', path, {'Accept': manifests.ACCEPTED})
    try:
        text = await read_all(answer, manifests.MANIFEST_BYTES_MAX)
    except TooLarge:
        raise ImageError(f'{path} is larger than {manifests.MANIFEST_BYTES_MAX} bytes') from None
    except (aiohttp.ClientError, TimeoutError) as e:
        raise RegistryUnreachable(f'{path}: {str(e) or type(e).__name__}') from e
    finally:
        answer.close()
    if blob is not None and (len(text), manifests.digest_of(text)) != (blob.size, blob.digest):
        raise ImageError(f'the downloaded blob is {manifests.digest_of(text)} instead of {blob.digest}')
    return text
