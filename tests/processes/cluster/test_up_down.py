"""The newcomer's commands: up, up again, down, and the obvious mistakes."""

import contextlib
import http.client
import json
import shutil
import socket
from collections.abc import Callable

import psutil

from kclient.kubeconfig import load
from kcore.env import Env
from kubeling.cluster.directory.processes import running_process
from kubeling.cluster.settings.layout import Layout
from tests.support.clusters import LocalCluster

AGENT_RSS_BYTES_MAX = 80 * 2**20
"""The most resident memory that a node agent may have.

Forked after the imports of the API server and the manager, an agent would take over 10 MiB more, and 4 MiB more with
`cryptography`.
"""


def listening(host: str, port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def test_up_runs_the_example_once_down_leaves_nothing_and_the_next_up_has_its_objects(
    new_cluster: Callable[[], LocalCluster],
) -> None:
    cluster = new_cluster()
    first = cluster.up('--example', 'hello')
    assert 'The cluster is up after' in first.stderr
    deployment = cluster.get('deployment', 'hello')
    assert deployment['status']['availableReplicas'] == deployment['spec']['replicas']
    layout = Layout.load(cluster.data, Env.real())
    others = {f'http://{ip}:{port}\n' for ip, port in cluster.listening() if not layout.owner(ip, port)}
    assert others == {cluster.kctl('url', 'hello').stdout}

    again = cluster.up('--example', 'hello')
    assert 'already runs' in again.stderr

    cluster.down()
    assert cluster.processes() == []
    assert not listening('127.0.0.1', cluster.port_base + 3)
    assert 'was stopped already.\nIts data stay' in cluster.down().stderr
    assert 'is stopped; `' in cluster.kctl('cluster', 'status', f'--data-dir={cluster.data}', check=False).stdout

    cluster.up('--example', 'hello')
    assert cluster.get('deployment', 'hello')['metadata']['uid'] == deployment['metadata']['uid']


def test_a_small_cluster_has_a_lean_agent_grows_by_a_restart_and_is_found_by_a_copied_kubeconfig(new_cluster, tmp_path):
    cluster = new_cluster()
    cluster.up('--stores', '1', '--nodes', '1')
    assert len(cluster.get('nodes')['items']) == 1
    agent = psutil.Process(json.loads((cluster.data / 'run' / 'node-1.pid').read_text())['pid'])
    assert agent.memory_info().rss < AGENT_RSS_BYTES_MAX
    assert agent.children() == []

    before = set(cluster.processes())
    cluster.kctl('cluster', 'restart', '--data-dir', str(cluster.data), '--nodes', '2')
    assert (len(cluster.get('nodes')['items']), before & set(cluster.processes())) == (2, set())
    copy = shutil.copy(cluster.data / 'kubeconfig', tmp_path / 'copy')
    assert f'logs are in {cluster.data}' in cluster.kctl(f'--kubeconfig={copy}', 'cluster', 'status').stdout

    shrunk = cluster.kctl('cluster', 'restart', '--data-dir', str(cluster.data), '--nodes', '1')
    assert '! Nodes of an earlier start remain without an agent: node-2.' in shrunk.stderr


def test_api_processes_share_connections_and_objects_and_outlive_each_other(new_cluster):
    cluster = new_cluster()
    cluster.up('--stores', '1', '--nodes', '0', '--api-processes', '2')
    port = cluster.port_base + 3
    tls = load(cluster.data / 'kubeconfig', Env.real()).ssl_context()
    servers = [running_process(Layout(cluster.data), f'api-{n}', Env.real()) for n in (1, 2)]
    path = '/api/v1/namespaces/default/configmaps'
    with contextlib.ExitStack() as stack:
        clients = set()

        def on_a_new_connection(method, path, body=None):
            connection = http.client.HTTPSConnection('127.0.0.1', port, context=tls)
            stack.callback(connection.close)
            connection.request(method, path, body, {'Content-Type': 'application/json'})
            clients.add(connection.sock.getsockname())
            with connection.getresponse() as response:
                return response.status

        for n in range(16):
            assert on_a_new_connection('POST', path, json.dumps({'metadata': {'name': f'c{n}'}})) == 201
            assert on_a_new_connection('GET', f'{path}/c{n}') == 200
        for server in servers:
            assert clients & {connection.raddr for connection in server.net_connections()}
        servers[0].kill()
        servers[0].wait(30)
        assert {on_a_new_connection('GET', f'{path}/c{n}') for n in range(16)} == {200}


def test_a_taken_port_is_reported_in_one_sentence(new_cluster: Callable[[], LocalCluster]) -> None:
    cluster = new_cluster()
    with socket.socket() as taken:
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # connections of an earlier cluster may linger
        taken.bind(('127.0.0.1', cluster.port_base + 3))
        taken.listen()
        refused = cluster.up(check=False)
    assert refused.returncode == 1
    assert f'127.0.0.1:{cluster.port_base + 3}, which is taken' in refused.stderr
    assert len(refused.stderr.strip().splitlines()) == 1


def test_a_store_of_zero_members_is_refused_by_the_name_of_the_flag(new_cluster: Callable[[], LocalCluster]) -> None:
    refused = new_cluster().up('--stores', '0', check=False)
    assert refused.returncode == 1
    assert '--stores must be between' in refused.stderr
