"""What a pod has written: its logs, its containers' own files, its emptyDir volumes. Blocking: walks directories."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from knode.runtime.shim.logs import BACKLOG_SUFFIX


def usage(root: Path, *, skip: tuple[str, ...] = ()) -> tuple[int, int]:
    """(bytes, inodes) below `root`, as `du` counts: blocks, not lengths, and links once. Mounts are not entered.

    skip:  endings of the file names that do not count.
    """
    total = count = 0
    seen: set[int] = set()
    try:
        device = os.lstat(root).st_dev
    except OSError:
        return 0, 0
    for stat in _walk(root, skip):
        if stat.st_dev != device or (stat.st_nlink > 1 and stat.st_ino in seen):
            continue
        seen.add(stat.st_ino)
        total, count = total + stat.st_blocks * 512, count + 1
    return total, count


def _walk(root: Path, skip: tuple[str, ...]) -> Iterator[os.stat_result]:
    waiting = [str(root)]
    while waiting:
        try:
            entries = [entry for entry in os.scandir(waiting.pop()) if not entry.name.endswith(skip)]
        except OSError:  # gone, or closed to us
            continue
        for entry in entries:
            try:
                if entry.is_dir(follow_symlinks=False):
                    waiting.append(entry.path)
                yield entry.stat(follow_symlinks=False)
            except OSError:
                continue


def of_pod(root: Path, containers: Iterable[str], volumes: Iterable[str]) -> tuple[dict[str, int], dict[str, int], int]:
    """A pod's disk usage: bytes by container, bytes by volume, and the total of inodes."""
    disk: dict[str, int] = {}
    inodes = 0
    for name in containers:
        for size, count in (usage(root / 'containers' / name), usage(root / 'logs' / name, skip=(BACKLOG_SUFFIX,))):
            disk[name], inodes = disk.get(name, 0) + size, inodes + count
    kept: dict[str, int] = {}
    for name in volumes:
        kept[name], count = usage(root / 'volumes' / name)
        inodes += count
    return disk, kept, inodes
