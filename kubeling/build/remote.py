"""What a build fetches and sends: base images, the URLs of ADD, and pushes. It is imported only when needed.

Source: the OCI distribution specification.
"""

import asyncio
import hashlib
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from email.utils import parsedate_to_datetime
from functools import partial
from typing import Any

import structlog
from yarl import URL

from kcore.network.download import DownloadFailed, downloading
from kcore.network.http import session
from kcore.tasks import causes, start
from knode.images.door.registries import (
    CHUNK_BYTES,
    DOWNLOADS_MAX,
    PULL_DENIED,
    SILENCE_S,
    USER_AGENT,
    RegistrySession,
    Repository,
    Resolved,
    add_routes,
    current_digest,
    download,
    resolve,
)
from knode.images.door.registry_settings import Endpoint, Hosts, Keyring, Login, docker_logins, user_directory
from knode.images.reference import Reference
from knode.images.registry import manifests
from knode.images.registry.manifests import Descriptor
from knode.node.errors import ImageError, RegistryRefused, RegistryUnreachable
from kubeling.build import images
from kubeling.build.cache import MB, BuildCache, key_of
from kubeling.build.errors import BuildError
from kubeling.build.images import Image, Layer
from kubeling.build.platforms import Platform
from kubeling.build.progress import Progress

GZIP_LEVEL = 4
ASKING_S = 10.0
"""How long a build waits to learn whether a tag has moved, before it takes the image in its cache."""


@dataclass(frozen=True, slots=True)
class Remote:
    """A build's client for image registries and downloads. Methods raise BuildError, ImageError and OSError."""

    cache: BuildCache
    hosts: Hosts
    progress: Progress
    local_ports: Mapping[str, int] = field(default_factory=dict)

    def __post_init__(self) -> None:
        structlog.configure(processors=[self._log])

    def _log(self, _logger: object, _level: str, event: Any) -> str:
        """The registry client's log, such as a failed credential helper, goes to the progress."""
        self.progress.say(f'  {event.pop("event")}: {", ".join(map(str, event.values()))}')
        raise structlog.DropEvent

    @asynccontextmanager
    async def _web(self) -> AsyncIterator[RegistrySession]:
        async with session(self.cache.env, auto_decompress=False, read_bufsize=CHUNK_BYTES) as http:
            assert http.connector is not None
            add_routes(http.connector, None)
            yield RegistrySession(self.cache.env, self.hosts, http)

    async def _repositories(
        self, web: RegistrySession, endpoint: Endpoint, name: Reference, *, pushing: bool = False
    ) -> list[Repository]:
        """The repository at an endpoint, once for each login that may fit."""
        keyring = await docker_logins(web.env, user_directory(), [endpoint.host])
        logins = keyring.logins(f'{endpoint.host}/{name.repository}') or (None,)
        return [Repository(web, endpoint, name.repository, login, keyring, pushing=pushing) for login in logins]

    def _endpoints(self, name: Reference) -> tuple[Endpoint, ...]:
        if name.host in self.local_ports:
            return (Endpoint(URL(f'http://localhost:{self.local_ports[name.host]}'), name.host),)
        try:
            return self.hosts.endpoints(name.host)
        except ValueError as e:
            raise BuildError(f'{name.host} or its mirror is not a valid address: {e}') from e

    async def _from_first[T](self, name: Reference, ask: Callable[[Repository], Awaitable[T]], failure: str) -> T:
        """Ask the mirrors and then the registry, and return the first answer. failure: the prefix of an error."""
        refused = ''
        unreachable = ''
        async with self._web() as web:
            for endpoint in self._endpoints(name):
                for repository in await self._repositories(web, endpoint, name):
                    try:
                        return await ask(repository)
                    except RegistryRefused as e:
                        refused = str(e)
                    except RegistryUnreachable as e:
                        unreachable = str(e)
        raise BuildError(f'{failure}{refused or unreachable}')

    async def current_digest(self, name: Reference) -> str:
        """The digest that a tag names now."""

        async def ask(repository: Repository) -> str:
            told = await current_digest(repository, name.target)
            return told or manifests.digest_of(await repository.document(f'manifests/{name.target}'))

        try:
            async with asyncio.timeout(ASKING_S):
                return await self._from_first(name, ask, '')
        except TimeoutError:
            raise BuildError(f'{name.host} did not answer within {ASKING_S:g} s') from None

    async def pull(self, name: Reference, platform: Platform) -> Image:
        """Pull an image into the cache."""
        return await self._from_first(name, partial(self._pull, name, platform), f'{name} cannot be pulled: ')

    async def _pull(self, name: Reference, platform: Platform, repository: Repository) -> Image:
        resolved = await _resolve(repository, name, platform)
        slots = asyncio.Semaphore(DOWNLOADS_MAX)
        done = 0
        missing = {b.digest: b for b in resolved.manifest.layers if not self.cache.has_blob(b.digest, b.size)}

        def report(count: int) -> None:
            nonlocal done
            done += count
            self.progress.note(f'{done // MB} of {sum(blob.size for blob in missing.values()) // MB} MB')

        async def fetch(blob: Descriptor) -> None:
            async with slots:
                path = self.cache.draft() / 'blob'
                await download(self.cache.env, repository, blob, path, report)
            self.cache.add_blob(path, blob.digest)

        try:
            async with asyncio.TaskGroup() as group:
                for blob in missing.values():
                    start(group, blob.digest, fetch(blob))
        except ExceptionGroup as e:
            raise causes(e)[0] from e
        pairs = zip(resolved.manifest.layers, resolved.config.diff_ids, strict=True)
        layers = tuple(Layer(blob.digest, blob.size, diff_id) for blob, diff_id in pairs)
        return Image(resolved.config_text, layers, resolved.digest)

    async def manifest(self, name: Reference) -> bytes:
        """The manifest or the index that a name has at its registry."""
        path = f'manifests/{name.target}'
        return await self._from_first(name, lambda found: found.document(path), f'no such manifest: {name}: ')

    async def check_login(self, host: str, login: Login) -> None:
        """Raise BuildError unless a registry accepts the login."""
        async with self._web() as web:
            root = Repository(web, self._endpoints(Reference(host, ''))[-1], '', login, Keyring())
            try:
                (await root.request('GET', '', {})).release()
            except (RegistryRefused, RegistryUnreachable) as e:
                why = str(e).replace(PULL_DENIED, 'unauthorized')
                raise BuildError(f'the login to {host} failed: {why}') from e

    async def push(self, local: Image, name: Reference) -> bytes:
        """Push an image, record its digest with its name, and return its manifest."""
        image = replace(local, layers=tuple(map(self._compressed, local.layers)))
        self.cache.verify(layer.digest for layer in image.layers)
        blobs = [(layer.digest, layer.size) for layer in image.layers] + [images.store(self.cache, [image.config_text])]
        text = images.manifest(self.cache, image)
        async with self._web() as web:
            for repository in await self._repositories(web, self._endpoints(name)[-1], name, pushing=True):
                try:
                    await self._push(repository, blobs, name.tag, text)
                except RegistryRefused as e:
                    why = str(e)
                    if e.status == 401:
                        why = why.replace(PULL_DENIED, f'access denied; it needs valid credentials for {name.host}')
                    elif e.status != 403:
                        break
                except RegistryUnreachable as e:
                    why = str(e)
                    break
                else:
                    images.keep(self.cache, replace(local, pulled_as=manifests.digest_of(text)), name)
                    return text
        raise BuildError(f'{name} cannot be pushed: {why}')

    async def _push(self, repository: Repository, blobs: list[tuple[str, int]], tag: str, manifest: bytes) -> None:
        for count, (digest, size) in enumerate(blobs, 1):
            self.progress.note(f'blob {count} of {len(blobs)}')
            await self._upload(repository, digest, size)
        headers = {'Content-Type': manifests.MANIFESTS[0]}
        (await repository.request('PUT', f'manifests/{tag}', headers, lambda: manifest)).release()

    def _compressed(self, layer: Layer) -> Layer:
        if layer.digest != layer.diff_id:
            return layer

        def chunks() -> Iterator[bytes]:
            packer = zlib.compressobj(GZIP_LEVEL, wbits=31)
            with self.cache.blob(layer.digest).open('rb') as file:
                yield from map(packer.compress, iter(partial(file.read, CHUNK_BYTES), b''))
            yield packer.flush()

        key = key_of('gzip', layer.diff_id)
        known = self.cache.recall(key).get('blob')
        if not known or not self.cache.has_blob(*known):
            self.cache.verify([layer.digest])
            self.progress.note(f'compressing {layer.size // MB} MB')
            known = images.store(self.cache, chunks())
            self.cache.record(key, {'blob': known})
        return Layer(known[0], known[1], layer.diff_id)

    async def _upload(self, repository: Repository, digest: str, size: int) -> None:
        try:
            (await repository.request('HEAD', f'blobs/{digest}', {})).release()
            return
        except RegistryRefused as e:
            if e.status not in {401, 403, 404}:  # some registries deny a repository that the push will create
                raise

        async def content() -> AsyncIterator[bytes]:
            with self.cache.blob(digest).open('rb') as file:
                while chunk := file.read(CHUNK_BYTES):
                    yield chunk

        answer = await repository.request('POST', 'blobs/uploads/', {})
        answer.release()
        url = answer.url.join(URL(answer.headers.get('Location', ''), encoded=True)).extend_query(digest=digest)
        headers = {'Content-Type': 'application/octet-stream', 'Content-Length': str(size)}
        (await repository.request('PUT', url, headers, content)).release()

    async def download(self, url: str, known: dict[str, Any]) -> dict[str, Any]:
        """Download a file into the cache. Returns a record of it, which is `known` if that is still current."""
        headers = {'User-Agent': USER_AGENT, 'Accept-Encoding': 'identity'}
        if known.get('etag'):  # a time tells nothing: a roll-back puts an older file in the place of a newer one
            headers['If-None-Match'] = known['etag']
        path = self.cache.draft() / 'blob'
        summed = hashlib.sha256()
        size = 0
        try:
            async with downloading(self.cache.env, url, headers, silence_s=SILENCE_S, decompress=False) as answer:
                if answer.status == 304 and known.get('etag'):
                    return known
                if answer.status != 200:
                    raise BuildError(f'the server answered {answer.status} {answer.reason}')
                with path.open('wb') as file:
                    async for chunk in answer.content.iter_chunked(CHUNK_BYTES):
                        summed.update(chunk)
                        size += file.write(chunk)
                        self.progress.note(f'{size // MB} MB')
        except DownloadFailed as e:
            raise BuildError(f'the download failed: {e}') from e
        digest = f'sha256:{summed.hexdigest()}'
        self.cache.add_blob(path, digest)
        mtime = 0.0
        with suppress(ValueError, OverflowError):
            mtime = parsedate_to_datetime(answer.headers.get('Last-Modified', '')).timestamp()
        return {'digest': digest, 'size': size, 'etag': answer.headers.get('ETag'), 'mtime': mtime}


@dataclass(frozen=True, slots=True)
class _ReadAhead:
    """A repository of which one manifest has been read. Docker Hub counts each request for one as a pull."""

    repository: Repository
    text: bytes

    async def document(self, path: str) -> bytes:
        if path == f'manifests/{manifests.digest_of(self.text)}':
            return self.text
        return await self.repository.document(path)


async def _resolve(repository: Repository, name: Reference, platform: Platform) -> Resolved:
    """Read an image's manifest and configuration for the build's processor variant, where a node takes the oldest."""
    text = await repository.document(f'manifests/{name.target}')
    digest = manifests.digest_of(text)
    if name.digest not in {'', digest}:
        raise ImageError(f'the manifest is {digest} instead of {name.digest}')
    entries = manifests.entries(manifests.decode_document(text, 'manifest'))
    chosen = platform.best((Platform.from_document(manifests.object_at(entry, 'platform')), entry) for entry in entries)
    pinned = replace(name, digest=Descriptor.of(chosen).digest if chosen else digest)
    return replace(await resolve(_ReadAhead(repository, text), pinned, platform.architecture), digest=digest)
