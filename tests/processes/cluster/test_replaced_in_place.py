"""What a release has started or written keeps working when its files are replaced, as `pip install -U` does."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import sys
from functools import cache, partial

import pytest

from kcore import __version__
from kubeling.cluster.settings.layout import Layout
from kubeling.packages import PACKAGES
from scripts.imports import ROOT
from scripts.lab.cluster import LabCluster, until
from scripts.lab.machines import Lab
from tests.support.platforms import quickstart
from tests.support.releases import LAST, check_out, since
from tests.support.repetitions import in_ci

pytestmark = pytest.mark.needs('history')

BACKUPS = ('--backup-schedule=@every 20s', '--backup-dir=backups', '--backup-passphrase-file=passphrase')
WAIT_S = 60
POD = """
apiVersion: v1
kind: Pod
metadata: {name: p}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: c, image: busybox, command: [sleep, '600'], volumeMounts: [{name: data, mountPath: /data}]}]
  volumes:
  - name: data
    ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}}}
"""
TRACED_POD = """
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: c
    image: IMAGE
    command: [sh, -c, 'echo started; while read line && [ $line != end ]; do echo $line; done <>/data/in']
    volumeMounts: [{name: data, mountPath: /data}]
  initContainers: [{name: i, image: IMAGE, command: [mkfifo, /data/in], volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, emptyDir: {}}]
"""
"""Logs each line that is written to /data/in, and exits at `end`.

It keeps the pipe open for writing too, so that it reads no end of file when a writer leaves.
"""
CLAIM_USER = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 999}
  containers:
  - name: c
    image: app:1
    command: [sh, -ec, 'umask 77; mkdir -p /data/db; cd /data/db; echo NAME >>rows; cat rows; stat -c %u . /bin']
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""
"""Adds its name to a private file of a claim. Logs that file, and the owners of its directory and of /bin."""


class Installation:
    """A directory of packages, which are first those of an earlier release."""

    def __init__(self, released, folder):
        self.release = released.name
        self._released = released
        released.rename(folder)  # the tests share the files, so that they are compiled once
        self._folder = folder
        self.environment = {'PYTHONPATH': str(folder)}

    def upgrade(self):
        self._folder.rename(self._released)
        self._folder.mkdir()
        for package in PACKAGES:
            (self._folder / package).symlink_to(ROOT / package)


@pytest.fixture(scope='module', params=in_ci([LAST], of=since('0.2.1')))
def released(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp('released') / request.param
    check_out(request.param, folder)
    return folder


@pytest.fixture
def installation(released, tmp_path):
    made = Installation(released, tmp_path / 'site-packages')
    yield made
    if not released.exists():
        made.upgrade()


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
    assert installation.release in kctl('--version')
    installation.upgrade()
    assert __version__ in kctl('--version')
    for name in components:
        kctl('cluster', 'kill', name)
    until('the API', lambda: 'default' in kctl('get', 'namespaces', check=False), WAIT_S)
    kctl('apply', '-f', '-', input=POD)
    wait = ('kctl', 'wait', '--for=condition=Ready', 'pod/p', f'--timeout={WAIT_S}s')
    waited = machine.run(*wait, env=cluster.env, check=False)
    assert waited.returncode == 0, waited.stderr + kctl('describe', 'pods,persistentvolumeclaims,nodes')
    assert kctl('exec', 'p', '--', 'echo', 'here') == 'here\n'
    # A restart in the middle of `kcore.imports.quickly` could leave the CA bundle hidden.
    pid = json.loads(Layout(data).pid_file('api-1').read_text())['pid']
    assert 'SSL_CERT_FILE' not in machine.run('cat', f'/proc/{pid}/environ').stdout

    earlier = set(machine.home.glob('backups/*.backup'))

    @cache
    def has_the_volume(backup):
        content = kctl('restore', '--check', '--passphrase-file=passphrase', str(backup))
        assert 'changed while it was read' not in content
        return 'It holds the volume' in content

    def newest():
        return sorted(set(machine.home.glob('backups/*.backup')) - earlier)[-1:]

    until('a scheduled backup with the new volume', lambda: any(map(has_the_volume, newest())))
    assert 'leader' in kctl('cluster', 'status')
    assert 'supervisor stopped' in kctl('cluster', 'down')
    # A backup that is loading its modules while they are replaced may fail. The next one was checked above.
    logs = ''.join(log.read_text() for log in data.glob('logs/*.log') if log.name != 'backup.log')
    assert re.findall(r'.*(?:ImportError|No module named|died supervisor).*', logs) == []


@pytest.mark.needs('lab')
@pytest.mark.parametrize(
    ('mode', 'components'),
    [
        ('--no-single-process', ['store-1', 'api-1', 'node-1']),
        pytest.param('--single-process', ['components'], marks=pytest.mark.repetition),
    ],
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


@pytest.mark.needs('lab', 'busybox')
@pytest.mark.parametrize('released', in_ci([LAST], of=since('0.3.0')), indirect=True)
def test_traced_pods_keep_running_with_exec_logs_and_restarts_and_keep_their_claims(cluster, machine, installation):
    kctl = partial(cluster.kctl, machine)
    images = {'of-image': 'app:1', 'stand-in': 'busybox'}

    def start(name, image):
        kctl('apply', '-f', '-', input=TRACED_POD.replace('NAME', name).replace('IMAGE', image))
        kctl('wait', '--for=condition=Ready', f'pod/{name}', f'--timeout={WAIT_S}s')

    def expect_log(name, text):
        until(f'{text!r} from {name}', lambda: kctl('logs', name, '-c', 'c', check=False) == text, WAIT_S)

    def tell(name, line, **options):
        kctl('exec', name, '-c', 'c', '--', 'sh', '-c', f'echo {line} >/data/in', **options)

    def restarts():
        return kctl('get', 'pods', *images, '-o', 'jsonpath={.items[*].status.containerStatuses[0].restartCount}')

    cluster.start(machine, 'kctl', 'server', '--machine-programs=allow', '--sandbox=tracing')
    cluster.ready(machine)
    kctl('image', 'build', '-t', 'app:1', str(quickstart.write(machine.home / 'app')))
    start('of-image', 'app:1')
    until('the event of a traced pod', lambda: 'NotIsolated' in kctl('get', 'events'), WAIT_S)
    kctl('apply', '-f', '-', input=CLAIM_USER.replace('NAME', 'old'))
    owner_of_bin = 999 if installation.release == '0.3.0' else 0  # that release showed all files as the reader's
    expect_log('old', f'old\n999\n{owner_of_bin}\n')
    installation.upgrade()
    start('stand-in', 'busybox')  # the old zygote starts this tracer, and its files are gone
    kctl('upgrade')
    until('the new agent', lambda: __version__ in kctl('get', 'nodes', check=False), WAIT_S)
    for name in images:
        expect_log(name, 'started\n')
        tell(name, 'upgraded')
        expect_log(name, 'started\nupgraded\n')
    assert restarts() == '0 0'
    kctl('apply', '-f', '-', input=CLAIM_USER.replace('NAME', 'new'))
    expect_log('new', 'old\nnew\n999\n0\n')
    for name in images:
        tell(name, 'end', check=False)  # the exec ends with its container
    until('the restarts by the old shims', lambda: restarts() == '1 1', WAIT_S)
    for name in images:
        tell(name, 'restarted')
        expect_log(name, 'started\nrestarted\n')


def test_the_program_for_kind_runs_the_new_release(installation, tmp_path):
    def run(*words):
        variables = os.environ | installation.environment | {'HOME': str(tmp_path)}
        return subprocess.check_output(words, cwd=tmp_path, env=variables, text=True)

    run(sys.executable, '-m', 'kctl', 'kind', 'install', 'bin')
    assert f'kubeling-{installation.release} ' in run('bin/kind', 'version')
    installation.upgrade()
    assert f'kubeling-{__version__} ' in run('bin/kind', 'version')
