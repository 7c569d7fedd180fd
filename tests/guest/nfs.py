"""`nfs` volumes on the kernel's NFS server and client. They run only in `python -m tests.guest`."""

import os
from pathlib import Path

import pytest

from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, PODS
from tests.lab.waiting import until
from tests.support.clusters import LocalCluster
from tests.support.conformance.pods import PATIENTLY, open_world
from tests.support.containers.fixtures import Pods
from tests.support.containers.loop_devices import CLAIMED, as_administrator, claim
from tests.support.containers.volumes import mounted

SERVER = '127.0.0.1'
EXPORTS = Path('/var/tmp/exports')

assert Path('/dev/ubda').exists(), 'run `python -m tests.guest`'


@pytest.fixture(scope='module')
def machine(registry, tmp_path_factory):
    """A cluster of root, beside a server that exports EXPORTS as it is, and its `squashed` with root_squash."""
    for name in ('open', 'squashed'):
        (EXPORTS / name).mkdir(parents=True)
        (EXPORTS / name).chmod(0o777)
    # NFSv4 cannot export the guest's root, which is an overlay. So its paths begin at EXPORTS.
    Path('/etc/exports').write_text(f'{EXPORTS} *(fsid=0,rw,no_root_squash)\n{EXPORTS}/squashed *(rw)\n')
    Path('/etc/nfs.conf').write_text('[nfsd]\ngrace-time=10\nlease-time=10\n')
    modules = Path('/lib/modules', os.uname().release)
    modules.parent.mkdir(exist_ok=True)
    modules.symlink_to(f'/usr/lib/uml/modules/{modules.name}')
    as_administrator('modprobe', '--all', 'nfsd', 'nfsv3', 'nfsv4')
    as_administrator('systemctl', 'start', 'nfs-server')
    made = LocalCluster(tmp_path_factory.mktemp('nfs') / 'cluster', 21300)
    made.printed = made.up('--stores=1', '--nodes=1', '--image-sources=catalogue,registry').stderr
    yield made
    made.down()


@pytest.fixture
async def pods(machine, registry):
    async with open_world(machine) as world:
        yield Pods(world, machine, registry)


def inline(export, **more):
    return [{'name': 'v', 'nfs': {'server': SERVER, 'path': f'/{export}', **more}}]


def clients():
    """The lines of the exports that any mount namespace has mounted."""
    return Path('/proc/fs/nfsfs/volumes').read_text().splitlines()[1:]


async def test_pods_share_an_export_that_outlives_the_agent_and_is_unmounted_with_the_last_pod(pods):
    await pods.idle(container=mounted(('v', '/v')), volumes=inline('open'), securityContext={'fsGroup': 2000})
    assert ' nfs4 rw,nodev,' in pods.sh('p', 'echo one > /v/file; grep " /v " /proc/mounts')
    assert (EXPORTS / 'open/file').read_text() == 'one\n'
    assert (EXPORTS / 'open').stat().st_gid == 0
    assert SERVER not in Path('/proc/mounts').read_text()

    pods.machine.kill('node-1')
    reader = {'container': mounted(('v', '/v')), 'volumes': inline('open', readOnly=True)}
    read, refused = await pods.script('cat /v/file; touch /v/other', 'reader', **reader)
    assert read == 'one'
    assert refused.endswith('Read-only file system')
    assert pods.sh('p', 'cat /v/file') == 'one'
    await pods.delete('p')
    await until(lambda: not clients(), **PATIENTLY)
    assert os.listdir(EXPORTS / 'open') == ['file']


async def test_a_claim_has_its_mount_options_and_a_sub_path_under_root_squash_and_is_recycled(pods):
    source = {'server': 'localhost', 'path': f'{EXPORTS}/squashed'}
    await claim(pods, 'Filesystem', nfs=source, mountOptions=['vers=3'], persistentVolumeReclaimPolicy='Recycle')
    container = mounted(('v', '/sub', {'subPath': 'a/b'}))
    [line] = await pods.script('echo two > /sub/file; grep " /sub " /proc/mounts', container=container, **CLAIMED)
    assert ',vers=3,' in line
    written = EXPORTS / 'squashed/a/b/file'
    assert (written.read_text(), written.owner()) == ('two\n', 'nobody')

    await pods.delete('p')
    await pods.client.delete(PERSISTENTVOLUMECLAIMS, 'c', pods.namespace)
    pods.kubectl('wait', f'pv/{pods.namespace}', '--for=jsonpath={.status.phase}=Available', '--timeout=3m')
    assert os.listdir(EXPORTS / 'squashed') == []
    await pods.client.delete(PERSISTENTVOLUMES, pods.namespace)


async def test_a_pod_waits_for_its_export_without_a_sandbox(pods):
    await pods.create('p', 'true', container=mounted(('v', '/v')), volumes=inline('late'))
    await pods.event('FailedMount', 'mount failed with exit code 32: mount.nfs: ')
    assert 'podIP' not in (await pods.client.get(PODS, 'p', pods.namespace))['status']
    (EXPORTS / 'late').mkdir()
    await pods.until('p', lambda pod: pod['status'].get('phase') == 'Succeeded')


async def test_pods_can_be_deleted_while_their_server_is_down(pods):
    uses = {'container': mounted(('v', '/v')), 'volumes': inline('open'), 'terminationGracePeriodSeconds': 1}
    await pods.create('p', 'sh', '-c', 'while ls -l /v; do sleep 1; done', **uses)
    await pods.running('p')
    as_administrator('systemctl', 'stop', 'nfs-server')
    await pods.create('q', 'true', **uses)
    await pods.event('FailedMount', 'mount')
    assert await pods.script('echo unaffected', 'other') == ['unaffected']
    await pods.delete('p')
    await pods.delete('q')
