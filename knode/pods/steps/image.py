"""What the image gives its containers: files, variables, working directory and stop signal."""

import signal
from dataclasses import replace

from kcore.contracts.programs import is_stand_in
from knode.images.catalogue import DEFAULT_PATH, host_environment
from knode.images.layers.removal import remove_tree
from knode.node.errors import RunError
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described
from knode.runtime.driver import ContainerSpec, ImageRoot, Mount


class FromImage:
    """The step that applies the image's files and configuration."""

    def __init__(self, host: NodeServices) -> None:
        self._disk = host.env.disk

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        image = container.image
        facts = replace(
            spec.facts,
            image=container.spec['image'],
            image_id=image.id,
            stop_signal=signal_number(image.stop_signal),
            own_root=bool(image.layers),
        )
        if not image.layers:
            inherited = host_environment(is_stand_in=is_stand_in(image.id))
            return replace(spec, env={**inherited, **image.env}, facts=facts), ()
        upper, work = state.paths.writable_layer(spec.name)
        if spec.attempt:  # each attempt begins with the image's files
            await self._disk.offload(remove_tree, upper)
        root = ImageRoot(image.layers, str(upper), str(work), image.user, volumes=image.volumes)
        mounts = tuple(Mount(path, path, read_only=True, recursive=True) for path in image.borrowed)
        env = {'PATH': DEFAULT_PATH, **image.env}
        return replace(spec, root=root, cwd=image.cwd or '/', env=env, mounts=mounts, facts=facts), ()


def signal_number(text: str) -> int:
    """The number of a signal written as `SIGQUIT`, `QUIT`, `3` or `SIGRTMIN+3`; 0 if empty. Raises RunError."""
    name, _, offset = text.upper().removeprefix('SIG').replace('-', '+-').partition('+')
    try:
        number = int(text or 0) if text.isdecimal() or not text else signal.Signals[f'SIG{name}'] + int(offset or 0)
    except KeyError, ValueError:
        number = -1
    if not 0 <= number < signal.NSIG:
        raise RunError(f'the image has an unknown stop signal "{text}"')
    return number
