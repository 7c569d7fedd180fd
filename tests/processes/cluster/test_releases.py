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


def kctl_of(folder, cluster, *words, **variables):
    """Run the `kctl` of the release in a folder on the cluster's directory."""
    argv = [sys.executable, '-m', 'kctl', *words, f'--data-dir={cluster.data}']
    subprocess.run(argv, cwd=folder, env=cluster.environment | variables, check=True)


def start_release(cluster, release, folder, **variables):
    check_out(release, folder)
    size = ('--stores=1', '--nodes=1')
    kctl_of(folder, cluster, 'cluster', 'up', f'--port-base={cluster.port_base}', *size, **variables)


def start_with_a_deployment(cluster, release, folder, **variables):
    start_release(cluster, release, folder, **variables)
    cluster.kctl('apply', '-f', '-', stdin=json.dumps(WEB))
    cluster.kctl('rollout', 'status', 'deployment/web')


def objects(cluster, *scope):
    return {o['metadata']['uid']: o for o in cluster.get(KINDS, *scope)['items']}


def depend(cluster, owner, mistakes):
    dependents = {'apiVersion': 'v1', 'kind': 'List', 'items': misnamed_owners.dependents(owner, mistakes)}
    cluster.kctl('create', '-f', '-', stdin=json.dumps(dependents))


def start_with_misnamed_owners(cluster, release, folder):
    """Returns the owner of nine such dependents."""
    # The collector of a cluster that 0.9.0 has made deletes most of them, so it stores those only while that is off.
    variables = {'KCONTROL_CONTROLLERS': '*,-garbagecollector'} if release == '0.9.0' else {}
    start_with_a_deployment(cluster, release, folder, **variables)
    assert node_version(cluster) == release
    owner = cluster.get('deployment/web')
    depend(cluster, owner, misnamed_owners.MISTAKES)
    return owner


def served_release(cluster):
    return json.loads(cluster.kctl('get', '--raw', RELEASE_PATH).stdout)


def assert_kept_and_corrected(cluster, owner, before, *scope):
    """Wait until the collector deletes new dependents with such a mistake. The earlier objects must be there then."""
    until_sync(lambda: served_release(cluster)['owners_corrected'])
    depend(cluster, owner, {'new': {'name': 'other'}})
    after = until_sync(
        lambda: objects(cluster, *scope), lambda found: all(o['metadata']['name'] != 'new' for o in found.values())
    )
    assert [before[uid]['metadata']['name'] for uid in before.keys() - after.keys()] == []
    assert misnamed_owners.count(after.values(), owner) == (0, 9)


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
    cluster = new_cluster()
    first, *later = releases
    owner = start_with_misnamed_owners(cluster, first, tmp_path / first)
    before = objects(cluster, '--all-namespaces')
    assert misnamed_owners.count(before.values(), owner) == (9, 0)
    cluster.down()
    for release in later:
        start_release(cluster, release, tmp_path / release)
        until_sync(lambda: node_version(cluster), release.__eq__)
        cluster.down()

    cluster.up()
    cluster.kctl('rollout', 'status', 'deployment/web')
    assert_kept_and_corrected(cluster, owner, before, '--all-namespaces')
    assert served_release(cluster)['is_exact'] is (first == '0.9.0')
    until_sync(lambda: node_version(cluster) == __version__)


@pytest.mark.repetition
@pytest.mark.parametrize('release', WITH_MISNAMED_OWNERS)
def test_a_backup_and_a_saved_cluster_with_misnamed_owner_references_lose_no_object(new_cluster, tmp_path, release):
    old, restored, copy = (new_cluster() for _ in range(3))
    old.settings = restored.settings = {'KUBELING_BACKUP_PASSPHRASE': 'open sesame, at once'}
    owner = start_with_misnamed_owners(old, release, tmp_path / 'old')
    before = {uid: o for uid, o in objects(old).items() if 'namespace' in o['metadata']}
    kctl_of(tmp_path / 'old', old, 'backup', str(tmp_path / 'backup'))
    kctl_of(tmp_path / 'old', old, 'cluster', 'save', str(tmp_path / 'saved'))
    old.down()

    restored.port_base = old.port_base
    restored.kctl('restore', str(tmp_path / 'backup'), f'--data-dir={restored.data}')
    restored.up()
    assert_kept_and_corrected(restored, owner, before)
    restored.down()
    copy.up('--from', str(tmp_path / 'saved'))
    assert_kept_and_corrected(copy, owner, before)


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
