"""The registry in a cluster of several machines.

One server has it, and says so in the roster. The other nodes pull from that server's node agent
(`knode.images.registry.sharing`), so an image has the same name on all machines.
"""

from kcore.ip import join_address
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.settings.layout import KUBELET_PORT, MachineLayout


def node_flags(layout: MachineLayout, roster: Roster) -> dict[str, str]:
    """The flags that lead a machine's node agent to the registry of another machine."""
    name = roster.registry_server(without=layout.machine)
    if layout.settings.registry or not name:
        return {}
    server = roster.servers[name]
    return {'registry-agent': join_address(server.ip, KUBELET_PORT), 'registry-port': str(server.registry_port)}


def require_only(layout: MachineLayout, roster: Roster) -> None:
    """Refuse a second registry, which would have other images under the same names. Raises ClusterError."""
    other = roster.registry_server(without=layout.machine)
    if layout.settings.registry and other:
        raise ClusterError(
            f"{other} has the cluster's registry, and every machine pulls from it. Start this server with "
            f'--no-registry, or first restart {other} with it.'
        )
