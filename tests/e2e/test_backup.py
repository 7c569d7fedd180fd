"""Scheduled backups of real clusters, and their restore on a fresh machine (docs/backup.md)."""

from __future__ import annotations

import json
import os
import re
import shutil
from functools import partial

import pytest

from scripts.lab.cluster import LabCluster
from scripts.lab.machines import Lab
from tests.containers.conftest import ORDINARY
from tests.registry.archives import docker_save
from tests.registry.content import tar
from tests.registry.recipes import shell
from tests.support.waiting import until_sync

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(400), pytest.mark.needs('userns', 'minutes')]

IMAGE = '127.0.0.1:9/shell:1'
SCRIPT = 'trap exit TERM; test -e /data/value || echo "$0 of $1" > /data/value; cat /data/value; sleep 600 & wait'
until = partial(until_sync, within_s=90, every_s=0.3)


def statefulset():
    """Two pods on different nodes, if there are two. Each prints what the first pod of its name has written."""
    labels = {'app': 'db'}
    fields = {'NAME': 'metadata.name', 'UID': 'metadata.uid'}
    container = {
        'name': 'c', 'image': IMAGE, 'command': ['sh', '-c', SCRIPT, '$(UID)', '$(NAME)'],
        'env': [{'name': name, 'valueFrom': {'fieldRef': {'fieldPath': path}}} for name, path in fields.items()],
        'volumeMounts': [{'name': 'data', 'mountPath': '/data'}],
    }  # fmt: skip
    apart = {'maxSkew': 1, 'topologyKey': 'kubernetes.io/hostname', 'whenUnsatisfiable': 'DoNotSchedule'}
    pod = {'containers': [container], 'securityContext': {'runAsUser': 1000}}
    pod['topologySpreadConstraints'] = [apart | {'labelSelector': {'matchLabels': labels}, 'nodeTaintsPolicy': 'Honor'}]
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '10Mi'}}}
    spec = {
        'replicas': 2, 'selector': {'matchLabels': labels}, 'template': {'metadata': {'labels': labels}, 'spec': pod},
        'volumeClaimTemplates': [{'metadata': {'name': 'data'}, 'spec': claim}],
    }  # fmt: skip
    return json.dumps({'apiVersion': 'apps/v1', 'kind': 'StatefulSet', 'metadata': {'name': 'db'}, 'spec': spec})


def values(kctl):
    """What the two pods print, once both run."""
    return [until(partial(kctl, 'logs', pod), lambda log, pod=pod: f'of {pod}' in log) for pod in ('db-0', 'db-1')]


def newest_backup(directory, kctl, volumes):
    """Wait until a scheduled backup holds that many volumes, and return its file."""

    def look():
        files = sorted(directory.glob('*.backup'))
        return (files[-1], kctl('restore', '--check', str(files[-1]))) if files else (None, '')

    return until(look, lambda found: found[1].count('It holds the volume') == volumes)[0]


@pytest.fixture
def image(tmp_path):
    (file := tmp_path / 'image.tar').write_bytes(tar(docker_save([IMAGE], shell()[0], Cmd=['/bin/sh'])))
    return str(file)


@pytest.fixture
def schedule(tmp_path):
    (tmp_path / 'passphrase').write_text('secret\n')
    return (
        '--backup-schedule=@every 5s', f'--backup-dir={tmp_path}/backups', '--backup-keep=2',
        f'--backup-passphrase-file={tmp_path}/passphrase',
    )  # fmt: skip


def test_a_scheduled_backup_restores_a_running_statefulset_in_a_new_directory_with_fewer_nodes(
    new_cluster, tmp_path, image, schedule
):
    old, new = clusters = new_cluster(), new_cluster()
    for cluster in clusters:
        cluster.prefix, cluster.settings['KUBELING_BACKUP_PASSPHRASE'] = ORDINARY if os.geteuid() == 0 else (), 'secret'

    def on(cluster, *argv, **options):
        done = cluster.kctl(*argv, check=False, **options)
        return done.stdout + done.stderr

    old.up('--stores=1', *schedule)
    old.kctl('image', 'load', image)
    old.kctl('create', '-f-', stdin=statefulset())
    written = values(partial(on, old))
    snapshot = {'apiVersion': 'snapshot.storage.k8s.io/v1', 'kind': 'VolumeSnapshot', 'metadata': {'name': 'monday'}}
    old.kctl(
        'create', '-f-', stdin=json.dumps(snapshot | {'spec': {'source': {'persistentVolumeClaimName': 'data-db-1'}}})
    )
    file = shutil.copy(newest_backup(tmp_path / 'backups', partial(on, old), 3), tmp_path / 'kept.backup')
    assert 'The last complete backup is 0.0 hours old' in on(old, 'cluster', 'status', f'--data-dir={old.data}')
    old.kctl('volume', 'save', 'data-db-0', str(tmp_path / 'one.backup'))

    old.kubectl('create', 'clusterrole', 'monitor', '--verb=get,list', '--resource=nodes,nodes/proxy')
    old.kubectl('create', 'clusterrolebinding', 'monitor', '--clusterrole=monitor', '--user=monitor')
    export = f'/api/v1/nodes/node-1/proxy/volumes/{old.get("pvc/data-db-0")["spec"]["volumeName"]}/export'
    assert 'MethodNotAllowed' in old.kubectl('--as=monitor', 'get', '--raw', export, check=False).stderr
    assert 'Forbidden' in old.kubectl('--as=monitor', 'create', '--raw', export, '-f-', stdin='', check=False).stderr
    old.down()
    shutil.rmtree(old.data / 'persistent-volumes')

    new.port_base = old.port_base
    assert f'`kctl image load` for {IMAGE}' in on(new, 'restore', str(file), f'--data-dir={new.data}', '--nodes=1')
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
def test_the_volumes_of_a_server_and_an_agent_are_restored_on_a_machine_of_another_name(tmp_path, image, schedule):
    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab, {'KUBELING_BACKUP_PASSPHRASE': 'secret'})
        server, agent = cluster.form(1, 1, *schedule)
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
        assert {file.stat().st_uid for file in fresh.home.glob('.kubeling/persistent-volumes/*/data/value')} == {1000}
