"""Deletes what the containers of an ended pod have written, so that the space is free before the pod is deleted.

Irreversible: this needs a reported terminal phase, and an eviction or disk pressure.
"""

from pathlib import Path

from kcore import presence
from kcore.meta.objects import Obj
from knode.images.layers.removal import remove_tree
from knode.pods.model import containers_of
from knode.pods.paths import TERMINATION_PREFIX, PodPaths


def empty_dirs(pod: Obj) -> list[str]:
    """The names of the pod's emptyDir volumes."""
    return [volume['name'] for volume in pod['spec'].get('volumes') or () if 'emptyDir' in volume]


def discard(pod: Obj, paths: PodPaths) -> None:
    """Delete the pod's emptyDir volumes, its containers' files and their rotated logs. Blocks, and raises OSError.

    The termination messages and the newest logs stay, for the pod's status and the readers of its logs.
    """
    for name in empty_dirs(pod):
        _remove(paths.volumes / name)
    for container, _ in containers_of(pod['spec']):
        work = paths.work(container['name'])
        # It is the home of a `host:` program, which could have put a link in its place.
        for path in [work] if presence.is_symlink(work) else list(work.glob('*')):
            if not path.name.startswith(TERMINATION_PREFIX):
                _remove(path)
        for path in list((paths.logs / container['name']).glob('*.log.[0-9]*')):
            _remove(path)


def _remove(path: Path) -> None:
    """Remove a file, a tree or a link, but not what the link leads to."""
    if presence.is_dir(path, follow_symlinks=False):
        remove_tree(path)
    else:
        path.unlink(missing_ok=True)
