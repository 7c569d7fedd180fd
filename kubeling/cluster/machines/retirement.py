"""A machine that no longer belongs to its cluster stops, and starts again only to join anew.

Irreversible: its keys are deleted once the signed roster lists its uid as removed.
"""

from kcore.env import Env
from knode.images.door.directories import remove_tree
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.settings.layout import Layout, MachineLayout

FILE = 'retired'
REMOVED = 'this machine was removed from its cluster'


class Retired(ClusterError):
    exit_code = 3
    """The systemd unit does not restart a machine that exits with this code."""


def verdict(layout: MachineLayout, known: Roster, latest: Roster) -> str:
    """Why the machine must retire; empty if it need not."""
    if layout.uid in latest.removed:
        return REMOVED
    if layout.is_server and latest.epoch != known.epoch:
        return f'the cluster was recovered or restored on {next(iter(latest.servers))}, without this server'
    namesake = latest.servers.get(layout.machine)
    if namesake and namesake.uid != layout.uid:
        return f'the name {layout.machine} is taken by the server at {namesake.ip}'
    return ''


def record(layout: Layout, env: Env, why: str) -> None:
    env.disk.replace(layout.data / FILE, why.encode())


def reason(layout: Layout, env: Env) -> str:
    return env.disk.read(layout.data / FILE).decode() if env.disk.exists(layout.data / FILE) else ''


def finish(layout: MachineLayout, env: Env) -> str:
    """After the machine has stopped: a removed one deletes its credentials. Returns a sentence for the user."""
    why = reason(layout, env)
    if why == REMOVED and env.disk.exists(layout.pki):
        env.disk.remove(layout.kubeconfig)
        remove_tree(layout.pki)
    again = 'server --join' if layout.is_server else 'agent --server'
    text = f'{why}; `kctl {again} URL` with a token joins it again.'
    if why == REMOVED or not layout.settings.stores:
        return text
    return (
        f'{text} {layout.store_data(1)} still holds the store as it was here, and may have writes that the running '
        'cluster lacks. To return to that state instead, stop the servers of that cluster and run '
        '`kctl server --recover` here.'
    )
