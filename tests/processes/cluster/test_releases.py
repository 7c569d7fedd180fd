"""Clusters of earlier releases under this one, with real processes."""

import json
import subprocess
import sys

import pytest

from kcore import __version__
from kcore.features.choice import RELEASE_PATH
from kcore.features.gates import DEFAULT
from tests.lab.waiting import until_sync
from tests.support import misnamed_owners
from tests.support.releases import check_out, since

pytestmark = pytest.mark.needs('history')

WITH_MISNAMED_OWNERS = ['0.8.0', '0.9.0']
KINDS = 'configmaps,secrets,pods,replicasets,deployments,services,serviceaccounts,namespaces,nodes,crds'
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


def node_version(cluster):
    return cluster.get('node/node-1')['status']['nodeInfo']['kubeletVersion'].partition('-kubeling.')[2]


def start_release(cluster, release, folder, **variables):
    check_out(release, folder)
    start = ('up', f'--data-dir={cluster.data}', f'--port-base={cluster.port_base}', '--stores=1', '--nodes=1')
    environment = cluster.environment | variables
    subprocess.run([sys.executable, '-m', 'kctl', 'cluster', *start], cwd=folder, env=environment, check=True)


def start_with_a_deployment(cluster, release, folder, **variables):
    start_release(cluster, release, folder, **variables)
    cluster.kctl('apply', '-f', '-', stdin=json.dumps(WEB))
    cluster.kctl('rollout', 'status', 'deployment/web')


@pytest.mark.parametrize('release', [release for release in since('0.2.1') if release not in WITH_MISNAMED_OWNERS])
def test_a_running_cluster_is_restarted_with_this_release_and_keeps_its_objects(new_cluster, tmp_path, release):
    cluster = new_cluster()
    start_with_a_deployment(cluster, release, tmp_path / 'old')
    assert node_version(cluster) == release
    before = [uid for uid, _ in running(cluster)]
    cluster.down()

    cluster.up()
    cluster.kctl('rollout', 'status', 'deployment/web')
    assert [uid for uid, _ in running(cluster)] == before
    until_sync(lambda: node_version(cluster) == __version__)


@pytest.mark.parametrize(
    'releases',
    [*([one] for one in WITH_MISNAMED_OWNERS), pytest.param(WITH_MISNAMED_OWNERS, marks=pytest.mark.repetition)],
    ids=' then '.join,
)
def test_a_cluster_with_misnamed_owner_references_loses_no_object_and_no_pod(new_cluster, tmp_path, releases):
    def objects():
        return {o['metadata']['uid']: o for o in cluster.get(KINDS, '--all-namespaces')['items']}

    def depend(**mistakes):
        dependents = misnamed_owners.dependents(owner, mistakes)
        cluster.kctl('create', '-f', '-', stdin=json.dumps({'apiVersion': 'v1', 'kind': 'List', 'items': dependents}))

    cluster = new_cluster()
    first, *later = releases
    # The collector of a cluster that 0.9.0 has made deletes such dependents, so it stores them only without one.
    variables = {'KCONTROL_CONTROLLERS': '*,-garbagecollector'} if first == '0.9.0' else {}
    start_with_a_deployment(cluster, first, tmp_path / first, **variables)
    assert node_version(cluster) == first
    owner = cluster.get('deployment/web')
    depend(**misnamed_owners.MISTAKES)
    before = objects()
    assert misnamed_owners.count(before.values(), owner) == (9, 0)
    cluster.down()
    for release in later:
        start_release(cluster, release, tmp_path / release)
        until_sync(lambda release=release: node_version(cluster) == release)
        cluster.down()

    cluster.up()
    cluster.kctl('rollout', 'status', 'deployment/web')
    until_sync(lambda: json.loads(cluster.kctl('get', '--raw', RELEASE_PATH).stdout)['owners_corrected'])
    depend(new={'name': 'other'})
    after = until_sync(objects, lambda found: misnamed_owners.count(found.values(), owner)[0] == 0)
    assert misnamed_owners.count(after.values(), owner) == (0, 9)
    assert [before[uid]['metadata']['name'] for uid in before.keys() - after.keys()] == []
    assert json.loads(cluster.kctl('get', '--raw', RELEASE_PATH).stdout)['is_exact'] is (first == '0.9.0')
    assert node_version(cluster) == __version__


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
