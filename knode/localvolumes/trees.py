"""Copies, measures and changes directory trees that containers may be writing to.

A container can replace any name by a symbolic link at any time. So each file is opened once, relative to its open
directory and without following links, and is then used only through that descriptor.
"""

import contextlib
import errno
import fcntl
import os
import stat
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

DEPTH_MAX = 256
"""The deepest tree that can be copied, measured, recycled or given to an `fsGroup`. A deeper one can be deleted."""
FICLONE = 0x40049409
CHUNK_BYTES = 1 << 30
type Only = dict[str, Only] | None
"""A part of a tree: the names to take from a directory, each with what to take of it. None stands for all."""


class Entry(NamedTuple):
    """An open file or directory that `walk` has reached."""

    path: str
    """The path relative to the tree's root, which is `.`."""
    fd: int
    """An O_PATH descriptor of the file, open until the walk continues."""
    stat: os.stat_result
    named: str = ''
    """A path that leads to its name through its open directory."""
    is_partial: bool = False
    """Whether it is a directory of which the walk takes only some names."""

    @property
    def is_directory(self) -> bool:
        return stat.S_ISDIR(self.stat.st_mode)

    @property
    def pinned(self) -> str:
        """A path in /proc that leads to this file even if its name is replaced."""
        return f'/proc/self/fd/{self.fd}'


class Attributes(NamedTuple):
    """The metadata that a copy of a file keeps."""

    mode: int
    uid: int
    gid: int
    atime_ns: int
    mtime_ns: int
    extended: dict[str, bytes]


def only_these(paths: Iterable[str]) -> Only:
    """The part of a tree that has these paths, each with all below it."""
    split = [[name for name in path.split('/') if name] for path in paths]
    if not all(split):
        return None
    below: dict[str, list[str]] = {}
    for first, *rest in split:
        below.setdefault(first, []).append('/'.join(rest))
    return {name: only_these(rests) for name, rests in below.items()}


def walk(name: str, parent: int | None = None, path: str = '.', *, only: Only = None) -> Iterator[Entry]:
    """All files of a tree, each directory after its content. Files that vanish meanwhile are left out."""
    if path.count('/') > DEPTH_MAX:
        raise OSError(errno.ELOOP, f'directories are nested more than {DEPTH_MAX} deep, which is the limit')
    fd = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)
    try:
        named = name if parent is None else f'/proc/self/fd/{parent}/{name}'
        entry = Entry(path, fd, os.fstat(fd), named, only is not None)
        if entry.is_directory:
            for child, below in (dict.fromkeys(os.listdir(entry.pinned)) if only is None else only).items():
                with contextlib.suppress(FileNotFoundError):
                    yield from walk(child, fd, f'{path}/{child}', only=below)
        yield entry
    finally:
        os.close(fd)


def used_bytes(root: str, only: Only = None) -> int:
    """The disk usage of a tree. A file with several hard links counts once."""
    stats = (entry.stat for entry in walk(root, only=only))
    return sum(s.st_blocks * 512 // (1 if stat.S_ISDIR(s.st_mode) else s.st_nlink or 1) for s in stats)


def fingerprint(root: str, only: Only = None) -> int:
    """A value that changes when a file is written, added, renamed or removed."""
    # The hash of a text differs between processes, and that of numbers does not.
    whole = (entry for entry in walk(root, only=only) if not entry.is_partial)
    return sum(
        hash((zlib.crc32(os.fsencode(e.path)), e.stat.st_ino, e.stat.st_ctime_ns, e.stat.st_size)) for e in whole
    )


def copy_content(entry: Entry, new: str) -> None:
    """Create a file with the content of a regular file."""
    with opened(entry.pinned) as source, opened(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL) as target:
        with contextlib.suppress(OSError):  # this file system has no reflinks
            fcntl.ioctl(target, FICLONE, source)
            return
        size = os.fstat(source).st_size
        for begin, count in extents(source, size, CHUNK_BYTES):
            at = os.lseek(target, begin, os.SEEK_SET)
            while at < begin + count:
                sent = os.sendfile(target, source, at, begin + count - at)
                if not sent:
                    break
                at += sent
        os.ftruncate(target, size)


def copy_tree(root: str, target: str, content: Callable[[Entry, str], None] | None = None, only: Only = None) -> None:
    """Copy a tree with owners, modes, times, extended attributes, hard links and holes, but no sockets or devices."""
    linked: dict[int, str] = {}
    for entry in walk(root, only=only):
        mode = entry.stat.st_mode
        new = os.path.normpath(f'{target}/{entry.path}')
        os.makedirs(new if stat.S_ISDIR(mode) else os.path.dirname(new), exist_ok=True)
        if stat.S_ISREG(mode):
            if entry.stat.st_nlink > 1 and linked.setdefault(entry.stat.st_ino, new) != new:
                os.link(linked[entry.stat.st_ino], new, follow_symlinks=False)
                continue
            (content or copy_content)(entry, new)
        elif stat.S_ISLNK(mode):
            os.symlink(os.readlink('', dir_fd=entry.fd), new)
        elif stat.S_ISFIFO(mode):
            os.mkfifo(new)
        elif not stat.S_ISDIR(mode):
            continue
        set_attributes(new, attributes_of(entry))


def has_reflinks(directory: str) -> bool:
    flags = os.O_TMPFILE | os.O_RDWR
    with contextlib.suppress(OSError), opened(directory, flags) as source, opened(directory, flags) as target:
        fcntl.ioctl(target, FICLONE, source)
        return True
    return False


def extents(fd: int, size: int, bytes_max: int) -> Iterator[tuple[int, int]]:
    """The offsets and lengths of the data in a file's first `size` bytes, without the holes."""
    at = 0
    with ignoring(errno.ENXIO):  # the rest is a hole
        while (at := _seek(fd, at, os.SEEK_DATA, otherwise=at)) < size:
            end = min(_seek(fd, at, os.SEEK_HOLE, otherwise=size), size)
            yield from ((begin, min(bytes_max, end - begin)) for begin in range(at, end, bytes_max))
            at = end


def _seek(fd: int, at: int, what: int, *, otherwise: int) -> int:
    """The offset of the next data or hole. A kernel that cannot tell, such as gVisor, has only data."""
    found = otherwise
    with ignoring(errno.EINVAL):
        found = os.lseek(fd, at, what)
    return found


def attributes_of(entry: Entry) -> Attributes:
    s = entry.stat
    extended = {}
    with ignoring(errno.ENOTSUP):
        for name in () if stat.S_ISLNK(s.st_mode) else os.listxattr(entry.pinned):
            with ignoring(errno.EPERM, errno.EACCES, errno.ENODATA):
                extended[name] = os.getxattr(entry.pinned, name)
    uid, gid = (0, 0) if _is_ordinary_user(s.st_uid, s.st_gid) else (s.st_uid, s.st_gid)
    return Attributes(s.st_mode, uid, gid, s.st_atime_ns, s.st_mtime_ns, extended)


def _is_ordinary_user(uid: int, gid: int) -> bool:
    """Whether these are the ids of this process outside a user namespace. In containers they stand for root."""
    return uid != 0 and uid == os.geteuid() and gid == os.getegid()


def set_attributes(new: str, wanted: Attributes) -> bool:
    """Set a file's owner and other attributes. Returns False if this user cannot give it that owner."""
    owned = wanted.uid == wanted.gid == 0  # an ordinary user stands for root
    with ignoring(errno.EINVAL, errno.EPERM):
        os.chown(new, wanted.uid, wanted.gid, follow_symlinks=False)
        owned = True
    if not stat.S_ISLNK(wanted.mode):
        for name, value in wanted.extended.items():
            with ignoring(errno.ENOTSUP, errno.EPERM, errno.EACCES, errno.EINVAL):  # EINVAL: an ACL's unknown user
                os.setxattr(new, name, value)
        os.chmod(new, stat.S_IMODE(wanted.mode))
    os.utime(new, ns=(wanted.atime_ns, wanted.mtime_ns), follow_symlinks=False)
    return owned


def give_to_group(root: str, gid: int, *, always: bool) -> None:
    """Apply `fsGroup` to a tree. The root is changed last, so that it shows whether the whole tree is done.

    Source: pkg/volume/volume_linux.go. There, too, a file that cannot be changed does not stop the pod.
    """
    top = os.stat(root)
    if not always and (top.st_gid, top.st_mode) == (gid, with_group(top.st_mode)):
        return
    for entry in walk(root):
        mode = entry.stat.st_mode
        if not stat.S_ISLNK(mode) and (entry.stat.st_gid, mode) != (gid, with_group(mode)):
            with ignoring(errno.EPERM, errno.EROFS):
                os.chown(entry.pinned, -1, gid)
                os.chmod(entry.pinned, stat.S_IMODE(with_group(mode)))


def with_group(mode: int) -> int:
    return mode | (0o2770 if stat.S_ISDIR(mode) else 0o660)


@contextlib.contextmanager
def opened(path: str, flags: int = os.O_RDONLY) -> Iterator[int]:
    fd = os.open(path, flags, 0o600)
    try:
        yield fd
    finally:
        os.close(fd)


@contextlib.contextmanager
def ignoring(*numbers: int) -> Iterator[None]:
    try:
        yield
    except OSError as e:
        if e.errno not in numbers:
            raise
