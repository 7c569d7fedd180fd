"""One table of cases for each caller of servers that are not ours: authorities, proxies, addresses, bodies, retries."""

import asyncio
import contextlib
import socket
import ssl
from functools import partial

import pytest

from kapi.authn import remote
from kapi.authn.configuration import Issuer, JwtRules
from kapi.authn.oidc import IdTokens
from kapi.backends import Backend, BackendTransport
from kclient import api
from kclient.blocking import manifests
from kclient.blocking.http import Http
from kclient.kubeconfig import ClientConfig
from kcore.env import Env
from kcore.env.loop import Loop
from kcore.meta.gvk import CONFIGMAPS
from kcore.network import download, http, system_authorities
from kcore.network.calls import Client, call
from kcore.network.proxy_choice import ProxyChoice
from kingress.dial import from_host
from knode.images.reference import parse_reference
from knode.images.registry import client as registry_client
from knode.images.registry.hosts import Hosts
from knode.images.registry.keyring import Keyring
from knode.images.registry.routes import add_routes
from knode.logs.store.forward import LogForwarder
from knode.node.config import NodeConfig
from kubeling.build.cache import BuildCache
from kubeling.build.progress import Progress
from kubeling.build.remote import Remote
from tests.support.certificates import Authority
from tests.support.proxies import FAR, running_proxy, set_proxies

ENV = Env.real()
BODY = b'{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "whole"}}\n'
HEAD = b'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: application/json\r\n'
WHOLE = HEAD + b'Content-Length: %d\r\n\r\n%b' % (len(BODY), BODY)
CUT = {
    'short of its length': HEAD + b'Content-Length: %d\r\n\r\n%b' % (len(BODY) + 9, BODY),
    'without its last chunk': HEAD + b'Transfer-Encoding: chunked\r\n\r\n%x\r\n%b\r\n' % (len(BODY), BODY),
}
BUSY = b'HTTP/1.1 503 Busy\r\nConnection: close\r\nRetry-After: 0\r\nContent-Length: 0\r\n\r\n'


async def manifest_of_kctl(host, _folder):
    [found] = await asyncio.to_thread(manifests.read, [f'https://{host}/c.yaml'])
    return found.name.encode()


def builder(folder):
    return Remote(BuildCache(ENV, folder, -1), Hosts.of({}, ()), Progress(ENV.clock, quiet=True))


async def add_of_a_build(host, folder):
    for part in ('blobs', 'drafts'):
        (folder / part).mkdir(exist_ok=True)
    build = builder(folder)
    return build.cache.blob((await build.download(f'https://{host}/file', {}))['digest']).read_bytes()


async def base_image_of_a_build(host, folder):
    return await builder(folder).manifest(parse_reference(f'{host}/app:1'))


async def pull_of_a_node(host, _folder):
    hosts = Hosts.of({}, ())
    async with http.session(ENV) as session:
        add_routes(session.connector, None)
        web = registry_client.RegistrySession(ENV, hosts, session)
        [endpoint] = hosts.endpoints(host)
        return await registry_client.Repository(web, endpoint, 'app', None, Keyring()).document('manifests/1')


async def admission_webhook(host, _folder):
    backends = BackendTransport(None, ENV, ENV.net, (), proxies=ProxyChoice(ENV.clock))
    send = partial(backends.send, Backend(f'https://{host}'), 'POST', '/', {}, bytes_max=1000)
    try:
        return (await call(send, 20)).body
    finally:
        await backends.close()


async def webhook_of_a_kubeconfig(host, folder):
    file = folder / 'kubeconfig'
    file.write_text(f'clusters: [{{name: "", cluster: {{server: "https://{host}"}}}}]')
    client = remote.from_kubeconfig(file, ENV, ProxyChoice(ENV.clock))
    try:
        return str(await client.post({})).encode()
    finally:
        await client.close()


async def identity_provider(host, _folder):
    client = IdTokens(JwtRules(Issuer(f'https://{host}')), ENV, ProxyChoice(ENV.clock)).remote
    try:
        return (await client.get(f'https://{host}/keys')).body
    finally:
        await client.close()


async def log_store(host, _folder):
    url = f'https://{host}/push'
    forwarder = LogForwarder(
        NodeConfig(name='n', kubeconfig='k', data_dir='d', log_forward_loki=url), ENV, None, 'loki'
    )
    async with Client(ENV, 1, ProxyChoice(ENV.clock)) as client:
        return (await forwarder.post(client, b'')).body


async def request_of_kctl(host, _folder):
    with contextlib.closing(Http(ClientConfig((f'https://{host}',)), ())) as web:
        return await asyncio.to_thread(web.raw, 'GET', '/version')


async def stream_of_kctl(host, _folder):
    return await asyncio.to_thread(b''.join, Http(ClientConfig((f'https://{host}',)), ()).stream('/version'))


async def client_of_the_api(host, _folder):
    async with api.Client(ClientConfig((f'https://{host}',)), ENV, user_agent='test') as client:
        return str(await client.get(CONFIGMAPS, 'whole', 'default')).encode()


CALLERS = (
    request_of_kctl,
    stream_of_kctl,
    client_of_the_api,
    manifest_of_kctl,
    add_of_a_build,
    base_image_of_a_build,
    pull_of_a_node,
    admission_webhook,
    webhook_of_a_kubeconfig,
    identity_provider,
    log_store,
)
for_each_caller = pytest.mark.parametrize('caller', CALLERS)


@pytest.fixture(scope='module')
def company(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp('company'), 'company')


def resolve_to(monkeypatch, *addresses):
    """Give the server's name these addresses, on both loops and without one."""

    def look_up(host, port):
        found = addresses if host in {FAR, FAR.encode()} else [host]
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, '', (ip, port or 0)) for ip in found]

    async def getaddrinfo(_loop, host, port, **_options):
        return look_up(host, port)

    monkeypatch.setattr(socket, 'getaddrinfo', lambda host, port, *_, **__: look_up(host, port))
    for loop in (Loop, asyncio.BaseEventLoop):
        monkeypatch.setattr(loop, 'getaddrinfo', getaddrinfo)


@pytest.fixture
def machine(tmp_path, monkeypatch, company):
    """A machine that trusts the company's authority by SSL_CERT_FILE, and has an empty folder of authorities."""
    (tmp_path / 'certs').mkdir()
    monkeypatch.setattr(system_authorities, 'BUNDLES', (str(tmp_path / 'missing'), str(tmp_path / 'bundle')))
    monkeypatch.setattr(system_authorities, 'FOLDERS', (str(tmp_path / 'certs'),))
    monkeypatch.setenv('SSL_CERT_FILE', str(company.file))
    monkeypatch.delenv('SSL_CERT_DIR', raising=False)
    monkeypatch.setenv('HOME', str(tmp_path))
    monkeypatch.setattr(download, 'PAUSE_S', 0)
    monkeypatch.setattr(registry_client, 'PAUSE_S', 0)
    monkeypatch.setattr('structlog.configure', lambda **_: None)  # the builder's would outlast the test
    set_proxies(monkeypatch)
    resolve_to(monkeypatch, '127.0.0.1')
    contexts = http._system_authorities, remote._context
    for cached in contexts:
        cached.cache_clear()
    yield tmp_path
    for cached in contexts:
        cached.cache_clear()


@contextlib.asynccontextmanager
async def serving(company, *responses):
    """Send these responses in turn, and then the last one again. Yields the host and port by a name."""
    left = [*responses]

    async def respond(reader, writer):
        with contextlib.closing(writer):
            head = (await reader.readuntil(b'\r\n\r\n')).lower()
            await reader.readexactly(int(head.partition(b'content-length:')[2].partition(b'\r')[0] or 0))
            writer.write(left.pop(0) if left[1:] else left[0])

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*company.issue(FAR, FAR, host=FAR))
    async with await asyncio.start_server(respond, '127.0.0.1', 0, ssl=tls) as server:
        yield f'{FAR}:{server.sockets[0].getsockname()[1]}'


@for_each_caller
@pytest.mark.parametrize(
    ('place', 'variable', 'value'),
    [
        ('bundle', 'SSL_CERT_FILE', ''),
        ('named/company.crt', 'SSL_CERT_DIR', 'missing:named'),
        ('certs/unhashed.pem', 'SSL_CERT_FILE', 'another.pem'),
    ],
    ids=['the bundle of the system', 'any name in SSL_CERT_DIR', "the system's folder beside SSL_CERT_FILE"],
)
async def test_an_authority_is_found_where_go_finds_it(
    machine, company, monkeypatch, *, caller, place, variable, value
):
    monkeypatch.chdir(machine)
    (machine / 'named').mkdir()
    damaged = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n'
    (machine / place).write_text(f'Autorité\n{damaged}{company.file.read_text()}', newline='\r\n')
    monkeypatch.setenv('SSL_CERT_FILE', 'another.pem')
    monkeypatch.setenv(variable, value)
    async with serving(company, WHOLE) as host:
        assert b'whole' in await caller(host, machine)


@for_each_caller
async def test_an_unknown_authority_is_refused_with_the_variable_that_would_cure_it(
    machine, company, monkeypatch, caller
):
    (machine / 'bundle').write_bytes(company.file.read_bytes())
    (machine / 'certs' / 'company.crt').write_bytes(company.file.read_bytes())
    for variable in ('SSL_CERT_FILE', 'SSL_CERT_DIR'):  # they replace these places
        monkeypatch.setenv(variable, str(machine / 'missing'))
    async with serving(company, WHOLE) as host:
        with pytest.raises(Exception, match=r'to trust its CA, name it in .*SSL_CERT_FILE or SSL_CERT_DIR'):
            await caller(host, machine)


@for_each_caller
@pytest.mark.parametrize('scheme', ['http', 'socks5'])
@pytest.mark.parametrize('exempt', ['', f'10.0.0.0/8, .{FAR}', 'test'], ids=['none', 'others', 'its domain'])
async def test_the_proxy_is_used_unless_no_proxy_exempts_the_host(
    machine, company, monkeypatch, *, caller, scheme, exempt
):
    async with serving(company, WHOLE) as host, running_proxy() as proxy:
        set_proxies(monkeypatch, https_proxy=f'{scheme}://{proxy.address}', no_proxy=exempt)
        assert b'whole' in await caller(host, machine)
    assert proxy.tunnels == ([] if exempt == 'test' else [host])


@for_each_caller
async def test_each_address_of_a_name_is_tried(machine, company, monkeypatch, caller):
    resolve_to(monkeypatch, '127.0.0.2', '127.0.0.1')
    async with serving(company, WHOLE) as host:
        assert b'whole' in await caller(host, machine)


async def test_the_ingress_tries_each_address_of_a_name_that_pods_may_reach(monkeypatch):
    resolve_to(monkeypatch, '127.0.0.1', '127.200.0.1', '127.200.0.2')
    with socket.create_server(('127.200.0.2', 0)) as server, await from_host(FAR, server.getsockname()[1]) as sock:
        assert sock.getpeername() == server.getsockname()
        resolve_to(monkeypatch, '127.0.0.1')
        with pytest.raises(PermissionError):
            await from_host(FAR, server.getsockname()[1])


@for_each_caller
@pytest.mark.parametrize('cut', CUT)
async def test_a_body_that_was_cut_is_an_error(machine, company, caller, cut):
    async with serving(company, CUT[cut]) as host:
        with pytest.raises(Exception, match='unexpected EOF'):
            await caller(host, machine)


@pytest.mark.parametrize('caller', [caller for caller in CALLERS if caller not in {identity_provider, stream_of_kctl}])
async def test_a_busy_server_is_asked_again(machine, company, caller):
    """As upstream, the keys of an identity provider are asked for again with a later token."""
    async with serving(company, BUSY, WHOLE) as host:
        assert b'whole' in await caller(host, machine)


@pytest.mark.parametrize('caller', [manifest_of_kctl, add_of_a_build])
async def test_a_download_has_three_attempts(machine, company, caller):
    async with serving(company, BUSY, BUSY, BUSY, WHOLE) as host:
        with pytest.raises(Exception, match='503 Busy'):
            await caller(host, machine)
    async with serving(company, BUSY, BUSY, WHOLE) as host:
        assert b'whole' in await caller(host, machine)
