"""A stand-in that is not confined reads the machine's files. It gets a writable layer, so that it changes none."""

import os
from dataclasses import replace
from pathlib import Path

from kcore import presence
from kcore.contracts.programs import STAND_INS_ANNOTATION, is_stand_in
from knode.images.catalogue import is_server
from knode.images.layers.removal import remove_tree
from knode.node.errors import RunError, os_text
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described, Note
from knode.runtime.driver import ContainerSpec, Mount, WritableLayer

NO_SANDBOX = 'this node has neither namespaces nor tracing (`kctl cluster status` shows how to get them)'
UNPROTECTED = Note('SharedFiles', f'The stand-in can change and remove files of the machine: {NO_SANDBOX}')
_PROBES = ('livenessProbe', 'readinessProbe', 'startupProbe')


class StandIn:
    """The step that announces a stand-in, and keeps its writes from the machine."""

    def __init__(self, host: NodeServices) -> None:
        self._host = host
        self._users_home = os.path.expanduser('~')

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        image = container.image
        can = state.driver.capabilities
        if can.simulated or not is_stand_in(image.id):
            return spec, ()
        notes = []
        if not image.is_fallback:  # the pull has warned of a fallback
            why = f'--image-sources begins with catalogue, or the node has the annotation {STAND_INS_ANNOTATION}'
            text = f'This node runs a stand-in for image "{image.reference}": {why}'
            notes.append(Note('ImageStandIn', text, 'Normal'))
        if spec.root is not None or self._host.stand_in_writes == 'machine':
            return spec, notes
        if can.has_mounts:
            try:
                return await self._with_layer(state, container, spec), notes
            except OSError as e:
                raise RunError(os_text(e)) from e
        if image.is_fallback and _runs_commands_of_pod(container):
            raise RunError(
                f'image "{image.reference}" is not available, and its stand-in would run the pod\'s commands on the '
                f'files of the machine: {NO_SANDBOX}. To allow that, start the cluster with --stand-in-writes machine'
            )
        return spec, [*notes, UNPROTECTED]

    async def _with_layer(self, state: PodState, container: Container, spec: ContainerSpec) -> ContainerSpec:
        directory, _ = state.paths.writable_layer(spec.name)
        if presence.exists(directory):  # each attempt begins with the machine's files
            await self._host.env.disk.offload(remove_tree, directory)
        places = [path for path in (self._users_home, container.spec.get('workingDir')) if path]
        # At its path on the machine, the file would be changed only in the layer.
        termination_log = container.spec.get('terminationMessagePath') or '/dev/termination-log'
        return replace(
            spec,
            layer=WritableLayer(str(directory), places),
            mounts=(*spec.mounts, *_home_mounts(state.paths.work(spec.name), container, spec)),
            env={**spec.env, 'KUBELING_TERMINATION_LOG': termination_log},
            privileged=bool((container.spec.get('securityContext') or {}).get('privileged')),
        )


def _home_mounts(home: Path, container: Container, spec: ContainerSpec) -> list[Mount]:
    """The mount that keeps the container's home writable wherever the data directory lies; none if a volume hides it.

    It also hides the writable layer, which lies in the same directory.
    """
    if any(home.is_relative_to(mount['mountPath']) for mount in container.spec.get('volumeMounts') or ()):
        return []
    source = home / '.home'
    source.mkdir(0o755, exist_ok=True)
    return [Mount(str(source), str(home), read_only=spec.read_only_root)]


def _runs_commands_of_pod(container: Container) -> bool:
    """Whether the pod's spec decides which programs run, by its command, its probes or its hooks."""
    c = container.spec
    actions = [*(c.get(probe) for probe in _PROBES), *(c.get('lifecycle') or {}).values()]
    has_exec_action = any(isinstance(action, dict) and 'exec' in action for action in actions)
    return bool(c.get('command')) or has_exec_action or not is_server(container.image)
