"""Measures what a running cluster holds: memory, descriptors, threads, processes, disk space and files."""

import contextlib
import os
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import psutil

from kcore.env import Env
from tests.lab import localcluster
from tests.lab.live_files import open_files, paths_below, stats_of

MEMORY = 'memory MB'
DESCRIPTORS = 'descriptors'
SPARE = 'spare sockets'
"""Sockets that are neither bound nor connected. An agent's pools of them drain and refill, so they count apart."""
THREADS = 'threads'
PROCESSES = 'processes'
DISK = 'disk MB'
FILES = 'files'
OTHERS = 'others'
"""The owner of all processes that are not components: the supervisor, the zygotes, the shims and the containers."""
BLOCK_BYTES = 512
"""The unit of `st_blocks`."""
INODE_COLUMNS = {'tcp': 9, 'tcp6': 9, 'udp': 9, 'udp6': 9, 'netlink': 9, 'unix': 6}
"""The tables of sockets in /proc/PID/net, and the column in which each has the inode."""


@dataclass
class Sample:
    """What the cluster held between two rounds."""

    seconds: float
    """The time since the churn began."""
    pids: dict[str, int]
    """The process of each component. A restart would hide a leak."""
    figures: dict[str, dict[str, float]] = field(default_factory=lambda: defaultdict(dict))
    """For each measure, the amount of each owner. An owner is a component, OTHERS, or a folder of the cluster."""

    def add(self, measure: str, owner: str, amount: float) -> None:
        self.figures[measure][owner] = self.figures[measure].get(owner, 0) + amount


def take(data: Path, seconds: float) -> Sample:
    """Measure the cluster of a data directory."""
    components = localcluster.components(data, Env.real())
    sample = Sample(round(seconds, 1), {name: process.pid for name, process in components.items()})
    owners = {pid: name for name, pid in sample.pids.items()}
    # Our parent is the keeper of `tests.lab.guard`. It adopts orphans, so the whole cluster descends from it.
    processes = [p for p in psutil.Process(os.getppid()).children(recursive=True) if p.pid != os.getpid()]
    in_use = {link for process in processes for link in _sockets_in_use(process.pid)}
    for process in processes:
        _add_process(sample, owners.get(process.pid, OTHERS), process, in_use)
    for folder in sorted(data.iterdir()):
        _add_folder(sample, folder)
    return sample


def _sockets_in_use(pid: int) -> Iterator[str]:
    """The bound or connected sockets in the network namespace of a process, as /proc/PID/fd names them."""
    for table, column in INODE_COLUMNS.items():
        with contextlib.suppress(OSError):  # the process has ended, or the kernel has no IPv6
            for row in Path(f'/proc/{pid}/net/{table}').read_text(errors='replace').splitlines()[1:]:
                yield f'socket:[{row.split()[column]}]'


def _add_process(sample: Sample, owner: str, process: psutil.Process, sockets_in_use: set[str]) -> None:
    # A probe may end meanwhile. Without root, the descriptors of another user's container cannot be listed.
    with contextlib.suppress(psutil.Error, OSError):
        sample.add(PROCESSES, 'cluster', 1)
        memory = process.memory_info()
        # The shared pages are those of files, such as the store's. They are the kernel's cache, and do not count.
        sample.add(MEMORY, owner, (memory.rss - memory.shared) / 2**20)
        sample.add(THREADS, owner, process.num_threads())
        for link in open_files(process.pid):
            is_spare = link.startswith('socket:') and link not in sockets_in_use
            sample.add(SPARE if is_spare else DESCRIPTORS, owner, 1)


def _add_folder(sample: Sample, folder: Path) -> None:
    for stat in stats_of(paths_below(folder)).values():
        sample.add(DISK, folder.name, stat.st_blocks * BLOCK_BYTES / 2**20)
        sample.add(FILES, folder.name, 1)
