"""The checks before `kctl server --recover`, which makes one server's log the only history of the cluster."""

from kcore.env import Env
from kstore.member.disputes import LogEnd
from kstore.ops import backup
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import overview
from kubeling.cluster.machines.greeting import say
from kubeling.cluster.machines.settings import how_to_move
from kubeling.cluster.settings.layout import MachineLayout


async def check_others(layout: MachineLayout, env: Env, *, moves: bool) -> None:
    """Refuse a recovery that the other servers make needless or harmful; else say what it loses.

    moves: the server is to get a new address. Raises ClusterError, and what `backup.log_end` raises.
    """
    found = await overview.servers(layout, env)
    if found.rivals:
        raise ClusterError(f'{min(found.rivals)} has been recovered already; join it, or stop it first.')
    if found.apis:
        remedy = how_to_move(layout) if moves else 'start this server without --recover.'
        raise ClusterError(f'the cluster still works at {min(found.apis)}; {remedy}')
    for line in losses(found, backup.log_end(layout.store_data(1), env)):
        say(line)


def losses(found: overview.Overview, own_end: LogEnd) -> list[str]:
    """Warnings of what a recovery of this server may lose. Raises ClusterError if another server should be taken."""
    here = found.here
    logs = found.logs
    silent = {name: contact for name, contact in sorted(found.silent.items()) if name != here}
    for name, contact in silent.items():
        if contact.expires and contact.problem:
            remedy = ' To give up the writes that only it has, stop it first.' if name in found.strangers else ''
            raise ClusterError(f'{name} is not lost: {contact.problem}.{remedy}')
    diverged = logs.diverged_from(here)
    longer = [name for name, end in logs.ends.items() if name not in (here, *diverged) and end > own_end]
    if longer:
        best = max(sorted(longer), key=logs.ends.__getitem__)
        raise ClusterError(
            f'{best} has a longer log than this server, whose recovery would lose writes; stop {best}, and run '
            '`kctl server --recover` there. To give those writes up, stop all servers and repeat this command.'
        )
    lines = [f'! {name} has another history. The writes that only it has are lost.' for name in diverged]
    if silent:
        total = len(found.roster.servers)
        lines.append(f'! This server reaches {total - len(silent)} of {total} store members, its own included.')
        lines += [f'  {name}: {one.problem or "its store member gives no status"}.' for name, one in silent.items()]
        lines.append('  Writes that only those servers have are lost.')
        lines.append('  If they are only partitioned, they continue as a separate cluster.')
    return lines
