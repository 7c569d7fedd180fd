"""Claims of real programs in one cluster of real processes, run by an ordinary user.

KUBELING_TEST_AS_ROOT=1 keeps root. Under root the volume store is a small file system of its own, which can be filled.
"""

import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.lab.waiting import until_sync
from tests.support.clusters import LocalCluster, port_bases  # noqa: F401 — fixture
from tests.support.containers.fixtures import ORDINARY

pytestmark = pytest.mark.needs('userns', 'busybox', 'gosu', 'kubectl', 'mariadb', 'redis', 'wordpress')

MANIFESTS = Path(__file__).parent / 'manifests'
IMAGES = {'redis:7': 'redis', 'mysql:8.0': 'mysql', 'wordpress:6.2.1-apache': 'wordpress'}
WITHIN_S = 90


@pytest.fixture(scope='module')
def site(registry, tmp_path_factory, port_bases):  # noqa: F811
    made = LocalCluster(tmp_path_factory.mktemp('storage') / 'cluster', next(port_bases))
    made.prefix = ORDINARY if os.geteuid() == 0 and not os.environ.get('KUBELING_TEST_AS_ROOT') else ()
    made.store = tmp_path_factory.mktemp('volumes')
    made.settings = registry.as_mirror(IMAGES) | {'KNODE_VOLUME_CAPACITY': '100Gi', 'KNODE_VOLUME_DIR': str(made.store)}
    subprocess.run(['mount', '-t', 'tmpfs', '-o', 'size=400m', 'volumes', made.store], capture_output=True, check=False)
    try:
        made.up('--stores', '1')
        made.kubectl('apply', '-f', str(MANIFESTS))
        for n in range(2):
            expect(made, 'OK', 'exec', f'redis-{n}', '--', 'redis-cli', 'set', 'key', f'value-{n}')
        yield made
    finally:
        made.down()
        subprocess.run(['umount', '--lazy', made.store], capture_output=True, check=False)


def expect(site, text, *argv):
    """Repeat a kubectl command until it prints the text."""

    def printed():
        done = site.kubectl(*argv, check=False)
        return done.stdout + done.stderr

    try:
        until_sync(printed, lambda found: text in found, within_s=WITHIN_S, every_s=0.5)
    except AssertionError as error:
        error.add_note(site.kubectl('get', 'events', '--field-selector=type=Warning').stdout)
        raise


def holds(site, pod, value):
    expect(site, value, 'exec', pod, '--', 'redis-cli', 'get', 'key')


def create(site, version, kind, name, **spec):
    site.kubectl(
        'create',
        '-f-',
        stdin=json.dumps({'apiVersion': version, 'kind': kind, 'metadata': {'name': name}, 'spec': spec}),
    )


def snapshot(site, name):
    create(
        site, 'snapshot.storage.k8s.io/v1', 'VolumeSnapshot', name, source={'persistentVolumeClaimName': 'data-redis-0'}
    )


def listed(site):
    return {row[1]: row for row in map(str.split, site.kctl('volume', 'ls').stdout.splitlines())}


def test_data_are_read_from_a_clone_and_a_snapshot_and_retained_ones_are_removed_by_hand(site):
    snapshot(site, 'backup')
    sources = {
        2: {'apiGroup': 'snapshot.storage.k8s.io', 'kind': 'VolumeSnapshot', 'name': 'backup'},
        3: {'kind': 'PersistentVolumeClaim', 'name': 'data-redis-1'},
    }
    for n, source in sources.items():
        size = {'requests': {'storage': '2Gi'}}
        create(
            site,
            'v1',
            'PersistentVolumeClaim',
            f'data-redis-{n}',
            accessModes=['ReadWriteOnce'],
            resources=size,
            dataSource=source,
        )
    site.kubectl('scale', 'statefulset/redis', '--replicas=4')
    holds(site, 'redis-2', 'value-0')
    holds(site, 'redis-3', 'value-1')
    name, *_, path = listed(site)['default/data-redis-3']
    assert Path(path, 'appendonlydir').stat().st_mode & 0o2070 == 0o2070, 'fsGroup'
    assert 'delete it first' in site.kctl('volume', 'rm', name, check=False).stderr
    site.kubectl('patch', 'pv', name, '-p', '{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}')
    site.kubectl('scale', 'statefulset/redis', '--replicas=2')
    site.kubectl('delete', 'pvc/data-redis-3', f'pv/{name}')
    assert listed(site)['default/data-redis-3'][2] == 'Retained'
    site.kctl('volume', 'rm', name)
    expect(site, 'NotFound', 'get', 'localvolume', name)
    assert not Path(path).exists()


def test_data_are_read_after_the_agent_was_killed_and_the_claim_has_grown(site):
    site.kill(site.get('pod', 'redis-0')['spec']['nodeName'])
    site.kubectl('patch', 'pvc/data-redis-0', '-p', '{"spec": {"resources": {"requests": {"storage": "2Gi"}}}}')
    expect(site, '2Gi', 'get', 'pvc/data-redis-0', '-o=jsonpath={.status.capacity.storage}')
    site.kubectl('delete', 'pod/redis-0')
    holds(site, 'redis-0', 'value-0')


def test_a_node_reaches_only_its_own_volumes_and_cannot_order_their_deletion(site):
    volume = site.get('localvolumes')['items'][0]
    name = volume['metadata']['name']
    own = volume['spec']['nodeName']
    patch = ('patch', 'localvolume', name, '--type=merge', '-p', '{"spec": {"deleted": true}}')
    for node, argv in ((own, ('get', 'localvolumes')), (own, patch), ('other', ('get', 'localvolume', name))):
        assert (
            'Forbidden'
            in site.kubectl(f'--as=system:node:{node}', '--as-group=system:nodes', *argv, check=False).stderr
        )


def test_wordpress_and_redis_keep_their_data_through_down_up_and_a_move_of_the_store(site):
    expect(site, '127.', 'get', 'service/wordpress', '-o=jsonpath={.status.loadBalancer.ingress[0].ip}')
    address = site.get('service', 'wordpress')['status']['loadBalancer']['ingress'][0]['ip']

    def page(path, *flags):
        return 'exec', 'redis-1', '--', 'wget', '-qO-', *flags, f'http://{address}/{path}'

    form = 'weblog_title=Kept+on+a+claim&user_name=me&admin_email=me@example.com'
    expect(site, 'Installation', *page('wp-admin/install.php'))
    assert 'Success!' in site.kubectl(*page('wp-admin/install.php?step=2', '--post-data', form)).stdout
    site.kubectl('annotate', 'storageclass/standard', 'storageclass.kubernetes.io/is-default-class-')
    site.down()
    names = os.listdir(site.store)
    for name in names:
        os.renames(site.store / name, site.store / 'moved' / name)
    site.settings['KNODE_VOLUME_DIR'] = str(site.store / 'moved')
    hint = next(line for line in site.up().stderr.splitlines() if 'kctl annotate' in line)
    site.kctl(*hint.split()[1:])
    assert 'standard (default)' in site.kubectl('get', 'storageclass').stdout
    holds(site, 'redis-0', 'value-0')
    expect(site, '<title>Kept on a claim', *page('?feed=rss2'))


@pytest.mark.needs('root')
def test_a_full_store_is_reported_and_work_resumes_when_there_is_room(site):
    assert site.store.is_mount(), 'only a small file system of its own may be filled'
    subprocess.run(['dd', 'if=/dev/zero', f'of={site.store}/filler', 'bs=1M'], capture_output=True, check=False)
    snapshot(site, 'late')
    expect(
        site,
        'No space left on device false',
        'get',
        'vs/late',
        '-o=jsonpath={.status.error.message} {.status.readyToUse}',
    )
    holds(site, 'redis-0', 'value-0')
    (site.store / 'filler').unlink()
    expect(site, 'true', 'get', 'vs/late', '-o=jsonpath={.status.readyToUse}')
    assert any(b'value-0' in file.read_bytes() for file in Path(listed(site)['default/late'][-1]).rglob('*.aof'))
