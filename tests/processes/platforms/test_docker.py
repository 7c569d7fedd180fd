"""Real pods in a Docker container with default options: from inside it, and with `--in docker` from a Mac."""

import json
import os
import subprocess

import pytest

from kcore.env import Env
from kubeling.cluster.container import image, sharing
from kubeling.cluster.container.engine import Engine
from kubeling.cluster.errors import ClusterError
from tests.lab.waiting import until_sync
from tests.support.needs import which
from tests.support.platforms import quickstart
from tests.support.platforms.docker import BASE, engine
from tests.support.platforms.mac import Mac

pytestmark = [pytest.mark.needs('root', 'cgroups', 'docker', 'busybox', 'util-linux'), pytest.mark.timeout(600)]

USER = 501
AS_USER = (
    f'--reuid={USER}',
    '--regid=20',
    '--clear-groups',
    '--inh-caps=+dac_override',
    '--ambient-caps=+dac_override',
)
"""The first user of a Mac. The capability opens the engine's socket and the checkout to it."""
FETCH = """
import sys, urllib.request
try:
    print(urllib.request.urlopen(sys.argv[1]).read().decode())
except OSError as error:
    print(error)
"""


@pytest.fixture(scope='module')
def docker():
    with engine() as running:
        yield running


@pytest.fixture
def mac(docker):
    mac = Mac(docker.folder / 'home')
    (mac.programs / 'docker').symlink_to(docker.client)
    for folder in (mac.home, mac.project):
        os.chown(folder, USER, -1)
    mac.prefix = (*docker.in_network, which('setpriv'), *AS_USER)
    mac.environment |= {**docker.environment, 'KUBELING_BASE_IMAGE': BASE, 'PYTHONDONTWRITEBYTECODE': '1'}
    return mac


def test_a_mac_runs_its_cluster_in_a_container(docker, mac):
    def await_page():
        until_sync(
            lambda: mac.python('-c', FETCH, 'http://127.0.0.1:8080'), lambda got: quickstart.PAGE in got, every_s=1
        )

    mac.environment |= {'DOCKER_DEFAULT_PLATFORM': 'linux/s390x', 'HTTPS_PROXY': 'http://ann:sesame@127.0.0.1:3128'}
    said = mac.kctl(f'cluster up {quickstart.SMALL} --registry --publish 8080:30080')
    assert 'of docker' in said
    assert 'docker run' not in said
    [container] = json.loads(docker.run('inspect', docker.run('ps', '--quiet').strip()))
    assert 'sesame' not in str(container) + docker.run('history', '--no-trunc', container['Image'])
    options = container['HostConfig']
    assert [name for name in ('Privileged', 'CapAdd', 'SecurityOpt') if options[name]] == []
    assert {port['HostIp'] for ports in options['PortBindings'].values() for port in ports} == {'127.0.0.1'}

    quickstart.write(mac.home / 'app')
    mac.kctl('image build -t app:1 -t localhost:6455/app:2 --iidfile id ../app')
    assert (mac.project / 'id').stat().st_uid == USER
    assert '"2"' in mac.python('-c', FETCH, 'http://127.0.0.1:6455/v2/app/tags/list')
    mac.kctl('apply -f ../app/app.yaml')
    await_page()

    url = mac.kctl('url app').split()[0]
    assert quickstart.PAGE in mac.python('-c', FETCH, url)
    assert '--publish 8080:30080' in mac.kctl('why service/app')
    assert 'only on loopback' in mac.kctl('cluster restart --publish 0.0.0.0:8080:80', code=1)
    assert 'docker' in mac.kctl('cluster list').split()
    assert 'leader' in mac.kctl('cluster status')
    mac.kctl('backup ../first.backup')
    mac.kctl('delete deployment app')
    mac.kctl('cluster down')
    assert docker.run('ps', '--all', '--quiet') == ''
    mac.kctl('restore ../first.backup --force')
    mac.kctl('cluster up')
    await_page()

    mac.kctl('cluster delete --yes')
    assert docker.run('ps', '--all', '--quiet') + docker.run('volume', 'ls', '--quiet') == ''
    assert os.listdir(mac.project) == ['id']


def test_an_ordinary_user_of_a_default_container_passes_the_quick_start(docker, monkeypatch):
    monkeypatch.setenv('DOCKER_HOST', docker.environment['DOCKER_HOST'])
    monkeypatch.delenv('DOCKER_CONTEXT', raising=False)
    installed = image.ensure(Engine(docker.client), BASE, Env.real(), print)
    app = quickstart.write(docker.folder / 'app')
    command = ('sh', '-c', quickstart.SCRIPT, '/app')
    assert quickstart.PAGE in docker.run('run', '--rm', '--user=1000', f'--volume={app}:/app:ro', installed, *command)


def test_a_folder_that_the_engine_lacks_or_has_for_itself_is_named(docker, monkeypatch):
    monkeypatch.setenv('DOCKER_HOST', docker.environment['DOCKER_HOST'])
    monkeypatch.delenv('DOCKER_CONTEXT', raising=False)
    shared = docker.folder / 'shared'
    hidden = docker.folder / 'hidden'
    for folder in (shared, hidden):
        (folder / 'inner').mkdir(parents=True)
    # The engine has its own mounts, as one in a virtual machine has.
    subprocess.run(['nsenter', f'--mount=/proc/{docker.pid}/ns/mnt', 'mount', '-ttmpfs', 'tmpfs', hidden], check=True)
    sharing.require_shared(Engine(docker.client), BASE, [shared, shared / 'inner'])
    assert os.listdir(shared / 'inner') == []
    for path in (hidden, hidden / 'inner'):
        with pytest.raises(ClusterError, match=f'does not share {path} with'):
            sharing.require_shared(Engine(docker.client), BASE, [path])
