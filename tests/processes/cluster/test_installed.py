"""A cluster that an installed Kubeling has started keeps working when that installation is replaced or deleted."""

import re
import shutil
import sys
from functools import partial
from pathlib import Path

import pytest

from kcore import __version__
from tests.lab.cluster import LabCluster, until
from tests.lab.machines import Lab
from tests.support.installations import copies, install, replace_by_unusable
from tests.support.paths import ROOT
from tests.support.repetitions import in_ci

pytestmark = pytest.mark.needs('lab')

BACKUPS = ('--backup-schedule=@every 5s', '--backup-dir=backups', '--backup-passphrase-file=passphrase')
WAIT_S = 60
OBJECTS = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: c, image: nginx, volumeMounts: [{name: data, mountPath: /data}]}]
  volumes:
  - name: data
    ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
"""
NAMESPACE = """
apiVersion: v1
kind: Namespace
metadata: {name: confined, labels: {pod-security.kubernetes.io/enforce: baseline}}
"""
AS_ANOTHER_USER = """
apiVersion: v1
kind: Pod
metadata: {name: other, namespace: confined}
spec:
  terminationGracePeriodSeconds: 0
  securityContext: {runAsUser: 1000}
  containers: [{name: c, image: nginx-unprivileged, readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1}}]
"""
CHANGES = {
    'replaced': (replace_by_unusable, f'Kubeling {__version__} was replaced by 99'),
    'deleted': (shutil.rmtree, 'kcore/__init__.py is gone'),
}


class Site(LabCluster):
    """One machine. Its cluster is started from an installation, and all other commands run from the checkout."""

    def __init__(self, lab):
        self.packages = install(lab.folder / 'site-packages')
        super().__init__(lab, {'PYTHONPATH': str(self.packages), 'XDG_DATA_HOME': str(lab.folder)})
        self.machine = lab.machine()
        (self.machine.home / 'passphrase').write_text('correct horse')
        self.run = partial(self.kctl, self.machine, env={'PYTHONPATH': str(ROOT)})

    def start_confined_pod(self):
        self.run('apply', '-f-', input=NAMESPACE)
        until('the default account', lambda: 'default' in self.run('get', 'sa', '-n', 'confined'))
        self.run('apply', '-f-', input=AS_ANOTHER_USER)
        self.run('wait', '-n', 'confined', '--for=condition=Ready', 'pod/other', f'--timeout={WAIT_S}s')


@pytest.fixture
def site(tmp_path):
    with Lab(tmp_path) as lab:
        yield Site(lab)


def outlive(site, change, components, remedy):
    """Change the installation and kill the components. Then use a pod, the ingress, backups, `status` and `down`."""
    kctl = site.run
    home = site.machine.home
    make_change, described = CHANGES[change]
    make_change(site.packages)
    for name in components:
        kctl('cluster', 'kill', name)
    until('the API', lambda: 'default' in kctl('get', 'namespaces', check=False), WAIT_S)
    kctl('apply', '-f-', input=OBJECTS)
    kctl('wait', '--for=condition=Ready', 'pod/web', f'--timeout={WAIT_S}s')
    assert kctl('exec', 'web', '--', 'echo', 'here') == 'here\n'
    until('the ingress', lambda: '"ip"' in kctl('get', 'ingress/web', '-o', 'jsonpath={.status}'), WAIT_S)

    def newest_backup():
        check = partial(kctl, 'restore', '--check', '--passphrase-file=passphrase', check=False)
        return ''.join(map(check, sorted(map(str, home.glob('backups/*.backup')))[-1:]))

    until('a scheduled backup with the volume', lambda: 'It holds the volume' in newest_backup())
    status = kctl('cluster', 'status', check=False)
    assert re.search(f'leader.*needs a restart.*{described}.*{remedy}', status, re.DOTALL), status
    assert 'has gone or changed' not in kctl('get', 'events', '-A')
    assert 'cluster has stopped.' in kctl('cluster', 'down')
    logs = ''.join(log.read_text() for log in Path(kctl('cluster', 'dir').strip()).glob('logs/*.log'))
    assert logs
    assert re.findall(r'.*(?:ImportError|No module named|another release|died supervisor).*', logs) == []


@pytest.mark.parametrize('change', in_ci(['replaced'], of=CHANGES))
@pytest.mark.parametrize(
    ('options', 'components'),
    [
        pytest.param([], ['store-1', 'api-1', 'manager-1', 'manager-2', 'node-1'], id='processes'),
        pytest.param(['--single-process'], ['components'], marks=pytest.mark.repetition, id='single process'),
        pytest.param(['--sandbox=tracing'], ['node-1'], marks=pytest.mark.repetition, id='traced'),
        pytest.param(['--pod-network=private'], ['node-1'], marks=pytest.mark.repetition, id='private'),
    ],
)
def test_a_local_cluster_keeps_working(site, change, options, components):
    site.kctl(site.machine, 'cluster', 'up', '--stores=1', '--nodes=1', *options, *BACKUPS)
    outlive(site, change, components, 'cluster restart')


@pytest.mark.parametrize('change', in_ci(['deleted'], of=CHANGES))
def test_a_server_keeps_working(site, change):
    site.start(site.machine, 'kctl', 'server', '--machine-programs=allow', *BACKUPS)
    site.ready(site.machine)
    outlive(site, change, ['manager-1', 'node-1', 'api-1', 'store-1', 'coordinator-1'], 'kctl upgrade')
    assert site.processes[site.machine].wait() == 0, site.output(site.machine)


def test_a_copy_stays_for_the_pods_that_outlive_an_upgrade_and_goes_after_them(site):
    def upgrade():
        site.kctl(site.machine, 'upgrade', '--force')

    site.start(site.machine, 'kctl', 'server', '--machine-programs=allow')
    site.ready(site.machine)
    site.start_confined_pod()
    [old] = copies(site.lab.folder)
    (site.packages / 'kcore' / 'added.py').touch()
    upgrade()
    upgrade()
    [new] = set(copies(site.lab.folder)) - {old}
    assert copies(site.lab.folder) == sorted([old, new])
    assert 'needs a restart' not in site.run('cluster', 'status')

    site.run('delete', '-n', 'confined', 'pod/other')
    upgrade()
    assert copies(site.lab.folder) == [new]


@pytest.mark.parametrize(
    'words',
    [
        ['kctl', 'cluster', 'server', '1'],
        ['kctl', 'agent', '--server=https://127.0.0.1:1', '--token-file=/dev/stdin'],
        ['kctl', 'kind', 'create', 'cluster', '--config=-'],
        [sys.executable, '-m', 'kstore', '--id=1', '--data-dir=store', '--peers=1=127.0.0.1:7001'],
    ],
    ids=['three terminals', 'agent', 'kind', 'store'],
)
def test_each_other_way_to_start_makes_the_copy(site, words):
    site.start(site.machine, *words)
    until('the copy', lambda: copies(site.lab.folder))
