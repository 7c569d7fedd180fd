"""Sets the container's working directory and host name, and the variables with its address and its directories."""

import socket
from dataclasses import replace

from kcore.contracts.programs import is_machine_program, is_stand_in
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.steps.step import Container, Described
from knode.pods.volumes import etc
from knode.runtime.driver import ContainerSpec


async def surroundings(host: NodeServices, state: PodState, container: Container, spec: ContainerSpec) -> Described:
    hostname = etc.hostname(state.pod, own_network=state.own_network, domain=host.cluster_domain)
    env = {'HOSTNAME': hostname or socket.gethostname()}
    # Stand-ins and host programs bind the pod's address, since they may have the machine's network.
    if is_stand_in(container.image.id) or is_machine_program(container.spec['image']):
        env['POD_IP'] = state.address
        addresses = host.pod_ips(state.address)
        if len(addresses) > 1:
            env['POD_IPS'] = ','.join(addresses)
    if spec.root is None:
        env |= _directories(state, spec)
    cwd = container.spec.get('workingDir') or env.get('HOME') or spec.cwd
    # The image's own variables win, as in containerd: servers take the address to bind from `ENV HOSTNAME`.
    return replace(spec, env={**env, **spec.env}, cwd=cwd, hostname=hostname), ()


def _directories(state: PodState, spec: ContainerSpec) -> dict[str, str]:
    """Directory variables for a program of the machine. Only the agent's user can enter the pod's directory."""
    paths = state.paths
    home = paths.work(spec.name)
    home.mkdir(mode=0o755, parents=True, exist_ok=True)
    return {
        'HOME': '/' if spec.uid and state.driver.capabilities.change_user else str(home),
        'KUBELING_POD_DIR': str(paths.root),
        'KUBELING_VOLUMES': str(paths.volumes),
        'KUBELING_TERMINATION_LOG': str(paths.termination(spec.name, spec.attempt)),
    }
