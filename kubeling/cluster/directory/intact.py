"""Checks that keep a cluster with missing data from being mistaken for a new one."""

from pathlib import Path

from kcore.env import Disk, Env
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout

RESTORE = 'restore a backup with `kctl restore FILE --force`, which loses the writes after it'
REMAINS = (
    'store-[0-9]*/wal',
    'store-[0-9]*/state',
    'store-[0-9].[0-9]*',
    'api-[0-9]*/history',
    'node-[0-9]*/pod-cidr',
    'mover-id',
    'pki.[0-9]*',
)
"""Files that only a cluster that has run leaves. A failed first start or join leaves none of them."""


def remains(data: Path) -> str:
    """A file that shows that a cluster has run in a directory; empty if there is none."""
    found = (path for pattern in REMAINS for path in sorted(data.glob(pattern)))
    return next((path.relative_to(data).parts[0] for path in found), '')


def lost_layout(data: Path, sign: str) -> str:
    return (
        f'{data} has {sign}, but no cluster.json that names the current store; '
        f'put that file back, or {RESTORE}. For a new cluster, name another --data-dir.'
    )


def obstacle(data: Path, env: Env) -> str:
    """Why no new cluster may be made in a directory without cluster.json; empty if one may."""
    sign = remains(data)
    if sign:
        return lost_layout(data, sign)
    layout = Layout(data)
    if env.disk.exists(layout.kubeconfig) and not env.disk.exists(layout.pki):
        return f'a new cluster would overwrite {layout.kubeconfig}; move it, or name another --data-dir.'
    return ''


def _marker(layout: Layout, member: int) -> Path:
    """The marker file that exists from the creation of a store member until it has served once."""
    return layout.data / 'run' / f'member-{member}.new'


def mark_new(layout: Layout, n: int, env: Env) -> None:
    env.disk.mkdir(layout.data / 'run')
    env.disk.replace(_marker(layout, layout.member(n)), b'')


def mark_served(layout: Layout, member: int, env: Env) -> None:
    env.disk.remove(_marker(layout, member))


def has_served(layout: Layout, n: int, env: Env) -> bool:
    return env.disk.exists(layout.data / 'cluster.json') and not env.disk.exists(_marker(layout, layout.member(n)))


def has_data(store_data: Path, disk: Disk) -> bool:
    """Whether anything is left of a member. Its lock and its note of damage do not count."""
    return any(disk.exists(store_data / name) for name in ('member', 'wal', 'state'))


def is_lost(layout: Layout, n: int, env: Env) -> bool:
    return has_served(layout, n, env) and not has_data(layout.store_data(n), env.disk)


def require_majority(layout: Layout, env: Env) -> None:
    """Raise ClusterError if the majority of this directory's store members have lost their data."""
    lost = [layout.store_data(n).name for n in range(1, layout.settings.stores + 1) if is_lost(layout, n, env)]
    if lost and layout.settings.stores - len(lost) <= layout.settings.stores // 2:
        raise ClusterError(
            f'{layout.data} has lost the data of {", ".join(lost)}; put them back, or {RESTORE}. '
            '`kctl cluster delete` gives the cluster up.'
        )


def remedy(layout: Layout, n: int) -> str:
    """The advice for a store member whose data are damaged."""
    if layout.has_peers:  # the remedy depends on the other servers
        return 'Run `kctl machines` on this server for the way back'
    if layout.settings.stores == 1:
        return f'To repair it, {RESTORE}'
    return f'Run `kctl cluster replace store-{n}` while a majority of the members works; otherwise {RESTORE}'
