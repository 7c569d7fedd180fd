"""The pull cache: manifests and blobs by digest, which the test clusters of one user share.

Invariant: the cache changes the cost of a pull, and never its result. It holds no names. A file is used only after the
registry has confirmed by a HEAD, with this pull's own credentials, that it serves that digest, and only if the content
still has it. So a moved tag, a missing login and another registry at the same address act as they do without a cache.
A cache that is damaged, full, deleted or not writable costs a download.

Irreversible: only files with the cache's own form of name are removed, and each of them can be downloaded again.
"""

import asyncio
import contextlib
import io
import os
import re
import shutil
import tempfile
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

import structlog

from kcore import presence
from kcore.env import Env
from knode.images.layers.lock import held
from knode.images.registry import manifests
from knode.images.registry.client import Repository
from knode.images.registry.download import CHUNK_BYTES, PartialBlob, check_free_space, download
from knode.images.registry.manifests import Descriptor
from knode.images.registry.resolver import current_digest

log = structlog.get_logger('knode.images')

LAYERS_BYTES_MAX = 5 << 30
"""The limit of all cached layers. Those that were unused for longest go first."""
DOCUMENTS_BYTES_MAX = 32 << 20
"""The limit of all manifests and configurations. It is separate, so that no large layer costs a counted request."""
FREE_SPACE_PARTS = 4
"""The layers take at most one of this many parts of the space that the disk would have without them."""
BLOCK_BYTES = 4096
"""The least that a file counts for, which also bounds the number of files."""
TURN_S = 15.0
"""How long a pull waits for another one that is reading the same manifest. That one's cluster may be frozen."""
_NAME = re.compile(r'[0-9a-f]{64}(\.\w+\.draft)?')


@dataclass(frozen=True, slots=True)
class _Folder:
    """Files that are named after their digests. The methods block, and raise OSError."""

    path: Path
    bytes_max: int

    def open(self, digest: str) -> BinaryIO:
        file = self.path / digest.partition(':')[2]
        os.utime(file)
        return file.open('rb')

    def add(self, digest: str, size: int, source: Callable[[], BinaryIO]) -> None:
        """Add a file if it fits. Nothing is synced, because each reader verifies the digest."""
        self.path.mkdir(0o700, exist_ok=True)
        held_bytes = sum(size for _, size, _ in self._files())
        limit = min(self.bytes_max, (shutil.disk_usage(self.path).free + held_bytes) // FREE_SPACE_PARTS)
        if size > limit:
            return
        name = digest.partition(':')[2]
        fd, draft = tempfile.mkstemp('.draft', f'{name}.', self.path)
        try:
            with open(fd, 'wb') as target, source() as content:
                target.truncate(size)  # so that other writers count all of it
                self._shrink(limit)
                shutil.copyfileobj(content, target, CHUNK_BYTES)
            os.replace(draft, self.path / name)
        finally:
            Path(draft).unlink(missing_ok=True)

    def _shrink(self, limit: int) -> None:
        """Remove the files that were unused for longest. The draft of a killed writer is one of them."""
        total = 0
        for _, size, file in sorted(self._files(), reverse=True):
            total += size
            if total > limit:
                file.unlink(missing_ok=True)

    def _files(self) -> list[tuple[int, int, Path]]:
        """The time of the last use, the size and the path of each file."""
        found = []
        for name in filter(_NAME.fullmatch, os.listdir(self.path)):
            with contextlib.suppress(FileNotFoundError):  # another process has removed it
                status = os.lstat(self.path / name)
                found.append((status.st_mtime_ns, max(status.st_size, BLOCK_BYTES), self.path / name))
        return found


class PullCache:
    """A cache in a directory that only this user can read. Any number of processes may use it at once."""

    def __init__(self, env: Env, root: Path) -> None:
        self._env = env
        self._root = root
        self._documents = _Folder(root / 'documents', DOCUMENTS_BYTES_MAX)
        self._layers = _Folder(root / 'layers', LAYERS_BYTES_MAX)

    @classmethod
    def open(cls, env: Env, directory: Path) -> PullCache | None:
        """The cache in a directory, which is created if it is missing; None if this user cannot have it there."""
        root = directory.absolute() / 'v1'
        try:
            nearest = next(folder for folder in (root, *root.parents) if presence.exists(folder))
            # With sudo, the home folder may be another user's, who could not remove root's files.
            if nearest.stat().st_uid not in {os.geteuid(), 0}:
                raise PermissionError(f'{nearest} belongs to another user')
            env.disk.mkdir(root)
            root.chmod(0o700)
        except OSError as e:
            log.warning('pull cache not used', err=str(e))
            return None
        return cls(env, root)

    async def document(self, repository: Repository, path: str) -> bytes:
        """Like `Repository.document`. Of several pulls at once, only one asks for the content."""
        kind, _, target = path.partition('/')
        digest = await current_digest(repository, target) if kind == 'manifests' else target
        if not manifests.DIGEST.fullmatch(digest):
            return await repository.document(path)
        async with self._turn(f'{repository.endpoint.url} {digest}'):
            text = await self._env.disk.offload(self._read, digest)
            if text is None or (kind == 'blobs' and not await repository.has_blob(digest)):
                text = await repository.document(path)
                await self._add(self._documents, manifests.digest_of(text), len(text), lambda: io.BytesIO(text))
            return text

    async def download(
        self, repository: Repository, blob: Descriptor, path: Path, report: Callable[[int], None]
    ) -> None:
        """Like `download`. Raises ImageError, and OSError for `path`."""
        if await self._copy_layer(repository, blob, path):
            report(blob.size)
        else:
            await download(self._env, repository, blob, path, report)
            await self._add(self._layers, blob.digest, blob.size, lambda: path.open('rb'))

    @contextlib.asynccontextmanager
    async def _turn(self, name: str) -> AsyncIterator[None]:
        async with contextlib.AsyncExitStack() as stack:
            try:
                async with asyncio.timeout(TURN_S):
                    await stack.enter_async_context(held(self._root / 'lock', name))
            except OSError as e:
                log.warning('pull cache not locked', err=str(e) or 'another pull has the lock')
            yield

    def _read(self, digest: str) -> bytes | None:
        try:
            with self._documents.open(digest) as file:
                text = file.read(manifests.MANIFEST_BYTES_MAX)
        except OSError:  # the download replaces it
            return None
        return text if manifests.digest_of(text) == digest else None

    async def _copy_layer(self, repository: Repository, blob: Descriptor, path: Path) -> bool:
        """Copy a layer to `path`, if the cache has it intact and the repository serves it."""
        disk = self._env.disk
        try:
            cached = self._layers.open(blob.digest)
        except OSError:  # the download replaces it
            return False
        with cached:
            if os.fstat(cached.fileno()).st_size != blob.size or not await repository.has_blob(blob.digest):
                return False
            disk.remove(path)
            check_free_space(path.parent, blob.size)
            is_intact = False
            try:
                with contextlib.closing(PartialBlob(path)) as copy:
                    while data := await disk.offload(_next_chunk, cached):
                        copy.add(data)
                    is_intact = copy.digest == blob.digest
            finally:
                if not is_intact:  # a download would resume it
                    disk.remove(path)
            return is_intact

    async def _add(self, folder: _Folder, digest: str, size: int, source: Callable[[], BinaryIO]) -> None:
        try:
            await self._env.disk.offload(folder.add, digest, size, source)
        except OSError as e:
            log.warning('pull cache not written', err=str(e))


@dataclass(frozen=True, slots=True)
class CachedDocuments:
    """The manifests and configurations of a repository, read through the cache."""

    cache: PullCache
    repository: Repository

    async def document(self, path: str) -> bytes:
        return await self.cache.document(self.repository, path)


def _next_chunk(file: BinaryIO) -> bytes:
    """The next part of a cached file. An unreadable file ends early, and so fails the check of its digest."""
    try:
        return file.read(CHUNK_BYTES)
    except OSError:
        return b''
