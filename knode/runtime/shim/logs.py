"""Container logs in the CRI format: `<RFC3339Nano> stdout F text`, rotated by size.

`F` ends a line, `P` says that the line goes on in the next record of its stream (longer than `LINE_BYTES_MAX`, or
the stream ended without a newline). Source: the CRI log format in kubernetes/design-proposals-archive,
node/kubelet-cri-logging.md.

A reader holds a shared `flock` on the file that it reads. That file and all newer ones survive rotation as the
reader's backlog. The container never waits for a reader.
"""

import contextlib
import fcntl
import os
from collections.abc import Iterator

from knode.node.linux import host

LINE_BYTES_MAX = 16 * 1024
FILE_BYTES_MAX = 10 * 1024 * 1024
FILES_MAX = 5
"""The most files of one container's log. Rotation deletes the oldest."""
BACKLOG_FILES_MAX = 100
"""The most files of one container's log, the live one included, while a reader is behind."""
BACKLOG_FREE_BYTES_MIN = 1 << 30
"""The least free disk space with which old log files are kept for a slow reader."""
BACKLOG_SUFFIX = '.unread'
"""The suffix of log files that are kept only for a reader. They do not count as the pod's use of storage."""
_SECOND_NS = 1_000_000_000


def rotated_name(path: str, age: int) -> str:
    """The name of the file that was the live one `age` rotations ago."""
    suffix = BACKLOG_SUFFIX if age >= FILES_MAX else ''
    return f'{path}.{age}{suffix}' if age else path


def drop_backlog(path: str) -> None:
    """Delete the files that were kept for a reader that has left."""
    if os.path.exists(rotated_name(path, FILES_MAX)):
        # The directory is locked or gone: the rotation or the removal that is under way deletes them.
        with contextlib.suppress(BlockingIOError, FileNotFoundError), _locked(os.path.dirname(path)):
            _trim(path, FILES_MAX)


@contextlib.contextmanager
def _locked(path: str) -> Iterator[None]:
    """Hold an exclusive lock on a log file. Raises BlockingIOError if it has a reader."""
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    finally:
        os.close(fd)


def _oldest_age(path: str) -> int:
    age = 0
    while os.path.exists(rotated_name(path, age + 1)):
        age += 1
    return age


def _trim(path: str, keep: int) -> None:
    """Delete the oldest files, down to `keep` files or to the first file that has a reader."""
    disk = os.statvfs(os.path.dirname(path))
    most = BACKLOG_FILES_MAX if disk.f_bavail * disk.f_frsize >= BACKLOG_FREE_BYTES_MIN else keep
    with contextlib.suppress(BlockingIOError):
        for age in range(_oldest_age(path), keep - 1, -1):
            with _locked(rotated_name(path, age)) if age < most else contextlib.nullcontext():
                os.unlink(rotated_name(path, age))


class LogFile:
    """One container's log: the live file and up to `FILES_MAX - 1` older ones, `<path>.1` being the newest of them.

    The first output creates the file and its directories.
    """

    def __init__(self, path: str, *, file_bytes_max: int = FILE_BYTES_MAX, files_max: int = FILES_MAX) -> None:
        self.path = path
        self.lost_bytes = 0
        """Output that could not be written (disk full); the container is never blocked by it."""
        self._max = file_bytes_max
        self._files = files_max
        self._fd = -1
        self._size = 0

    def _open(self) -> None:
        os.makedirs(os.path.dirname(self.path), 0o750, exist_ok=True)
        self._fd = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o640)
        self._size = os.fstat(self._fd).st_size

    def write(self, record: bytes) -> None:
        view = memoryview(record)
        try:
            if self._size >= self._max:
                self._rotate()
            if self._fd < 0:
                self._open()
            while view:
                n = os.write(self._fd, view)
                self._size += n
                view = view[n:]
        except OSError:
            self.lost_bytes += len(view)

    def _rotate(self) -> None:
        # If `drop_backlog` holds the lock, the next write rotates.
        with contextlib.suppress(BlockingIOError), _locked(os.path.dirname(self.path)):
            self.close()
            self._size = 0
            for age in range(_oldest_age(self.path), -1, -1):
                os.replace(rotated_name(self.path, age), rotated_name(self.path, age + 1))
            self._open()
            _trim(self.path, self._files)

    def close(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1


class LineSplitter:
    """Turns the bytes of one stream into CRI log records. It buffers an unfinished line, up to `LINE_BYTES_MAX`."""

    def __init__(self, stream: bytes) -> None:
        self._stream = stream
        self._rest = b''

    def feed(self, data: bytes, ns: int) -> bytes:
        """The records of the complete lines.

        Their times differ by a nanosecond, since clients tell lines apart by time.
        """
        data = self._rest + data
        second, nano = divmod(ns, _SECOND_NS)
        if (
            nano + data.count(b'\n') + len(data) // LINE_BYTES_MAX >= _SECOND_NS
        ):  # all records of one read are in one second
            second = second + 1
            nano = 0
        head = host.rfc3339_nano(second * _SECOND_NS).partition('.')[0].encode() + b'.%09dZ ' + self._stream
        full = head + b' F %s\n'
        part = head + b' P %s\n'
        *lines, self._rest = data.replace(b'\r\n', b'\n').split(b'\n')  # containerd drops the CR too
        out: list[bytes] = []
        for line in lines:
            while len(line) > LINE_BYTES_MAX:
                out.append(part % (nano + len(out), line[:LINE_BYTES_MAX]))
                line = line[LINE_BYTES_MAX:]  # noqa: PLW2901 — the remainder is the line now
            out.append(full % (nano + len(out), line))
        while len(self._rest) >= LINE_BYTES_MAX:
            out.append(part % (nano + len(out), self._rest[:LINE_BYTES_MAX]))
            self._rest = self._rest[LINE_BYTES_MAX:]
        return b''.join(out)

    def end(self, ns: int) -> bytes:
        """The unfinished last line, if any."""
        rest = self._rest
        self._rest = b''
        return b'%s %s P %s\n' % (host.rfc3339_nano(ns).encode(), self._stream, rest) if rest else b''
