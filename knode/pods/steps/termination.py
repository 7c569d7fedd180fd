"""The file for the container's termination message, at the path that its program knows."""

from dataclasses import replace

from knode.node.linux.host import make_file
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described
from knode.runtime.driver import ContainerSpec, Mount


async def termination(state: PodState, container: Container, spec: ContainerSpec) -> Described:
    target = container.spec.get('terminationMessagePath') or '/dev/termination-log'
    taken = {m.target.rstrip('/') for m in spec.mounts}
    in_machines_dev = '/dev' in taken and target.startswith('/dev/')  # CSI plugins mount it; we create nothing there
    if not state.driver.capabilities.has_mounts or target in taken or in_machines_dev:
        return spec, ()
    file = state.paths.termination(spec.name, spec.attempt)
    if spec.attempt >= 2:
        state.paths.termination(spec.name, spec.attempt - 2).unlink(missing_ok=True)
    file.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    make_file(str(file), 0o666)  # the container may run as any user
    return replace(spec, mounts=(*spec.mounts, Mount(str(file), target))), ()
