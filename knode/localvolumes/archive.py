"""A directory tree as a stream of bytes, for backups and saved clusters. It keeps what `copy_tree` keeps.

An entry is a 4-byte length and a JSON object. A file's entry is followed by its extents, each an offset, a length and
the bytes, and by an empty one. A directory comes after its content, so the root's entry ends the stream.
Owners are the ids that containers see. Tar would need a file's size and holes before its first byte is read.
"""

import base64
import contextlib
import errno
import json
import math
import os
import stat
import struct
from collections.abc import Callable, Iterator
from typing import Any, BinaryIO

from knode.localvolumes import trees

LENGTH = struct.Struct('>I')
EXTENT = struct.Struct('>QI')
EXTENT_BYTES_MAX = 1 << 20
ENTRY_BYTES_MAX = 16 << 20
DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW
BLOCK_BYTES = 4096


def pack(
    root: str,
    out: BinaryIO,
    attributes_of: Callable[[trees.Entry], trees.Attributes] = trees.attributes_of,
    *,
    whiteouts: bool = False,
    walk: Callable[[str], Iterator[trees.Entry]] = trees.walk,
) -> int:
    """Write a tree to the stream, and return the disk space that `unpack` needs for it. Raises OSError.

    A file that changes meanwhile keeps the size it had when found. whiteouts: keep overlayfs's marks of deleted files.
    """
    linked: dict[tuple[int, int], str] = {}
    room = 0
    for entry in walk(root):
        s = entry.stat
        path = entry.path
        head: dict[str, Any] = {'path': path}
        if stat.S_ISREG(s.st_mode):
            first = linked.setdefault((s.st_dev, s.st_ino), path) if s.st_nlink > 1 else path
            if first != path:
                head['same'] = first
            else:
                head['size'] = s.st_size
        elif stat.S_ISLNK(s.st_mode):
            head['target'] = os.readlink('', dir_fd=entry.fd)
        elif not (entry.is_directory or stat.S_ISFIFO(s.st_mode) or (whiteouts and _is_whiteout(s))):
            continue
        *numbers, extended = attributes_of(entry)
        head['attributes'] = [*numbers, {name: base64.b64encode(value).decode() for name, value in extended.items()}]
        text = json.dumps(head).encode()
        out.write(LENGTH.pack(len(text)) + text)
        room += len(text) + BLOCK_BYTES * (2 if entry.is_directory else 1)
        if 'size' in head:
            with trees.opened(entry.pinned) as fd:
                for at, count in trees.extents(fd, s.st_size, EXTENT_BYTES_MAX):
                    data = os.pread(fd, count, at)
                    if data:
                        out.write(EXTENT.pack(at, len(data)) + data)
                        room += _blocks(at, len(data))
            out.write(EXTENT.pack(0, 0))
    return room


def _is_whiteout(found: os.stat_result) -> bool:
    return stat.S_ISCHR(found.st_mode) and not found.st_rdev


def _blocks(at: int, length: int) -> int:
    """The bytes of the blocks that an extent touches."""
    return -(-(at % BLOCK_BYTES + length) // BLOCK_BYTES) * BLOCK_BYTES


class _SpaceBudget:
    """The disk space that an archive may still take while it is unpacked."""

    def __init__(self, size: float) -> None:
        self._left = size

    def take(self, size: int) -> None:
        self._left -= size
        if self._left < 0:
            raise ValueError('it is larger than was announced')


def unpack(
    source: BinaryIO,
    root: str,
    set_attributes: Callable[[str, trees.Attributes], bool] = trees.set_attributes,
    *,
    make_whiteout: Callable[[str], None] | None = None,
    announce: Callable[[str, trees.Attributes], None] | None = None,
    room: float = math.inf,
) -> int:
    """Create the tree `root`. Returns how many files could not get their owner. Raises OSError.

    Nothing outside is touched, whatever the stream says: no link is followed, and no name is used twice.

    make_whiteout:  creates the mark of a removed file, which only a layer may have.
    announce:       gets the path and the attributes of each entry before it is created.
    room:           the most bytes that the tree may take, with a block for each entry and directory.
    """
    os.mkdir(root, 0o700)
    disowned = 0
    path = ''
    left = _SpaceBudget(room)
    try:
        while path != '.':
            (length,) = LENGTH.unpack(_read(source, LENGTH.size))
            left.take(length + BLOCK_BYTES)
            head = json.loads(_read(source, length, ENTRY_BYTES_MAX))
            *numbers, extended = head['attributes']
            attributes = trees.Attributes._make([*numbers, {k: base64.b64decode(v) for k, v in extended.items()}])
            path = head['path']
            if announce:
                announce(path, attributes)
            with _place(root, path, left, directory=stat.S_ISDIR(attributes.mode)) as new:
                if 'same' in head:
                    with _place(root, head['same'], left, directory=False) as first:
                        os.link(first, new, follow_symlinks=False)
                elif make_whiteout and stat.S_ISCHR(attributes.mode):
                    make_whiteout(new)
                else:
                    _create(new, attributes.mode, head, source, left)
                    if not set_attributes(new, attributes):
                        disowned += 1
        if source.read(1):
            raise ValueError('something follows its end')
    except (ValueError, TypeError, LookupError, AttributeError, OverflowError, RecursionError) as e:
        raise OSError(errno.EBADMSG, f'the archive of the volume is damaged: {e}') from e
    except OSError as e:
        raise OSError(e.errno, e.strerror, path) from e
    return disowned


def _create(new: str, mode: int, head: dict[str, Any], source: BinaryIO, left: _SpaceBudget) -> None:
    if stat.S_ISREG(mode):
        with trees.opened(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL) as fd:
            while True:
                at, length = EXTENT.unpack(_read(source, EXTENT.size))
                if not length:
                    break
                data = memoryview(_read(source, length))
                left.take(_blocks(at, length))
                while data:  # a short write is followed by the error that explains it
                    written = os.pwrite(fd, data, at)
                    at += written
                    data = data[written:]
            os.ftruncate(fd, head['size'])
    elif stat.S_ISLNK(mode):
        os.symlink(head['target'], new)
    elif stat.S_ISFIFO(mode):
        os.mkfifo(new)
    elif not stat.S_ISDIR(mode):
        raise ValueError(f'a file has the mode {mode:o}')


@contextlib.contextmanager
def _place(root: str, path: str, left: _SpaceBudget, *, directory: bool) -> Iterator[str]:
    """Yield the real path for an entry of the archive. It creates the parent directories, and follows no link."""
    top, *names = path.split('/')
    if top != '.' or {'', '.', '..'} & {*names} or len(names) > trees.DEPTH_MAX or not (names or directory):
        raise ValueError(f'{path[:100]!r} is not a path inside the volume')
    last = '.' if directory else names.pop()
    fd = os.open(root, DIRECTORY)
    try:
        for name in names:
            try:
                below = os.open(name, DIRECTORY, dir_fd=fd)
            except FileNotFoundError:
                left.take(BLOCK_BYTES)
                os.mkdir(name, 0o700, dir_fd=fd)
                below = os.open(name, DIRECTORY, dir_fd=fd)
            os.close(fd)
            fd = below
        yield f'/proc/self/fd/{fd}/{last}'
    finally:
        os.close(fd)


def _read(source: BinaryIO, size: int, limit: int = EXTENT_BYTES_MAX) -> bytes:
    if size > limit:
        raise ValueError(f'a piece has {size} bytes')
    data = source.read(size)
    if len(data) < size:
        raise ValueError('it is truncated')
    return data
