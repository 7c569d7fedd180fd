"""docs/operate/machines.md, command by command, on five simulated machines; a released directory; failed joins."""

import contextlib
import http.client
import json
import re
import shutil
import subprocess
import sys
from collections import Counter, deque
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import psutil
import pytest

from kclient.blocking.errors import Unreachable
from kclient.errors import ApiError
from kcore import __version__
from kcore.features.gates import DEFAULT
from kcore.meta.objects import deleting, is_pod_ready, name_of
from knode.agent.discovery import INFO_PATH
from kubeling.packages import PACKAGES
from scripts.chaos_runs.machines import Writer, failed, meanwhile
from tests.lab.cluster import LabCluster, until
from tests.lab.machines import Lab
from tests.lab.waiting import until_sync
from tests.support.clusters import IS_PRIVATE, MODE
from tests.support.paths import ROOT

pytestmark = [pytest.mark.timeout(900), pytest.mark.needs('lab')]

QUICK = {
    'KCONTROL_NODE_MONITOR_GRACE_PERIOD_S': '12', 'KNODE_HEARTBEAT_S': '2',
    'KCONTROL_LEASE_DURATION_S': '8', 'KCONTROL_RENEW_DEADLINE_S': '6', 'KCONTROL_RETRY_PERIOD_S': '1',
}  # fmt: skip
PODS = '/api/v1/namespaces/default/pods'
APPS = '/apis/apps/v1/namespaces/default'
HOST = 'kubernetes.io/hostname'
NODE_PORT = 30080
PASSPHRASE = 'correct horse\n'
NEXT = re.sub(r'\.(\d+)\.\d+', lambda m: f'.{int(m[1]) + 1}.0', __version__)
ASK = """
import socket, sys, ssl, http.client
for name in sys.argv[1:]:
    connection = http.client.HTTPConnection(name, 8080, timeout=30)
    connection.request('GET', '/')
    print(connection.getresponse().read().split()[2].decode())
tls = ssl.create_default_context(cafile='/var/run/secrets/kubernetes.io/serviceaccount/ca.crt')
tls.wrap_socket(socket.create_connection(('kubernetes', 443)), server_hostname='kubernetes')
"""


def workload(kind, name, replicas, **pod):
    container = {
        'name': 'c',
        'image': 'py://knode.images.hello:main',
        'ports': [{'containerPort': 8080}],
        'env': [{'name': 'POD_IP', 'valueFrom': {'fieldRef': {'fieldPath': 'status.podIP'}}}],
    }
    template = {'metadata': {'labels': {'app': name}}, 'spec': {'containers': [container], **pod}}
    spec = {'replicas': replicas, 'selector': {'matchLabels': {'app': name}}, 'template': template}
    if kind == 'StatefulSet':
        spec |= {'serviceName': name, 'podManagementPolicy': 'Parallel'}
    return {'apiVersion': 'apps/v1', 'kind': kind, 'metadata': {'name': name}, 'spec': spec}


def one_per_machine(kind, name):
    term = {'topologyKey': HOST, 'labelSelector': {'matchLabels': {'app': name}}}
    return workload(
        kind, name, 5, affinity={'podAntiAffinity': {'requiredDuringSchedulingIgnoredDuringExecution': [term]}}
    )


def hello(host, port):
    """The name of the pod that answers."""
    with contextlib.closing(http.client.HTTPConnection(host, port, timeout=60)) as connection:
        connection.request('GET', '/')
        return connection.getresponse().read().split()[2].decode()


class Session(LabCluster):
    def __init__(self, lab):
        super().__init__(lab, QUICK)
        self.page = (ROOT / 'docs/operate/machines.md').read_text()
        self.lines = deque(re.findall(r'^km(\d)\$ (.*)', self.page, re.MULTILINE))
        self.km1, self.km2, self.km3, self.km4, self.km5 = self.machines = [lab.machine() for _ in range(5)]
        self.writer = Writer(self, self.km4, self.km1)

    def _next(self, expected):
        number, line = self.lines.popleft()
        assert expected in line
        if not self.processes:  # the first server chooses the mode and the release
            line = ' '.join((line, *MODE, '--kubernetes-version=1.33'))
        print(f'km{number}$ {line}')
        return self.machines[int(number) - 1], ('sh', '-c', f'exec {line}')

    def type(self, expected, **options):
        """Run the page's next command."""
        machine, words = self._next(expected)
        return machine.run(*words, env=self.env, **options).stdout

    def launch(self, expected, token=''):
        """Start the page's next command."""
        machine, words = self._next(expected)
        self.start(machine, *words, input=token)
        return machine

    def call(self, server, method, path, body=None, **params):
        with self.api(server) as api:
            return api.call(method, path, params, body)

    def pods(self, server, app):
        """Name → node of the pods that serve; none during a failover."""
        try:
            pods = self.call(server, 'GET', PODS, labelSelector=f'app={app}')['items']
        except ApiError, Unreachable:
            return {}
        return {name_of(p): p['spec']['nodeName'] for p in pods if is_pod_ready(p) and not deleting(p)}

    def containers(self):
        """Process id → pod name, as the kernel has them."""
        found = {}
        for process in psutil.Process().children(recursive=True):
            with contextlib.suppress(psutil.Error):
                if 'POD_IP' in (variables := process.environ()):
                    found[process.pid] = variables['HOSTNAME']
        return found

    def answers(self, machine, count):
        """Wait until so many pods answer at a machine's node port."""

        def enough():
            with self.lab.outside.network(), contextlib.suppress(OSError):
                return len({hello(machine.address, NODE_PORT) for _ in range(4 * count)}) >= count

        until(f'{count} pods behind the node port of {machine}', enough)


def allow_programs(s):
    """The pods of this test run the machine's Python."""
    s.type('down')
    s.ready(s.launch('--machine-programs allow'))
    for machine in (s.km1, s.km3, s.km4, s.km5):
        until('its restart', lambda machine=machine: 'node-1 died: it was asked to stop' in s.output(machine))
    until('all servers', lambda: s.kctl(s.km1, 'machines', check=False).count(' ok ') == 3)


def start(s):
    assert 'The API stops if km1 fails' in s.ready(s.launch('kctl server'))
    assert 'The API stops if km1 fails' in s.ready(s.launch('--join', s.tokens['server'])), 'km2 is a learner'
    for machine in [s.launch(role, s.tokens[role]) for role in ('server', 'agent', 'agent')]:
        s.ready(machine)
    head, *rows, _, verdict = s.type('kctl machines').splitlines()
    assert head.split() in [line.split() for line in s.page.splitlines()], head
    assert f'\n{verdict}\n' in s.page
    assert Counter(row.split()[2] for row in rows) == {'leader': 1, 'follower': 2, '-': 2}
    assert s.type('kubectl').count('control-plane') == 3
    s.type('kubeconfig --user')
    assert 'km5' in s.kctl(s.km3, '--kubeconfig', 'ada.kubeconfig', 'get', 'nodes')
    allow_programs(s)
    s.type('install')
    for machine in s.machines:
        ports = set(re.findall(r' (?:10\.99\.0\.\d|0\.0\.0\.0|\*):(\d+)', machine.run('ss', '-Hltun').stdout))
        assert {'10250'} <= ports <= set(re.findall(r'^\| (\d+)/', s.page, re.MULTILINE))


def all_pairs(s):
    for kind, name, service in (
        ('Deployment', 'web', {'type': 'NodePort', 'ports': [{'port': 8080, 'nodePort': NODE_PORT}]}),
        ('StatefulSet', 'db', {'clusterIP': 'None'}),
    ):
        body = {'metadata': {'name': name}, 'spec': {'selector': {'app': name}, **service}}
        s.call(s.km1, 'POST', '/api/v1/namespaces/default/services', body)
        s.call(s.km1, 'POST', f'{APPS}/{kind.lower()}s', one_per_machine(kind, name))
    until('the pods', lambda: len(s.pods(s.km1, 'web')) == len(s.pods(s.km1, 'db')) == 5)
    web = s.pods(s.km1, 'web')
    db = list(s.pods(s.km1, 'db'))
    for machine in s.machines:
        s.answers(machine, 5)
    for pod in web:
        words = ('exec', pod, '--', sys.executable, '-c', ASK, *(f'{name}.db' for name in db), *['web'] * 60)
        answers = s.kctl(s.km2, *words).split()
        assert (answers[:5], set(answers[5:])) == (db, set(web))


def lose_the_leader(s, fault):
    victim = s.leader(s.km1)
    name = fault.split()[0]
    other = s.km2 if victim is s.km1 else s.km1
    prefer = {
        'weight': 100,
        'preference': {'matchExpressions': [{'key': HOST, 'operator': 'In', 'values': [victim.name]}]},
    }
    pod = {
        'affinity': {'nodeAffinity': {'preferredDuringSchedulingIgnoredDuringExecution': [prefer]}},
        'tolerations': [{'operator': 'Exists', 'effect': 'NoExecute', 'tolerationSeconds': 5}],
    }
    until('the end of taints', lambda: not s.call(other, 'GET', f'/api/v1/nodes/{victim}')['spec'].get('taints'))
    for kind in ('Deployment', 'StatefulSet'):
        s.call(other, 'POST', f'{APPS}/{kind.lower()}s', workload(kind, name, 1, **pod))
    until('pods on the leader', lambda: list(s.pods(other, name).values()) == [victim.name] * 2)

    def never_two(done):
        while not done.wait(0.5):
            copies = [pid for pid, pod in s.containers().items() if pod == f'{name}-0']
            assert sum(map(psutil.pid_exists, copies)) <= 1

    with meanwhile(s.writer.run, never_two):
        s.writer.progress()
        with failed(s, victim, fault):
            s.writer.progress()
            until('a replacement', lambda: set(s.pods(other, name).values()) - {victim.name})
            stateful = s.call(other, 'GET', f'{PODS}/{name}-0')
            assert (stateful['spec']['nodeName'], deleting(stateful)) == (victim.name, True)
            assert not any(map(deleting, s.call(other, 'GET', PODS, labelSelector='app=web')['items']))
        until('the stateful pod', lambda: f'{name}-0' in s.pods(other, name))
    assert not s.writer.lost(victim)
    for kind in ('deployments', 'statefulsets'):
        s.call(other, 'DELETE', f'{APPS}/{kind}/{name}')


def replace_a_member(s):
    s.type('cluster kill')
    until('the signal', lambda: 'store-1 died: signal 9' in s.output(s.km2))
    s.type('cluster replace')
    until('all links', lambda: '3 of 3 voting members answer' in s.kctl(s.km2, 'cluster', 'status'))


def upgrade(s):
    build = s.lab.folder / 'next'
    for package in PACKAGES:
        shutil.copytree(ROOT / package, build / package)
    with (build / 'kcore' / '__init__.py').open('a') as file:
        file.write(f'__version__ = {NEXT!r}\n')
    (build / 'bin').mkdir()
    (build / 'bin' / 'kctl').write_text(f'#!/bin/sh\nPYTHONPATH={build} exec {sys.executable} -m kctl "$@"')
    (build / 'bin' / 'kctl').chmod(0o755)
    for machine in s.machines:
        (machine.home / 'new').symlink_to(build)
        s.answers(machine, 5)
    assert 'before agents' in s.km4.run('new/bin/kctl', 'upgrade', check=False).stderr
    assert s.type('--check').count('possible now') == 3
    until('only web and db', lambda: len(s.containers()) == 10)
    before = s.containers()
    cluster_ip = s.call(s.km1, 'GET', '/api/v1/namespaces/default/services/web')['spec']['clusterIP']

    def requests(machine, done):
        while not done.wait(0.1):
            with s.lab.outside.network():
                assert hello(machine.address, NODE_PORT).startswith('web-')
            with machine.network():
                assert hello(*((machine.address, NODE_PORT) if IS_PRIVATE else (cluster_ip, 8080))).startswith('web-')

    with meanwhile(s.writer.run, *(partial(requests, machine) for machine in s.machines)):
        for _ in s.machines:
            s.type('upgrade')
            s.writer.progress()
        assert all(s.call(server, 'GET', '/version')['minor'] == '33' for server in s.machines[:3])
        s.type('upgrade --kubernetes-version')
        s.writer.progress()
    assert s.containers() == before
    assert not s.writer.lost(s.km3)
    nodes = s.call(s.km1, 'GET', '/api/v1/nodes')['items']
    assert {n['status']['nodeInfo']['kubeletVersion'] for n in nodes} == {f'v{DEFAULT.version}-kubeling.{NEXT}'}
    assert all(s.call(server, 'GET', '/version')['minor'] == str(DEFAULT.minor) for server in s.machines[:3])
    s.env['PYTHONPATH'] = str(build)


def rotate_and_back_up(s):
    secret = {'metadata': {'name': 'kept'}, 'data': {'a': 'Yg=='}}
    s.call(s.km1, 'POST', '/api/v1/namespaces/default/secrets', secret)
    shutil.copy(s.km2.data() / 'kubeconfig', s.km2.home / 'old')
    s.type('rotate')
    assert s.km2.run('kctl', '--kubeconfig', 'old', 'get', 'nodes', check=False).returncode
    [pod] = (name for name, node in s.pods(s.km3, 'web').items() if node == 'km5')
    assert 'listening' in s.kctl(s.km3, 'logs', pod)
    s.type('backup', input=PASSPHRASE)


WITH_REMOVED_CERTIFICATES = """
import contextlib, http.client, pathlib, ssl, sys
def ask(port, leaf, path):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    tls.load_cert_chain(f'pki-of-km3/{leaf}.crt', f'pki-of-km3/{leaf}.key')
    connection = http.client.HTTPSConnection(sys.argv[1], port, context=tls, timeout=300)
    connection.request('GET', path)
    return connection.getresponse()
def status(*where):
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        return ask(*where).status
admin = 'kube-apiserver-kubelet-client'
listeners = (6443, admin, '/api'), (10250, admin, '/pods'), (6461, 'kube-apiserver-store-client', '/health')
print([status(*where) for where in listeners])
if sys.argv[2:]:
    watch = ask(6443, admin, '/api/v1/namespaces?watch=true')
    pathlib.Path(sys.argv[2]).touch()
    with contextlib.suppress(http.client.IncompleteRead, ConnectionError, ssl.SSLError):
        watch.read()
        print('the watch ended by itself')
"""


ASK_FOR_A_NAME = """
import contextlib, dns.message, dns.query
query = dns.message.make_query('kubernetes.default.svc.cluster.local', 'A')
for ask in dns.query.udp, dns.query.tcp:
    with contextlib.suppress(dns.exception.Timeout, EOFError, ConnectionError):
        print(len(ask(query, '10.99.0.1', port=10053, timeout=5).answer))
"""


def remove(s):
    def intrude(*flag):
        return s.km1.run(sys.executable, '-c', WITH_REMOVED_CERTIFICATES, '10.99.0.1', *flag).stdout

    shutil.copytree(s.km3.data() / 'pki', s.km1.home / 'pki-of-km3')
    with ThreadPoolExecutor() as threads:
        watching = threads.submit(intrude, 'watching')
        until('the watch', lambda: watching.done() or (s.km1.home / 'watching').exists())
        remove_km3(s)
        assert watching.result() == '[200, 200, 200]\n'
    until_sync(intrude, lambda seen: seen == '[401, 401, None]\n', within_s=60, what='all listeners to refuse km3')
    answers = [machine.run(sys.executable, '-c', ASK_FOR_A_NAME).stdout.split() for machine in (s.km2, s.km3)]
    assert answers == [['1', '1'], []]


def remove_km3(s):
    shutil.copy(s.km3.data() / 'kubeconfig', s.km1.home / 'of-km3')
    (s.km1.home / 'lasting').write_text(s.kctl(s.km3, 'cluster', 'kubeconfig', '--user', 'ada'))
    assert 'The API stops if km1 or km2 fails' in s.type('remove km3')
    assert 'km1' in s.kctl(s.km1, '--kubeconfig', 'lasting', 'get', 'nodes')
    assert s.processes[s.km3].wait(120) == 0
    assert not (s.km3.data() / 'pki').exists()
    assert len(s.containers()) == 8
    assert 'Unauthorized' in s.kctl(s.km1, '--kubeconfig', 'of-km3', 'get', 'nodes', check=False)


def recover(s):
    s.km2.kill()
    head, reason, *advice = s.type('kctl machines', check=False).split('\n\n')[1].splitlines()[:6]
    assert head in s.page
    assert '10.99.0.2:6461' in reason
    assert '\n'.join(advice) in s.page
    s.type('down')
    s.ready(s.launch('--recover'))
    assert not s.writer.lost(s.km1)
    s.km2.boot()
    assert re.search('recovered or restored on km1.* still holds the store', s.kctl(s.km2, 'server', check=False))
    s.type('remove km2')
    with meanwhile(s.writer.run):
        s.writer.progress()


def delete_a_living_node(s):
    s.call(s.km1, 'DELETE', '/api/v1/nodes/km5')
    until('the agent', lambda: 'was deleted' in (s.km5.data('.kubeling-agent') / 'logs/node-1.log').read_text())
    assert 'km5' not in s.kctl(s.km1, 'get', 'nodes')
    s.kctl(s.km5, 'cluster', 'kill', 'node-1')
    until('its return', lambda: re.search('km5 +Ready', s.kctl(s.km1, 'get', 'nodes')))


def restore(s):
    s.km1.kill()
    shutil.copy(s.km1.home / 'cluster.backup', s.km3.home)
    s.type('restore', input=PASSPHRASE)
    server = s.launch('kctl server')
    s.type('down')
    s.ready(server)
    s.ready(s.launch('kctl agent'))
    assert s.call(s.km3, 'GET', '/api/v1/namespaces/default/secrets/kept')['data'] == {'a': 'Yg=='}


def test_the_commands_of_the_machines_guide_work_as_written(tmp_path):
    with Lab(tmp_path) as lab:
        s = Session(lab)
        start(s)
        all_pairs(s)
        lose_the_leader(s, 'pulled cable')
        lose_the_leader(s, 'kill -9')
        for step in (replace_a_member, upgrade, rotate_and_back_up, remove, recover, delete_a_living_node, restore):
            step(s)
        assert not s.lines


def test_the_majority_keeps_serving_when_a_cut_off_server_is_recovered_by_force(tmp_path):
    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab, QUICK)
        km1, km2, km3, km4 = cluster.form(3, 1, *MODE)
        km1.pull_cable()
        advice = cluster.kctl(km1, 'machines', check=False)
        cluster.kctl(km1, 'cluster', 'down')
        cluster.start(km1, 'kctl', 'server', '--recover')
        warning = cluster.ready(km1)
        cluster.kctl(km2, 'create', 'configmap', 'acknowledged')
        km1.restore_cable()
        for machine in (km2, km3, km4):
            until(
                'the alarm',
                lambda m=machine: 'separate cluster' in cluster.output(m) or cluster.processes[m].poll() is not None,
            )
            assert cluster.processes[machine].poll() is None, cluster.output(machine)
        assert 'reaches 1 of 3' in advice
        assert re.search(r'reaches 1 of 3.*\n  km2: .*10.99.0.2:6461', warning)
        report = json.loads(km3.run('kctl', 'machines', '-o', 'json', check=False).stdout)
        assert [m['api'] for m in report['machines']] == ['separate', 'ok', 'ok', None]
        assert all(m['certificateExpires'] and abs(m['clockOffsetSeconds']) < 60 for m in report['machines'])
        assert 'km1 was recovered' in report['warnings'][0]
        assert len(json.loads((km4.data('.kubeling-agent') / 'roster.json').read_text())['servers']) == 3
        cluster.kctl(km2, 'machines', 'remove', 'km1', '--force')
        cluster.kctl(km1, 'cluster', 'down')
        token = cluster.kctl(km2, '--kubeconfig=.kubeling/kubeconfig', 'token', 'create', '--role=server').strip()
        km1.ip('address del 10.99.0.1/24 dev eth0', 'address add 10.99.0.11/24 dev eth0')
        cluster.start(km1, 'kctl', 'server', '--join=https://km2:6443', '--address=10.99.0.11', '--token', token)
        cluster.ready(km1)
        assert 'acknowledged' in cluster.kctl(km1, 'get', 'configmaps')
        until('three voters', lambda: '3 of 3 voting' in cluster.kctl(km2, 'machines', check=False))


def test_an_agent_inherits_settings_and_follows_changes_of_address(tmp_path):
    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab, QUICK)
        km1, km2 = cluster.form(
            1, 1, *MODE, '--machine-programs=refuse', '--disable-agent', '--node-taint=a=b:NoSchedule'
        )

        def node(name):
            return json.loads(cluster.kctl(km1, 'get', 'node', name, '-o', 'json'))

        def agent_programs():
            return json.loads((km2.data('.kubeling-agent') / 'cluster.json').read_text())['machine_programs']

        assert {'a', 'kubeling.dev/no-pods'} <= {taint['key'] for taint in node('km1')['spec']['taints']}
        assert (node('km1')['status']['allocatable']['pods'], agent_programs()) == ('0', 'refuse')
        run = ('run', 'p', '--restart=Never', '--image=host:/bin/echo', '--', 'moved')
        assert 'machine' in cluster.kctl(km1, *run, check=False)
        for machine in (km1, km2):
            cluster.kctl(machine, 'cluster', 'down')
            machine.ip(f'address del {machine.address}/24 dev eth0', f'address add {machine.address}0/24 dev eth0')
        cluster.start(km1, 'kctl', 'server', '--recover', '--address=10.99.0.10', '--enable-agent')
        cluster.ready(km1)
        cluster.start(km2, 'kctl', 'agent', '--server=https://10.99.0.10:6443')
        assert 'moves from 10.99.0.2 to 10.99.0.20' in cluster.ready(km2)
        until('its taints', lambda: [taint['key'] for taint in node('km1')['spec']['taints']] == ['a'])
        for machine in (km1, km2):
            cluster.kctl(machine, 'cluster', 'down')
        km1.ip('address del 10.99.0.10/24 dev eth0', 'address add 10.99.0.11/24 dev eth0')
        cluster.start(km2, 'kctl', 'agent', '--server=https://10.99.0.11:6443')
        until('the agent', lambda: 'data and logs' in cluster.output(km2))
        cluster.start(km1, 'kctl', 'server', '--recover', '--address=10.99.0.11', '--machine-programs=allow')
        for machine in (km1, km2):
            assert 'Traceback' not in cluster.ready(machine)
        until('the new setting', lambda: agent_programs() == 'allow')
        cluster.kctl(km1, *run)
        until('the pod', lambda: cluster.kctl(km1, 'logs', 'p', check=False) == 'moved\n')


def test_pods_with_only_ipv6_reach_each_other_and_the_api_on_machines_without_it(tmp_path):
    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab)
        km1, km2 = cluster.form(1, 1, '--ip-family=ipv6', '--network=carrier')
        with cluster.api(km1) as api:
            for name, machine in (('a', km1), ('b', km2)):
                api.call('POST', f'{APPS}/statefulsets', body=workload('StatefulSet', name, 1, nodeName=machine.name))
                service = {'metadata': {'name': name}, 'spec': {'selector': {'app': name}, 'ports': [{'port': 8080}]}}
                created = api.call('POST', '/api/v1/namespaces/default/services', body=service)
                assert created['spec']['ipFamilies'] == ['IPv6']
        for pod in ('a-0', 'b-0'):
            ask = partial(cluster.kctl, km1, 'exec', pod, '--', sys.executable, '-c', ASK, 'a', 'b', check=False)
            until(f'the answers to {pod}', lambda ask=ask: ask().split() == ['a-0', 'b-0'])


@pytest.mark.needs('history')
def test_a_server_takes_over_a_directory_of_the_first_release(tmp_path):
    archive = subprocess.run(['git', '-C', ROOT, 'archive', '7cb9d41', 'k*'], capture_output=True, check=True)
    subprocess.run(['tar', '-xC', tmp_path], input=archive.stdout, check=True)
    (tmp_path / 'cronsim.py').write_text('CronSim = CronSimError = None')  # a former dependency, only for CronJobs
    template = workload('Deployment', 'p', 1, nodeName='node-2')['spec']['template']
    pod = template | {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'bare'}}
    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab)
        km1 = lab.machine()
        released = partial(cluster.kctl, km1, env={'PYTHONPATH': str(tmp_path)})
        released('cluster', 'up')
        released('apply', '-f', '-', input=json.dumps(pod))
        released('wait', '--for=condition=Ready', 'pod/bare')
        released('cluster', 'down')
        shutil.copy(km1.data() / 'kubeconfig', km1.home / 'old')
        cluster.start(km1, 'kctl', 'server', '--data-dir', '.kubeling')
        cluster.ready(km1)
        assert released('--kubeconfig', 'old', 'get', 'nodes', '-o', 'name') == 'node/node-1\n'
        until('the pod', lambda: 'listening' in cluster.kctl(km1, 'logs', 'bare', check=False))
        assert 'Server Version: v1.33' in cluster.kctl(km1, 'version')
        assert 'start it with `kctl server`' in cluster.kctl(km1, 'cluster', 'up', check=False)


SKEWED = """
import datetime, sys
from kcore.env import RealClock
from kctl.main import main
wall = RealClock.wall
RealClock.wall = lambda self: wall(self) + datetime.timedelta(minutes=int(sys.argv[1]))
sys.exit(main(sys.argv[2:]))
"""


def test_each_failed_join_is_explained_in_one_sentence(tmp_path):
    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab)
        [km1] = cluster.form(1, 0, *MODE)
        km2 = lab.machine()
        good = cluster.tokens['server']
        for_agents = cluster.tokens['agent']
        bearer, authority, end, key = good.split(':')
        server = 'server --join km1:6443 --token'
        agent = 'agent --server km1:6443 --token'
        cases = {
            f'0 {server} {bearer[:7]}{"x" * 16}:{authority}:{end}:{key}': 'mistyped or was deleted',
            f'0 {server} {bearer}:{authority}:{end}:{"0" * 32}': "does not unlock the cluster's keys",
            f'0 {server} {for_agents}': 'for agents only',
            f'0 {agent} abcdef.{"x" * 16}:{authority}:1700000000': 'expired at 2023-11-14',
            f'0 {agent} abcdef.{"x" * 16}:{"0" * 16}:{end}': 'belongs to another cluster',
            f'10 {server} {good}': 'clock of this machine is 10 minutes ahead',
            f'-10 {agent} {for_agents}': 'clock of this machine is 10 minutes behind',
            f'0 {agent} {for_agents} --name km1': f'name km1 is taken by the machine at {km1.address}',
            f'0 agent --server km1:6444 --token {good}': 'km1:6444 refuses connections',
        }

        def attempt(number, line):
            return km2.run('python', '-c', SKEWED, *line.split(), f'--data-dir={number}', env=cluster.env, check=False)

        with ThreadPoolExecutor(2) as pool:
            for done, expected in zip(pool.map(attempt, range(len(cases)), cases), cases.values(), strict=True):
                assert done.returncode == 1, done.stderr
                assert done.stderr.count('\n') == 1, done.stderr
                assert expected in done.stderr, done.stderr
        assert not list(km2.home.rglob('cluster.json'))


def test_machines_that_have_joined_need_no_anonymous_request(tmp_path):
    file = tmp_path / 'authentication.json'

    def allow(**anonymous):
        head = {'apiVersion': 'apiserver.config.k8s.io/v1', 'kind': 'AuthenticationConfiguration'}
        file.write_text(json.dumps(head | {'anonymous': anonymous}))

    def restart(machine, *words):
        cluster.kctl(machine, 'cluster', 'down')
        cluster.processes[machine].wait()
        cluster.start(machine, 'kctl', *words)
        return cluster.ready(machine)

    with Lab(tmp_path) as lab:
        cluster = LabCluster(lab)
        allow(enabled=True, conditions=[{'path': INFO_PATH}])
        km1, km2 = cluster.form(1, 1, *MODE, f'--authentication-config={file}')
        assert 'No machine can join' not in cluster.output(km1)

        allow(enabled=False)
        assert 'does not answer yet' not in restart(km1, 'server')
        restart(km2, 'agent')
        table = cluster.kctl(km1, 'machines')
        assert 'unavailable' not in table
        assert re.search(r'^km2 .* Ready ', table, re.MULTILINE), table
        join = 'agent', '--server=km1:6443', f'--token={cluster.tokens["agent"]}', '--data-dir=new'
        assert f'allow it for {INFO_PATH}' in cluster.kctl(km2, *join, check=False)

        cluster.kctl(km1, 'machines', 'remove', 'km2')
        until('the removed agent ends', lambda: cluster.processes[km2].poll() is not None)
        assert 'this machine was removed from its cluster' in cluster.output(km2)
