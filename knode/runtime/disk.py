"""What a pod has written: its logs, its containers' own files, its emptyDir volumes. Blocking: walks directories."""

from collections.abc import Iterable
from functools import partial
from pathlib import Path

import structlog

from knode.node.linux import diskusage, userns
from knode.node.linux.asroot import ChildFailed, RootCall
from knode.runtime.shim.logs import BACKLOG_SUFFIX

log = structlog.get_logger('knode.disk')


def disk_usage(root: Path, *, skip: tuple[str, ...] = ()) -> tuple[int, int]:
    """(bytes, inodes) below `root`; see `diskusage.measure`. skip: endings of the file names that do not count.

    A tree in which a container has closed a directory to the agent's user is measured by a child process.
    """
    found = diskusage.measure(str(root), skip)
    ids = userns.best_user_id_mode() if found.closed else None
    if ids not in {None, userns.UserIdMode.ROOT}:
        try:
            found = diskusage.Measured(*RootCall(ids, partial(diskusage.measure, str(root), skip)).run_blocking())
        except (OSError, ChildFailed) as e:
            log.warning('closed directories not measured', directory=str(root), err=str(e))
    return found.bytes, found.inodes


def of_pod(root: Path, containers: Iterable[str], volumes: Iterable[str]) -> tuple[dict[str, int], dict[str, int], int]:
    """A pod's disk usage: bytes by container, bytes by volume, and the total of inodes."""
    disk: dict[str, int] = {}
    inodes = 0
    for name in containers:
        for size, count in (
            disk_usage(root / 'containers' / name),
            disk_usage(root / 'logs' / name, skip=(BACKLOG_SUFFIX,)),
        ):
            disk[name] = disk.get(name, 0) + size
            inodes = inodes + count
    kept: dict[str, int] = {}
    for name in volumes:
        kept[name], count = disk_usage((root / 'volumes' / name).resolve())  # a link, if it is in the machine's tmpfs
        inodes += count
    return disk, kept, inodes
