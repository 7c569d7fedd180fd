"""What counts as the user's own cluster, and the ways to it that have no plain address."""

import asyncio
import contextlib
import functools
import os
import shlex
import socket
import ssl
import sys
from multiprocessing import popen_spawn_posix

import httpx
import pytest
import uvloop

from kcore.env import Env
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from kubeling.guard.discovery import find_own_cluster
from kubeling.guard.own import GUARD_VARIABLE, Endpoint, OwnCluster
from kubeling.guard.variables import with_guard
from kubeling.testing import Cluster, UsageError, guarding
from tests.support.testing.own_cluster import recording, write_kubeconfig

NAME = 'api.work.invalid'
YAML = 'clusters:\n- name: a\n  cluster:\n    server: https://Work.invalid\n- name: b\n  cluster: {server: "http://[::1]:8001"}\n'
BOTH = {('work.invalid', 443), ('localhost', 8001)}


@pytest.mark.parametrize(
    ('content', 'servers'),
    [
        (YAML.encode(), BOTH),
        (YAML.replace('\n', '\r\n').encode('utf-8-sig'), BOTH),
        (YAML.encode('utf-16'), BOTH),
        (f'{YAML}\tbroken: ['.encode(), BOTH),
        (f'{YAML}- name: without a server\n  cluster: {{}}'.encode(), BOTH),
        (b'{"clusters":[{"cluster":{"server":"127.0.0.2:6443"}}]}', {('127.0.0.2', 6443)}),
        (b'clusters: [{cluster: {server: "https://work.invalid.:6443/k8s/c-1"}}]', {('work.invalid', 6443)}),
        (b'clusters: [{cluster: {server: "https://a.invalid", proxy-url: "http://p.invalid"}}]', {('a.invalid', 443)}),
        (
            b'clusters: [{cluster: {server: "https://localhost:6443", proxy-url: "socks5://localhost"}}]',
            {('localhost', 6443), ('localhost', 1080)},
        ),
        (b'clusters: [{cluster: {server: "https://a.invalid:port"}}]', set()),
        (b'clusters: null', set()),
        (b'', set()),
        (bytes(range(256)), set()),
    ],
)
def test_each_server_of_a_kubeconfig_is_found_however_the_file_was_saved(tmp_path, content, servers):
    (tmp_path / 'config').write_bytes(content)
    assert set(find_own_cluster({'HOME': str(tmp_path), 'KUBECONFIG': str(tmp_path / 'config')}).servers) == servers


def test_the_default_file_counts_beside_those_of_the_variable_and_a_pipe_is_not_read(tmp_path):
    files = [
        write_kubeconfig(tmp_path / name, f'https://{n}.invalid') for n, name in enumerate(('.kube/config', 'a', 'b'))
    ]
    os.mkfifo(tmp_path / 'pipe')
    found = find_own_cluster(
        {'HOME': str(tmp_path), 'KUBECONFIG': f'~/a::{tmp_path}/absent:{tmp_path}/pipe:{files[2]}'}
    )
    assert found.servers == {(f'{n}.invalid', 443): str(file) for n, file in enumerate(files)}
    assert OwnCluster.from_json(found.to_json()) == found


@pytest.mark.parametrize(
    ('line', 'is_refused'),
    [
        ('kubectl --kubeconfig /home/ada/.kube/config get pods', True),
        ('helm list --kubeconfig=.kube/../.kube/config', True),
        ('manager -kubeconfig ~/.kube/config', True),
        ('KUBECONFIG="/other:${HOME}/.kube/config" make deploy', True),
        ('kubectl -s https://work.invalid:443 get pods', True),
        ('kubectl --server=https://work.invalid get pods', True),
        ('curl https://work.invalid/api', True),
        ('env -u KUBECONFIG kubectl get pods', True),
        ('/usr/bin/env -i kubectl get pods', True),
        ('unset KUBECONFIG; kubectl get pods', True),
        ('KUBECONFIG= kubectl get pods', True),
        ('env -i KUBECONFIG=/other kubectl get pods', False),
        ('KUBECONFIG="/other" kubectl get pods', False),
        ('curl https://work.invalid:8443/api', False),
        ('kubectl --kubeconfig /home/ada/.kube/config.test get pods', False),
        ('cp /home/ada/.kube/config copy', False),
        ('kubectl create configmap a --from-literal=url=https://work.invalid', False),
    ],
)
def test_a_command_line_is_refused_only_if_it_selects_the_cluster(line, is_refused):
    own = OwnCluster({Endpoint('work.invalid', 443): 'the file'}, frozenset({'/home/ada/.kube/config'}))
    for argv in (shlex.split(line), ['sh', '-c', line]):
        assert bool(own.named_by(argv, {'HOME': '/home/ada'}, '/home/ada')) == is_refused


@pytest.fixture
def home(tmp_path, monkeypatch):
    """Writes the user's kubeconfig."""
    monkeypatch.setenv('HOME', str(tmp_path))
    return lambda *servers: write_kubeconfig(tmp_path / '.kube/config', *servers)


@pytest.fixture
def tls(tmp_path):
    """The contexts of a server with NAME, and of its client."""
    authority = Authority(tmp_path / 'pki', Env.real())
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(*authority.ensure(Leaf('api', 'api', serves=(NAME, f'other.{NAME}'))))
    return server, ssl.create_default_context(cafile=authority.file)


@contextlib.contextmanager
def refusing(attempt: str):
    """Guards a block that must make this attempt, and swallows its error as careless code does."""
    with guarding.guarded(), contextlib.suppress(Exception):
        yield
    with pytest.raises(UsageError, match=attempt):
        guarding.raise_refusals()


@pytest.mark.parametrize('host', ['127.0.0.1', 'localhost', '0.0.0.0'])
def test_each_spelling_of_the_address_is_refused_and_another_server_is_not(home, host):
    with recording() as own, recording() as other:
        home('https://second.invalid', own.url)
        with refusing(f'a connection to localhost:{own.server_port}'), socket.socket() as connection:
            httpx.get(other.url, trust_env=False)
            connection.connect((host, own.server_port))
        assert (own.requests, other.requests) == ([], ['GET /'])


def test_the_name_of_the_server_is_not_even_looked_up(home):
    home(f'https://{NAME}')
    with refusing(f'a connection to {NAME}:443'):
        socket.getaddrinfo(NAME, 443)


def test_in_a_pod_the_cluster_that_runs_the_tests_is_refused(home, monkeypatch):
    with recording() as own:
        monkeypatch.setenv('KUBERNETES_SERVICE_HOST', '127.0.0.1')
        monkeypatch.setenv('KUBERNETES_SERVICE_PORT', str(own.server_port))
        assert Endpoint('kubernetes.default.svc', 443) in find_own_cluster(os.environ).servers
        with (
            pytest.raises(UsageError, match='the pod of this process'),
            Cluster(nodes=0),
            contextlib.suppress(Exception),
        ):
            httpx.get(own.url, trust_env=False)
        assert own.requests == []


def by_blocking_tls(port: int, name: str, context: ssl.SSLContext) -> None:
    with context.wrap_socket(socket.create_connection(('127.0.0.1', port)), server_hostname=name) as connection:
        connection.sendall(b'GET /sent HTTP/1.0\r\n\r\n')
        connection.recv(1)


def on_loop(run):
    async def send(port: int, name: str, context: ssl.SSLContext | None) -> None:
        reader, writer = await asyncio.open_connection('127.0.0.1', port, ssl=context, server_hostname=context and name)
        try:
            writer.write(b'GET /sent HTTP/1.0\r\n\r\n')
            await reader.read(1)
        finally:
            writer.transport.abort()
            await asyncio.sleep(0)

    return lambda *args: run(send(*args))


@pytest.mark.parametrize(
    'send', [by_blocking_tls, on_loop(asyncio.run), on_loop(uvloop.run)], ids=['blocking', 'asyncio', 'uvloop']
)
def test_tls_to_the_servers_name_is_refused_at_any_address_as_through_a_proxy(home, tls, send):
    home(f'https://{NAME}')
    with recording(tls[0]) as behind_a_proxy:
        with refusing(f'a request to {NAME}:443'):
            send(behind_a_proxy.server_port, f'other.{NAME}', tls[1])
            send(behind_a_proxy.server_port, NAME, tls[1])
        assert behind_a_proxy.requests == ['GET /sent']


def test_uvloop_is_refused_although_it_connects_in_c(home):
    with recording() as own:
        home(own.url)
        with refusing('a connection to localhost'):
            on_loop(uvloop.run)(own.server_port, '', None)
        assert own.requests == []


def test_a_test_cluster_stays_reachable_if_the_variable_names_it(home, monkeypatch):
    home('https://work.invalid')
    with Cluster(nodes=0) as first, monkeypatch.context() as patch:
        copy = first.kubeconfig.with_name('copy')
        copy.write_text(first.kubeconfig.read_text())
        patch.setenv('KUBECONFIG', str(copy))
        with Cluster(nodes=0):
            assert httpx.get(f'{first.url}/healthz', verify=False, trust_env=False).text == 'ok'


def test_the_guard_leaves_the_environment_and_the_import_path_as_they_were(home, monkeypatch):
    home('https://work.invalid')
    monkeypatch.setenv('PYTHONPATH', 'mine')
    before = dict(os.environ), list(sys.path)
    with guarding.guarded():
        assert os.environ['PYTHONPATH'].endswith('/guard/startup:mine')
    assert (dict(os.environ), sys.path) == before


@pytest.fixture
def connect():
    """Opens a connection to a new server."""
    with contextlib.ExitStack() as sockets:

        def connect():
            server = sockets.enter_context(socket.create_server(('127.0.0.1', 0)))
            return sockets.enter_context(socket.create_connection(server.getsockname()))

        yield connect


def is_open(connection):
    try:
        return connection.recv(1, socket.MSG_DONTWAIT) != b''
    except BlockingIOError:
        return True


def test_kept_connections_are_cut_if_they_may_lead_to_the_cluster_and_not_to_a_test_cluster(home, connect, tmp_path):
    kept = {name: connect() for name in ('own', 'named', 'test', 'other')}
    ports = {name: connection.getpeername()[1] for name, connection in kept.items()}
    home(f'https://127.0.0.1:{ports["own"]}', f'https://{NAME}:{ports["named"]}', f'https://{NAME}:{ports["test"]}')
    with guarding.guarded(write_kubeconfig(tmp_path / 'test', f'https://127.0.0.1:{ports["test"]}')):
        assert [name for name, connection in kept.items() if is_open(connection)] == ['test', 'other']


def test_a_connection_that_was_allowed_is_cut_at_the_end_of_the_permission(home):
    with socket.create_server(('127.0.0.1', 0)) as own, socket.socket() as connection:
        home(f'https://127.0.0.1:{own.getsockname()[1]}')
        with guarding.guarded():
            with guarding.own_cluster_allowed():
                connection.connect(own.getsockname())
                assert is_open(connection)
            assert not is_open(connection)


def test_the_failure_of_a_client_whose_connection_was_cut_names_the_guard(home, connect):
    kept = connect()
    port = kept.getpeername()[1]
    home(f'https://{NAME}:{port}')
    note = f"Kubeling's guard has closed the open connection to localhost:{port}"
    with pytest.raises(ConnectionError, match=note), Cluster(nodes=0):
        kept.send(b'a request')
    failures = [AssertionError(), ConnectionResetError(), ConnectionResetError()]
    for failure in failures[:2]:
        guarding.raise_refusals(failure)
    kept.close()
    guarding.raise_refusals()
    guarding.raise_refusals(failures[2])
    assert [note in str(getattr(failure, '__notes__', '')) for failure in failures] == [False, True, False]


def test_an_interrupt_is_not_replaced_by_a_refusal_which_is_raised_later(home):
    home(f'https://{NAME}')
    with guarding.guarded(), pytest.raises(UsageError):
        sys.audit('socket.getaddrinfo', NAME, 443)
    guarding.raise_refusals(KeyboardInterrupt())
    with pytest.raises(UsageError, match=f'a connection to {NAME}:443'):
        guarding.raise_refusals(ValueError())


def test_a_worker_is_spawned_under_the_guard_and_forked_from_the_server_without_it(home, monkeypatch):
    home(f'https://{NAME}')
    monkeypatch.setattr(popen_spawn_posix, 'Popen', lambda worker: f'spawned {worker}')
    start = functools.partial(guarding._start_worker, lambda worker: f'forked {worker}')
    with guarding.guarded():
        assert start('a') == 'spawned a'
    assert start('b') == 'forked b'


def test_the_guard_that_a_parent_has_given_this_process_outlasts_a_block(home, monkeypatch):
    home(f'https://{NAME}')
    guarding._hooks()  # which notes what this process has really inherited
    of_parent = with_guard({}, OwnCluster({Endpoint('parent.invalid', 443): 'the parent'}, frozenset()))
    for name, value in of_parent.items():
        monkeypatch.setenv(name, value)
    inherited = guarding._inherited.__wrapped__()
    monkeypatch.setattr(guarding, '_inherited', lambda: inherited)
    with guarding.guarded():
        assert set(guarding.own_cluster().servers) == {(NAME, 443), ('parent.invalid', 443)}
    assert {name: os.environ.get(name) for name in of_parent} == of_parent


def test_the_server_of_a_test_cluster_is_exempt_also_if_the_users_kubeconfig_has_it(home, tmp_path):
    server = 'https://127.0.0.1:6443'
    home(f'https://{NAME}', server)
    with guarding.guarded():
        with guarding.guarded(write_kubeconfig(tmp_path / 'test', server)):
            assert set(guarding.own_cluster().servers) == {(NAME, 443)}
        assert set(guarding.own_cluster().servers) == {(NAME, 443), ('localhost', 6443)}


def test_a_new_process_gets_the_guard_and_the_test_cluster_in_place_of_the_users(home, tmp_path):
    home(f'https://{NAME}')
    kubeconfig = write_kubeconfig(tmp_path / 'test', 'https://test.invalid')
    with guarding.guarded(kubeconfig):
        environment = guarding._current().make_harmless({'HOME': str(tmp_path)})
    assert environment['KUBECONFIG'] == str(kubeconfig)
    assert set(OwnCluster.from_json(environment[GUARD_VARIABLE]).servers) == {(NAME, 443)}
