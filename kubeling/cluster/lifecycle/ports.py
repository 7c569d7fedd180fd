"""Chooses free addresses and ports for a cluster."""

import socket
from dataclasses import replace

from kcore.env import Env
from kubeling.cluster.directory import claims
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.preparation import check_ports
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import ADDRESS_BLOCKS, AGENT_PORTS, OWN_AGENT_PORTS, Layout
from kubeling.cluster.settings.model import PORT_BASE_MAX
from kubeling.cluster.settings.overrides import override
from kubeling.cluster.settings.systems import IS_LINUX


def choose(layout: Layout, env: Env, *, movable: bool) -> Layout:
    """The layout with ports that are free, as far as they may be chosen.

    A process that listens on all addresses (another Kubernetes' kubelet, say) takes the agents' usual ports from every
    node, whatever the port base is.  movable: it is a new cluster, and the user gave no port base. Raises ClusterError
    when each one is taken, with the reason for the first.
    """
    problem: ClusterError | None = None
    for step in range(ADDRESS_BLOCKS if movable else 1):
        base = layout.port_base + 100 * step
        if base > PORT_BASE_MAX:
            break
        found = replace(layout, agent_ports=0).changed(override(port_base=base))
        if IS_LINUX and layout.settings.nodes and not all(_free((found.spare_address, port)) for port in AGENT_PORTS):
            found = replace(found, agent_ports=base + OWN_AGENT_PORTS)
        if not movable:
            return found  # other conflicts are reported later, with the advice to choose another base
        try:
            claims.check(found, env)
            check_ports(found, all_components(found))
        except ClusterError as e:
            problem = problem or e
        else:
            return found
    assert problem is not None, 'the first port base is always looked at'
    raise problem


def _free(address: tuple[str, int]) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(address)
        except OSError:
            return False
    return True
