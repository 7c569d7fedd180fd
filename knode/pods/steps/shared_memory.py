"""The containers of a pod share one /dev/shm. A program of the machine keeps the machine's."""

from dataclasses import replace

from kcore import presence
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described
from knode.pods.volumes import held
from knode.runtime.driver import ContainerSpec, Mount

SHM = '/dev/shm'  # noqa: S108 — a mount path


class SharedMemory:
    """The step that mounts the pod's /dev/shm."""

    def __init__(self, host: NodeServices) -> None:
        self._host = host

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        is_machine_program = spec.root is None and spec.layer is None
        if is_machine_program or any(m.target.rstrip('/') == SHM for m in spec.mounts):
            return spec, ()
        source = SHM if state.pod['spec'].get('hostIPC') else self._of_pod(state)
        return replace(spec, mounts=(*spec.mounts, Mount(source, SHM, no_exec=source != SHM))), ()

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
