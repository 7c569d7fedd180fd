"""What `kctl` sends, read by a server that keeps every request."""

import http.server
import socket
import ssl
from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.kubeconfig import ClientConfig
from kctl.verbs.lib.session import GlobalFlags, Session
from tests.support.certificates import Authority, certificate, new_key, pem, subject_of
from tests.support.servers import serving


class Kept(http.server.BaseHTTPRequestHandler):
    """A server that records requests and answers `{}`, or closes the connection if the path says so."""

    protocol_version = 'HTTP/1.1'

    def _answer(self) -> None:
        self.server.heard.append((self.command, self.path, self.headers))
        self.rfile.read(int(self.headers.get('Content-Length') or 0))
        if 'break' in self.path:
            self.close_connection = True
            return
        self.send_response(200)
        body = b'' if self.command == 'CONNECT' else b'{}'
        self.send_header('Content-Length', str(len(body)))
        self.end_headers()
        self.wfile.write(body)
        self.close_connection = 'last' in self.path

    do_GET = do_POST = do_CONNECT = _answer

    def log_message(self, *args: object) -> None:
        """Log nothing."""


@pytest.fixture
def server() -> Iterator[http.server.ThreadingHTTPServer]:
    with serving(http.server.ThreadingHTTPServer(('127.0.0.1', 0), Kept)) as made:
        made.heard = []
        made.url = f'http://127.0.0.1:{made.server_port}'
        yield made


def test_a_create_whose_connection_breaks_is_not_sent_again(server):
    web = Http(ClientConfig((server.url,)), ())
    web.get('/first')  # the connection is kept
    with pytest.raises(Unreachable):
        web.call('POST', '/break', body={})
    assert [(m, p) for m, p, _ in server.heard] == [('GET', '/first'), ('POST', '/break')]
    web.close()


def test_a_create_goes_over_a_new_connection_when_the_kept_one_was_closed(server):
    web = Http(ClientConfig((server.url,)), ())
    web.get('/last')
    assert web._kept.sock.recv(1, socket.MSG_PEEK) == b''  # the end has arrived
    web.call('POST', '/after', body={})
    assert [p for _, p, _ in server.heard] == ['/last', '/after']
    web.close()


def test_the_path_of_the_servers_url_is_kept(server):
    web = Http(ClientConfig((f'{server.url}/k8s/clusters/c-1',)), ())
    web.get('/api', {'a': 1})
    assert server.heard[0][1] == '/k8s/clusters/c-1/api?a=1'
    web.close()


def test_each_group_to_impersonate_has_a_header_of_its_own(server, tmp_path):
    config = tmp_path / 'config'
    config.write_text(
        f'{{current-context: c, contexts: [{{name: c, context: {{cluster: c}}}}], '
        f'clusters: [{{name: c, cluster: {{server: "{server.url}"}}}}]}}'
    )
    session = Session(GlobalFlags(kubeconfig=str(config), as_user='ann', as_group=('a', 'b,c')))
    session.http.get('/api')
    assert server.heard[0][2].get_all('Impersonate-Group') == ['a', 'b,c']
    session.close()


def test_a_server_behind_a_proxy_is_reached_through_it(server):
    web = Http(ClientConfig(('http://10.255.255.1:99',), proxy=f'http://me:word@{server.url[7:]}'), ())
    web.get('/api')
    tunnel = server.heard[0]
    assert tunnel[:2] == ('CONNECT', '10.255.255.1:99')
    assert tunnel[2]['Proxy-Authorization'] == 'Basic bWU6d29yZA=='
    web.close()


@pytest.mark.parametrize('version', [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize(
    ('end', 'said'),
    [
        (datetime(2021, 3, 4, tzinfo=UTC), r'certificate expired on 2021-03-04.* `kctl cluster kubeconfig --user'),
        (None, '^(?!.*expired)'),
    ],
)
def test_only_an_expired_client_certificate_is_reported_with_its_date_and_a_remedy(tmp_path, version, end, said):
    authority = Authority(tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.maximum_version = version
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_cert_chain(*authority.issue('server', 'server'))
    tls.load_verify_locations(authority.file)
    key = new_key()
    signer = authority.key if end else new_key()  # a certificate in date is refused for its signature
    begin = datetime(2020, 1, 1, tzinfo=UTC)
    own = certificate(subject_of('ada'), key, issuer=authority.name, signer=signer, start=begin, end=end)
    server = http.server.ThreadingHTTPServer(('127.0.0.1', 0), Kept)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    config = ClientConfig((f'https://127.0.0.1:{server.server_port}',), pem(authority.cert), pem(own), pem(key))
    with serving(server), pytest.raises(Unreachable, match=said):
        Http(config, ()).get('/version')
