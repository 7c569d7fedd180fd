"""Nothing that a container or a build step does to its own files changes a file of the machine."""

import json
import os
import subprocess
import sys

import pytest

from kclient.api import Client
from kclient.kubeconfig import load
from kcore.env import Env
from knode.images.layers.removal import remove_tree
from tests.lab.localcluster import OFFLINE
from tests.support.conformance.pods import World, condition, ended
from tests.support.own_machine import own_machine
from tests.support.paths import ROOT
from tests.support.ports import port_base
from tests.support.registry import recipes
from tests.support.registry.archives import docker_save
from tests.support.registry.content import tar

pytestmark = [pytest.mark.needs('root', 'userns', 'util-linux', 'mount'), pytest.mark.repetition('site')]

USERS = {'root': (), 'owner of the devices': ('unshare', '--map-user=4242', '--map-group=4242')}
USUAL = '/dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty /dev/stdin'
CHANGE = 'for f in {}; do test -c $f && chmod 606 $f && chown 65534:65534 $f && touch $f || echo refused $f; done'
"""A script that changes device files, and names those that it could not change."""


class Site:
    """A machine of the test's own, and a user who runs `kctl` on it."""

    def __init__(self, machine, user, folder):
        self.machine = machine
        self.folder = folder
        self.is_root = user == 'root'
        self._prefix = (*machine.prefix(folder), *USERS[user])

    def kctl(self, *words, code=0):
        env = {'PATH': os.environ['PATH'], 'HOME': str(self.folder), 'PYTHONPATH': str(ROOT), **OFFLINE}
        env['KUBECONFIG'] = str(self.folder / '.kubeling' / 'kubeconfig')
        env['KUBELING_BUILD_CACHE'] = str(self.folder / 'cache')
        argv = [*self._prefix, sys.executable, '-m', 'kctl', *words]
        done = subprocess.run(argv, env=env, input='', capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr


@pytest.fixture(scope='module', params=USERS)
def site(request, tmp_path_factory):
    with own_machine() as machine:
        yield Site(machine, request.param, tmp_path_factory.mktemp('site'))


@pytest.fixture(scope='module')
def running(site):
    devices = [{'name': 'gpu', 'files': ['/dev/spare:/dev/gpu{index}']}]
    (site.folder / 'devices.yaml').write_text(json.dumps(devices))
    with port_base() as base:
        flags = ('--stores', '1', '--nodes', '1', '--image-sources', 'catalogue,registry', '--devices', 'devices.yaml')
        site.kctl('cluster', 'up', '--port-base', str(base), *flags)
        yield
        site.kctl('cluster', 'down')


@pytest.fixture
async def world(site, running):
    env = Env.real()
    async with Client(load(site.folder / '.kubeling' / 'kubeconfig', env), env, user_agent='test') as client:
        yield World(client, 'default')


@pytest.fixture(autouse=True)
def unchanged(site):
    before = site.machine.files()
    yield
    assert site.machine.files() == before


async def finished(world, name, *command, **spec):
    """How a pod's container has ended."""
    await world.create(name, *command, **spec)
    return ended(await world.until(name, ended))


async def check_changes(site, world, name, files, **spec):
    """Under root all changes succeed. Only root may make nodes, so a user's containers get read-only ones."""
    end = await finished(world, name, 'sh', '-c', CHANGE.format(files), **spec)
    log = await world.logs(name)
    assert end['exitCode'] == 0, (end, log)
    assert not site.is_root or log == '', log


async def test_a_container_changes_only_its_own_usual_devices(site, world, registry):
    await check_changes(site, world, 'usual', f'{USUAL} /proc/timer_list', image=registry.image('shell'))


async def test_a_privileged_container_changes_only_its_own_devices(site, world, registry):
    container = {'securityContext': {'privileged': True}}
    files = f'{USUAL} /dev/spare /dev/net/spare'
    await check_changes(site, world, 'privileged', files, image=registry.image('shell'), container=container)


async def test_a_container_changes_only_its_own_nodes_of_claims_and_volumes(site, world, registry):
    volumes = [{'name': 'null', 'hostPath': {'path': '/dev/null'}}]
    container = {
        'volumeMounts': [{'name': 'null', 'mountPath': '/etc/silenced'}],
        'resources': {'claims': [{'name': 'gpu'}]},
    }
    requests = [{'name': 'gpu', 'exactly': {'deviceClassName': 'gpu.kubeling.dev'}}]
    claim = {'apiVersion': 'resource.k8s.io/v1', 'kind': 'ResourceClaim', 'metadata': {'name': 'gpu'}}
    (site.folder / 'claim.json').write_text(json.dumps(claim | {'spec': {'devices': {'requests': requests}}}))
    site.kctl('create', '-f', 'claim.json')
    spec = {'volumes': volumes, 'resourceClaims': [{'name': 'gpu', 'resourceClaimName': 'gpu'}]}
    files = '/dev/gpu0 /etc/silenced'
    await check_changes(site, world, 'claim', files, image=registry.image('shell'), container=container, **spec)


async def test_a_stand_in_changes_only_its_own_usual_devices(site, world):
    await check_changes(site, world, 'stand-in', USUAL, image='busybox')


async def test_probes_hooks_and_exec_commands_change_only_the_containers_null_device(site, world, registry):
    script = CHANGE.format('/dev/stdin')
    action = {'exec': {'command': ['sh', '-c', script]}}
    container = {'readinessProbe': action, 'lifecycle': {'postStart': action}}
    await world.create('idle', 'sleep', '600', image=registry.image('shell'), container=container)
    await world.until('idle', lambda pod: condition(pod, 'Ready') == 'True')
    printed = site.kctl('exec', 'idle', '--', 'sh', '-c', script)
    assert not site.is_root or printed == '', printed


async def test_the_kernels_files_in_proc_are_read_only(site, world, registry):
    """Their modes are the same in every /proc of the machine. So the container only sets those that they have."""
    modes = {path: os.stat(path).st_mode & 0o777 for path in ('/proc/version', '/proc/tty/drivers')}
    script = ''.join(f'chmod {mode:o} {path};' for path, mode in modes.items()) + 'echo sh > /proc/self/comm'
    end = await finished(world, 'proc', 'sh', '-c', script, image=registry.image('shell'))
    log = await world.logs('proc')
    assert end['exitCode'] == 0, (end, log)
    assert log.count('Read-only file system') == len(modes), log


async def test_a_container_that_runs_the_shims_program_cannot_change_it(site, world, registry):
    code = 'import os; os.chmod("/proc/self/exe", 0o775)'
    container = {'env': [{'name': 'PYTHONHOME', 'value': sys.base_prefix}]}
    image = registry.image('small-python')
    await finished(world, 'exe', '/proc/self/exe', '-Sc', code, image=image, container=container)
    assert 'Read-only file system' in await world.logs('exe')


async def test_the_paths_of_a_container_do_not_lead_through_the_shims_root(site, world, registry):
    shared = {'image': registry.image('shell'), 'shareProcessNamespace': True}
    directory = {'workingDir': f'/proc/1/root{site.folder}'}
    end = await finished(world, 'directory', 'touch', 'stray', container=directory, **shared)
    assert 'permission denied' in end.get('message', ''), end
    assert not (site.folder / 'stray').exists()
    end = await finished(world, 'program', '/proc/1/root/bin/true', **shared)
    assert 'permission denied' in end.get('message', ''), end


def build(site, *steps, code=0):
    layers, config = recipes.shell()
    (site.folder / 'base.tar').write_bytes(tar(docker_save(['base:1'], layers, **config)))
    (site.folder / 'context').mkdir(exist_ok=True)
    (site.folder / 'context' / 'Dockerfile').write_text('\n'.join(('FROM base', *steps)))
    base = f'base=oci-layout://{site.folder}/base.tar'
    try:
        return site.kctl('image', 'build', '--build-context', base, '-o', 'image.tar', 'context', code=code)
    finally:
        remove_tree(site.folder / 'cache')


def test_a_build_step_changes_only_its_own_devices(site):
    log = build(site, f'RUN {CHANGE.format(USUAL)}')
    assert not site.is_root or 'refused /dev' not in log, log


def test_a_build_step_cannot_run_the_builders_program(site):
    script = 'RUN echo "#!/proc/self/exe" > /script && chmod +x /script'
    log = build(site, script, 'RUN ["/script", "--version"]', code=1)
    # With one id the step is traced, and the tracer shows no /proc/self/exe before the first exec.
    refusal = 'leads out of the container' if site.is_root else 'exec /script: no such file or directory'
    assert refusal in log, log
