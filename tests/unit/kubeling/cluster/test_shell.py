"""Where `kctl shell` runs its command, and how that resolves names. No namespace is entered."""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer
from unittest.mock import AsyncMock

import pytest

from kclient.kubeconfig import ClientConfig
from kcore.env import Env
from knode.node.errors import NetworkError
from kubeling.cluster.access import shell, traced_shell
from kubeling.cluster.directory import supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from tests.support.servers import serving

ENV = Env.real()
RESOLVER = b'nameserver 10.2.0.10\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n'


@pytest.fixture
def layout(tmp_path, monkeypatch):
    settings = ClusterSettings(apis=0, pod_network='private', pod_range='10.1.0.0/16', service_range='10.2.0.0/16')
    made = Layout(tmp_path, settings)
    (tmp_path / 'run').mkdir()
    monkeypatch.setattr(shell, 'NSSWITCH_CONF', tmp_path / 'nsswitch.conf')
    monkeypatch.setattr(shell, '_namespaces', AsyncMock(side_effect=NetworkError('it has no namespace')))
    with supervisors.post(made, supervisors.SUPERVISOR, ENV):
        yield made


@pytest.mark.parametrize(('node', 'number'), [(None, 1), ('node-2', 2)])
def test_a_traced_command_has_its_node_and_asks_only_the_clusters_name_server(layout, monkeypatch, node, number):
    def trace(_, number, files, begin, env):
        traced.append((number, files))
        return begin()

    traced = []
    monkeypatch.setattr(shell, 'is_traced', lambda _: True)
    monkeypatch.setattr(traced_shell, 'run', trace)
    shell.NSSWITCH_CONF.write_bytes(b'# \xff\nhosts: resolve dns\n')
    assert shell.run(layout, node, lambda variables: variables['KUBELING_SHELL'], ENV) == layout.context
    files = {shell.RESOLV_CONF: RESOLVER, shell.NSSWITCH_CONF: '# \ufffd\nhosts: files dns\n'.encode()}
    assert traced == [(number, files)]


def test_no_command_runs_outside_the_network_that_it_cannot_enter(layout, monkeypatch):
    monkeypatch.setattr(shell, 'is_traced', lambda _: False)
    monkeypatch.setattr(traced_shell, 'run', lambda *_: pytest.fail('it is traced'))
    with pytest.raises(ClusterError, match='cannot enter the network of node-2: it has no namespace'):
        shell.run(layout, 'node-2', pytest.fail, ENV)
    with pytest.raises(ClusterError, match='the nodes of this machine are: node-1, node-2'):
        shell.run(layout, 'node-3', pytest.fail, ENV)


def test_a_cluster_that_the_machine_reaches_directly_has_no_shell(tmp_path):
    with pytest.raises(ClusterError, match='`kctl shell` is for a cluster with private addresses'):
        shell.run(Layout(tmp_path), None, pytest.fail, ENV)


@pytest.mark.parametrize('is_up', [True, False])
def test_the_short_names_of_services_bypass_a_proxy(layout, monkeypatch, capsys, *, is_up):
    class Api(BaseHTTPRequestHandler):
        def do_GET(self):
            services = [{'metadata': {'namespace': space, 'name': 'web'}} for space in ('default', 'shop')]
            self.send_response(200 if is_up else 403)
            self.end_headers()
            self.wfile.write(json.dumps({'items': services}).encode())

    monkeypatch.setattr(shell, 'is_traced', lambda _: True)
    monkeypatch.setattr(traced_shell, 'run', lambda _, number, files, begin, env: begin())
    monkeypatch.setenv('http_proxy', 'http://127.0.0.1:1')
    monkeypatch.setenv('no_proxy', 'mine')
    with serving(HTTPServer(('127.0.0.1', 0), Api)) as api:
        monkeypatch.setattr(shell, 'load', lambda *_: ClientConfig((f'http://127.0.0.1:{api.server_port}',)))
        direct = shell.run(layout, None, lambda variables: variables['no_proxy'], ENV)
    names = ',web,web.default,web.shop' if is_up else ''
    assert direct == f'mine,10.1.0.0/16,10.2.0.0/16,.svc,.cluster.local{names}'
    assert ('will go to your proxy' in capsys.readouterr().err) == (not is_up)
