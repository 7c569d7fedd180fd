"""What `kctl` and the client send for a kubeconfig: rare fields, credentials that expire, proxies, and no leaks."""

import asyncio
import http.server
import json
import ssl
import traceback
from contextlib import closing, nullcontext

import pytest
from cryptography import x509

from kclient.api import Client
from kclient.blocking.errors import CommandError, Unreachable
from kclient.blocking.http import Http
from kclient.errors import ApiError, Unauthorized, Unavailable
from kclient.kubeconfig import ClientConfig, load
from kcore.env import Env
from kcore.meta.gvk import NAMESPACES
from kctl.main import main
from kctl.verbs.lib.routed import network_to
from kctl.verbs.lib.tunnel import Tunnel
from tests.support.certificates import Authority, certificate, new_key, pem
from tests.support.proxies import FAR, Proxy, running_proxy
from tests.support.servers import serving

ENV = Env.real()
V1 = 'client.authentication.k8s.io/v1'
PAST = '2020-01-01T00:00:00Z'
FUTURE = '2200-01-01T00:00:00Z'
SECRET = 'hunter2'


class Recorder(http.server.BaseHTTPRequestHandler):
    """Notes who asks, and responds with 401 to those whom the server has revoked."""

    protocol_version = 'HTTP/1.1'

    def do_GET(self):
        subject = (self.connection.getpeercert() or {}).get('subject', [[('', '')]])
        caller = self.headers.get('Authorization', '').removeprefix('Bearer ') or subject[-1][0][1]
        acting_as = sorted(value for name, value in self.headers.items() if name.startswith('Impersonate-'))
        self.server.callers.append(' '.join([caller, *acting_as]))
        self.send_response(401 if caller in self.server.revoked else 200)
        self.send_header('Content-Length', '2')
        self.end_headers()
        self.wfile.write(b'{}')

    def do_POST(self):
        self.do_GET()

    def log_message(self, *args):
        pass


@pytest.fixture(scope='module')
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp('authority'))


def server_context(*pair):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*pair)
    return tls


def recording(tls):
    server = http.server.ThreadingHTTPServer(('127.0.0.1', 0), Recorder)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    server.callers = []
    server.revoked = set()
    return serving(server)


@pytest.fixture
def server(authority):
    tls = server_context(*authority.issue(FAR, FAR, host=FAR))
    tls.verify_mode = ssl.CERT_OPTIONAL
    tls.load_verify_locations(authority.file)
    with recording(tls) as running:
        yield running


@pytest.fixture
def kubeconfig(tmp_path, authority, server):
    """Writes a kubeconfig with this user, or with none, and with further fields of the cluster."""

    def write(user, cluster=None):
        own = {'server': f'https://127.0.0.1:{server.server_port}', 'certificate-authority': str(authority.file)}
        document = {
            'current-context': 'c',
            'contexts': [{'name': 'c', 'context': {'cluster': 'c', 'user': 'u'}}],
            'clusters': [{'name': 'c', 'cluster': own | (cluster or {})}],
            'users': [] if user is None else [{'name': 'u', 'user': user}],
        }
        (tmp_path / 'config').write_text(json.dumps(document))
        return tmp_path / 'config'

    return write


@pytest.fixture
def get(capsys):
    """Sends one request with `kctl`, and returns its exit code and errors."""

    def run(path, *flags):
        return main(['get', '--raw=/version', f'--kubeconfig={path}', *flags]), capsys.readouterr().err

    return run


def plugin(script, *args):
    return {'exec': {'apiVersion': V1, 'interactiveMode': 'Never', 'command': 'sh', 'args': ['-c', script, *args]}}


def printing(text):
    return plugin('printf %s "$0"', text)


def credential(**status):
    return json.dumps({'apiVersion': V1, 'kind': 'ExecCredential', 'status': status})


ANN = {'token': 't', 'as': 'ann', 'as-groups': ['dev']}
ACCEPTED = {
    'null for what is not used': ({'token': 't', 'auth-provider': None, 'exec': None}, (), 't'),
    'a missing user, and --token': (None, ('--token=t',), 't'),
    'a token, and a missing tokenFile': ({'token': 't', 'tokenFile': 'missing'}, (), 't'),
    '--as keeps the groups': (ANN, ('--as=bob',), 't bob dev'),
    '--as-group keeps the user': (ANN, ('--as-group=ops',), 't ann ops'),
    'a plugin that prints YAML': (
        printing(f'apiVersion: {V1}\nkind: ExecCredential\nstatus:\n  token: t\n  expirationTimestamp: {FUTURE}\n'),
        (),
        't',
    ),
}
REFUSED = {
    'an authority, and no verification': ({'token': SECRET}, {'insecure-skip-tls-verify': True}, (), 'insecure flag'),
    'a missing tokenFile alone': ({'tokenFile': 'missing'}, {}, (), 'tokenFile'),
    'an empty tokenFile alone': ({'tokenFile': '/dev/null'}, {}, (), 'is empty'),
    'a missing --user': (None, {}, ('--user=u', f'--token={SECRET}'), 'no user named'),
    'a line break in a token': ({'token': f'{SECRET}\n'}, {}, (), 'line break'),
    'a line break in --token': ({}, {}, (f'--token={SECRET}\nx',), 'line break'),
    'a tokenFile of several lines': ({'tokenFile': 'lines'}, {}, (), 'line break'),
    "a line break in a plugin's token": (printing(credential(token=f'{SECRET}\n')), {}, (), 'line break'),
    'a bare token from a plugin': (printing(SECRET), {}, (), 'ExecCredential'),
    'no YAML from a plugin': (printing(f'token: *{SECRET}'), {}, (), 'neither JSON nor YAML'),
    "a plugin's bad time": (printing(credential(token='t', expirationTimestamp=SECRET)), {}, (), 'expirationTimestamp'),
    'a proxy of another kind': ({'token': 't'}, {'proxy-url': f'ftp://me:{SECRET}@127.0.0.1'}, (), 'proxy-url'),
    "a slash in a proxy's password": ({'token': 't'}, {'proxy-url': f'http://me:{SECRET}/@127.0.0.1'}, (), 'proxy-url'),
    'a server of another kind': ({'token': 't'}, {'server': f'ftp://me:{SECRET}@127.0.0.1'}, (), 'not an http'),
}


@pytest.mark.parametrize('case', ACCEPTED)
def test_a_rare_kubeconfig_sends_what_kubectl_sends(get, kubeconfig, server, case):
    user, flags, caller = ACCEPTED[case]
    assert get(kubeconfig(user), *flags) == (0, '')
    assert set(server.callers) == {caller}


@pytest.mark.parametrize('case', REFUSED)
def test_an_unusable_kubeconfig_is_refused_without_its_secret(get, kubeconfig, server, tmp_path, case):
    user, cluster, flags, complaint = REFUSED[case]
    (tmp_path / 'lines').write_text(f'{SECRET}\nmore\n')
    code, err = get(kubeconfig(user, cluster), *flags)
    assert (code, server.callers) == (1, [])
    assert complaint in err
    assert SECRET not in err
    assert 'unexpected' not in err


@pytest.mark.parametrize('value', [f'*{SECRET}', f'!!int {SECRET}', f'"{SECRET}', f'{SECRET}: x'])
@pytest.mark.parametrize('verb', ['get --raw=/version', 'config view'])
def test_a_mistake_in_the_yaml_is_located_but_not_quoted(tmp_path, capsys, verb, value):
    (tmp_path / 'config').write_text(f'users:\n- user:\n    token: {value}\n')
    assert main([*verb.split(), f'--kubeconfig={tmp_path}/config']) == 1
    err = capsys.readouterr().err
    assert f'{tmp_path}/config:' in err
    assert SECRET not in err


def test_the_log_of_requests_has_no_token_and_no_password(get, kubeconfig, server):
    url = f'https://me:{SECRET}@127.0.0.1:{server.server_port}'
    logged = get(kubeconfig({'token': SECRET}, {'server': url}), '-v=9')
    assert logged == (0, f'GET https://127.0.0.1:{server.server_port}/version 200 OK\n')


async def by_request(config, count):
    with closing(Http(config, ())) as web:
        for _ in range(count):
            await asyncio.to_thread(web.get, '/version')


async def by_stream(config, count):
    with closing(Http(config, ())) as web:
        for _ in range(count):
            assert await asyncio.to_thread(b''.join, web.stream('/version')) == b'{}'


async def by_client(config, count):
    async with Client(config, ENV, user_agent='test') as client:
        for _ in range(count):
            await client.get(NAMESPACES, 'default')


for_each_client = pytest.mark.parametrize('ask', [by_request, by_stream, by_client])


@pytest.fixture(params=['token', 'certificate'])
def giving(request, tmp_path, authority, kubeconfig):
    """Loads a kubeconfig whose plugin gives these users in turn, each with its time of expiry. Then it fails."""

    def make(**users):
        for number, (name, ends) in enumerate(users.items()):
            crt, key = (file.read_text() for file in authority.issue(name, name))
            pair = {'clientCertificateData': crt, 'clientKeyData': key}
            status = {'token': name} if request.param == 'token' else pair
            (tmp_path / f'answer{number}').write_text(credential(**status, expirationTimestamp=ends))
        return load(kubeconfig(plugin('set -- "$0"/answer*; cat "$1" && rm "$1"', str(tmp_path))), ENV)

    return make


@for_each_client
async def test_a_plugin_runs_again_only_when_its_credential_has_expired(giving, server, ask):
    await ask(giving(a=PAST, b=PAST, c=FUTURE, d=None), 3)
    assert server.callers == ['b', 'c', 'c']


@for_each_client
async def test_a_refused_request_is_repeated_with_the_plugins_next_credential(giving, server, ask):
    server.revoked = {'a'}
    await ask(giving(a=None, b=None), 2)
    assert server.callers == ['a', 'b', 'b']


@for_each_client
async def test_a_second_refusal_is_final(giving, server, ask):
    server.revoked = {'a', 'b'}
    with pytest.raises((ApiError, Unauthorized)):
        await ask(giving(a=None, b=None, c=None), 1)
    assert server.callers == ['a', 'b']


@pytest.mark.both_loops
async def test_concurrent_requests_share_one_run_of_the_plugin(giving, server):
    server.revoked = {'b'}
    async with Client(giving(a=PAST, b=None, c=None, d=None), ENV, user_agent='test') as client:
        await asyncio.gather(*(client.get(NAMESPACES, 'default') for _ in range(4)))
    assert set(server.callers) == {'b', 'c'}


async def test_a_plugin_that_fails_later_ends_the_command(giving):
    with pytest.raises(CommandError, match=r'getting credentials: .*exit code 1'):
        await by_request(giving(a=PAST), 1)


@for_each_client
async def test_a_token_file_is_read_again(kubeconfig, server, tmp_path, ask):
    (tmp_path / 'token').write_text('old')
    config = load(kubeconfig({'tokenFile': 'token'}), ENV)
    (tmp_path / 'token').write_text('new\n')
    server.revoked = {'old'}
    await ask(config, 1)
    assert server.callers[-1] == 'new'


def test_a_command_follows_its_token_file_but_not_a_changed_kubeconfig(kubeconfig, tmp_path):
    token = tmp_path / 'token'
    token.write_text('old')
    web = Http(load(kubeconfig({'tokenFile': 'token'}), ENV), ())
    kubeconfig({'token': 'another'})
    token.write_text('new')
    assert web.headers == (('Authorization', 'Bearer new'),)
    token.write_text('')
    assert web.headers == (('Authorization', 'Bearer new'),)
    token.unlink()
    assert web.headers == (('Authorization', 'Bearer new'),)


async def by_tunnel(config, _count):
    async with network_to(config.servers[0], config) as network:
        with pytest.raises(CommandError, match='error upgrading connection'):  # the server knows no SPDY
            await Tunnel.open(config, config.servers[0], [('Authorization', f'Bearer {config.token}')], '/', network)


@pytest.mark.both_loops
@pytest.mark.parametrize('ask', [by_request, by_stream, by_client, by_tunnel])
@pytest.mark.parametrize('scheme', ['http', 'https', 'socks5'])
async def test_each_kind_of_proxy_leads_to_the_server(kubeconfig, server, authority, ask, scheme):
    proxy = Proxy()
    tls = server_context(*authority.issue('proxy', 'proxy')) if scheme == 'https' else None
    target = f'other.test:{server.server_port}'
    async with await asyncio.start_server(proxy.serve, '127.0.0.1', 0, ssl=tls) as listener:
        url = f'{scheme}://127.0.0.1:{listener.sockets[0].getsockname()[1]}'
        cluster = {'server': f'https://{target}', 'tls-server-name': FAR, 'proxy-url': url}
        await ask(load(kubeconfig({'token': 't'}, cluster), ENV), 1)
    assert (proxy.tunnels, server.callers) == ([target], ['t'])


@pytest.mark.parametrize('ask', [by_request, by_client, by_tunnel])
async def test_the_refusal_of_a_proxy_is_reported_without_its_password(kubeconfig, monkeypatch, ask):
    monkeypatch.setattr('kclient.transport.RETRIES_MAX', 0)
    async with running_proxy() as proxy:
        proxy.refusal = b'HTTP/1.1 407 Who\r\n\r\n'
        with pytest.raises(Exception, match='407 Who') as failure:
            await ask(load(kubeconfig({}, {'proxy-url': f'http://me:{SECRET}@{proxy.address}'}), ENV), 1)
    assert SECRET not in ''.join(traceback.format_exception(failure.value))


def test_an_unknown_authority_is_refused_with_the_field_that_would_cure_it(get, kubeconfig, tmp_path):
    code, err = get(kubeconfig({'token': 't'}, {'certificate-authority': str(Authority(tmp_path, 'other').file)}))
    assert code == 1
    assert err.endswith("to trust its CA, name it in the kubeconfig's certificate-authority\n")


@for_each_client
@pytest.mark.parametrize('is_signed', [True, False])
async def test_a_certificate_with_its_issuers_name_is_judged_by_its_signature(tmp_path, authority, ask, is_signed):
    key = new_key()
    names = x509.SubjectAlternativeName([x509.DNSName(FAR)])
    leaf = certificate(authority.name, key, signer=authority.key if is_signed else key, extensions=[names])
    (tmp_path / 'pair.key').write_bytes(pem(leaf) + pem(key))
    with recording(server_context(tmp_path / 'pair.key')) as server:
        config = ClientConfig((f'https://127.0.0.1:{server.server_port}',), pem(authority.cert), server_name=FAR)
        with nullcontext() if is_signed else pytest.raises((Unreachable, Unavailable), match='failed to verify'):
            await ask(config, 1)
    assert len(server.callers) == (1 if is_signed else 0)
