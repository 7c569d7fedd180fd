"""What release 0.2.1 has started or written keeps working when its files are replaced, as `pip install -U` does."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
from functools import partial

import pytest

from kcore import __version__
from scripts.imports import PACKAGES, ROOT
from scripts.lab.cluster import LabCluster, until
from scripts.lab.machines import Lab
from tests.support.releases import check_out

pytestmark = [pytest.mark.timeout(300), pytest.mark.needs('history')]

BACKUPS = ('--backup-schedule=@every 10s', '--backup-dir=backups', '--backup-passphrase-file=passphrase')
WAIT_S = 60


class Installation:
    """A directory of packages, which are first those of release 0.2.1."""

    def __init__(self, released, folder):
        shutil.copytree(released, folder)
        self._folder = folder
        self.environment = {'PYTHONPATH': str(folder)}

    def upgrade(self):
        shutil.rmtree(self._folder)
        self._folder.mkdir()
        for package in PACKAGES:
            (self._folder / package).symlink_to(ROOT / package)


@pytest.fixture(scope='module')
def released(tmp_path_factory):
    folder = tmp_path_factory.mktemp('released')
    check_out('0.2.1', folder)
    return folder


@pytest.fixture
def installation(released, tmp_path):
    return Installation(released, tmp_path / 'site-packages')


@pytest.fixture
def cluster(installation, tmp_path):
    with Lab(tmp_path) as lab:
        yield LabCluster(lab, installation.environment)


@pytest.fixture
def machine(cluster):
    made = cluster.lab.machine()
    (made.home / 'passphrase').write_text('correct horse')
    return made


def outlive_an_upgrade(cluster, machine, installation, components):
    """Replace the files, kill the components, and use the cluster: a pod, a backup, `status` and `down`."""
    kctl = partial(cluster.kctl, machine)
    data = machine.home / '.kubeling'
    assert '0.2.1' in kctl('--version')
    installation.upgrade()
    assert __version__ in kctl('--version')
    for name in components:
        kctl('cluster', 'kill', name)
    until('the API', lambda: 'default' in kctl('get', 'namespaces', check=False), WAIT_S)
    earlier = set(machine.home.glob('backups/*.backup'))
    kctl('run', 'p', '--image=busybox', '--', 'sh', '-c', 'trap exit TERM; sleep 600 & wait')
    kctl('wait', '--for=condition=Ready', 'pod/p', f'--timeout={WAIT_S}s')
    until('a scheduled backup', lambda: set(machine.home.glob('backups/*.backup')) - earlier, WAIT_S)
    assert 'leader' in kctl('cluster', 'status')
    assert 'supervisor stopped' in kctl('cluster', 'down')
    logs = ''.join(log.read_text() for log in data.glob('logs/*.log'))
    assert re.findall(r'.*(?:ImportError|No module named|died supervisor).*', logs) == []


@pytest.mark.needs('lab')
@pytest.mark.parametrize(
    ('mode', 'components'),
    [('--no-single-process', ['store-1', 'api-1', 'node-1']), ('--single-process', ['components'])],
)
def test_a_running_cluster_keeps_working(cluster, machine, installation, mode, components):
    cluster.kctl(machine, 'cluster', 'up', '--stores=1', '--nodes=1', mode, *BACKUPS)
    outlive_an_upgrade(cluster, machine, installation, components)


@pytest.mark.needs('lab')
def test_a_running_server_keeps_working_and_the_command_of_its_unit_starts_it_again(cluster, machine, installation):
    cluster.start(machine, 'kctl', 'server', '--machine-programs=allow', *BACKUPS)
    cluster.ready(machine)
    unit = cluster.kctl(machine, 'server', 'install', '--print')
    outlive_an_upgrade(cluster, machine, installation, ['node-1', 'api-1'])
    assert cluster.processes[machine].wait() == 0, cluster.output(machine)
    cluster.start(machine, *shlex.split(re.search(r'^ExecStart=(.*)', unit, re.MULTILINE)[1]))
    cluster.ready(machine)
    assert __version__ in cluster.kctl(machine, 'get', 'nodes')


def test_the_program_for_kind_runs_the_new_release(installation, tmp_path):
    def run(*words):
        variables = os.environ | installation.environment | {'HOME': str(tmp_path)}
        return subprocess.check_output(words, cwd=tmp_path, env=variables, text=True)

    run(sys.executable, '-m', 'kctl', 'kind', 'install', 'bin')
    assert 'kubeling-0.2.1 ' in run('bin/kind', 'version')
    installation.upgrade()
    assert f'kubeling-{__version__} ' in run('bin/kind', 'version')
