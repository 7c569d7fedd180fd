"""The containers of a pod share one /dev/shm, with `hostIPC` their host's. A host program keeps the machine's."""

import os
from dataclasses import replace

from kcore import presence
from knode.node.errors import ContainerConfigError, os_text
from knode.pods.host import NodeServices
from knode.pods.isolation import wants_nodes_ipc
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described
from knode.pods.volumes import held
from knode.runtime.driver import ContainerSpec, Mount
from knode.runtime.shim.contract import SHM


class SharedMemory:
    """The step that mounts the pod's /dev/shm."""

    def __init__(self, host: NodeServices) -> None:
        self._host = host

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        is_machine_program = spec.root is None and spec.layer is None
        if is_machine_program or any(m.target.rstrip('/') == SHM for m in spec.mounts):
            return spec, ()
        if not state.pod['spec'].get('hostIPC'):
            return replace(spec, mounts=(*spec.mounts, Mount(self._of_pod(state), SHM, no_exec=True))), ()
        try:
            return replace(spec, mounts=(*spec.mounts, *self._of_host(state))), ()
        except OSError as e:
            raise ContainerConfigError(f'failed to prepare {SHM} of container "{spec.name}": {os_text(e)}') from e

    def _of_host(self, state: PodState) -> list[Mount]:
        root = self._host.node_root
        mount = Mount(SHM, SHM)
        if root is None or not wants_nodes_ipc(state.pod, self._host.machine_programs) or _has_machines_ipc(state):
            return [mount]
        return root.container_mounts(mount, SHM)

    def _of_pod(self, state: PodState) -> str:
        shared = state.paths.root / held.SHARED
        if held.reach(state, shared):
            return str(shared)
        home, source = held.own_directory(self._host, state)
        if state.driver.capabilities.is_traced:
            home = source = self._host.memory.data_directory(state.uid) or state.paths.root
        directory = home / '.shm'
        if not presence.exists(directory):
            directory.mkdir()
            directory.chmod(0o1777)
        state.shm_directory = directory
        return str(source / '.shm')


def _has_machines_ipc(state: PodState) -> bool:
    """Whether the pod's sandbox is in the machine's IPC namespace, as those of 0.9.0 are. Raises OSError."""
    if state.handle is None or not state.driver.capabilities.isolates_fs:
        return False
    return os.path.samefile(f'/proc/{state.handle.pid}/ns/ipc', '/proc/self/ns/ipc')
