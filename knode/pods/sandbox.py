"""Opening a pod's sandbox: address, directory, volumes, and the surroundings that its runtime driver makes."""

from collections.abc import Callable, Mapping
from dataclasses import replace

from kcore.features import ungated
from kcore.meta.devices import uses_claims
from kcore.meta.times import format_time
from knode.node.errors import DeviceError, NoAddress, ShimError, VolumeError, os_text
from knode.pods import impossible, isolation
from knode.pods.cases import GapCase
from knode.pods.host import NodeServices
from knode.pods.pulls import Pulls
from knode.pods.state import PodState
from knode.pods.volumes import etc, held, sharing
from knode.pods.volumes.claims import mounted_twice
from knode.pods.volumes.manager import Volumes
from knode.pods.volumes.overfull import record_overfull
from knode.pods.volumes.types.empty_dir import in_memory
from knode.runtime.driver import SandboxSpec
from knode.runtime.shim.contract import SHM


class Sandboxes:
    """Opens and closes the sandbox of one pod."""

    def __init__(
        self, host: NodeServices, state: PodState, volumes: Volumes, pulls: Pulls, changed: Callable[[], None]
    ) -> None:
        self._host = host
        self._state = state
        self._volumes = volumes
        self._pulls = pulls
        self._changed = changed

    async def open(self) -> None:
        """Open the pod's sandbox. A failure emits an event and raises a NodeError."""
        state = self._state
        if state.handle is not None:
            self._emit('Normal', 'SandboxChanged', 'Pod sandbox changed, it will be killed and re-created.')
        try:
            await self._open()
        except (ShimError, NoAddress) as e:
            self._host.metrics.pod_started(failed=True)
            self._emit('Warning', 'FailedCreatePodSandBox', f'Failed to create pod sandbox: {e}')
            raise
        except VolumeError as e:
            self._emit('Warning', 'FailedMount', str(e))
            raise
        except DeviceError as e:
            text = f'Failed to prepare dynamic resources: prepare dynamic resources: {e}'
            self._emit('Warning', 'FailedPrepareDynamicResources', text)
            raise
        self._host.metrics.pod_started()
        await self._host.checkpoints.save(state.checkpoint)

    async def _open(self) -> None:
        host = self._host
        state = self._state
        spec = state.pod['spec']
        address = next(iter(host.host_ips), '') if spec.get('hostNetwork') else host.addresses.take(state.uid)
        if not address:
            raise NoAddress(host.addresses.trouble)
        start_time = state.checkpoint.start_time or format_time(host.env.clock.wall())
        state.checkpoint = replace(state.checkpoint, address=address, start_time=start_time)
        self._refuse_impossible()
        self._warn_of_repeated_claims()
        # No checkpoint yet: the next agent kills the shim of a pod directory without one.
        state.paths.root.mkdir(mode=0o700, parents=True, exist_ok=True)
        if host.log_directory is not None:
            host.log_directory.open(state.pod, state.paths.logs)
        state.driver = await host.driver_for(state.pod)
        if state.driver.capabilities.is_traced:
            held.remove_mount_points(state)
        memory = in_memory(state) | held.mount_points(host, state)
        await self._volumes.set_up(state.pod)
        if uses_claims(state.pod):
            await host.claims.prepare(state, host.objects.read)
        node_ipc = await self._node_ipc()
        await self._pulls.look_for_secrets(state.pod)
        with host.metrics.sandbox(state.driver.name if spec.get('runtimeClassName') else '', host.env.clock):
            handle = await state.driver.open(self._described(memory, node_ipc), self._changed)
        state.checkpoint = replace(state.checkpoint, handle=handle)
        try:
            await self._volumes.fill()
        except VolumeError:  # no container may start without them
            await self.close()
            raise

    async def _node_ipc(self) -> str:
        """Make sure of the node's IPC namespace if the pod gets it, and return its file. Raises ShimError."""
        root = self._host.node_root
        state = self._state
        if (
            root is None
            or state.driver.capabilities.simulated
            or not isolation.wants_nodes_ipc(state.pod, self._host.machine_programs)
        ):
            return ''
        try:
            async with root.open(SHM):
                return str(root.ipc)
        except OSError as e:
            raise ShimError(f"the node's {SHM}: {os_text(e)}") from e

    def _refuse_impossible(self) -> None:
        why = impossible.volume_error(self._state.pod['spec'])
        if why:
            raise VolumeError(why)
        why = impossible.sandbox_error(self._state.pod, self._host.cluster_domain)
        if why:
            raise ShimError(why)

    def _warn_of_repeated_claims(self) -> None:
        if self._host.gates.is_enabled(ungated.TWO_VOLUMES_OF_ONE_CLAIM):
            return
        for name in mounted_twice(self._state.pod):
            text = f'Several volumes name the claim "{name}", so a kubelet before 1.35 would not start this pod'
            self._emit('Warning', 'ClaimRepeated', f'{text}. Mount one volume at each path')
            self._host.record_pod_case(GapCase.CLAIM_REPEATED, self._state.pod)

    async def close(self) -> None:
        """Remove the sandbox, and end whatever runs in it."""
        await record_overfull(self._host, self._state)
        self._volumes.release()
        if self._state.handle is not None:
            with self._host.metrics.operation('remove_podsandbox', self._host.env.clock):
                await self._state.driver.remove(self._state.handle)

    def _emit(self, level: str, reason: str, message: str) -> None:
        self._host.emit(self._state.pod, level, reason, message)

    def _described(self, memory: Mapping[str, int], node_ipc: str) -> SandboxSpec:
        state = self._state
        pod = state.pod
        can = state.driver.capabilities
        meta = pod['metadata']
        own_network = isolation.wants_own_network(pod, self._host.pod_network, self._host.machine_programs)
        why = can.refusals.get('network')
        if own_network and why:
            self._emit('Warning', 'SharedNetwork', f'The pod shares the network and the ports of the machine: {why}')
        sysctls = isolation.sysctls(pod)
        if can.is_traced and sysctls:
            self._emit('Warning', 'SysctlNotSet', f"A traced pod keeps the machine's {', '.join(sysctls)}")
            sysctls = {}
        # A file system is mounted later in the namespace that the pod gets for its shared directories.
        shared = sorted({*sharing.shared(self._host, state), *map(str, self._volumes.file_systems)})
        return SandboxSpec(
            state.uid,
            meta['namespace'],
            meta['name'],
            str(state.paths.root),
            meta.get('annotations') or {},
            memory,
            hostname=etc.hostname(pod, own_network=own_network, domain=self._host.cluster_domain),
            host_pids=isolation.wants_machines_pids(pod, self._host.pod_network, self._host.machine_programs),
            host_ipc=not isolation.wants_own_ipc(pod, self._host.machine_programs),
            node_ipc=node_ipc,
            address=state.address,
            own_network=own_network and can.isolates_network,
            sysctls=sysctls,
            shared=shared,
            node_root=sharing.node_namespace(self._host, state),
        )
