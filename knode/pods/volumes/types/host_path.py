"""`hostPath`: a path of the node's root directory in the private mode, and else of the machine.

Source: pkg/volume/hostpath. The runtime, containerd, creates a missing path that has no type.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Callable, Mapping
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING

from kcore import presence
from kcore.contracts.holders import is_of_each_node, normal_path
from kcore.meta.objects import Obj
from knode.logs.directory import OWN_LOG_FOLDERS, VAR_LOG
from knode.node.errors import VolumeError, os_text
from knode.pods.model import containers_of
from knode.pods.volumes.local import MISSING
from knode.pods.volumes.types.volume import Volume
from knode.runtime.tracer.filesystem import stored

if TYPE_CHECKING:
    from knode.localvolumes.holding import Root
    from knode.runtime.node_root import CreateIfMissing

HOST_KINDS: Mapping[str, tuple[Callable[[int], bool], str]] = {
    **dict.fromkeys(('Directory', 'DirectoryOrCreate'), (stat.S_ISDIR, 'a directory')),
    **dict.fromkeys(('File', 'FileOrCreate'), (stat.S_ISREG, 'a file')),
    'Socket': (stat.S_ISSOCK, 'a socket file'),
    'CharDevice': (stat.S_ISCHR, 'a character device'),
    'BlockDevice': (stat.S_ISBLK, 'a block device'),
}
"""For each `hostPath.type`: the test of the file's mode, and the words for that kind of file."""
CREATED: Mapping[str, CreateIfMissing] = {'': 'directory', 'DirectoryOrCreate': 'directory', 'FileOrCreate': 'file'}
NEW_IN_DEV = '/run/.new'
"""The directory of a private node that gets the new paths below /dev, because the node's /dev is the machine's."""
REFUSED = (
    "A hostPath is a path of the machine, used with the agent's permissions. Prepare it there, "
    'use a PersistentVolumeClaim, or give each node a root directory of its own with --pod-network private'
)


async def host_path(volume: Volume) -> None:
    await _warn_if_elsewhere(volume)
    await mount(volume, volume.source)


async def _warn_if_elsewhere(volume: Volume) -> None:
    """Warn a pod that is about to get a new path, although a sibling node or the machine has files there."""
    root = volume.host.node_root
    holders = volume.host.holders if root is not None else None
    is_made = volume.is_used and (volume.source.get('type') or '') in CREATED
    if root is None or holders is None or not is_made or volume.is_of_daemon:
        return
    path = normal_path(volume.source['path'])
    if is_of_each_node(path) or holders.on_machine(path) or not is_missing(str(root.outside(str(path)))):
        return
    own, *others = holders.roots()
    sibling = next((copy.folder for copy in await holders.copies(path, others) if copy.has_files), '')
    if not (sibling or holders.has_files(Path(path))):
        return
    [here] = await holders.copies(path, [own])  # a link, or a pod's mount, can lead to what the disk does not show
    if not here.path:
        warn_of_empty(volume, path, sibling)


def warn_of_empty(volume: Volume, path: PurePosixPath, sibling: str = '') -> None:
    """Tell a pod that its path is new, although this sibling node, or else the machine, has files there."""
    if sibling:
        remedy = 'Use a PersistentVolumeClaim, or keep the pod on that node with a nodeSelector'
    else:
        remedy = f'`kctl cluster restart --mount {path}:{path}` gives them to the nodes'
    text = f'{path} is new and empty on this node, although {sibling or "the machine"} has files there. {remedy}'
    volume.host.emit(volume.pod, 'Warning', 'HostPathIsEmpty', text)


async def mount(volume: Volume, source: Obj, root: Root | None = None) -> None:
    """Check or create the path of a `hostPath` source, and make the volume lead to it.

    root:  the root directory that has the path, if not the node's own.
    """
    path = source['path']
    kind = source.get('type') or ''
    host = volume.host
    root = root or host.node_root
    if root is not None:
        target = await _of_node(root, path, kind)
    elif host.root is not None:  # a simulated machine has every path
        target = of_machine(host.root / path.lstrip('/'), '')
    elif host.log_directory is not None and below_logs(path):
        target = host.log_directory.root / below_logs(path)
        _check(path, kind or ('' if presence.exists(target) else 'Directory'), _mode(target))
    else:
        try:
            is_new = is_missing(path)
            target = of_machine(Path(path), kind)
            if is_new and volume.state.driver.capabilities.has_notes:
                stored.give_to_root(target)
        except OSError as e:
            if e.errno not in {errno.EACCES, errno.EPERM, errno.EROFS}:
                raise
            if kind or not _is_only_read(volume) or not is_missing(path):
                raise VolumeError(f'{os_text(e)}. {REFUSED}') from e
            target = volume.state.paths.root / '.empty'  # what the pod would see in the new directory
            host.env.disk.mkdir(target, 0o755)
    volume.lead_to(target)


def below_logs(path: str) -> str:
    """The rest of a path after /var/log if it lies in the pods' log directories; else empty."""
    names = [name for name in path.split('/') if name not in {'', '.'}]
    return (
        '/'.join(names[2:]) if '/'.join(('', *names[:2])) == VAR_LOG and set(names[2:3]) & set(OWN_LOG_FOLDERS) else ''
    )


async def _of_node(root: Root, path: str, kind: str) -> Path:
    try:
        async with root.open(path, CREATED.get(kind, '')) as found:
            _check(path, kind, os.fstat(found.fd).st_mode)
    except FileNotFoundError, NotADirectoryError:
        if kind not in CREATED:
            _check(path, kind, 0, f'. {MISSING}')
        raise
    except PermissionError as e:
        if e.errno != errno.EPERM or not str(e.filename).startswith('/dev/'):
            raise
        await _of_node(root, NEW_IN_DEV + os.path.dirname(e.filename), 'DirectoryOrCreate')
        return await _of_node(root, NEW_IN_DEV + e.filename, kind)
    return root.outside(found.path)


def of_machine(target: Path, kind: str) -> Path:
    if kind in CREATED and not presence.exists(target):
        if CREATED[kind] == 'file':
            target.touch(mode=0o644)
        else:
            target.mkdir(mode=0o755, parents=True, exist_ok=True)
    _check(str(target), kind, _mode(target))
    return target


def _mode(path: Path) -> int:
    return path.stat().st_mode if presence.exists(path) else 0


def _check(path: str, kind: str, mode: int, advice: str = '') -> None:
    if kind in HOST_KINDS and not HOST_KINDS[kind][0](mode):
        raise VolumeError(f'hostPath type check failed: {path} is not {HOST_KINDS[kind][1]}{advice}')


def _is_only_read(volume: Volume) -> bool:
    mounts = (m for c, _ in containers_of(volume.pod['spec']) for m in c.get('volumeMounts') or ())
    return all(m.get('readOnly') for m in mounts if m['name'] == volume.spec['name'])


def is_missing(path: str) -> bool:
    """Whether a path is known not to exist. That is unknown behind a directory that the agent may not enter."""
    try:
        os.lstat(path)
    except OSError as e:
        return e.errno == errno.ENOENT
    return False
