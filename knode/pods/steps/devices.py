"""The variables, device files and mounts of the devices that a container has asked for."""

from collections.abc import Iterator
from dataclasses import replace

from kcore.meta.devices import claim_names, uses_claims
from knode.node.errors import ContainerConfigError, os_text
from knode.pods.host import NodeServices
from knode.pods.prepared_claims import Given, environment, of_container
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
        try:
            mounts = {mount.target: mount for device in devices for mount in self._mounts(device)}
        except OSError as e:
            raise ContainerConfigError(f'failed to prepare the devices of container "{spec.name}": {os_text(e)}') from e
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

    def _mounts(self, device: Given) -> Iterator[Mount]:
        """A declared device has paths of the machine, and a plugin's has those of the node. Raises OSError."""
        root = None if device['declared'] else self._host.node_root
        for path in device['paths']:
            mount = Mount(path['source'], path['target'], path['read_only'], is_device=path['is_device'])
            yield from [mount] if root is None else root.container_mounts(mount, mount.source)
