"""What passes `proxy` on its way to a server with TLS and a token. A test of both programs shows kubectl's rule."""

import json
import os
import socket
import ssl
import threading
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPResponse, IncompleteRead
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.lab.localcluster import KCTL
from tests.support.certificates import Authority
from tests.support.kctl.verbs.like_kubectl.proxies import started
from tests.support.kubectl import KUBECTL
from tests.support.paths import ROOT
from tests.support.servers import serving

PROGRAMS = [pytest.param(KCTL, id='kctl'), pytest.param((KUBECTL,), id='kubectl', marks=pytest.mark.needs('kubectl'))]
OWN = {'Authorization': ['Bearer own'], 'Impersonate-User': ['ann'], 'Impersonate-Group': ['a', 'b']}
UPGRADE = {'Connection': 'Upgrade', 'Upgrade': 'SPDY/3.1'}


class Api(BaseHTTPRequestHandler):
    """Answers with what it has got. /watch streams until it is told to break, and /upgrade echoes a line."""

    protocol_version = 'HTTP/1.1'

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get('Content-Length', 0)))
        if self.path == '/watch':
            self.wfile.write(b'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\none\n\r\n')
            assert self.server.breaks.wait(60)
        elif self.path == '/upgrade':
            self.wfile.write(b'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n')
            self.wfile.write(self.rfile.readline().upper())
        else:
            headers = {name: self.headers.get_all(name) for name in self.headers}
            text = json.dumps({'path': self.path, 'headers': headers, 'bytes': len(body)}).encode()
            status = b'403 Forbidden' if self.path == '/refused' else b'200 OK'
            self.wfile.write(b'HTTP/1.1 %s\r\nContent-Length: %d\r\n\r\n%s' % (status, len(text), text))
            return
        self.close_connection = True

    do_PUT = do_GET

    def log_message(self, *_):
        """Keep quiet."""


@pytest.fixture(scope='module')
def api(tmp_path_factory):
    folder = tmp_path_factory.mktemp('proxy')
    Authority(folder).issue('api', 'api', host='api.test')
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / 'api.crt', folder / 'api.key')
    server = ThreadingHTTPServer(('127.0.0.1', 0), Api)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    server.breaks = threading.Event()
    cluster = {
        'server': f'https://127.0.0.1:{server.server_port}',
        'certificate-authority': str(folder / 'ca.crt'),
        'tls-server-name': 'api.test',
    }
    config = {
        'current-context': 'x',
        'contexts': [{'name': 'x', 'context': {'cluster': 'x', 'user': 'x'}}],
        'clusters': [{'name': 'x', 'cluster': cluster}],
        'users': [{'name': 'x', 'user': {'token': 'own', 'as': 'ann', 'as-groups': ['a', 'b']}}],
    }
    (folder / 'kubeconfig').write_text(json.dumps(config))
    server.environment = {'HOME': str(folder), 'KUBECONFIG': str(folder / 'kubeconfig'), 'PYTHONPATH': str(ROOT)}
    with serving(server):
        yield server


@pytest.fixture(scope='module', params=PROGRAMS)
def address(request, api):
    with started([*request.param, 'proxy', '--port=0'], api.environment) as (process, address):
        assert address, process.stderr.read()
        yield address


@contextmanager
def asked(address, path, headers=None, body=None):
    with closing(HTTPConnection(address, timeout=60)) as connection:
        connection.request('PUT' if body else 'GET', path, body, headers or {})
        with connection.getresponse() as response:
            yield response


@pytest.mark.parametrize('upgrade', [{}, UPGRADE], ids=['plain', 'refused upgrade'])
@pytest.mark.parametrize(
    ('sent', 'expected'),
    [
        ({}, OWN),
        ({'Authorization': 'Bearer theirs'}, OWN | {'Authorization': ['Bearer theirs']}),
        ({'Impersonate-User': 'bob'}, {'Authorization': ['Bearer own'], 'Impersonate-User': ['bob']}),
        ({'Impersonate-Group': 'c'}, OWN | {'Impersonate-Group': ['c', 'a', 'b']}),
        ({'Impersonate-User': '', 'Authorization': ''}, OWN),
    ],
)
def test_the_credentials_of_a_client_come_before_those_of_the_kubeconfig(address, sent, expected, upgrade):
    with asked(address, '/refused', sent | upgrade) as response:
        headers = json.load(response)['headers']
    assert {name: headers[name] for name in OWN if name in headers} == expected
    assert headers['X-Forwarded-For'] == ['127.0.0.1']


def test_a_client_cannot_drop_the_impersonation_by_calling_it_hop_by_hop(address):
    with asked(address, '/x', {'Connection': 'Impersonate-User', 'Impersonate-User': 'bob'}) as response:
        assert json.load(response)['headers']['Impersonate-User'] == ['ann']


def test_a_large_body_and_the_escapes_of_a_path_arrive_unchanged(address):
    with asked(address, '/a%2Fb%20c?d=%2B+&d', body=bytes(5 << 20)) as response:
        got = json.load(response)
    assert (got['path'], got['bytes']) == ('/a%2Fb%20c?d=%2B+&d', 5 << 20)


def test_a_stream_arrives_while_it_lasts_and_its_break_shows(address, api):
    api.breaks.clear()
    with asked(address, '/watch') as response:
        assert response.readline() == b'one\n'
        api.breaks.set()
        with pytest.raises((IncompleteRead, ConnectionError)):
            response.read()


def connected(address):
    host, _, port = address.partition(':')
    return socket.create_connection((host, int(port)), timeout=60)


def request_head(path):
    return f'GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n'.encode()


def test_an_upgraded_connection_carries_bytes_both_ways(address):
    with connected(address) as client, client.makefile('rb') as reader:
        client.sendall(request_head('/upgrade'))
        assert b''.join(iter(reader.readline, b'\r\n')).startswith(b'HTTP/1.1 101 ')
        client.sendall(b'hello\n')
        assert reader.readline() == b'HELLO\n'


def test_a_refused_upgrade_ends_the_connection(address):
    with connected(address) as client, HTTPResponse(client) as response:
        client.sendall(request_head('/refused'))
        response.begin()
        assert json.load(response)['path'] == '/refused'
        assert client.recv(1) == b''


def test_a_success_in_place_of_an_upgrade_is_an_error(address):
    with asked(address, '/x', UPGRADE) as response:
        assert (response.status, response.read()) == (500, b'invalid upgrade response: status code 200\n')


def test_no_spelling_of_a_path_passes_the_filters(api):
    flags = ['--port=0', '--accept-paths=^/api/v1/namespaces/a/', '--reject-paths=^/api/v1/namespaces/a/secrets']
    statuses = {
        'pods': 200,
        'secrets': 403,
        '%73ecrets': 403,
        'pods/%2e%2e/secrets': 403,
        'pods%2F..%2Fsecrets': 403,
        '%2Fsecrets': 403,
        '%2e/secrets': 403,
        '%0a/%2e%2e/secrets': 403,
        '%2E%2E/b/pods': 403,
        '%ff/.%2e/secrets': 403,
        '../b/pods': 301,
        '/secrets': 301,
        'x#/../../b/pods': 400,
    }

    def status(path):
        with asked(address, f'/api/v1/namespaces/a/{path}') as response:
            return response.status

    with started([*KCTL, 'proxy', *flags], api.environment) as (_, address):
        assert {path: status(path) for path in statuses} == statuses


@pytest.mark.parametrize('program', PROGRAMS)
def test_a_unix_socket_serves_only_its_owner(api, program, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the whole path may be too long for a socket
    with started([*program, 'proxy', '--unix-socket=api'], api.environment) as (_, address):
        assert address == 'api'
        assert os.stat('api').st_mode & 0o077 == 0
        with socket.socket(socket.AF_UNIX) as client, HTTPResponse(client) as response:
            client.connect('api')
            client.sendall(b'GET /x HTTP/1.1\r\nHost: localhost\r\n\r\n')
            response.begin()
            assert json.load(response)['headers']['Authorization'] == ['Bearer own']


@pytest.mark.parametrize(
    ('flag', 'error'),
    [('--unix-socket=kubeconfig', 'unable to listen on kubeconfig'), ('--reject-paths=(', '--reject-paths: missing )')],
)
def test_a_proxy_does_not_start_on_another_file_or_with_a_wrong_filter(api, flag, error):
    with started([*KCTL, 'proxy', flag], api.environment | {'PWD': api.environment['HOME']}) as (process, address):
        assert (address, process.wait()) == ('', 1)
        assert error in process.stderr.read().decode()
    assert os.path.isfile(api.environment['KUBECONFIG'])


def test_a_request_gets_no_header_that_names_the_command(address):
    with asked(address, '/api') as response:
        assert [name for name in json.load(response)['headers'] if name.startswith('Kube')] == []
        assert response.headers['Content-Type'] != 'application/octet-stream'
