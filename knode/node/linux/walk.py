"""Resolves a path below a directory name by name, as openat2(2) does on the kernels that have it.

The kernel follows no link and no `..` here, so a concurrent change of the tree cannot lead outside.
"""

import errno
import os
import stat

RESOLVE_NO_SYMLINKS = 4
RESOLVE_BENEATH = 8
LINKS_MAX = 40
"""The kernel's limit on the symbolic links in one path."""


def open_below(root: int, path: str, resolve: int, flags: int) -> int:
    """Open an existing path, with RESOLVE_BENEATH or RESOLVE_IN_ROOT. Raises OSError."""
    parents = [root]
    try:
        name = _descend(parents, path, resolve, follows_last=not flags & os.O_NOFOLLOW)
        return os.open(name, flags | os.O_NOFOLLOW, dir_fd=parents[-1])
    except OSError as e:
        raise OSError(e.errno, e.strerror, path) from None
    finally:
        _ascend(parents, 1)


def _descend(parents: list[int], path: str, resolve: int, *, follows_last: bool) -> str:
    """Append the directories on the way to `parents`, and return the file's name in the last of them."""
    waiting = _names(path)
    links = 0
    while waiting:
        name = waiting.pop()
        if name in {'/', '..'}:
            depth = 0 if name == '/' else len(parents) - 1
            if depth == 0 and resolve & RESOLVE_BENEATH:
                raise _error(errno.EXDEV)
            _ascend(parents, max(depth, 1))
        elif (waiting or follows_last) and stat.S_ISLNK(os.lstat(name, dir_fd=parents[-1]).st_mode):
            links += 1
            if links > LINKS_MAX or resolve & RESOLVE_NO_SYMLINKS:
                raise _error(errno.ELOOP)
            waiting += _names(os.readlink(name, dir_fd=parents[-1]))
        elif not waiting:
            return name
        elif name != '.':
            parents.append(os.open(name, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parents[-1]))
    return '.'


def _names(path: str) -> list[str]:
    """The names of a path from the last to the first, which is `/` in an absolute path."""
    if not path:
        raise _error(errno.ENOENT)
    first, *rest = path.split('/')
    return [*(name or '.' for name in reversed(rest)), first or '/']


def _ascend(parents: list[int], depth: int) -> None:
    while len(parents) > depth:
        os.close(parents.pop())


def _error(number: int) -> OSError:
    return OSError(number, os.strerror(number))
