"""The variables, device files and mounts of the devices that a container has asked for."""

from dataclasses import replace

from kcore.meta.devices import claim_names, uses_claims
from knode.pods.host import NodeServices
from knode.pods.prepared_claims import environment, of_container
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described, Note
from knode.runtime.driver import ContainerSpec, Mount


class Devices:
    """The step that gives a container its allocated devices."""

    def __init__(self, host: NodeServices) -> None:
        self._host = host

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        if not uses_claims(state.pod):
            return spec, ()
        prepared = {claim['name'] for claim in state.checkpoint.claims if claim['ready']}
        if not prepared.issuperset(claim_names(state.pod)):  # the checkpoint was lost
            await self._host.claims.prepare(state, self._host.objects.read)
        devices = of_container(state.checkpoint.claims, state.pod, container.spec)
        node = str(self._host.node_root.directory) if self._host.node_root is not None else ''
        mounts = {
            path['target']: Mount(
                path['source'],
                path['target'],
                path['read_only'],
                within='' if device['declared'] else node,
                is_device=path['is_device'],
            )
            for device in devices
            for path in device['paths']
        }
        notes = [
            Note('DeviceEditsIgnored', f'This node does not apply the {", ".join(device["ignored"])} of {device["id"]}')
            for device in devices
            if device['ignored']
        ]
        can = state.driver.capabilities
        if mounts and not (can.has_mounts or can.simulated):
            mounts = {}
            notes.append(Note('MountPathUnavailable', "this node mounts nothing: devices have the machine's paths"))
        return replace(spec, env={**spec.env, **environment(devices)}, mounts=(*spec.mounts, *mounts.values())), notes
