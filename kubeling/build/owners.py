"""The owners of an image's files while it is built.

With root or a range of ids they are the real ones. With one id every file really belongs to root, and another owner is
noted in an extended attribute. Links and pipes cannot have one, so their owners are kept in a table by path.
"""

from __future__ import annotations

import errno
import os
import stat
from dataclasses import dataclass

from knode.images.layers.roots import OWNER

ROOT = (0, 0)
Owner = tuple[int, int]


def noted(path: str, *, follow: bool = False) -> Owner | None:
    """The owner in a file's attribute; None if it has none. Raises OSError if there is no such file."""
    try:
        uid, gid = map(int, os.getxattr(path, OWNER, follow_symlinks=follow).split(b':'))
    except ValueError:
        return None
    except OSError as e:
        if e.errno not in {errno.ENODATA, errno.ENOTSUP}:
            raise
        return None
    return uid & 0xFFFFFFFF, gid & 0xFFFFFFFF


def note(path: str, owner: Owner, *, follow: bool = False) -> bool:
    """Put the owner into a file's attribute. Returns False if the file cannot have one. Raises OSError."""
    try:
        if owner == ROOT:
            os.removexattr(path, OWNER, follow_symlinks=follow)
        else:
            os.setxattr(path, OWNER, b'%d:%d' % owner, follow_symlinks=follow)
    except OSError as e:
        if e.errno not in {errno.ENODATA, errno.EPERM, errno.ENOTSUP}:
            raise
        return e.errno == errno.ENODATA
    return True


def attributes(path: str) -> dict[str, bytes]:
    """The extended attributes that belong into an image. Raises OSError."""
    try:
        names = os.listxattr(path, follow_symlinks=False)
    except OSError as e:
        if e.errno != errno.ENOTSUP:
            raise
        return {}
    wanted = (name for name in sorted(names) if name.startswith(('user.', 'security.capability')))
    own = ('user.overlay.', OWNER)
    return {name: os.getxattr(path, name, follow_symlinks=False) for name in wanted if not name.startswith(own)}


@dataclass(frozen=True, slots=True)
class Owners:
    """The owners in one stack of layers."""

    real: bool
    links: dict[str, Owner]
    """By their absolute paths in the image."""

    def of(self, path: str, name: str, found: os.stat_result) -> Owner:
        """The owner of the file at `path`, which is `name` in the image."""
        if self.real:
            return found.st_uid, found.st_gid
        if stat.S_ISREG(found.st_mode) or stat.S_ISDIR(found.st_mode):
            return noted(path) or ROOT
        uid, gid = self.links.get(name, ROOT)
        return uid, gid

    def set(self, path: str, owner: Owner, within: str = '') -> None:
        """Change an owner. The caller's root is the image, or its directory `within`. Raises OSError."""
        if self.real:
            os.chown(path, *owner, follow_symlinks=False)
        elif not note(path, owner) and (owner != ROOT or self.links):
            directory, base = os.path.split(path)
            name = within.rstrip('/') + os.path.join(os.path.realpath(directory), base)
            self.links[name] = owner
            if owner == ROOT:
                del self.links[name]
