"""Pulls an image: tries each mirror and login until one has given the manifest and all layers.

An image without an index is pulled whatever processor it names, as in containerd. If its programs do not fit, they fail
with `exec format error`. Nothing is downloaded for a tag that has not moved.
"""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from knode.images.reference import Reference
from knode.images.registry import manifests
from knode.images.registry.cache import CachedDocuments, PullCache
from knode.images.registry.client import RegistrySession, Repository
from knode.images.registry.download import download
from knode.images.registry.installer import Incoming, Installer
from knode.images.registry.keyring import Keyring, Login
from knode.images.registry.progress import Progress
from knode.images.registry.records import StoredImage
from knode.images.registry.resolver import Resolved, current_digest, resolve
from knode.node.errors import ImageError, RegistryRefused, RegistryUnreachable

DOWNLOADS_MAX = 3
"""Concurrent layer downloads per image, as in Docker."""


@dataclass(frozen=True, slots=True)
class Puller:
    """Pulls images from registries into the store of one node."""

    web: RegistrySession
    installer: Installer
    architecture: str
    """The processor architecture by Go's name: amd64, arm64."""
    cache: PullCache | None = None

    async def pull(self, reference: Reference, keyring: Keyring, progress: Progress) -> StoredImage:
        """Pull an image. Raises ImageError with containerd's wording."""
        prefix = f'failed to pull and unpack image "{reference}": '
        try:
            return await self._pull(reference, keyring, progress)
        except RegistryRefused as e:
            raise e.within(prefix) from e
        except ImageError as e:
            raise type(e)(f'{prefix}{e}') from e
        except OSError as e:
            raise ImageError(f'{prefix}{e.strerror}') from e

    async def _pull(self, reference: Reference, keyring: Keyring, progress: Progress) -> StoredImage:
        """Try each endpoint. If all fail, report the one that got furthest: a download, a refusal, a connection."""
        prefix = f'failed to resolve reference "{reference}": '
        broken: ImageError | None = None
        refused = None
        unreachable = ''
        progress.unused_logins += keyring.skipped
        for repository in self._repositories(reference, keyring):
            try:
                unchanged = await self._unchanged(repository, reference)
                if unchanged:
                    return unchanged
                documents = CachedDocuments(self.cache, repository) if self.cache else repository
                resolved = await resolve(documents, reference, self.architecture)
            except RegistryUnreachable as e:
                unreachable = str(e)
            except RegistryRefused as e:
                self.installer.records.remember(reference)
                refused = e.within(f'{prefix}{reference}: ')
            else:
                try:
                    return await self._download(repository, reference, resolved, progress)
                except (RegistryRefused, RegistryUnreachable) as e:
                    broken = e
            finally:
                if repository.refused_login:
                    progress.unused_logins.append(repository.refused_login)
        raise broken or refused or RegistryUnreachable(f'{prefix}{unreachable}')

    def _repositories(self, reference: Reference, keyring: Keyring) -> Iterator[Repository]:
        for endpoint in self.web.hosts.endpoints(reference.host):
            logins: Sequence[Login | None] = keyring.logins(f'{endpoint.host}/{reference.repository}') or (None,)
            yield from (Repository(self.web, endpoint, reference.repository, login, keyring) for login in logins)

    async def _unchanged(self, repository: Repository, reference: Reference) -> StoredImage | None:
        """The node's image, if the name still refers to it."""
        records = self.installer.records
        stored = records.find(reference)
        if stored is None or self.installer.missing(stored.chain):
            return None
        current = f'{reference.name}@{await current_digest(repository, reference.target)}'
        if current not in stored.digests or stored not in records.all():
            return None
        return records.allow(stored, reference.name, repository.marks)

    async def _download(
        self, repository: Repository, reference: Reference, resolved: Resolved, progress: Progress
    ) -> StoredImage:
        manifest = resolved.manifest
        chain = manifests.chain_ids(resolved.config.diff_ids)
        slots = asyncio.Semaphore(DOWNLOADS_MAX)
        get = self.cache.download if self.cache else partial(download, self.web.env)

        async def fetch(index: int) -> Path:
            path = self.installer.store.blob(chain[index], manifest.layers[index].digest)
            async with slots:
                await get(repository, manifest.layers[index], path, progress.add)
            return path

        image = StoredImage(manifest.config.digest, resolved.config, chain, manifest.size)
        sizes = [layer.size for layer in manifest.layers]
        incoming = Incoming(image, [reference], resolved.digest, sizes, fetch, lambda: repository.marks)
        return await self.installer.install(incoming, progress)
