"""A damaged store member is replaced by one command, and nothing is lost."""

import json
import shutil
from collections.abc import Callable
from functools import partial

from kcore.env import Env
from kubeling.cluster.settings.layout import Layout
from tests.lab.waiting import until_sync
from tests.support.clusters import LocalCluster


def ids(cluster: LocalCluster) -> list[int]:
    return list(json.loads((cluster.data / 'cluster.json').read_text())['members'])


def replace(cluster: LocalCluster, who: str) -> str:
    return cluster.kctl('cluster', 'replace', who, '--data-dir', str(cluster.data), check=False).stderr.strip()


def test_a_damaged_member_and_then_the_leader_are_replaced(new_cluster: Callable[[], LocalCluster]) -> None:
    cluster = new_cluster()
    cluster.up('--nodes', '0')
    cluster.kctl('create', 'configmap', 'kept', '--from-literal=a=b')
    (log,) = (cluster.data / 'store-2' / 'wal').glob('*.wal')
    with log.open('r+b') as f:
        f.seek(log.stat().st_size // 8)
        f.write(b'\xff' * 512)
    cluster.kill('store-2')
    assert 'catches up' in replace(cluster, 'store-2')
    assert ids(cluster) == [1, 4, 3]
    rows = cluster.kctl('cluster', 'status', '--data-dir', str(cluster.data)).stdout.splitlines()
    leader = next(row.split()[0] for row in rows if row.endswith('leader'))
    assert 'catches up' in replace(cluster, leader)
    assert 5 in ids(cluster)
    assert cluster.get('configmap', 'kept')['data'] == {'a': 'b'}
    cluster.kill('store-3' if leader != 'store-3' else 'store-1')
    cluster.kctl('create', 'configmap', 'after', '--from-literal=a=b')
    lost = Layout.load(cluster.data, Env.real()).store_data(2)
    cluster.kill('store-2', 'STOP')
    shutil.rmtree(lost)
    cluster.kill('store-2')
    status = partial(cluster.kctl, 'cluster', 'status', '--data-dir', str(cluster.data))
    until_sync(lambda: 'Run `kctl cluster replace store-2`' in status().stdout)
    assert not (lost / 'wal').exists()
    assert 'store-9 is no member of the store; there are store-1' in replace(cluster, 'store-9')
