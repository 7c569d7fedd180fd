"""Where a pod's containers mount one volume inside another. Pure. Source: pkg/volume/util/nested_volumes.go."""

import os
from collections import defaultdict
from collections.abc import Container

from kcore.meta.objects import Obj
from knode.pods.model import containers_of

PATH_MAX = 4096
"""The kernel's limit on the length of a path. A container with a longer mount path fails to start."""


def mount_points(spec: Obj) -> dict[str, set[str]]:
    """The relative paths of the mount points that lie directly in each volume, by its name.

    A kubelet makes a directory for each, in the volumes of API objects only. It does so even if a file is to be mounted
    there, or if the container sees only a subPath of the volume.
    """
    found: dict[str, set[str]] = defaultdict(set)
    for container, _ in containers_of(spec):
        mounts = by_path(container)
        for path in mounts:
            outer = enclosing(path, mounts)
            point = path[len(outer) + 1 :]
            if outer and not point.startswith('..'):
                found[mounts[outer]['name']].add(point)
    return dict(found)


def by_path(container: Obj) -> dict[str, Obj]:
    """A container's volumeMounts by their absolute, normalized paths."""
    listed = (m for m in container.get('volumeMounts') or () if len(m['mountPath']) < PATH_MAX)
    return {absolute(m['mountPath']): m for m in listed}


def absolute(path: str) -> str:
    return os.path.normpath('/' + path.lstrip('/'))


def enclosing(path: str, mounted: Container[str]) -> str:
    """The deepest of the `mounted` paths that lies above `path`; empty if there is none."""
    outer = path[:PATH_MAX].rpartition('/')[0]
    while outer and outer not in mounted:
        outer = outer.rpartition('/')[0]
    return outer
