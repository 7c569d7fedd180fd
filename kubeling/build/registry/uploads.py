"""Blobs that are being pushed. Their state is in memory, so a restart of the registry ends them."""

import errno
import hashlib
import os
import shutil
from collections.abc import AsyncIterator, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from kcore.env import Env
from kubeling.build.registry.errors import Refusal

UPLOADS_MAX = 256
"""The most unfinished uploads. A further one ends the one that has waited longest, or gets 429 if none waits."""
IDLE_S = 900.0
FREE_BYTES_MIN = 256 << 20
"""The free space that a push must leave on the disk, which the cluster's store shares. Nodes evict at half of it."""


def require_free_space(directory: Path, size: int) -> None:
    """Raise the OSError of a full disk if writing `size` bytes would leave less than FREE_BYTES_MIN."""
    if shutil.disk_usage(directory).free - size < FREE_BYTES_MIN:
        raise OSError(errno.ENOSPC, f'{os.strerror(errno.ENOSPC)}: a push must leave {FREE_BYTES_MIN >> 20} MiB free')


class Upload:
    """A blob that is being pushed."""

    def __init__(self, env: Env, name: str, path: Path) -> None:
        """Begin an empty upload in the file `path`.

        name: the repository.
        """
        self._env = env
        self.name = name
        self.path = path
        self._hash = hashlib.sha256()
        self.size = 0
        self.is_busy = False
        self.used_s = env.clock.monotonic()

    @property
    def digest(self) -> str:
        return f'sha256:{self._hash.hexdigest()}'

    async def add(self, chunks: AsyncIterator[bytes]) -> None:
        """Append bytes. Those that arrive before an interruption stay, and the client can go on after them."""
        with closing(self._env.disk.open_append(self.path)) as file:
            async for chunk in chunks:
                require_free_space(self.path.parent, len(chunk))
                file.append(chunk)
                self._hash.update(chunk)
                self.size += len(chunk)

    def sync(self) -> None:
        with closing(self._env.disk.open_append(self.path)) as file:
            file.sync()


class Uploads:
    """The unfinished uploads of the image registry."""

    def __init__(self, env: Env, directory: Path) -> None:
        self._env = env
        self.directory = directory
        self._open: dict[str, Upload] = {}
        env.disk.mkdir(directory)
        for name in env.disk.listdir(directory):
            env.disk.remove(directory / name)

    def begin(self, name: str) -> Upload:
        """A new upload. At the limit it replaces the one that has waited longest. Raises Refusal."""
        if len(self._open) >= UPLOADS_MAX:
            waiting = self._waiting()
            if not waiting:
                raise Refusal(429, 'TOOMANYREQUESTS', f'{UPLOADS_MAX} uploads are under way, which is the limit')
            self.end(min(waiting, key=lambda upload: upload.used_s))
        upload = Upload(self._env, name, self.directory / self._env.new_uid())
        self._open[upload.path.name] = upload
        return upload

    def find(self, name: str, session: str) -> Upload:
        """The unfinished upload with this id in a repository. Raises Refusal."""
        upload = self._open.get(session)
        if upload is None or upload.name != name:
            raise Refusal(404, 'BLOB_UPLOAD_UNKNOWN', 'this upload has ended or expired; start the push again')
        return upload

    @contextmanager
    def using(self, upload: Upload) -> Iterator[None]:
        """Reserve an upload for one request. An error of the disk ends it. Raises Refusal."""
        if upload.is_busy:
            raise Refusal(409, 'BLOB_UPLOAD_INVALID', 'another request is writing to this upload')
        upload.is_busy = True
        try:
            yield
        except OSError:
            self.end(upload)
            raise
        finally:
            upload.is_busy = False
            upload.used_s = self._env.clock.monotonic()

    def end(self, upload: Upload) -> None:
        self._open.pop(upload.path.name, None)
        self._env.disk.remove(upload.path)

    def expire(self) -> None:
        for upload in self._waiting():
            if self._env.clock.monotonic() - upload.used_s >= IDLE_S:
                self.end(upload)

    def _waiting(self) -> list[Upload]:
        return [upload for upload in self._open.values() if not upload.is_busy]
