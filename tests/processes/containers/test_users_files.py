"""No pod changes a file of the user outside its volumes. FILE_SEEDS runs more seeds of the random operations.

The cluster runs in a mount namespace in which the root is read-only, and /var/tmp is a folder of the test. The user's
home lies there, with the data directory in it.
"""

import inspect
import os
import subprocess
import sys
from types import SimpleNamespace

import pytest

from kcore.meta.gvk import EVENTS
from tests.lab.localcluster import OFFLINE
from tests.lab.waiting import until
from tests.support import subordinate
from tests.support.conformance.pods import ended, first, open_world
from tests.support.containers import random_files
from tests.support.containers.fixtures import ORDINARY
from tests.support.own_machine import own_machine
from tests.support.paths import ROOT
from tests.support.ports import port_base
from tests.support.repetitions import in_ci
from tests.support.tracer.running import fingerprint

pytestmark = pytest.mark.needs('root', 'userns', 'util-linux', 'mount', 'busybox')

SEEDS = int(os.environ.get('FILE_SEEDS', '2'))
HOME = '/var/tmp/home'
TREES = (f'{HOME}/files', '/var/tmp/odd,name:', '/var/tmp/odd,name:/b/a', '/dev/shm/files')
"""The user's directories. The third is a mount, so that a user gets no overlay of the second."""
FURNISH = f"""
mount --bind . /var/tmp
mkdir -p {TREES[2]} && mount -t tmpfs own {TREES[2]}
for tree in {' '.join(TREES)}; do
    mkdir -p $tree/a/a $tree/b
    for file in c a/b a/c a/a/c b/c; do echo mine > $tree/$file; done
done
mount -o remount,bind,ro /
"""
NESTED = {'/data': '', '/one': 'a', '/two': 'b/b', '/data/c/a/b': 'inner', '/again': ''}
"""The mount paths of one volume, with their subPaths."""


@pytest.fixture(scope='module', params=in_ci(('root', 'traced'), of=('root', 'one id', 'range', 'traced')))
def site(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp('site')
    users = {'root': (), 'range': subordinate.prefix(folder / 'tools')}
    sandbox = 'tracing' if request.param == 'traced' else 'namespaces'
    env = {'PATH': os.environ['PATH'], 'HOME': HOME, 'PYTHONPATH': str(ROOT), **OFFLINE}
    env['KUBECONFIG'] = f'{HOME}/.kubeling/kubeconfig'
    with own_machine() as machine, port_base() as base:
        subprocess.run([*machine.prefix(folder), 'sh', '-ec', FURNISH], check=True)

        def kctl(*words, code=0):
            argv = [*machine.prefix(HOME), *users.get(request.param, ORDINARY), sys.executable, '-m', 'kctl', *words]
            done = subprocess.run(argv, env=env, capture_output=True, text=True, check=False)
            assert done.returncode == code, done.stdout + done.stderr
            return done.stdout + done.stderr

        flags = ('--stores=1', '--nodes=1', '--image-sources=catalogue,registry')
        try:
            printed = kctl('cluster', 'up', f'--port-base={base}', f'--sandbox={sandbox}', *flags)
            assert ('65536 user ids in each container' in printed) == (request.param == 'range'), printed
            [data] = folder.glob('home/.local/share/kubeling/projects/*/*/')
            yield SimpleNamespace(kctl=kctl, path=machine.path, data=data)
        finally:
            kctl('cluster', 'down')


@pytest.fixture
async def world(site):
    """A namespace, whose pods have to leave the user's files as they are."""
    trees = [site.path(tree) for tree in TREES]
    before = fingerprint(*trees)
    async with open_world(site) as world:
        yield world
    assert fingerprint(*trees) == before


@pytest.fixture(params=('stand-in', 'image'))
def images(request, registry):
    if request.param == 'stand-in':
        return SimpleNamespace(shell='alpine', python='python', is_stand_in=True)
    return SimpleNamespace(shell=registry.image('busybox'), python=registry.image('small-python'), is_stand_in=False)


def with_volume(mounts, **container):
    container['volumeMounts'] = [{'name': 'v', 'mountPath': path, 'subPath': sub} for path, sub in mounts.items()]
    return {'container': container, 'volumes': [{'name': 'v', 'emptyDir': {}}]}


async def test_random_file_operations_change_nothing_outside_the_volumes(world, images):
    succeeded = set()
    for seed in range(SEEDS):
        arguments = ['-c', inspect.getsource(random_files), str(seed), '1500', *NESTED, *TREES]
        program = sys.executable if images.is_stand_in else 'python3'
        log = await world.output(f'seed-{seed}', program, *arguments, image=images.python, **with_volume(NESTED))
        succeeded |= {tuple(line.split()) for line in log.splitlines()}
    assert {name for name, _ in succeeded} == random_files.OPERATIONS.keys()
    assert any(name == 'unlink' and path.startswith(TREES[0]) for name, path in succeeded), succeeded


async def test_a_mount_keeps_the_directory_that_it_had_at_the_start(world, images):
    script = f"""exec 2>/dev/null
    rm -r /data/cache; ln -s {TREES[0]} /data/cache
    echo x > /cache/c || echo the cache is gone
    rm -f /cache/c; chmod 700 /cache
    echo 1 > /db/f; cd /db; mv /data/db /data/db.old; mkdir /data/db; echo 2 > g; echo 3 > /db/h
    echo /data/db*/* /db/*; cd -P .; pwd
    mv /again/way /again/way.old; ln -s {TREES[0]} /again/way; rm -f /data/way/c
    """
    mounts = {'/data': '', '/db': 'db', '/cache': 'cache', '/again': '', '/data/way/inner': 'inner'}
    log = await world.output('p', 'sh', '-c', script, image=images.shell, **with_volume(mounts))
    files = '/data/db.old/f /data/db.old/g /data/db.old/h /db/f /db/g /db/h'
    assert log.splitlines() == ['the cache is gone', files, '/db']


async def test_a_stand_in_reads_the_machine_and_keeps_its_changes_until_it_restarts(world):
    script = f"""
    cat {TREES[0]}/c {TREES[1]}/c {TREES[2]}/c
    for tree in {TREES[0]} {TREES[1]}/a; do rm -r $tree/*; echo own > $tree/new; ls $tree; done
    mkdir /kubeling-new /var/tmp/new; touch /dev/shm/new ~/new
    echo bye > $KUBELING_TERMINATION_LOG
    test -e /data/ran || {{ touch $KUBELING_MOUNT_V/ran; exit 1; }}
    """
    await world.create('p', 'sh', '-ec', script, restartPolicy='OnFailure', **with_volume({'/data': ''}))
    pod = await world.until('p', lambda pod: first(pod).get('restartCount') and ended(pod))
    log = await world.logs('p')
    assert log.split() == ['mine', 'mine', 'mine', 'new', 'new'], log
    assert (ended(pod)['exitCode'], ended(pod)['message']) == (0, 'bye\n')


async def test_a_stand_in_with_a_read_only_root_writes_only_to_its_volumes(world):
    paths = f'{TREES[0]} /var/tmp / . /data /dev/shm'
    script = f'for path in {paths}; do touch $path/new 2>/dev/null && echo $path; done'
    spec = with_volume({'/data': ''}, securityContext={'readOnlyRootFilesystem': True})
    assert await world.output('p', 'sh', '-c', script, **spec) == '/data\n/dev/shm\n'


async def test_the_error_for_a_missing_program_names_the_stand_in(site, world):
    hint = 'The container runs a stand-in, which has none of the files of image "alpine"'
    await world.create('failed', 'kubeling-missing', image='alpine')
    assert hint in ended(await world.until('failed', ended))['message']
    await world.create('p', 'sleep', '600', image='alpine')
    await world.running('p')
    assert hint in site.kctl('exec', '-n', world.namespace, 'p', '--', 'kubeling-missing', code=1)
    await world.create('script', 'sh', '-c', 'kubeling-missing', image='alpine')
    await world.phase('script', 'Failed')
    assert hint in ' '.join(site.kctl('why', '-n', world.namespace, 'pod/script').split())
    await until(
        lambda: world.client.list(EVENTS, world.namespace, field_selector='reason=ImageStandIn'),
        lambda found: {event['involvedObject']['name'] for event in found.items} == {'failed', 'p', 'script'},
    )
