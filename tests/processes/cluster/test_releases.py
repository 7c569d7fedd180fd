"""Clusters of earlier releases under this one, with real processes."""

import json
import subprocess
import sys

import pytest

from kcore import __version__
from kcore.features.gates import DEFAULT
from tests.lab.waiting import until_sync
from tests.support.releases import check_out, since

pytestmark = pytest.mark.needs('history')

TEMPLATE = {
    'metadata': {'labels': {'app': 'web'}},
    'spec': {'containers': [{'name': 'c', 'image': 'pause'}], 'hostNetwork': False, 'terminationGracePeriodSeconds': 0},
}
WEB = {
    'apiVersion': 'apps/v1',
    'kind': 'Deployment',
    'metadata': {'name': 'web'},
    'spec': {'selector': {'matchLabels': {'app': 'web'}}, 'template': TEMPLATE},
}


def running(cluster):
    """What a rollout or a restart would change."""
    return [
        (
            o['metadata']['uid'],
            [(c['containerID'], c['restartCount']) for c in o['status'].get('containerStatuses', ())],
        )
        for o in cluster.get('replicasets,pods')['items']
    ]


def start_with_a_deployment(cluster, release, folder):
    check_out(release, folder)
    start = ('up', f'--data-dir={cluster.data}', f'--port-base={cluster.port_base}', '--stores=1', '--nodes=1')
    subprocess.run([sys.executable, '-m', 'kctl', 'cluster', *start], cwd=folder, env=cluster.environment, check=True)
    cluster.kctl('apply', '-f', '-', stdin=json.dumps(WEB))
    cluster.kctl('rollout', 'status', 'deployment/web')


@pytest.mark.parametrize('release', since('0.2.1'))
def test_a_running_cluster_is_restarted_with_this_release_and_keeps_its_objects(new_cluster, tmp_path, release):
    def node_version():
        return cluster.get('node/node-1')['status']['nodeInfo']['kubeletVersion'].partition('-kubeling.')[2]

    cluster = new_cluster()
    start_with_a_deployment(cluster, release, tmp_path / 'old')
    assert node_version() == release
    before = [uid for uid, _ in running(cluster)]
    cluster.down()

    cluster.up()
    cluster.kctl('rollout', 'status', 'deployment/web')
    assert [uid for uid, _ in running(cluster)] == before
    until_sync(node_version, lambda version: version == __version__)


def test_an_old_directory_keeps_its_release_until_it_is_moved_while_its_pods_run(new_cluster, tmp_path):
    cluster = new_cluster()
    where = ('--data-dir', str(cluster.data))
    start_with_a_deployment(cluster, '0.2.0', tmp_path / 'old')
    cluster.down()

    cluster.up()
    # The Deployment's status may still be that of before the stop.
    cluster.kctl('wait', '--for=jsonpath={.status.containerStatuses[0].restartCount}=1', 'pods', '--all')
    assert 'The cluster serves Kubernetes 1.33.' in cluster.kctl('cluster', 'status', *where).stdout
    newest = f'--kubernetes-version={DEFAULT.release}'
    assert '`kctl upgrade` with these options' in cluster.up(newest, check=False).stderr
    before = running(cluster)

    said = cluster.kctl('upgrade', *where, newest).stdout
    assert f'✓ the cluster serves Kubernetes {DEFAULT.release}' in said
    assert cluster.get('node/node-1')['status']['nodeInfo']['kubeletVersion'].startswith(f'v{DEFAULT.version}-')
    cluster.kctl('scale', 'deployment/web', '--replicas=2')
    cluster.kctl('rollout', 'status', 'deployment/web')
    after = running(cluster)
    assert len(after) == 3
    assert [one for one in before if one not in after] == [], after

    assert (
        'cannot move down'
        in cluster.kctl('cluster', 'restart', *where, '--kubernetes-version=1.35', check=False).stderr
    )
    assert f'Server Version: v{DEFAULT.version}' in cluster.kctl('version').stdout
