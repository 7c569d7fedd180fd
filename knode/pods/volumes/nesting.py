"""Where a pod's containers mount one volume inside another. Pure. Source: pkg/volume/util/nested_volumes.go."""

from __future__ import annotations

import os
from collections import defaultdict

from kcore.meta.objects import Obj
from knode.pods.model import containers_of
from knode.pods.volumes.payload import Nested

PATH_MAX = 4096
"""The kernel's limit on the length of a path. A container with a longer mount path fails to start."""


def mount_points(spec: Obj) -> dict[str, Nested]:
    """The mount points that lie directly in each volume, by its name."""
    host_paths = {volume['name'] for volume in spec.get('volumes') or () if 'hostPath' in volume}
    found: dict[str, tuple[set[str], set[str]]] = defaultdict(lambda: (set(), set()))
    for container, _ in containers_of(spec):
        listed = (m for m in container.get('volumeMounts') or () if len(m['mountPath']) < PATH_MAX)
        mounts = {os.path.normpath('/' + m['mountPath'].lstrip('/')): m for m in listed}
        for path, inner in mounts.items():
            outer = path.rpartition('/')[0]
            while outer and outer not in mounts:
                outer = outer.rpartition('/')[0]
            point = path[len(outer) + 1 :]
            if outer and not _is_part(mounts[outer]) and not point.startswith('..'):
                directories, unknown = found[mounts[outer]['name']]
                (unknown if _is_part(inner) or inner['name'] in host_paths else directories).add(point)
    return {name: Nested(frozenset(directories), frozenset(unknown)) for name, (directories, unknown) in found.items()}


def _is_part(mount: Obj) -> bool:
    return bool(mount.get('subPath') or mount.get('subPathExpr'))
