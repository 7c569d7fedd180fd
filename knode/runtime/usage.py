"""Measures the CPU and memory of a pod's containers from /proc. It blocks for some 50 µs for each process.

Only the pod's own processes are visited, along the kernel's lists of children. A process whose parent has ended is a
child of the one that keeps the container's PID namespace. Where containers share one, that is the shim or a child
of it, and the mark in the environment says which container the process belongs to.
"""

import os
from collections.abc import Iterator, Mapping

from knode.node.linux import host
from knode.runtime.driver import NS_PER_SECOND, ContainerRecord, Stats
from knode.runtime.shim.contract import CONTAINER_VARIABLE

_TICK_NS = NS_PER_SECOND // os.sysconf('SC_CLK_TCK')
_LEAST_CPU_NS = _TICK_NS // 2
"""The estimate for a CPU time that /proc rounds down to 0. metrics-server drops a pod if a container reports 0."""
_PAGE_BYTES = os.sysconf('SC_PAGE_SIZE')


def by_container(shim: int, running: Mapping[str, ContainerRecord]) -> dict[str, Stats]:
    """The resource usage of each container, by container id.

    shim:     pid of the pod's shim.
    running:  by container id.
    """
    return {i: _sum(pids) for i, pids in _roots(shim, running).items()}


def shared_once(shim: int, running: Mapping[str, ContainerRecord]) -> int:
    """Bytes of memory of these containers together, each page divided among those that share it. Slow."""
    roots = [pid for pids in _roots(shim, running).values() for pid in pids]
    return sum(_proportional_bytes(member) for pid in roots for member in _family(pid))


def _proportional_bytes(pid: int) -> int:
    try:
        lines = host.read_file(f'/proc/{pid}/smaps_rollup').splitlines()
    except OSError:  # it has ended, or has become another user's: what it shares is not known
        found = of_process(pid)
        return found.rss_bytes if found else 0
    return 1024 * next((int(line.split()[1]) for line in lines if line.startswith(b'Pss:')), 0)


def _roots(shim: int, running: Mapping[str, ContainerRecord]) -> dict[str, list[int]]:
    """The top processes of each container, by container id: those whose parent is outside the container."""
    families = {i: [r.pid, *(host.children(r.keeper) if r.keeper else ())] for i, r in running.items()}
    known = {pid for r in running.values() for pid in (r.pid, r.keeper)}
    for pid in host.children(shim):
        if pid not in known:
            for orphan in [pid] if _marked(pid, running) else host.children(pid):
                container_id = _marked(orphan, running)
                if container_id:
                    families[container_id].append(orphan)
    return families


def _marked(pid: int, running: Mapping[str, ContainerRecord]) -> str:
    environ = b'\0' + host.environ(pid)
    return next((i for i in running if f'\0{CONTAINER_VARIABLE}={i}\0'.encode() in environ), '')


def _sum(roots: list[int]) -> Stats:
    cpu = memory = count = 0
    for pid in roots:
        for member in _family(pid):
            found = of_process(member)
            if found is not None:
                cpu = cpu + found.cpu_ns
                memory = memory + found.rss_bytes
                count = count + 1
    return Stats(max(cpu, _LEAST_CPU_NS), memory, count)


def _family(pid: int) -> Iterator[int]:
    waiting = [pid]
    while waiting:
        pid = waiting.pop()
        yield pid
        waiting += host.all_children(pid)


def of_process(pid: int) -> Stats | None:
    """One process's usage, with the CPU time of children that it has reaped; None if it has ended."""
    try:
        text = host.read_file(f'/proc/{pid}/stat')
    except OSError:
        return None
    fields = text[text.rindex(b')') + 2 :].split()
    ticks = sum(int(fields[i]) for i in (11, 12, 13, 14))  # utime, stime, cutime, cstime
    return Stats(ticks * _TICK_NS, int(fields[21]) * _PAGE_BYTES, 1)
