"""Downloads a blob into a file, resumes after interruptions, and verifies the digest."""

import hashlib
import os
import shutil
from collections.abc import Callable
from pathlib import Path

import aiohttp
import structlog

from kcore.env import Env
from knode.images.registry.client import BUSY, Repository
from knode.images.registry.manifests import Descriptor
from knode.node.errors import ImageError, RegistryRefused, RegistryUnreachable

log = structlog.get_logger('knode.images')

CHUNK_BYTES = 1 << 20
INTERRUPTIONS_MAX = 5
"""Most consecutive interruptions of a download without progress."""


class PartialBlob:
    """The downloaded part of a blob. Opening it reads the whole file."""

    def __init__(self, path: Path) -> None:
        self._file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        self._hash = hashlib.sha256()
        self.size = 0
        while data := os.read(self._file, CHUNK_BYTES):
            self._hash.update(data)
            self.size += len(data)

    @property
    def digest(self) -> str:
        return f'sha256:{self._hash.hexdigest()}'

    def add(self, data: bytes) -> None:
        view = memoryview(data)
        while view:
            view = view[os.write(self._file, view) :]
        self._hash.update(data)
        self.size += len(data)

    def restart(self) -> None:
        os.ftruncate(self._file, 0)
        os.lseek(self._file, 0, os.SEEK_SET)
        self._hash = hashlib.sha256()
        self.size = 0

    def close(self) -> None:
        os.close(self._file)


async def download(
    env: Env, repository: Repository, blob: Descriptor, path: Path, report: Callable[[int], None]
) -> None:
    """Download a blob to `path`. report: called with the size of each chunk. Raises ImageError, OSError."""
    partial: PartialBlob = await env.disk.offload(PartialBlob, path)
    report(min(partial.size, blob.size))
    stalls = 0
    furthest = partial.size
    try:
        if partial.size > blob.size:
            partial.restart()
        check_free_space(path.parent, blob.size - partial.size)
        while partial.size < blob.size:
            try:
                await _continue(env, repository, blob, partial, report)
            except (aiohttp.ClientError, TimeoutError) as e:
                stalls = 0 if partial.size > furthest else stalls + 1
                furthest = max(furthest, partial.size)
                log.info('download interrupted', blob=blob.digest, at=partial.size, err=str(e) or type(e).__name__)
                if stalls == INTERRUPTIONS_MAX:
                    raise RegistryUnreachable(f'the download of {blob.digest} was interrupted: {e}') from e
        if partial.digest != blob.digest:
            raise ImageError(f'the downloaded blob is {partial.digest} instead of {blob.digest}')
    except ImageError as e:
        busy = isinstance(e, RegistryUnreachable) or (isinstance(e, RegistryRefused) and e.status in BUSY)
        if not busy:  # the next attempt must not resume bad data
            env.disk.remove(path)
        raise
    finally:
        partial.close()


def check_free_space(directory: Path, size: int) -> None:
    """Raise ImageError if a directory's disk has less free space than `size`. The cluster's store may share it."""
    free = shutil.disk_usage(directory).free
    if size > free:
        raise ImageError(f'no space left on device: {size} bytes are needed and {free} are free')


async def _continue(
    env: Env, repository: Repository, blob: Descriptor, partial: PartialBlob, report: Callable[[int], None]
) -> None:
    """Request the rest of the blob."""
    headers = {'Range': f'bytes={partial.size}-'} if partial.size else {}
    answer = await repository.request('GET', f'blobs/{blob.digest}', headers)
    try:
        if partial.size and answer.status != 206:  # the server ignores Range
            report(-partial.size)
            partial.restart()
        async for data in answer.content.iter_chunked(CHUNK_BYTES):
            partial.add(data)  # in a thread, the write could outlast a cancellation and hit a closed descriptor
            report(len(data))
            if partial.size > blob.size:
                raise ImageError(f'the blob {blob.digest} is larger than the {blob.size} bytes that the manifest names')
        if partial.size < blob.size:
            raise ImageError(f'the blob {blob.digest} ends after {partial.size} of {blob.size} bytes')
    finally:
        answer.close()
