"""Keeps the agent from creating files in the machine's /dev, /proc and /sys, which a node's root directory shows.

All paths are a node's, and have no links. `own` names the node's mounts that show something else than the machine has
at that path.
"""

import errno
import os
from collections.abc import Collection

from knode.runtime.shim.contract import OF_KERNEL, SHM


def is_of_machine(path: str, own: Collection[str]) -> bool:
    nearest = max((top for top in (*OF_KERNEL, SHM, *own) if f'{path}/'.startswith(f'{top}/')), key=len, default='')
    return nearest in OF_KERNEL and nearest not in own


def check_new(path: str, own: Collection[str]) -> None:
    """Raise PermissionError with EPERM and the path if it would be created there."""
    if is_of_machine(os.path.dirname(path), own):
        raise OSError(errno.EPERM, os.strerror(errno.EPERM), path)
