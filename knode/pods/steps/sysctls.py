"""Sysctls of the whole machine, which charts set in a privileged init container and only root may change.

Without root, such a container gets a file in the place of each. Its write succeeds and changes nothing. If the machine
does not have the value, the start of each later container of the pod names the command that sets it.

Only the sysctls listed here are covered, and only in init containers. Any other write fails without root.
"""

import os
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from knode.node.linux.host import replace_file
from knode.node.linux.userns import UserIdMode
from knode.pods.host import NodeServices
from knode.pods.security import merged
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described, Note
from knode.runtime import remedies
from knode.runtime.driver import ContainerSpec

CEILINGS = (
    'fs.aio-max-nr', 'fs.file-max', 'fs.inotify.max_queued_events', 'fs.inotify.max_user_instances',
    'fs.inotify.max_user_watches', 'fs.nr_open', 'kernel.pid_max', 'kernel.threads-max', 'net.core.netdev_max_backlog',
    'net.core.rmem_max', 'net.core.wmem_max', 'net.netfilter.nf_conntrack_max', 'vm.max_map_count',
)  # fmt: skip
"""The sysctls that are upper limits, so that a higher value on the machine also satisfies a pod."""
EXACT = ('vm.dirty_background_ratio', 'vm.dirty_ratio', 'vm.overcommit_memory', 'vm.swappiness', 'vm.zone_reclaim_mode')
_NUMBER = re.compile(rb'\s*(\d{1,20})\s')
"""Matches the number that a container wrote. No other text may get into the command that an administrator copies."""


class Sysctls:
    """The step that lets a privileged init container write sysctls without changing the machine."""

    def __init__(self, host: NodeServices) -> None:
        self._disk = host.env.disk

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        inits = [
            c['name'] for c in state.pod['spec'].get('initContainers') or () if merged(state.pod, c).get('privileged')
        ]
        if not inits or state.driver.capabilities.ids not in {UserIdMode.SINGLE, UserIdMode.RANGE, UserIdMode.TRACED}:
            return spec, ()
        wanted = {name: value for init in inits for name, value in _written(_directory(state, init))}
        lacking = {name: value for name, value in wanted.items() if not holds(name, value, self._now(name))}
        if spec.root is not None and container.kind == 'init' and spec.name in inits:
            covers = await self._disk.offload(self._covers, _directory(state, spec.name))
            spec = replace(spec, root=replace(spec.root, sysctls=covers))
        if not lacking:
            return spec, ()
        has = ', '.join(f'{name}={self._now(name)}' for name in lacking)
        text = f'An init container cannot change the machine, which has {has}. Run as root: {remedies.sysctl(lacking)}'
        return spec, [Note('SysctlNotSet', text)]

    def _now(self, name: str) -> str:
        return remedies.setting(self._disk, name)

    def _covers(self, directory: Path) -> dict[str, str]:
        """Write the machine's values into files whose time tells that no container has written to them. Blocks."""
        directory.mkdir(parents=True, exist_ok=True)
        covers = {}
        for name in (*CEILINGS, *EXACT):
            value = self._now(name)
            if value:
                file = covers[f'/proc/sys/{name.replace(".", "/")}'] = str(directory / name)
                replace_file(file, f'{value}\n'.encode(), mode=0o644, sync=False)
                os.utime(file, (0, 0))
        return covers


def holds(name: str, wanted: str, now: str) -> bool:
    """Whether the machine's value satisfies a pod."""
    return now.isdecimal() and (int(now) >= int(wanted) if name in CEILINGS else int(now) == int(wanted))


def _directory(state: PodState, container: str) -> Path:
    return state.paths.work(container) / '.sysctls'


def _written(directory: Path) -> Iterator[tuple[str, str]]:
    for name in (*CEILINGS, *EXACT):
        try:
            fd = os.open(directory / name, os.O_RDONLY | os.O_CLOEXEC)
        except FileNotFoundError:
            continue
        try:
            found = _NUMBER.match(os.read(fd, 64) + b'\n') if os.fstat(fd).st_mtime else None
        finally:
            os.close(fd)
        if found:
            yield name, found[1].decode()
