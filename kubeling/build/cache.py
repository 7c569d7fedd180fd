"""The builder's cache, which all builds of a user share.

    v1/lock                          shared by the builds that run; trimming needs it alone
    v1/blobs/<digest>                a packed layer or a download
    v1/records/<key>                 a small fact: the result of a step, an image, the digests of a context's files
    v1/names/<key>                   the name of the image in that record, so that images can be listed
    v1/trees-<ids>/<chain>/fs        an unpacked layer
    v1/mounts-<ids>/<key>/fs         the content of a cache mount
    v1/drafts/<build>/               work in progress

An entry appears by a rename after it is synced, so a kill or a power cut leaves it whole or absent. Any entry may be
missing: a record counts only with its blobs, and a tree is unpacked again. Its modification time is its last use.
Records have checksums, a blob is compared with its digest before it is read, and a tree with its fingerprint.

Irreversible: trimming holds the exclusive lock, and removes the least recently used entries.
"""

import hashlib
import json
import os
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from kcore import filelocks
from kcore.env import Env
from kcore.statefile import Damaged, add_checksum, read_state
from knode.node.linux import host, inheritance
from kubeling.build.errors import BuildError, DamagedCache

DIRECTORY_VARIABLE = 'KUBELING_BUILD_CACHE'
SIZE_VARIABLE = 'KUBELING_BUILD_CACHE_MB'
SIZE_MB = 10_000
ENTRIES_MAX = 5_000
"""The most entries that the cache keeps. It bounds the time that each build spends on trimming."""
MB = 1_000_000
BLOCK_BYTES = 4096
FACTS = 'entry.json'
"""The file in which a directory of the cache records its size and its fingerprint."""


def key_of(*parts: object) -> str:
    return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()


def location() -> Path:
    usual = Path(os.environ.get('XDG_CACHE_HOME') or Path.home() / '.cache', 'kubeling', 'build')
    return Path(os.environ.get(DIRECTORY_VARIABLE) or usual).absolute()


def size_bytes() -> int:
    """The size to which the cache is trimmed. Raises BuildError."""
    text = os.environ.get(SIZE_VARIABLE) or str(SIZE_MB)
    if not text.isdecimal() or len(text) > 15:
        raise BuildError(f'{SIZE_VARIABLE} must be a number of megabytes, not {text!r}')
    return int(text) * MB


@contextmanager
def opened(env: Env) -> Iterator[BuildCache]:
    """The cache, from which no other process removes anything until the block ends. Raises BuildError, OSError."""
    root = location() / 'v1'
    env.disk.mkdir(root)
    if root.stat().st_uid != os.geteuid():
        raise BuildError(f'the cache {root.parent} belongs to another user; name your own in {DIRECTORY_VARIABLE}')
    inheritance.pass_nothing_on(root)
    root.chmod(0o700)  # layers have set-uid programs
    with filelocks.locked(root / 'lock', shared=True) as lock:
        for name in ('blobs', 'records', 'names', 'drafts'):
            env.disk.mkdir(root / name)
        yield BuildCache(env, root, lock)


class BuildCache:
    """The builder's cache as one build sees it: blobs, records and drafts. Methods raise OSError."""

    def __init__(self, env: Env, root: Path, lock: int) -> None:
        self.env = env
        self.root = root
        self.names = root / 'names'
        self._lock = lock
        self.drafts = root / 'drafts' / env.new_uid()[:8]
        """This build's own directory. It is made by the first `draft`."""
        self._verified: set[str] = set()

    def draft(self) -> Path:
        """A new directory on the cache's file system."""
        self.drafts.mkdir(0o700, exist_ok=True)
        return Path(tempfile.mkdtemp(dir=self.drafts))

    def use(self, entry: Path) -> bool:
        """Whether an entry exists. If it does, it counts as used now."""
        try:
            os.utime(entry)
        except FileNotFoundError:
            return False
        return True

    def blob(self, digest: str) -> Path:
        return self.root / 'blobs' / digest.removeprefix('sha256:')

    def has_blob(self, digest: str, size: int) -> bool:
        path = self.blob(digest)
        return self.use(path) and path.stat().st_size == size

    def add_blob(self, file: Path, digest: str) -> None:
        """Move a file of a draft into the cache."""
        with file.open('rb') as written:
            os.fsync(written.fileno())
        file.rename(self.blob(digest))
        self._verified.add(digest)

    def verify(self, digests: Iterable[str]) -> None:
        """Compare blobs with their digests, and remove those that differ. Raises DamagedCache if any did."""
        damaged = []
        for digest in sorted(set(digests) - self._verified):
            with self.blob(digest).open('rb') as file:
                found = hashlib.file_digest(file, 'sha256').hexdigest()
            if digest == f'sha256:{found}':
                self._verified.add(digest)
            else:
                self.blob(digest).unlink(missing_ok=True)
                damaged.append(digest)
        if damaged:
            raise DamagedCache(f'the cache had a damaged copy of {", ".join(damaged)}')

    def recall(self, key: str) -> dict[str, Any]:
        """Read the record with this key; empty if it is missing or damaged."""
        path = self.root / 'records' / key
        return self.read(path) if self.use(path) else {}

    def record(self, key: str, fact: dict[str, Any]) -> None:
        self.write(self.root / 'records' / key, fact)

    def forget(self, key: str) -> None:
        (self.root / 'records' / key).unlink(missing_ok=True)
        (self.names / key).unlink(missing_ok=True)

    def read(self, path: Path) -> dict[str, Any]:
        try:
            return read_state(self.env.disk, path)
        except FileNotFoundError, Damaged:
            return {}

    def write(self, path: Path, fact: dict[str, Any]) -> None:
        """Replace a file that other builds may write too. It is not synced, because its checksum shows damage."""
        self.drafts.mkdir(0o700, exist_ok=True)
        draft = str(self.drafts / 'record')
        host.replace_file(draft, add_checksum(json.dumps(fact).encode()), sync=False)
        os.rename(draft, path)

    def trim(self, most_bytes: int, *, kept_since_ns: int, waiting: Callable[[], None] | None = None) -> int:
        """Move the least recently used entries, and the drafts of builds that were killed, to this build's drafts.

        Returns the bytes that the entries had. While another build runs it does nothing, and leaves the work to the
        build that ends last; or it calls `waiting`, and waits.
        """
        try:
            filelocks.lock(self._lock, wait=waiting is not None, on_wait=waiting)
        except BlockingIOError:  # the attempt has released the shared lock
            filelocks.lock(self._lock, shared=True)
            return 0
        entries = sorted(self._entries())
        total = sum(size for _, size, _ in entries)
        count = len(entries)
        unwanted = [path for path in self.drafts.parent.iterdir() if path != self.drafts]
        freed = 0
        for used_ns, size, path in entries:
            if (total - freed <= most_bytes and count <= ENTRIES_MAX) or used_ns >= kept_since_ns:
                break
            freed += size
            count -= 1
            unwanted.append(Path(path))
        for number, entry in enumerate(sorted(unwanted, key=Path.is_dir)):  # files first, for a full disk
            if entry.is_dir():
                self.drafts.mkdir(0o700, exist_ok=True)
                entry.rename(self.drafts / f'old-{number}')
            else:
                entry.unlink()
        filelocks.lock(self._lock, shared=True)
        return freed

    def _entries(self) -> Iterator[tuple[int, int, str]]:
        """The last use, the size and the path of each entry."""
        for kind in self.root.iterdir():
            if kind.name not in {'lock', 'drafts'}:
                with suppress(NotADirectoryError), os.scandir(kind) as listed:
                    for entry in listed:
                        found = entry.stat()
                        inside = self.read(Path(entry.path, FACTS)).get('bytes', 0) if entry.is_dir() else 0
                        yield found.st_mtime_ns, max(found.st_size, BLOCK_BYTES) + inside, entry.path
