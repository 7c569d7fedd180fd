"""Data that are missing are never mistaken for a new cluster."""

from __future__ import annotations

from pathlib import Path

from kcore.env import Env
from kctl.local.layout import ClusterError, Layout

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
"""Only a cluster that has run leaves these. A first start or a join that has failed leaves none of them."""


def remains(data: Path) -> str:
    """A file that shows that a cluster has run in a directory; empty if there is none."""
    found = (path for pattern in REMAINS for path in sorted(data.glob(pattern)))
    return next((path.relative_to(data).parts[0] for path in found), '')


def lost_layout(data: Path, sign: str) -> ClusterError:
    return ClusterError(
        f'{data} has {sign}, but no cluster.json that names the current store; '
        f'put that file back, or {RESTORE}. For a new cluster, name another --data-dir.'
    )


def require_new(data: Path, env: Env) -> None:
    """Of a directory without cluster.json. Raises ClusterError."""
    if sign := remains(data):
        raise lost_layout(data, sign)
    layout = Layout(data)
    if env.disk.exists(layout.kubeconfig) and not env.disk.exists(layout.pki):
        raise ClusterError(f'a new cluster would overwrite {layout.kubeconfig}; move it, or name another --data-dir.')
