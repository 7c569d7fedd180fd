"""Scheduled backups of real clusters, and their restore on a fresh machine (docs/operate/backup.md)."""

import json
import os
import re
import shutil
import subprocess
import tempfile
from functools import cache, partial
from pathlib import Path

import pytest

from kubeling.cluster.archives.backup.file import contents
from kubeling.cluster.archives.saved.file import SavedFile
from tests.lab.cluster import LabCluster
from tests.lab.machines import Lab
from tests.lab.waiting import until_sync
from tests.support.containers.fixtures import ORDINARY
from tests.support.paths import ROOT
from tests.support.registry.archives import docker_save
from tests.support.registry.content import tar
from tests.support.registry.recipes import POSTGRES, postgres, shell
from tests.support.steps import stepping

pytestmark = [pytest.mark.timeout(400), pytest.mark.needs('userns')]

IMAGE = '127.0.0.1:9/shell:1'
SCRIPT = 'trap exit TERM; test -e /data/value || echo "$0 of $1" > /data/value; cat /data/value; sleep 600 & wait'
until = partial(until_sync, within_s=90, every_s=0.3)


def statefulset():
    """Two pods on different nodes, if there are two. Each prints what the first pod of its name has written."""
    labels = {'app': 'db'}
    fields = {'NAME': 'metadata.name', 'UID': 'metadata.uid'}
    container = {
        'name': 'c',
        'image': IMAGE,
        'command': ['sh', '-c', SCRIPT, '$(UID)', '$(NAME)'],
        'env': [{'name': name, 'valueFrom': {'fieldRef': {'fieldPath': path}}} for name, path in fields.items()],
        'volumeMounts': [{'name': 'data', 'mountPath': '/data'}],
    }
    apart = {'maxSkew': 1, 'topologyKey': 'kubernetes.io/hostname', 'whenUnsatisfiable': 'DoNotSchedule'}
    pod = {'containers': [container], 'securityContext': {'runAsUser': 1000}}
    pod['topologySpreadConstraints'] = [apart | {'labelSelector': {'matchLabels': labels}, 'nodeTaintsPolicy': 'Honor'}]
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '10Mi'}}}
    spec = {
        'replicas': 2,
        'selector': {'matchLabels': labels},
        'template': {'metadata': {'labels': labels}, 'spec': pod},
        'volumeClaimTemplates': [{'metadata': {'name': 'data'}, 'spec': claim}],
    }
    return json.dumps({'apiVersion': 'apps/v1', 'kind': 'StatefulSet', 'metadata': {'name': 'db'}, 'spec': spec})


def values(kctl):
    """What the two pods print, once both run."""
    return [until(partial(kctl, 'logs', pod), lambda log, pod=pod: f'of {pod}' in log) for pod in ('db-0', 'db-1')]


def newest_backup(directory, kctl, volumes):
    """Wait until a scheduled backup holds that many volumes, and return its file."""

    @cache
    def check(file):
        return kctl('restore', '--check', str(file))

    def look():
        files = sorted(directory.glob('*.backup'))
        return (files[-1], check(files[-1])) if files else (None, '')

    return until(look, lambda found: found[1].count('It holds the volume') == volumes)[0]


@pytest.fixture
def image(tmp_path):
    file = tmp_path / 'image.tar'
    file.write_bytes(tar(docker_save([IMAGE], shell()[0], Cmd=['/bin/sh'])))
    return str(file)


def schedule(tmp_path, every='20s'):
    """The flags for scheduled backups. A backup takes seconds of CPU time, also while a test has no use for one."""
    (tmp_path / 'passphrase').write_text('secret\n')
    return (
        f'--backup-schedule=@every {every}',
        f'--backup-dir={tmp_path}/backups',
        '--backup-keep=2',
        f'--backup-passphrase-file={tmp_path}/passphrase',
    )


def test_a_scheduled_backup_restores_a_running_statefulset_in_a_new_directory_with_fewer_nodes(
    new_cluster, tmp_path, image
):
    old, new = clusters = new_cluster(), new_cluster()
    for cluster in clusters:
        cluster.prefix = ORDINARY if os.geteuid() == 0 else ()
        cluster.settings['KUBELING_BACKUP_PASSPHRASE'] = 'secret'

    def on(cluster, *argv, **options):
        done = cluster.kctl(*argv, check=False, **options)
        return done.stdout + done.stderr

    old.up('--stores=1', *schedule(tmp_path))
    old.kctl('image', 'load', image)
    old.kctl('create', '-f-', stdin=statefulset())
    written = values(partial(on, old))
    snapshot = {'apiVersion': 'snapshot.storage.k8s.io/v1', 'kind': 'VolumeSnapshot', 'metadata': {'name': 'monday'}}
    old.kctl(
        'create', '-f-', stdin=json.dumps(snapshot | {'spec': {'source': {'persistentVolumeClaimName': 'data-db-1'}}})
    )
    file = shutil.copy(newest_backup(tmp_path / 'backups', partial(on, old), 3), tmp_path / 'kept.backup')
    assert re.search(r'The last complete backup is \d+s old', on(old, 'cluster', 'status', f'--data-dir={old.data}'))
    old.kctl('volume', 'save', 'data-db-0', str(tmp_path / 'one.backup'))

    old.kubectl('create', 'clusterrole', 'monitor', '--verb=get,list', '--resource=nodes,nodes/proxy')
    old.kubectl('create', 'clusterrolebinding', 'monitor', '--clusterrole=monitor', '--user=monitor')
    export = '/api/v1/nodes/node-1/proxy/volumes/export'
    assert 'MethodNotAllowed' in old.kubectl('--as=monitor', 'get', '--raw', export, check=False).stderr
    assert 'Forbidden' in old.kubectl('--as=monitor', 'create', '--raw', export, '-f-', stdin='', check=False).stderr
    old.down()
    shutil.rmtree(old.data / 'persistent-volumes')

    new.port_base = old.port_base
    assert 'is stopped; `' in on(old, 'backup', str(tmp_path / 'never'), f'--data-dir={old.data}')
    assert IMAGE not in on(old, 'restore', str(file), f'--data-dir={old.data}', '--force', '--no-volumes')
    assert f'The nodes lack these images: {IMAGE}.' in on(
        new, 'restore', str(file), f'--data-dir={new.data}', '--nodes=1'
    )
    new.up()
    new.kctl('image', 'load', image)
    assert values(partial(on, new)) == written
    new.kctl('wait', '--for=condition=Ready', 'pod/db-0', 'pod/db-1')

    assert 'in use by db-0' in on(new, 'volume', 'restore', 'data-db-0', str(file))
    new.kctl('scale', 'statefulset/db', '--replicas=0')
    until(partial(new.get, 'pods'), lambda pods: not pods['items'])
    new.kctl('volume', 'restore', 'data-db-0', str(file), '--from=default/monday')
    new.kctl('volume', 'restore', 'data-db-1', str(tmp_path / 'one.backup'))
    new.kctl('scale', 'statefulset/db', '--replicas=2')
    for pod, value in zip(('db-1', 'db-0'), written, strict=True):
        until(partial(on, new, 'logs', pod), value.__eq__)


@pytest.mark.needs('lab')
def test_the_volumes_of_a_server_and_an_agent_are_restored_on_a_machine_of_another_name(tmp_path, image):
    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab, {'KUBELING_BACKUP_PASSPHRASE': 'secret'})
        server, agent = cluster.form(1, 1, *schedule(tmp_path))
        kctl = partial(cluster.kctl, server, check=False)
        cluster.kctl(server, 'image', 'load', image)
        cluster.kctl(server, 'create', '-f-', input=statefulset())
        written = values(kctl)
        file = shutil.copy(newest_backup(tmp_path / 'backups', kctl, 2), tmp_path / 'kept.backup')
        agent.kill()
        partly = server.run('kctl', 'backup', 'partly.backup', env=cluster.env, check=False)
        assert partly.returncode == 1
        assert len(re.findall(rf'data-db-\d\) is not in the backup: node {agent.name}', partly.stderr)) == 1
        server.kill()

        kctl = partial(cluster.kctl, fresh := lab.machine())
        assert f'volumes of {server.name}, {agent.name} are on this machine' in kctl('restore', str(file))
        cluster.start(fresh, 'kctl', 'server')
        cluster.ready(fresh)
        for lost in (server, agent):
            kctl('machines', 'remove', lost.name, '--force')
        kctl('image', 'load', image)
        assert values(partial(kctl, check=False)) == written
        kctl('wait', '--for=condition=Ready', 'pod/db-0', 'pod/db-1')
        assert {file.stat().st_uid for file in fresh.data().glob('persistent-volumes/*/data/value')} == {1000}


def pod_with_two_claims(script, user):
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    mounts = [{'name': name, 'mountPath': f'/{name}'} for name in 'ab']
    container = {'name': 'c', 'image': IMAGE, 'command': ['sh', '-ec', script], 'volumeMounts': mounts}
    volumes = [{'name': name, 'persistentVolumeClaim': {'claimName': name}} for name in 'ab']
    pod = {'containers': [container], 'volumes': volumes, 'securityContext': {'runAsUser': user}}
    pod['terminationGracePeriodSeconds'] = 1
    items = [{'kind': 'PersistentVolumeClaim', 'metadata': {'name': name}, 'spec': claim} for name in 'ab']
    items.append({'kind': 'Pod', 'metadata': {'name': 'db'}, 'spec': pod})
    return json.dumps({'apiVersion': 'v1', 'kind': 'List', 'items': [{'apiVersion': 'v1', **item} for item in items]})


BUSY_POSTGRES = f"""
PATH=$PATH:{POSTGRES}/bin
initdb --no-sync --no-locale --username=postgres --wal-segsize=1 --waldir=/b/wal /a/pg
postgres -D /a/pg -c fsync=off -c listen_addresses= -c shared_buffers=1MB -c min_wal_size=2MB -c max_wal_size=4MB &
until pg_isready; do sleep 0.2; done
psql -U postgres <<END
create table account as select id, 0 as balance from generate_series(1, 20000) id;
alter table account add primary key (id);
create table transfer (id int primary key);
do 'declare n int := 0; begin loop
  n := n + 1;
  update account set balance = balance - 1 where id = 1 + n * 7919 % 20000;
  update account set balance = balance + 1 where id = 1;
  insert into transfer values (n);
  commit;
  if n % 100 = 0 then checkpoint; end if;
  if n = 100 then raise warning ''under load''; end if;
  perform pg_sleep(0.002);
end loop; end';
END
"""
AUDIT = """select format('total %s, gaps %s, transfers %s.', (select sum(balance) from account), max(id) - count(*), \
count(*)) from transfer
"""
NOBODY = 65534
RESTORES = int(os.environ.get('KUBELING_TEST_RESTORES', '2'))
"""How many scheduled backups of PostgreSQL are restored. A long run takes 20."""


def recovered(data):
    """Let PostgreSQL recover from the restored volumes of a data directory, and return what `AUDIT` prints."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o755)
        for name in ('pg', 'wal'):
            (found,) = data.glob(f'persistent-volumes/*/data/{name}')
            subprocess.run(['cp', '-a', found, folder], check=True)
        for name in ('pg_wal', 'postmaster.pid'):  # they speak of the pod's paths and processes
            Path(folder, 'pg', name).unlink()
        Path(folder, 'pg/pg_wal').symlink_to(f'{folder}/wal')
        argv = [f'{POSTGRES}/bin/postgres', '--single', '-F', '-D', f'{folder}/pg', 'postgres']
        done = subprocess.run(argv, input=AUDIT, user=NOBODY, cwd=folder, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


@pytest.mark.timeout(400 + 30 * RESTORES)
@pytest.mark.needs('postgres', 'gosu', 'root')
def test_a_postgresql_under_write_load_restores_from_each_scheduled_backup(new_cluster, tmp_path):
    (tmp_path / 'image.tar').write_bytes(tar(docker_save([IMAGE], postgres()[0], Env=['PATH=/usr/bin:/bin'])))
    cluster = new_cluster()
    cluster.settings['KUBELING_BACKUP_PASSPHRASE'] = 'secret'
    cluster.up('--stores=1', '--nodes=1', *schedule(tmp_path, every='8s'))
    cluster.kctl('image', 'load', str(tmp_path / 'image.tar'))
    (tmp_path / 'image.tar').unlink()  # a library has a sample key, which the search for secrets would report
    cluster.kctl('create', '-f-', stdin=pod_with_two_claims(BUSY_POSTGRES, NOBODY))
    until(lambda: cluster.kctl('logs', 'db', check=False).stdout, lambda log: 'under load' in log)

    def journal():
        return json.loads((cluster.data / 'backups.json').read_text())

    def next_backup(after):
        """The journal's entry of a scheduled backup that is later than this one."""
        return until(journal, lambda found: found['made'] and found['made'][-1] != after)['made'][-1]

    until((cluster.data / 'backups.json').exists)
    made = next_backup(next_backup(None))  # these may have begun before the pod, and so may be torn
    transfers = 0
    for _ in range(RESTORES):
        made = next_backup(made)
        assert made['complete'], (cluster.data / 'logs/backup.log').read_text()
        kept = shutil.copy(made['path'], tmp_path / 'kept.backup')
        cluster.kctl('restore', str(kept), f'--data-dir={tmp_path}/restored')
        audit = recovered(tmp_path / 'restored')
        found = re.search(r'total 0, gaps 0, transfers (\d+)', audit)
        assert found, audit
        assert int(found[1]) > transfers, 'the pod has not gone on'
        transfers = int(found[1])
        shutil.rmtree(tmp_path / 'restored')


def test_a_save_or_a_backup_that_is_killed_at_any_step_leaves_pods_running_and_earlier_files_whole(
    new_cluster, tmp_path, image
):
    cluster = new_cluster()
    cluster.prefix = ORDINARY if os.geteuid() == 0 else ()
    cluster.settings['KUBELING_BACKUP_PASSPHRASE'] = 'secret'
    cluster.up('--stores=1', '--nodes=1')
    cluster.kctl('image', 'load', image)
    cluster.kctl('create', '-f-', stdin=pod_with_two_claims('while echo >>/a/n; do echo >>/b/n; sleep 0.02; done', 0))
    counter, _ = until(lambda: [*cluster.data.glob('persistent-volumes/*/data/n')], lambda found: len(found) == 2)
    files = tmp_path / 'files'
    files.mkdir()
    where = f'--data-dir={cluster.data}'

    def assert_the_pod_writes(step):
        size = counter.stat().st_size
        until_sync(lambda: (counter.stat().st_size, step), lambda found: found[0] > size, within_s=60)

    with stepping('kctl', env=cluster.environment, cwd=tmp_path, prefix=cluster.prefix) as kctl:
        first = kctl.run('cluster', 'save', f'{files}/saved', where)
        assert first.code == 0, first.output
        earlier = (files / 'saved').read_bytes()
        steps = []
        for step in kctl.killed_at_each_step('cluster', 'save', f'{files}/saved', where):
            steps.append(step)
            assert_the_pod_writes(step)
            if (files / 'saved').read_bytes() != earlier:
                with (files / 'saved').open('rb') as stream:
                    SavedFile.of(files / 'saved', stream.fileno()).verify()
                earlier = (files / 'saved').read_bytes()
        assert any('os.kill' in step for step in steps), steps

        earlier = (files / 'saved').read_bytes()
        for step in kctl.killed_at_each_step('backup', f'{files}/backup', where):
            assert_the_pod_writes(step)
            if (files / 'backup').exists():
                assert len(contents(files / 'backup', 'secret')[1]) >= 3, step
                (files / 'backup').unlink()
        assert (files / 'saved').read_bytes() == earlier
    assert sorted(os.listdir(files)) == ['backup', 'saved']
    assert cluster.get('pod/db')['status']['containerStatuses'][0]['restartCount'] == 0


@pytest.mark.needs('lab')
def test_an_upgrade_that_is_killed_at_any_step_leaves_pods_running_and_a_unit_that_can_start(tmp_path):
    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab)
        (server,) = cluster.form(1)
        cluster.kctl(server, 'run', 'p', '--image=busybox', '--', 'sleep', '600')
        cluster.kctl(server, 'wait', '--for=condition=Ready', 'pod/p', '--timeout=90s')
        cluster.kctl(server, 'server', 'install', '--user')
        unit = server.home / '.config/systemd/user/kubeling.service'
        new = unit.read_text()
        old = re.sub('ExecStart="[^"]*', 'ExecStart="/old/bin/python', new)
        unit.write_text(old)
        assert f'{unit} starts another installation' in cluster.kctl(server, 'machines')

        is_requested = False
        enter = ('nsenter', f'--target={server.pid}', '--net', '--mount', '--uts', '--pid', 'env', '-C', server.home)
        variables = {'PATH': os.environ['PATH'], 'HOME': str(server.home), 'PYTHONPATH': str(ROOT)}
        with stepping('kctl', env=variables, prefix=enter) as kctl:
            for step in kctl.killed_at_each_step('upgrade', '--force'):
                assert unit.read_text() in ([new] if is_requested else [old, new]), step
                if is_requested:
                    until(lambda: not (server.data() / 'run/upgrading').exists())
                is_requested |= 'os.rename' in step and 'upgrade.json' in step
                unit.write_text(old)
        assert is_requested
        assert unit.read_text() == new
        (status,) = json.loads(cluster.kctl(server, 'get', 'pod/p', '-ojson'))['status']['containerStatuses']
        assert status['ready'], status
        assert status['restartCount'] == 0
