"""The disk of an `Env`. `kcore.env.simulated.disk` is the simulated one.

Blocking calls are plain methods of `Disk`; a caller on the event loop that must not wait for the device writes
`await env.disk.offload(file.sync)`. Under simulation `offload` runs inline after a virtual delay.
"""

import contextlib
import errno
import fcntl
import io
import mmap
import os
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, cast

from kcore import presence
from kcore.env.processes import run_queue_s

if TYPE_CHECKING:
    from concurrent.futures import ThreadPoolExecutor

SECTOR_BYTES = 512
"""A disk writes an aligned piece of this size completely or not at all."""
FILE_BYTES_MAX = 64 << 20
"""The size limit of a file that is read whole, unless its reader has another. A path can be a dump, or a pipe."""
ANY_SIZE = sys.maxsize
"""The limit for a file that a component has written itself, and that grows with its data."""
_PIECE_BYTES = 64 * 1024


class FileTooLarge(OSError):
    """A file or stream goes on beyond the limit of its reader."""

    def __init__(self, name: object, bytes_max: int) -> None:
        size = f'{bytes_max} bytes' if bytes_max % (1 << 20) else f'{bytes_max >> 20} MiB'
        super().__init__(errno.EOVERFLOW, f'is larger than {size}', str(name))

    def __str__(self) -> str:
        return f'{self.filename} {self.strerror}'


class AppendFile(Protocol):
    """A file that grows at its end. Not safe for concurrent calls."""

    @property
    def size(self) -> int: ...

    def append(self, data: bytes) -> None:
        """Write all of `data` at the end; durable only after `sync`. Raises OSError (ENOSPC, EIO)."""

    def sync(self) -> None:
        """Call fdatasync(2). An OSError is fatal for the writer: the kernel may have dropped the dirty pages."""

    def truncate(self, size: int) -> None: ...

    def close(self) -> None: ...


class Disk(Protocol):
    """Blocking file operations; every one is durable on return except `AppendFile.append`."""

    def read(self, path: Path, bytes_max: int = FILE_BYTES_MAX) -> bytes:
        """Whole content. Raises OSError, such as FileNotFoundError and FileTooLarge."""

    def exists(self, path: Path) -> bool: ...

    def listdir(self, path: Path) -> list[str]:
        """Sorted names; empty when `path` does not exist."""

    def mkdir(self, path: Path, mode: int = 0o700) -> None:
        """Create a directory with its parents. It may exist already."""

    def replace(self, path: Path, data: bytes, mode: int = 0o600, *, sync: bool = True) -> None:
        """Replace a file atomically: after a crash it holds the old or the new content, never a mixture.

        sync:  False for what need not outlive a power cut, which then may leave anything.
        """

    def overwrite(self, path: Path, data: bytes) -> None:
        """Like `replace`, for a tiny file that changes often.

        If it keeps a length within SECTOR_BYTES, it is written in place. That costs the disk one page, whereas a new
        file costs two commits of the file system's journal.
        """

    def rename(self, old: Path, new: Path) -> None: ...

    def remove(self, path: Path) -> None:
        """Delete a file; a missing one is fine."""

    def open_append(self, path: Path, *, preallocate: int = 0, mode: int = 0o600) -> AppendFile:
        """Open or create. `preallocate` bytes are reserved without changing the file's size.

        A file with a reservation is quick to sync: zeros are written ahead of the data, so that most syncs change only
        content, which needs no entry in the file system's journal. After a crash such a file may end in zeros, which
        `size` then counts; `truncate` and `close` cut them off.
        """

    async def offload[T](self, call: Callable[..., T], *args: Any) -> T:
        """Run a blocking call off the event loop."""

    async def sync_soon[T](self, call: Callable[..., T], *args: Any) -> T:
        """Like `offload`, for a short write with its sync. If the disk has lately been quick, the call runs at once.

        Handing a call of 0.2 ms to a thread and back costs as much again, and far more on a busy machine.
        """

    @property
    def quick(self) -> bool:
        """Whether the disk is quick enough for `sync_soon` to run its call at once. Then `sync_now` may be used."""

    def sync_now[T](self, call: Callable[..., T], *args: Any) -> T:
        """Run a short write with its sync at once, without a thread. Use it only while the disk is `quick`."""

    @property
    def last_sync_s(self) -> float:
        """How long the last `sync_soon` or `sync_now` took in its thread, less that thread's waits for a processor."""


DISK_FULL = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


def read_whole(stream: io.BufferedIOBase, name: object, bytes_max: int) -> bytes:
    """The rest of a file or pipe, of which at most one byte beyond the limit is read. Raises OSError, FileTooLarge."""
    content = io.BytesIO()
    while piece := stream.read1(min(_PIECE_BYTES, bytes_max + 1 - content.tell())):
        if content.tell() + len(piece) > bytes_max:
            raise FileTooLarge(name, bytes_max)
        content.write(piece)
    return content.getvalue()


def read_standard_input(bytes_max: int = FILE_BYTES_MAX) -> bytes:
    """Raises OSError, FileTooLarge."""
    return read_whole(cast(io.BufferedIOBase, sys.stdin.buffer), 'standard input', bytes_max)


def read_text(disk: Disk, path: Path) -> str:
    """The content of a UTF-8 file. Raises OSError, which names the file also when it holds other bytes."""
    try:
        return disk.read(path).decode()
    except UnicodeDecodeError as error:
        raise OSError(errno.EILSEQ, f'byte {error.start} is not UTF-8, so the file is damaged', str(path)) from None


def is_full(error: OSError) -> bool:
    """Whether the error means that the disk is full, as opposed to failing."""
    return error.errno in DISK_FULL


def is_out_of_files(error: OSError) -> bool:
    """Whether the error means that no descriptor was free. Nothing is lost then, and the call can be repeated."""
    return error.errno in (errno.EMFILE, errno.ENFILE)


class RealAppendFile:
    def __init__(self, path: Path, preallocate: int, mode: int) -> None:
        at_end = 0 if preallocate else os.O_APPEND  # which would send the zeros written ahead behind each other
        self._fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | at_end, mode)
        self._size = self._zeroed = os.fstat(self._fd).st_size
        self._reserved = preallocate
        if preallocate > self._size and hasattr(os, 'posix_fallocate'):
            try:
                _reserve(self._fd, preallocate)
            except OSError:
                os.close(self._fd)
                raise

    @property
    def size(self) -> int:
        return self._size

    def append(self, data: bytes) -> None:
        if not self._reserved:
            view = memoryview(data)
            while view:
                written = os.write(self._fd, view)
                self._size += written
                view = view[written:]
            return
        end = self._size + len(data)
        if self._zeroed < end <= self._reserved:
            ahead = min(end + AHEAD_BYTES, self._reserved)
            try:
                self._put(data)
                self._put_zeros(end, ahead)
            except OSError as e:
                if not is_full(e):
                    raise
                self._reserved = end  # no reservation here, and no room: what is written must do without
            else:
                self._size = end
                self._zeroed = ahead
                return
        self._put(data)
        self._size = end

    def _put(self, data: bytes) -> None:
        view = memoryview(data)
        at = self._size
        while view:
            written = os.pwrite(self._fd, view, at)
            at += written
            view = view[written:]

    def _put_zeros(self, at: int, end: int) -> None:
        """Write zeros page by page.

        One large write would make one large folio in the page cache. Each later append would dirty that as a whole.
        """
        while at < end:
            at += os.pwrite(self._fd, bytes(min(mmap.PAGESIZE - at % mmap.PAGESIZE, end - at)), at)

    def sync(self) -> None:
        _datasync(self._fd)

    def truncate(self, size: int) -> None:
        os.ftruncate(self._fd, size)
        full_sync(self._fd)
        self._size = self._zeroed = size

    def close(self) -> None:
        if self._zeroed > self._size:
            os.ftruncate(self._fd, self._size)
        os.close(self._fd)


def full_sync(fd: int) -> None:
    """Write a file or directory through to the medium. Raises OSError.

    On macOS `fsync` leaves the data in the drive's cache. Source: its fsync(2) and fcntl(2).
    """
    request = getattr(fcntl, 'F_FULLFSYNC', None)
    if request is not None:
        try:
            fcntl.fcntl(fd, request)
            return
        except OSError as e:
            if e.errno not in (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL):  # network file systems lack the request
                raise
    os.fsync(fd)


def _reserve(fd: int, length: int) -> None:
    """Reserve blocks and keep the file's size (FALLOC_FL_KEEP_SIZE); best effort but for a full disk."""
    import ctypes  # noqa: PLC0415 — only the log's segments reserve space

    keep_size = 1
    libc = ctypes.CDLL(None, use_errno=True)
    if not hasattr(libc, 'fallocate'):
        return
    call = libc.fallocate
    call.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_longlong, ctypes.c_longlong]
    if call(fd, keep_size, 0, length) != 0 and ctypes.get_errno() == errno.ENOSPC:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


AHEAD_BYTES = 128 * 1024
"""Zeros written at a time ahead of the data of a file with a reservation."""
_datasync: Callable[[int], None] = getattr(os, 'fdatasync', full_sync)
QUICK_S = 0.005
"""Longest time of a `sync_soon` on a quick disk, but for what the thread spent waiting for a processor."""
SLOW_S = 0.025
"""A single sync longer than this proves a slow disk.

Between the two limits the cause may be a busy CPU: run-queue time is not reported everywhere, and a thread may have
waited for the interpreter lock.
"""
QUICK_CALLS = 64
"""Quick calls after which a disk counts as quick: at the start, and after a call slower than SLOW_S."""
SLOW_CALLS = 8
"""Quick calls that make up for one call slower than QUICK_S. A quick disk may have one such call outstanding."""


class RealDisk:
    def __init__(self) -> None:
        self._threads: ThreadPoolExecutor | None = None
        self._doubt = QUICK_CALLS + SLOW_CALLS
        """A score that slow syncs raise and quick ones lower. Up to SLOW_CALLS, the disk counts as quick."""
        self.last_sync_s = 0.0

    def read(self, path: Path, bytes_max: int = FILE_BYTES_MAX) -> bytes:
        with path.open('rb') as file:
            return read_whole(file, path, bytes_max)

    def exists(self, path: Path) -> bool:
        return presence.exists(path)

    def listdir(self, path: Path) -> list[str]:
        try:
            return sorted(os.listdir(path))
        except FileNotFoundError:
            return []

    def mkdir(self, path: Path, mode: int = 0o700) -> None:
        if path.is_dir():
            return
        if path.parent != path:
            self.mkdir(path.parent)
        with contextlib.suppress(FileExistsError):
            path.mkdir(mode)
            _sync_directory(path.parent)

    def replace(self, path: Path, data: bytes, mode: int = 0o600, *, sync: bool = True) -> None:
        draft = path.with_name(f'.{path.name}.{threading.get_native_id()}.tmp')
        fd = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, mode)
        try:
            view = memoryview(data)
            while view:
                view = view[os.write(fd, view) :]
            if sync:
                full_sync(fd)
        except BaseException:
            draft.unlink(missing_ok=True)
            raise
        finally:
            os.close(fd)
        os.replace(draft, path)
        if sync:
            _sync_directory(path.parent)

    def overwrite(self, path: Path, data: bytes) -> None:
        if len(data) > SECTOR_BYTES or not presence.exists(path) or path.stat().st_size != len(data):
            self.replace(path, data)
            return
        with path.open('r+b') as file:
            file.write(data)
            file.flush()
            _datasync(file.fileno())

    def rename(self, old: Path, new: Path) -> None:
        os.replace(old, new)
        _sync_directory(new.parent)

    def remove(self, path: Path) -> None:
        path.unlink(missing_ok=True)

    def open_append(self, path: Path, *, preallocate: int = 0, mode: int = 0o600) -> RealAppendFile:
        fresh = not presence.exists(path)
        file = self._open(path, preallocate, mode)
        if fresh:
            try:
                _sync_directory(path.parent)
            except OSError:
                file.close()
                raise
        return file

    def _open(self, path: Path, preallocate: int, mode: int) -> RealAppendFile:
        return RealAppendFile(path, preallocate, mode)

    async def offload[T](self, call: Callable[..., T], *args: Any) -> T:
        import asyncio  # noqa: PLC0415 — a blocking command does without it

        if self._threads is None:  # made late: a thread does not survive the launcher's fork
            from concurrent.futures import ThreadPoolExecutor  # noqa: PLC0415

            self._threads = ThreadPoolExecutor(max_workers=4, thread_name_prefix='disk')
        return await asyncio.get_running_loop().run_in_executor(self._threads, call, *args)

    async def sync_soon[T](self, call: Callable[..., T], *args: Any) -> T:
        if self.quick:
            return self.sync_now(call, *args)
        return await self.offload(self.sync_now, call, *args)

    @property
    def quick(self) -> bool:
        return self._doubt <= SLOW_CALLS

    def sync_now[T](self, call: Callable[..., T], *args: Any) -> T:
        waited = run_queue_s()
        began = time.perf_counter()
        try:
            return call(*args)
        finally:
            took = time.perf_counter() - began
            if took >= QUICK_S:
                took -= run_queue_s() - waited  # that was the processor's fault
            self.last_sync_s = took
            if took < QUICK_S:
                self._doubt = max(0, self._doubt - 1)
            else:
                worst = QUICK_CALLS + SLOW_CALLS
                self._doubt = worst if took > SLOW_S else min(worst, self._doubt + SLOW_CALLS)


def _sync_directory(path: Path) -> None:
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        full_sync(fd)
    finally:
        os.close(fd)
