"""Gives files that were written with one user id to the first container that mounts them as another user than root.

With one id all files belong to root of the node's user namespace. A change to a range marks their directories
(`knode.localvolumes.ownership`), and so does a start from a saved cluster, because only a container's image can tell
who needs them.
"""

import contextlib
import os
from collections.abc import Mapping, Sequence
from typing import Any


def adopt(mounts: Sequence[Mapping[str, Any]], uid: int, mark: str) -> None:
    """Give the marked volumes to a user.

    The caller's root must be the container's, so no link leads out. Raises OSError.
    """
    for target in (f'/{m["target"]}' for m in mounts if not m['read_only']):
        if _is_marked(target, mark):
            # The top loses its mark last, so that the next attempt finishes an interrupted walk.
            for _, _, names, directory in os.fwalk(os.path.realpath(target), topdown=False):
                if _is_marked(directory, mark):
                    for name in (*names, '.'):
                        with contextlib.suppress(OSError):  # removed meanwhile, or another mount that is read-only
                            if os.lstat(name, dir_fd=directory).st_uid == 0:
                                os.chown(name, uid, -1, dir_fd=directory, follow_symlinks=False)
                    with contextlib.suppress(OSError):
                        os.removexattr(directory, mark)


def _is_marked(directory: str | int, mark: str) -> bool:
    try:
        return mark in os.listxattr(directory)
    except OSError:  # the file system has no attributes, or another volume covers the path
        return False
