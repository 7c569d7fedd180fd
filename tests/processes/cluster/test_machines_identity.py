"""Clones, moves, joining again, a restore beside a surviving agent, and a new disk, on simulated machines."""

import json
import re
import shutil
import subprocess
import sys
import uuid
from itertools import groupby

import pytest

from tests.lab.cluster import LabCluster, until
from tests.lab.machines import Lab
from tests.support.paths import ROOT
from tests.support.releases import check_out

pytestmark = [pytest.mark.timeout(600), pytest.mark.needs('lab', 'userns', 'machine-id')]

QUICK = {'KNODE_HEARTBEAT_S': '1', 'KNODE_LEASE_DURATION_S': '12', 'KUBELING_BACKUP_PASSPHRASE': 'secret'}
AGENT = '.kubeling-agent'
STORE = 'storage.kubeling.dev/store'
NO_RESTART = 3
SCRIPT = """
trap exit TERM
run=$(cat /proc/sys/kernel/random/uuid)
test -e /data/first || echo $run > /data/first
while :; do echo $run $(cat /data/first) >> /journal/$0; sleep 0.2; done
"""
"""Each run of a container writes its own id, and that of the first run on its volume, to a journal outside."""
MARK_AS_STARTED = """
import pathlib, sys
from kcore.env import Env
from kubeling.cluster.directory import started
started.add(pathlib.Path(sys.argv[1]), Env.real())
"""


class Site(LabCluster):
    def __init__(self, lab):
        super().__init__(lab, {**QUICK, 'KUBELING_POD_NETWORK': 'loopback'})  # for one hostPath on all machines
        self.journals = lab.folder / 'journals'
        self.journals.mkdir()

    def deploy(self, server, name, node, *, kind='StatefulSet', mode='ReadWriteOnce'):
        """Run one pod with a claim on a node, and return the id that it has written into its volume."""
        labels = {'app': name}
        mounts = [{'name': volume, 'mountPath': f'/{volume}'} for volume in ('data', 'journal')]
        container = {'name': 'c', 'image': 'busybox', 'command': ['sh', '-c', SCRIPT, name], 'volumeMounts': mounts}
        there = {'matchFields': [{'key': 'metadata.name', 'operator': 'In', 'values': [node.name]}]}
        preferred = {'preferredDuringSchedulingIgnoredDuringExecution': [{'weight': 100, 'preference': there}]}
        volumes = [
            {'name': 'data', 'persistentVolumeClaim': {'claimName': name}},
            {'name': 'journal', 'hostPath': {'path': str(self.journals)}},
        ]
        pod = {'containers': [container], 'volumes': volumes, 'affinity': {'nodeAffinity': preferred}}
        spec = {'selector': {'matchLabels': labels}, 'template': {'metadata': {'labels': labels}, 'spec': pod}}
        room = {'accessModes': [mode], 'resources': {'requests': {'storage': '1Mi'}}}
        for obj in (
            {'apiVersion': 'v1', 'kind': 'PersistentVolumeClaim', 'spec': room},
            {'apiVersion': 'apps/v1', 'kind': kind, 'spec': spec},
        ):
            self.kctl(server, 'create', '-f-', input=json.dumps(obj | {'metadata': {'name': name}}))
        written = self.await_run(name, 1)
        assert [pod['spec']['nodeName'] for pod in self.get(server, 'pods', f'-lapp={name}')['items']] == [node.name]
        return written

    def runs(self, name):
        """The ids of a pod's runs and of their data. Two runs at once make more entries than there were runs."""
        file = self.journals / name
        lines = file.read_text().splitlines() if file.exists() else []
        return [run.split() for run, _ in groupby(line for line in lines if len(line.split()) == 2)]

    def await_run(self, name, number):
        """Wait for a pod's nth run, and return the id of the data that it has found."""
        until(f'run {number} of {name}', lambda: len(self.runs(name)) >= number)
        runs = self.runs(name)
        assert len(runs) == number, runs
        return runs[-1][1]

    def get(self, server, *words):
        return json.loads(server.run('kctl', 'get', *words, '-o', 'json', env=self.env).stdout)

    def token(self, server, role='agent'):
        return server.run('kctl', 'token', 'create', f'--role={role}', env=self.env).stdout.strip()

    def up(self, machine, *words):
        self.start(machine, 'kctl', *words)
        return self.ready(machine)

    def down(self, machine):
        self.kctl(machine, 'cluster', 'down')
        self.processes[machine].wait()

    def join(self, machine, server, role='agent', *flags):
        option = '--join' if role == 'server' else '--server'
        return self.up(
            machine, role, f'{option}=https://{server.name}:6443', '--token', self.token(server, role), *flags
        )

    def clone(self, original, *, keeps_id):
        """Boot a new machine with a copy of a machine's disk, as after a power cut."""
        copy = self.lab.machine()
        for folder in ('.kubeling', '.kubeling-agent'):  # a real copy has the same path, and so counts as started
            if original.data(folder).exists():
                # A running machine replaces files meanwhile, which `cp` reports.
                subprocess.run(['cp', '-a', original.data(folder), copy.home / folder], check=False)
                copy.run(sys.executable, '-c', MARK_AS_STARTED, folder)
        if keeps_id:
            copy.run('hostname', original.name)
        else:
            (copy.home / 'machine-id').write_text(f'{uuid.uuid4().hex}\n')
            copy.run('mount', '--bind', 'machine-id', '/etc/machine-id')
        return copy

    def refused(self, machine, *words):
        done = machine.run('kctl', *words, env=self.env, check=False)
        assert done.returncode == NO_RESTART, done.stdout + done.stderr
        assert 'data and logs' not in done.stdout
        return done.stderr

    def join_as_advised(self, machine, message, server, role):
        """Run the two commands of a refusal."""
        delete, join = re.findall(r'^  (\S.*)', message, re.MULTILINE)
        asked = machine.run('sh', '-c', delete, input='y\n', env=self.env)
        assert 'machines remove' not in asked.stdout + asked.stderr
        join = join.replace('URL', f'https://{server.name}:6443').replace('NEW', machine.name)
        self.start(machine, 'sh', '-c', f'exec {join}', input=self.token(server, role))
        self.ready(machine)


@pytest.fixture
def site(tmp_path):
    with Lab(tmp_path) as lab:
        yield Site(lab)


def contents(machine):
    return {path: path.read_bytes() for path in machine.data(AGENT).rglob('*') if path.is_file()}


def test_a_clone_of_a_running_machine_is_refused_and_joins_as_its_message_says(site):
    server, agent = site.form(1, 1)
    site.deploy(server, 'db', agent)
    clone = site.clone(agent, keeps_id=False)
    message = site.refused(clone, 'agent')
    assert f'km2 already runs at {agent.address}' in message

    twin = site.clone(agent, keeps_id=True)
    twin.ip(f'route add unreachable {agent.address}')  # as a firewall does; only the Lease tells
    assert f'km2 already runs at {agent.address}' in site.refused(twin, 'agent', '--moved')
    shutil.rmtree(twin.data(AGENT) / 'pki')
    join = 'agent', '--server=km1:6443', '--name=other', '--token', site.token(server)
    assert 'has the volumes of the machine km2' in site.kctl(twin, *join, check=False)

    second = site.clone(server, keeps_id=True)
    assert 'km1 already runs' in site.refused(second, 'server', '--recover', f'--address={second.address}')
    site.join_as_advised(second, site.refused(second, 'server'), server, 'server')
    site.join_as_advised(clone, message, server, 'agent')
    assert len({node['metadata']['labels'][STORE] for node in site.get(server, 'nodes')['items']}) == 4
    assert len(site.runs('db')) == 1


def test_a_disk_moves_to_another_computer_and_its_earlier_copy_gives_way(site):
    server, agent = site.form(1, 1)
    written = site.deploy(server, 'db', agent)
    site.down(agent)
    new = site.clone(agent, keeps_id=False)
    assert 'with another /etc/machine-id' in site.refused(new, 'agent')
    assert f'moves from {agent.address} to {new.address}' in site.up(new, 'agent', '--moved')
    assert site.await_run('db', 2) == written
    site.down(new)
    assert f'km2 has moved to {new.address}' in site.refused(agent, 'agent')

    (new.home / 'machine-id').write_text(f'{uuid.uuid4().hex}\n')  # as in a container
    site.up(new, 'agent')
    assert site.await_run('db', 3) == written

    new.pull_cable()
    twin = site.clone(new, keeps_id=True)
    twin.run('mount', '--bind', new.home / 'machine-id', '/etc/machine-id')
    site.up(twin, 'agent')
    new.restore_cable()
    assert site.processes[new].wait(120) == NO_RESTART
    assert f'km2 has moved to {twin.address}' in site.output(new)
    assert site.processes[twin].poll() is None
    (site.journals / 'db').unlink()
    until('more records', lambda: site.runs('db') and (site.journals / 'db').read_text().count('\n') > 10)
    assert site.await_run('db', 1) == written


def test_machines_join_again_in_their_directories_after_a_rotation_and_after_an_older_backup(site):
    first, second, agent = site.form(2, 1)
    written = {name: site.deploy(first, name, node) for name, node in (('a', second), ('b', agent))}
    site.kctl(first, 'backup', 'before.backup')
    for machine in (second, agent):
        site.down(machine)
        site.kctl(first, 'machines', 'remove', machine.name, '--force')
    site.kctl(first, 'cluster', 'rotate', '--authorities', '--forget-old')

    [stranger] = site.form(1, 0, '--name=km1')
    before = contents(agent)
    join = 'agent', f'--server={stranger.name}:6443', '--token', site.token(stranger)
    assert 'belongs to another cluster' in site.kctl(agent, *join, check=False)
    assert contents(agent) == before
    stranger.kill()

    site.start(agent, 'kctl', 'agent')
    until('the remedy', lambda: 'does not trust the certificates' in site.output(agent))
    assert f'kctl agent --server https://{first.address}:6443 --token-file -' in site.output(agent)
    site.down(agent)
    site.join(agent, first)
    site.join(second, first, 'server')
    assert {name: site.await_run(name, 2) for name in written} == written

    for machine in (second, first):
        site.down(machine)
    site.kctl(first, 'restore', 'before.backup', '--force', '--no-volumes')
    site.up(first, 'server')
    until('the running agent to name the remedy', lambda: 'does not trust the certificates' in site.output(agent))
    site.down(agent)
    site.join(agent, first)
    site.join(second, first, 'server')
    assert {name: site.await_run(name, 3) for name in written} == written


def test_a_restore_starts_a_pod_only_after_its_machine_has_stopped_it_or_is_removed(site):
    server, agent = site.form(1, 1)
    written = {name: site.deploy(server, name, node) for name, node in (('lost', server), ('db', agent))}
    written['web'] = site.deploy(server, 'web', agent, kind='Deployment')
    site.kctl(server, 'backup', 'cluster.backup')
    fresh = site.lab.machine()
    restore = 'restore', str(server.home / 'cluster.backup')
    assert f'km1 still runs at {server.address}' in site.kctl(fresh, *restore, '--name=km1', check=False)
    server.kill()
    output = site.kctl(fresh, *restore)
    assert re.search(
        r'km1: default/lost-0\n  km2: default/db-0, default/web-.*\n.*machines remove NAME --force', output
    )
    site.up(fresh, 'server')
    site.kctl(fresh, 'machines', 'remove', 'km1', '--force')
    assert site.await_run('lost', 2) == written['lost']
    assert [len(site.runs(name)) for name in ('db', 'web')] == [1, 1]

    site.down(agent)
    site.up(agent, 'agent', f'--server=https://{fresh.address}:6443')
    assert {name: site.await_run(name, 2) for name in written} == written
    assert {pod['spec']['nodeName'] for pod in site.get(fresh, 'pods')['items']} == {fresh.name}


def test_an_agent_that_reconnects_by_itself_stops_a_later_pod_before_the_restored_one_starts(site):
    server, agent = site.form(1, 1)
    written = site.deploy(server, 'db', agent)
    site.kctl(server, 'backup', 'cluster.backup')
    site.kctl(server, 'delete', 'pod', 'db-0')
    site.await_run('db', 2)
    site.down(server)
    assert 'km2: default/db-0' in site.kctl(server, 'restore', 'cluster.backup', '--force')
    site.up(server, 'server')
    assert site.await_run('db', 3) == written
    assert site.get(server, 'pod', 'db-0')['spec']['nodeName'] == server.name
    assert len(site.runs('db')) == 3


def test_volumes_and_a_snapshot_are_restored_onto_a_new_disk_and_backups_are_complete_again(site):
    server, agent = site.form(1, 1)
    written = {
        'db': site.deploy(server, 'db', agent),
        'shared': site.deploy(server, 'shared', agent, mode='ReadWriteMany'),
    }
    snapshot = {'apiVersion': 'snapshot.storage.k8s.io/v1', 'kind': 'VolumeSnapshot', 'metadata': {'name': 'monday'}}
    source = {'spec': {'source': {'persistentVolumeClaimName': 'db'}}}
    site.kctl(server, 'create', '-f-', input=json.dumps(snapshot | source))
    site.kctl(server, 'wait', '--for=jsonpath={.status.readyToUse}=true', 'volumesnapshot/monday')
    site.kctl(server, 'backup', 'cluster.backup')
    site.kctl(server, 'scale', 'statefulset/db', 'statefulset/shared', '--replicas=0')
    agent.kill()
    shutil.rmtree(agent.data(AGENT))
    agent.boot()
    assert 'kctl volume restore CLAIM BACKUP' in site.kctl(server, 'machines', 'remove', 'km2', '--force')
    assert 'join a machine with `--name km2`' in site.kctl(
        server, 'volume', 'restore', 'db', 'cluster.backup', check=False
    )

    site.join(agent, server)
    assert '`kctl volume restore` puts it' in site.kctl(server, 'backup', 'partly.backup', check=False)
    for name in (*written, 'monday'):
        assert 'new volume store of km2' in site.kctl(server, 'volume', 'restore', name, 'cluster.backup')
    site.kctl(server, 'scale', 'statefulset/db', 'statefulset/shared', '--replicas=1')
    assert {name: site.await_run(name, 2) for name in written} == written
    assert {claim['status']['phase'] for claim in site.get(server, 'pvc')['items']} == {'Bound'}
    assert 'and 3 volumes' in site.kctl(server, 'backup', 'whole.backup')


@pytest.mark.needs('history')
def test_machines_of_the_release_without_identities_start_with_their_data_and_join_again(site, tmp_path):
    check_out('0.7.0', tmp_path / 'released')
    site.env['PYTHONPATH'] = str(tmp_path / 'released')
    server, agent, absent = site.form(1, 2)
    written = {name: site.deploy(server, name, node) for name, node in (('db', agent), ('late', absent))}
    site.down(absent)
    site.kctl(server, 'machines', 'remove', absent.name, '--force')
    site.kctl(server, 'cluster', 'rotate', '--authorities', '--forget-old')
    for machine in (agent, server):
        site.down(machine)
    site.env['PYTHONPATH'] = str(ROOT)
    site.up(server, 'server', '--data-dir=.kubeling')
    site.up(agent, 'agent', '--data-dir=.kubeling-agent')
    assert site.await_run('db', 2) == written['db']

    site.down(agent)
    assert 'with another /etc/machine-id' in site.refused(site.clone(agent, keeps_id=False), 'agent')
    site.up(agent, 'agent')
    site.join(absent, server, 'agent', '--data-dir=.kubeling-agent')
    assert {'db': site.await_run('db', 3), 'late': site.await_run('late', 2)} == written
    assert [node['metadata']['name'] for node in site.get(server, 'nodes')['items']] == ['km1', 'km2', 'km3']
