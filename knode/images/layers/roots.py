"""The root directory into which a layer is unpacked or files are copied. No path and no link leads out of it.

`Root` is the root directory of the process, so the kernel resolves its paths. `DirectoryRoot` resolves them itself, and
needs no privilege. `plain.PlainRoot` adds lower layers to that.
"""

import errno
import os
import shutil
import stat
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

OWNER = 'user.kubeling.owner'
"""The extended attribute with the `UID:GID` that a file could not get. A saved cluster takes it to other nodes."""
CAPABILITY = 'security.capability'
OVERLAY_XATTRS = 'user.overlay.'
"""Extended attributes with this prefix control overlayfs itself, so an image may not bring them."""
DRAFT = '.kubeling-draft'
"""The name of a file until it is finished and replaces another."""
LINKS_MAX = 40
"""The most symbolic links in one path, as in Linux."""
Owner = tuple[int, int]


class Root:
    """The root directory of this process, after a chroot.

    Paths are absolute. A link at the end of a path is followed only where a method says so. Methods raise OSError.
    """

    def locate(self, path: str) -> str:
        """The path under which this process can read a file."""
        return path

    def _writable(self, path: str) -> str:
        """The path under which this process can change a file."""
        return self.locate(path)

    def resolve(self, path: str) -> str:
        """Follow all links in a path, which need not exist."""
        return os.path.realpath(path)

    def kind(self, path: str) -> int:
        """The type of a file, such as `stat.S_IFDIR`; 0 if it does not exist."""
        try:
            return stat.S_IFMT(os.lstat(self.locate(path)).st_mode)
        except OSError as e:
            if e.errno not in {errno.ENOENT, errno.ENOTDIR, errno.ELOOP}:
                raise
            return 0

    def leads_to_directory(self, path: str) -> bool:
        """Whether a path is a directory, or a link to one."""
        return os.path.isdir(path)

    def status(self, path: str) -> os.stat_result:
        """The status of a file, with the mode and the owner that it has in the image."""
        return os.lstat(self.locate(path))

    def open(self, path: str) -> int:
        """Open a regular file for reading."""
        return os.open(self.locate(path), os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW)

    def names(self, directory: str) -> list[str]:
        """The names in a directory, or in the directory that a link leads to."""
        return os.listdir(self.locate(f'{directory}/.'))

    def attributes(self, path: str) -> dict[str, bytes]:
        """The extended attributes of a file that belong into an image."""
        place = self.locate(path)
        names = (name for name in attribute_names(place) if is_image_attribute(name) and name != OWNER)
        return {name: os.getxattr(place, name, follow_symlinks=False) for name in names}

    def create[T](self, path: str, make: Callable[[str], T]) -> T:
        """Create a file of any type by calling `make` with its real path. `make` must fail if that path exists."""
        return make(self.locate(path))

    def link(self, existing: str, path: str) -> None:
        """Create a hard link."""
        source = self._writable(existing)
        self.create(path, lambda place: os.link(source, place, follow_symlinks=False))

    def delete(self, path: str) -> None:
        """Remove a file or a tree, if it exists."""
        kind = self.kind(path)
        if kind == stat.S_IFDIR:
            shutil.rmtree(self.locate(path))
        elif kind:
            os.unlink(self.locate(path))

    @contextmanager
    def replacing(self, path: str) -> Iterator[str]:
        """Yield the path at which the block creates the replacement of a file. The file stays whole until then."""
        draft = os.path.join(os.path.dirname(path), DRAFT)
        self.delete(draft)
        try:
            yield draft
            os.rename(self.locate(draft), self.locate(path))
        finally:
            self.delete(draft)

    def set_owner(self, path: str, owner: Owner) -> bool:
        """Give a file its owner. If the user namespace lacks one of the ids, note the owner and return False."""
        place = self._writable(path)
        uid, gid = owner
        if _chown(place, uid, gid):
            with suppress(OSError):  # only a directory of a lower layer can have a note
                os.removexattr(place, OWNER, follow_symlinks=False)
            return True
        if not _chown(place, uid, -1):
            _chown(place, -1, gid)
        self.set_attribute(path, OWNER, b'%d:%d' % owner)
        return False

    def set_mode(self, path: str, mode: int) -> None:
        """Set the permission bits of a file that is no link."""
        os.chmod(self._writable(path), mode)

    def set_attribute(self, path: str, name: str, value: bytes) -> None:
        """Set an extended attribute. Unsupported ones are skipped, as in other runtimes."""
        try:
            os.setxattr(self._writable(path), name, value, follow_symlinks=False)
        except OSError as e:
            if e.errno not in {errno.EPERM, errno.ENOTSUP, errno.EINVAL}:
                raise

    def set_time(self, path: str, time_ns: int) -> None:
        os.utime(self._writable(path), ns=(time_ns, time_ns), follow_symlinks=False)

    @contextmanager
    def narrowed(self, directory: str) -> Iterator[None]:
        """Make a directory the root during the block."""
        outer = os.open('/', os.O_PATH)
        try:
            os.chroot(directory)
            yield
        finally:
            os.fchdir(outer)
            os.chroot('.')
            os.close(outer)

    def finish(self) -> None:
        """Write the changes that are only in memory so far."""


class DirectoryRoot(Root):
    """A directory of the machine as the root. No other process may put links into it meanwhile."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._top = ''
        """The subdirectory to which the root is narrowed."""

    def locate(self, path: str) -> str:
        return self._directory + (self._resolve_parents(path) or '/.')

    def resolve(self, path: str) -> str:
        return self._resolve(path, follow=True, strict=False).removeprefix(self._top) or '/'

    def leads_to_directory(self, path: str) -> bool:
        return self.kind(f'{path}/.') == stat.S_IFDIR

    @contextmanager
    def narrowed(self, directory: str) -> Iterator[None]:
        outer = self._top
        self._top = self._resolve_parents(f'{directory}/.')
        try:
            yield
        finally:
            self._top = outer

    def _resolve_parents(self, path: str) -> str:
        """A path whose parents are all true directories; empty for the outermost root."""
        return self._resolve(path, follow=False, strict=True)

    def _resolve(self, path: str, *, follow: bool, strict: bool) -> str:
        """Resolve a path name by name. follow: also a link at its end. strict: a missing parent is an error."""
        done = self._top
        waiting = path.split('/')[::-1]
        links = 0
        while waiting:
            name = waiting.pop()
            if name == '..' and done != self._top:
                done = done.rpartition('/')[0]
            if name in {'', '.', '..'}:
                continue
            here = f'{done}/{name}'
            if not (waiting or follow):
                return here
            kind, layer = self._look_up(here)
            if kind == stat.S_IFLNK:
                links += 1
                if links > LINKS_MAX:
                    if strict:
                        raise failure(errno.ELOOP, path)
                    return self._top + path
                target = os.readlink(layer + here)
                waiting += target.split('/')[::-1]
                done = self._top if target.startswith('/') else done
            elif strict and kind != stat.S_IFDIR:
                raise failure(errno.ENOTDIR if kind else errno.ENOENT, path)
            else:
                done = here
        return done

    def _look_up(self, resolved: str) -> tuple[int, str]:
        """The type of a file, or 0, and the directory of the machine below which it has this path."""
        try:
            return stat.S_IFMT(os.lstat(self._directory + resolved).st_mode), self._directory
        except FileNotFoundError, NotADirectoryError:
            return 0, ''


def failure(number: int, path: str) -> OSError:
    """The exception of a system call that fails with this `errno`."""
    return OSError(number, os.strerror(number), path)


def is_image_attribute(name: str) -> bool:
    """Whether an image may have this extended attribute. Others, such as SELinux labels, belong to the machine."""
    return name.startswith(('user.', CAPABILITY)) and not name.startswith(OVERLAY_XATTRS)


def attribute_names(path: str) -> list[str]:
    """The sorted names of a file's extended attributes; empty on a file system without them. Raises OSError."""
    try:
        return sorted(os.listxattr(path, follow_symlinks=False))
    except OSError as e:
        if e.errno != errno.ENOTSUP:
            raise
        return []


def _chown(path: str, uid: int, gid: int) -> bool:
    try:
        os.chown(path, uid, gid, follow_symlinks=False)
    except OSError as e:
        if e.errno not in {errno.EINVAL, errno.EOVERFLOW}:
            raise
        return False
    return True
