"""Starts a control plane and plays cases on it: the real one as processes, and ours on virtual time."""

import asyncio
import tempfile
from collections.abc import Sequence
from pathlib import Path

from kclient.api import Client
from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from kubeling.testing import Cluster
from kubeling.testing.runner import run
from tests.lab.upstream import Side, start_api_server, start_etcd, start_manager, start_scheduler
from tests.twin.clients import connect
from tests.twin.generated.player import Run, play
from tests.twin.generated.steps import Case
from tests.twin.scenarios.metrics import serving
from tests.twin.sides import new_side

REAL_QUIET_S = 3.5
"""Longer than the periods that the real controllers get here."""
OUR_QUIET_S = 18.0
"""Longer than the periods of our binder and autoscaler."""
NODE_GRACE_S = 86_400
"""The nodes send no heartbeats."""


def on_real(cases: Sequence[Case], programs: Path | None) -> list[Run]:
    async def main(side: Side) -> list[Run]:
        async with connect(side.kubeconfig) as client:
            return await _with_metrics(client, cases, REAL_QUIET_S)

    with new_side('real', programs) as side:
        start_api_server(side, start_etcd(side, '--unsafe-no-fsync'))
        side.wait_until_ready()
        common = ('--leader-elect=false', '--kube-api-qps=1000')
        start_scheduler(side, *common)
        periods = ('--pvclaimbinder-sync-period=2s', '--horizontal-pod-autoscaler-sync-period=2s')
        start_manager(side, *common, *periods, f'--node-monitor-grace-period={NODE_GRACE_S}s')
        runs = asyncio.run(main(side))
        side.check()
        return runs


def on_ours(cases: Sequence[Case], release: str) -> list[Run]:
    async def main() -> list[Run]:
        settings: Obj = {'api': {'addons': False}, 'manager': {'node_monitor_grace_period_s': NODE_GRACE_S}}
        async with Cluster(nodes=0, seed=1, kubernetes=release, settings=settings) as cluster:
            return await _with_metrics(cluster.client, cases, OUR_QUIET_S)

    return run(main())


async def _with_metrics(client: Client, cases: Sequence[Case], quiet_s: float) -> list[Run]:
    with tempfile.TemporaryDirectory(prefix='kubeling-twin-') as folder:
        async with serving(client, *Authority(Path(folder), Env.real()).ensure(Leaf('metrics', 'metrics'))):
            return await play(client, cases, quiet_s)
