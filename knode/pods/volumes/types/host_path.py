"""`hostPath`: a path of the host."""

from __future__ import annotations

import stat
from collections.abc import Callable, Mapping
from pathlib import Path

from kcore.meta.objects import Obj
from knode.node.errors import VolumeError
from knode.pods.volumes.types.volume import Volume

HOST_KINDS: Mapping[str, tuple[Callable[[int], bool], str]] = {
    **dict.fromkeys(('Directory', 'DirectoryOrCreate'), (stat.S_ISDIR, 'a directory')),
    **dict.fromkeys(('File', 'FileOrCreate'), (stat.S_ISREG, 'a file')),
    'Socket': (stat.S_ISSOCK, 'a socket file'),
    'CharDevice': (stat.S_ISCHR, 'a character device'),
    'BlockDevice': (stat.S_ISBLK, 'a block device'),
}
"""`hostPath.type` → what the path has to be."""


async def host_path(volume: Volume) -> None:
    link(volume, volume.source)


def link(volume: Volume, source: Obj) -> None:
    path, target, kind = volume.path, Path(source['path']), source.get('type') or ''
    if volume.host.root is not None:  # a simulated machine has every path
        target, kind = volume.host.root / target.relative_to(target.anchor), ''
    if kind == 'DirectoryOrCreate':
        target.mkdir(mode=0o755, parents=True, exist_ok=True)
    elif kind == 'FileOrCreate' and not target.exists():
        target.touch(mode=0o644)
    if kind in HOST_KINDS:
        holds, words = HOST_KINDS[kind]
        if not target.exists() or not holds(target.stat().st_mode):
            raise VolumeError(f'hostPath type check failed: {target} is not {words}')
    elif not target.exists():
        target.mkdir(mode=0o755, parents=True)
    volume.host.env.disk.mkdir(path.parent)
    path.unlink(missing_ok=True)
    path.symlink_to(target)
