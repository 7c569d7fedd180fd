"""The helper processes of pods: a shim, and those of its forks that run no program, such as its tracer.

Invariant: none stays stopped, except while its pod is paused (`knode.localvolumes.pause`). It is resumed and not
replaced, because the pod's containers and its volumes in memory would end with it.
"""

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple, NoReturn

import psutil
import structlog

from kcore import hangs, routine
from kcore.env import Env
from knode.localvolumes.pause import is_paused
from knode.node.linux import host
from knode.runtime.shim.liveness import is_running
from knode.runtime.shim.state import STATE_FILE, latest

log = structlog.get_logger('knode.pods')

LOOK_S = 10.0
"""The interval at which an agent looks for stopped helpers."""
_FIRST_OF_NAMESPACE = re.compile(rb'^NSpid:.*\t1$', re.MULTILINE)


class PodHelper(NamedTuple):
    kind: str
    """`shim`, `tracer`, or `pause` for the process 1 of containers."""
    pod: Path
    """The pod's directory."""
    process: psutil.Process

    def hangs(self, env: Env) -> bool:
        """Whether it is stopped, and not by a pause. A pause is on record before it stops anything."""
        return hangs.is_stopped(self.process) and (self.kind == 'shim' or not is_paused(self.pod, env))


def of_node(node: Path, env: Env) -> Iterator[PodHelper]:
    """The helpers of the pods in an agent's directory, whether or not the agent runs. Blocks."""
    for uid in env.disk.listdir(node / 'pods'):
        pod = node / 'pods' / uid
        with contextlib.suppress(OSError, ValueError, psutil.Error):  # it has no sandbox, or that has just ended
            state = latest(env.disk.read(pod / STATE_FILE))
            shim = psutil.Process(state['pid'])
            if is_running(state['pid'], state['start_ticks'], pod):
                yield PodHelper('shim', pod, shim)
                containers = {record['pid'] for record in state['containers'] if not record['finished_ns']}
                yield from _forks(shim, pod, containers)


def _forks(shim: psutil.Process, pod: Path, containers: set[int]) -> Iterator[PodHelper]:
    words = shim.cmdline()
    for pid in sorted(set(host.children(shim.pid)) - containers):
        with contextlib.suppress(OSError, psutil.Error):
            child = psutil.Process(pid)
            if child.cmdline() == words:
                is_first = _FIRST_OF_NAMESPACE.search(host.read_file(f'/proc/{pid}/status'))
                yield PodHelper('pause' if is_first else 'tracer', pod, child)


def resume_stopped(node: Path, env: Env) -> list[PodHelper]:
    """Resume the helpers of a node's pods that hang, and return them. Blocks."""
    return [helper for helper in of_node(node, env) if helper.hangs(env) and hangs.resume(helper.process)]


async def watch(node: Path, env: Env) -> NoReturn:
    """Keep the helpers of a node's pods running."""
    while True:
        for helper in await env.disk.offload(resume_stopped, node, env):
            log.warning('stopped helper of a pod resumed', kind=helper.kind, uid=helper.pod.name)
        await routine.sleep(LOOK_S)
