"""The variables that the pod gives a container, and its command, which may refer to them (not to the image's).

Source: containerd internal/cri/opts/spec_opts.go (WithProcessArgs), runc libcontainer/env.go.
"""

from collections.abc import Mapping
from dataclasses import replace

from kcore.meta.objects import Obj
from knode.images.catalogue import Image
from knode.node.errors import RunError
from knode.pods.envfiles import read_files
from knode.pods.environment import environment, references
from knode.pods.expand import expand_words
from knode.pods.gaps import cases_of_variables
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described
from knode.runtime.driver import ContainerSpec


class Command:
    """The step that sets a container's variables and command."""

    def __init__(self, host: NodeServices) -> None:
        self._host = host

    async def __call__(self, state: PodState, container: Container, spec: ContainerSpec) -> Described:
        c = container.spec
        env = await variables(self._host, state, c)
        if not state.driver.capabilities.simulated:
            for case in cases_of_variables({**container.image.env, **env}):
                self._host.record_pod_case(case, state.pod)
        whole = {**spec.env, **env}
        if spec.root is not None and whole.get('HOME') == '':  # as in runc, the user's account then names it
            del whole['HOME']
        return replace(spec, env=whole, argv=arguments(c, container.image, env)), ()


async def variables(host: NodeServices, state: PodState, c: Obj) -> dict[str, str]:
    """The variables that the pod gives a container. Raises ContainerConfigError, and kclient errors."""
    sources = await host.sources(state.pod, *references(c), own_network=state.own_network)
    sources = replace(sources, files=await read_files(state, c, host.env.disk))
    return environment(state.pod, c, host.downward(state.address), sources)


def arguments(c: Obj, image: Image, env: Mapping[str, str]) -> list[str]:
    """The container's argv. Raises RunError when neither the pod nor the image names a command."""
    command, args = (expand_words(c.get(key) or (), env) for key in ('command', 'args'))
    entrypoint = () if image.entrypoint == ('',) else image.entrypoint  # clears that of a base image
    argv = command + args if command else [*entrypoint, *(args or image.cmd)]
    if not argv:
        raise RunError('no command specified')
    return argv
