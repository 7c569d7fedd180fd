"""From an image's name to its manifest and configuration for this platform: which endpoint has it, for which login."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import aiohttp

from kcore.http import TooLarge, read_all
from knode.errors import ImageError, RegistryRefused, RegistryUnreachable
from knode.images.registry import manifests
from knode.images.registry.client import Repository, Web
from knode.images.registry.keyring import Keyring, Login
from knode.images.registry.manifests import Descriptor, ImageConfig, Manifest
from knode.images.registry.reference import Reference


@dataclass(frozen=True, slots=True)
class Found:
    """What a registry has under a name."""

    repository: Repository
    digest: str
    """Of the index, where there is one."""
    manifest: Manifest
    config: ImageConfig


async def resolve(web: Web, reference: Reference, keyring: Keyring, architecture: str) -> Found:
    """What the first endpoint has that gives it to one of the logins. Raises the last endpoint's ImageError, which is
    the registry's own: mirrors come before it."""
    error = ImageError(f'no endpoint for {reference.host}')
    for repository in _repositories(web, reference, keyring):
        try:
            return await _look(repository, reference, architecture)
        except RegistryUnreachable as e:
            error = RegistryUnreachable(f'failed to resolve reference "{reference}": {e}')
        except RegistryRefused as e:
            error = e.within(f'failed to resolve reference "{reference}": {reference}: ')
    raise error


def _repositories(web: Web, reference: Reference, keyring: Keyring) -> list[Repository]:
    found = []
    for endpoint in web.hosts.endpoints(reference.host):
        logins: Sequence[Login | None] = keyring.logins(f'{endpoint.host}/{reference.repository}') or (None,)
        found += [Repository(web, endpoint, reference.repository, login) for login in logins]
    return found


async def _look(repository: Repository, reference: Reference, architecture: str) -> Found:
    document, digest = await _document(repository, reference.target)
    chosen, own = document, digest
    if manifests.is_index(document):
        chosen, own = await _document(repository, manifests.choose(document, architecture).digest)
    manifest = manifests.manifest(chosen, own)
    text = await _read(repository, f'blobs/{manifest.config.digest}', manifest.config)
    config = manifests.config(manifests.decode(text, 'configuration'))
    if config.platform != f'linux/{architecture}':
        raise manifests.wrong_platform([config.platform], architecture)
    if len(config.diff_ids) != len(manifest.layers):
        raise ImageError('the manifest and the configuration of the image name different numbers of layers')
    return Found(repository, digest, manifest, config)


async def _document(repository: Repository, target: str) -> tuple[manifests.Obj, str]:
    """A manifest or index, with its digest."""
    text = await _read(repository, f'manifests/{target}')
    digest = manifests.digest_of(text)
    if ':' in target and target != digest:
        raise ImageError(f'the manifest is {digest} instead of {target}')
    return manifests.decode(text, 'manifest'), digest


async def _read(repository: Repository, path: str, blob: Descriptor | None = None) -> bytes:
    """A small document. blob: what it must be. Raises ImageError."""
    answer = await repository.get(path, {'Accept': manifests.ACCEPTED})
    try:
        text = await read_all(answer, manifests.MANIFEST_BYTES_MAX)
    except TooLarge:
        raise ImageError(f'{path} is larger than {manifests.MANIFEST_BYTES_MAX} bytes') from None
    except (aiohttp.ClientError, TimeoutError) as e:
        raise RegistryUnreachable(f'{path}: {e or type(e).__name__}') from e
    finally:
        answer.close()
    if blob is not None and (len(text), manifests.digest_of(text)) != (blob.size, blob.digest):
        raise ImageError(f'the downloaded blob is {manifests.digest_of(text)} instead of {blob.digest}')
    return text
