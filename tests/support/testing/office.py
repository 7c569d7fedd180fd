"""A developer's tests in an office. In a new network namespace, `python THIS_FILE COMMAND` runs a command there.

A database listens on all addresses of the machine. The default route leads to a host that answers at every address.
The caller's environment has OFFLINE.
"""

import json
import os
import socket
import subprocess
import sys
import urllib.request
from contextlib import ExitStack

import pytest

from kubeling.guard.addresses.launcher import SETUID_VARIABLE

PORT = 5432
SERVER = f"""
import socket, sys
with socket.create_server(('', {PORT})) as server:
    print(flush=True)
    while True:
        with server.accept()[0] as connection:
            connection.recv(999)
            connection.sendall(b'HTTP/1.0 200 OK\\r\\n\\r\\n' + sys.argv[1].encode())
"""
WEB = f"""
{{apiVersion: v1, kind: Pod, metadata: {{name: web, labels: {{a: b}}}}, spec: {{containers: [{{name: web, image: nginx,
  readinessProbe: {{tcpSocket: {{port: 80}}, periodSeconds: 1}}}}]}}}}
---
{{apiVersion: v1, kind: Service, metadata: {{name: db}},
  spec: {{selector: {{a: b}}, ports: [{{port: {PORT}, targetPort: 80}}]}}}}
"""


def start_office() -> ExitStack:
    """Set up the namespace of this process. The servers end with the stack."""
    stack = ExitStack()

    def serve(name: str, *prefix: str) -> int:
        server = subprocess.Popen([*prefix, sys.executable, '-ISc', SERVER, name], stdout=subprocess.PIPE)
        stack.callback(stack.enter_context(server).kill)
        assert server.stdout.readline()
        return server.pid

    assert [name for _, name in socket.if_nameindex() if name.startswith(('e', 'w'))] == []
    serve('the database')
    host = serve('another host', 'unshare', '--net')
    here = f"""link set lo up
        link add office type veth peer name uplink netns {host}
        address add 192.168.77.2/24 dev office
        link set office up
        route add default via 192.168.77.1"""
    there = """link set lo up
        address add 192.168.77.1/24 dev uplink
        link set uplink up
        route add local 10.0.0.0/8 dev lo"""
    subprocess.run(['ip', '-batch', '-'], input=here, text=True, check=True)
    subprocess.run(['nsenter', '--net', '-t', str(host), 'ip', '-batch', '-'], input=there, text=True, check=True)
    return stack


def wget(host: str, port: int = PORT) -> list[str]:
    return ['busybox', 'wget', '-qO-', f'http://{host}:{port}/']


def said(argv: list[str], **variables: str) -> str:
    done = subprocess.run(argv, env=os.environ | variables, capture_output=True, text=True, timeout=90, check=False)
    return done.stdout + done.stderr


def test_the_office_answers_without_a_cluster():
    assert [said(wget(host)) for host in ('127.96.0.9', '10.96.0.9')] == ['the database', 'another host']


@pytest.mark.parametrize(
    ('cluster', 'error'),
    [({}, 'Network is unreachable'), ({'pod_network': 'private'}, 'Connection refused')],
    indirect=['cluster'],
)
def test_nothing_answers_for_a_simulated_cluster(cluster, error):
    cluster.apply(WEB)
    pod = cluster.eventually('pod/web', 'Ready')['status']
    for host in (cluster.get('service/db')['spec']['clusterIP'], pod['podIP']):
        assert error in said(wget(host))
        with cluster.run(wget(host), time='virtual', check=False) as process:
            assert process.wait() == 1
        assert error in process.log[0].text
    assert 'Network is unreachable' in said(wget(pod['hostIP']))


@pytest.fixture(scope='module')
def service(local_cluster):
    local_cluster.kctl('apply', '-f', '-', stdin=WEB)
    local_cluster.kctl('wait', '--for=condition=Ready', 'pod/web', '--timeout=90s')
    local_cluster.caught_up()
    return local_cluster.kctl('get', 'service/db', '-o', 'jsonpath={.spec.clusterIP}')


def test_real_pods_answer_and_nothing_else(local_cluster, service):
    pod = local_cluster.kctl('get', 'pod/web', '-o', 'jsonpath={.status.podIP}')
    assert said(wget(service), **{SETUID_VARIABLE: '1'}) == 'another host'
    assert 'nginx' in said(wget(service))
    assert 'nginx' in said(wget(pod, 80))
    with urllib.request.urlopen(f'http://{service}:{PORT}/') as answer:
        assert b'nginx' in answer.read()
    node = json.loads(local_cluster.kctl('get', 'node/node-1', '-o', 'json'))['status']['addresses']
    for host in (pod, *(one['address'] for one in node if one['type'] != 'Hostname')):
        assert 'Connection re' in said(wget(host))


def test_a_host_path_is_the_nodes(local_cluster, tmp_path):
    (tmp_path / 'file').write_text('mine')
    container = {'name': 'a', 'image': 'busybox', 'command': ['sh', '-c', 'rm -f /data/file && touch /data/new']}
    spec = {
        'restartPolicy': 'Never',
        'containers': [container | {'volumeMounts': [{'name': 'data', 'mountPath': '/data'}]}],
        'volumes': [{'name': 'data', 'hostPath': {'path': str(tmp_path)}}],
    }
    pod = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'tidy'}, 'spec': spec}
    local_cluster.kctl('apply', '-f', '-', stdin=json.dumps(pod))
    local_cluster.kctl('wait', '--for=jsonpath={.status.phase}=Succeeded', 'pod/tidy', '--timeout=90s')
    assert os.listdir(tmp_path) == ['file']


@pytest.mark.kubeling(pods='process', nodes=2)
def test_a_command_reaches_the_process_pods_of_both_nodes(cluster):
    cluster.apply(WEB.replace('spec: {containers', 'spec: {nodeName: node-2, containers'))
    pod = cluster.eventually('pod/web', 'Ready', within='90s')['status']['podIP']
    cluster.caught_up()
    for argv in (wget(cluster.get('service/db')['spec']['clusterIP']), wget(pod, 80)):
        with cluster.run(argv, time='virtual') as process:
            process.wait()
        assert any('nginx' in line.text for line in process.log)


def test_the_command_of_a_run_reaches_its_pods_and_can_start_a_cluster(tmp_path):
    (tmp_path / 'web.yaml').write_text(WEB)
    script = f"""
        kctl() {{ "{sys.executable}" -m kctl "$@"; }}
        ask() {{
            kctl apply -f {tmp_path}/web.yaml && kctl wait --for=condition=Ready pod/web --timeout=60s && kctl caught-up
            busybox wget -qO- "http://$(kctl get service/db -o 'jsonpath={{.spec.clusterIP}}'):{PORT}/" | grep title
        }}
        ask
        test "$1" = inner || kctl cluster run --nodes=1 -- sh "$0" inner
    """
    (tmp_path / 'script').write_text(script)
    output = said([sys.executable, '-m', 'kctl', 'cluster', 'run', '--nodes=1', '--', 'sh', f'{tmp_path}/script'])
    assert output.count('<title>Welcome to nginx') == 2, output


if __name__ == '__main__':
    with start_office():
        sys.exit(subprocess.call(sys.argv[1:]))
