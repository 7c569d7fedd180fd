"""The processes that a cluster has on this machine besides its components and the programs of its containers.

Invariant: the list is read from the kernel each time, so it has each helper that hangs, and none that has ended.
The agent, manager or supervisor that uses a helper watches it (`kcore.hangs`).
docs/operate/hangs.md says what becomes of each.
"""

import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

import psutil

from kcore import hangs
from kcore.env import Env
from knode.pods import helpers as pod_helpers
from kubeling.cluster.directory import supervisors
from kubeling.cluster.directory.holder import holder_of
from kubeling.cluster.directory.processes import running_process
from kubeling.cluster.settings.components import SHARED_PROCESS, all_components
from kubeling.cluster.settings.layout import Layout

PROGRAMS = {
    'knode/runtime/shim/__main__.py': 'zygote',
    'kingress': 'ingress',
    'kubeling.cluster.archives.backup': 'backup',
    'narrator': 'narrator',
}
"""The kind of a child of a component or a supervisor, by the end of a word of its command line."""
EFFECTS = {
    'holder': 'no pod starts, and the machine opens no connection to one, until an agent has replaced it',
    'zygote': 'no pod starts on its node until the agent has replaced it',
    'ingress': 'its share of the requests waits until the manager has replaced it',
    'shim': 'its containers are not managed until the agent has resumed it',
    'tracer': 'its containers wait until the agent has resumed it',
    'pause': "the pod's ended processes stay until the agent has resumed it",
    'backup': 'no backup is made until the supervisor has resumed it',
    'narrator': 'the terminal reports no faults until the supervisor has resumed it',
}


@dataclass(frozen=True, slots=True)
class Helper:
    kind: str
    process: psutil.Process
    is_frozen: bool
    owner: str = ''
    """The component or the supervisor that watches it; empty for the holder, which all agents share."""
    pod: str = ''
    """The uid of its pod, if it serves only one."""

    def warning(self) -> str:
        of_pod = f' of the pod {self.pod} on' if self.pod else ' of'
        whose = f'{of_pod} {self.owner}' if self.owner else ' of the pod networks'
        return f'the {self.kind}{whose} (process {self.process.pid}) is stopped; {EFFECTS[self.kind]}'


def of(layout: Layout, env: Env) -> list[Helper]:
    """The helpers of a data directory, as far as this user may inspect them."""
    running = {c.name: process for c in all_components(layout) if (process := running_process(layout, c.name, env))}
    nodes = [component.name for component in all_components(layout) if component.role == 'node']
    of_pods = [
        Helper(helper.kind, helper.process, helper.hangs(env), node, helper.pod.name)
        for node in nodes
        for helper in pod_helpers.of_node(layout.data / node, env)
    ]
    owners = {process.pid: SHARED_PROCESS if layout.settings.single_process else n for n, process in running.items()}
    owners |= {process.pid: name for name, process in supervisors.of(layout, env).items()}
    known = {*owners, *(helper.process.pid for helper in of_pods)}  # an agent that is process 1 adopts shims
    children = [helper for helper in _children(owners) if helper.process.pid not in known]
    is_in_use = bool(of_pods) or any(node in running for node in nodes)  # else the ports may be another cluster's now
    holder = holder_of(layout) if is_in_use else None
    return [*([Helper('holder', holder, hangs.is_stopped(holder))] if holder else ()), *children, *of_pods]


def _children(owners: Mapping[int, str]) -> Iterator[Helper]:
    for process in psutil.process_iter() if owners else ():
        with contextlib.suppress(psutil.Error):
            owner = owners.get(process.ppid())
            kind = owner and _kind(process.cmdline())
            if owner and kind:
                yield Helper(kind, process, hangs.is_stopped(process), owner)


def _kind(words: list[str]) -> str:
    """Only the words before the first flag count, since the values of flags are the user's."""
    program = ' '.join(words).partition(' --')[0].split()
    return next((kind for end, kind in PROGRAMS.items() if any(word.endswith(end) for word in program)), '')
