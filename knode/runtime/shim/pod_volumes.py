"""Mounts pods' volumes in the kubelet's layout below a node's root directory, and takes them away again.

`knode.pods.volumes.view` decides when. Nothing here deletes a file of a volume: a mount is detached, and only empty
directories and the links to devices are removed.
"""

import contextlib
import errno
import os
from collections.abc import Mapping, Sequence
from typing import Any

from knode.node.linux import kernel
from knode.runtime.shim import mounts
from knode.runtime.shim.contract import OF_CSI
from knode.runtime.shim.liveness import is_running

POD_MODE = 0o750
PLUGIN_MODE = 0o755


def copy_volumes(shim: Mapping[str, Any], volumes: Sequence[Mapping[str, Any]]) -> dict[str, int]:
    """Enter the mount namespace of a pod's shim, and return a detached copy of each volume by its target.

    Only that namespace has the volumes in memory, the disks and the NFS exports. Raises OSError.
    """
    namespace = os.open(f'/proc/{shim["pid"]}/ns/mnt', os.O_RDONLY | os.O_CLOEXEC)
    if not is_running(shim['pid'], shim['start_ticks'], shim['directory']):
        raise OSError(errno.ESRCH, os.strerror(errno.ESRCH), shim['directory'])
    if not os.path.samestat(os.fstat(namespace), os.stat('/proc/self/ns/mnt')):
        kernel.join(namespace, kernel.CLONE_NEWNS)
    return {volume['target']: mounts.copy_source(volume) for volume in volumes}


def show(pod: str, trees: Mapping[str, int], links: Mapping[str, str]) -> None:
    """Create a pod's directory with its mounts and its links to devices; idempotent. Raises OSError."""
    _make_directory(pod, POD_MODE)
    for target in (*trees, *links):
        plugin = os.path.dirname(target)
        _make_directory(os.path.dirname(plugin), POD_MODE)
        _make_directory(plugin, PLUGIN_MODE)
    for target, tree in trees.items():
        _make_directory(target, PLUGIN_MODE)
        if not os.path.samestat(os.fstat(tree), os.stat(target)):
            kernel.attach_tree(tree, target)
    for target, device in links.items():
        if not os.path.islink(target):
            os.symlink(device, target)


def hide(pod: str) -> None:
    """Undo `show`. What CSI drivers have mounted stays, and so do files that pods have put beside the volumes."""
    for plugin in _subdirectories(f'{pod}/volumes'):
        if os.path.basename(plugin) != OF_CSI:
            for target in _subdirectories(plugin):
                mounts.detach_all(target)
                _remove_if_empty(target)  # this also ends the copies of the mount in other namespaces
            _remove_if_empty(plugin)
    for plugin in _subdirectories(f'{pod}/volumeDevices'):
        for entry in list(os.scandir(plugin)):
            if entry.is_symlink() and not os.path.ismount(plugin):
                os.unlink(entry.path)
        _remove_if_empty(plugin)
    for path in (f'{pod}/volumes', f'{pod}/volumeDevices', pod):
        if _is_real_directory(path):
            _remove_if_empty(path)


def _is_real_directory(path: str) -> bool:
    """Whether a path is a directory without a link on its way. Pods can put links there."""
    return os.path.realpath(path) == path and os.path.isdir(path)


def _make_directory(path: str, mode: int) -> None:
    with contextlib.suppress(FileExistsError):
        os.mkdir(path, mode)
    if not _is_real_directory(path):
        raise OSError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), path)


def _subdirectories(path: str) -> list[str]:
    if not _is_real_directory(path):
        return []
    return [entry.path for entry in os.scandir(path) if entry.is_dir(follow_symlinks=False)]


def _remove_if_empty(path: str) -> None:
    try:
        os.rmdir(path)
    except OSError as e:
        if e.errno not in {errno.ENOENT, errno.ENOTEMPTY, errno.EBUSY}:
            raise
