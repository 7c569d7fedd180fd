"""The proxies, deadlines and retries of the API server's calls to webhooks and identity providers."""

import asyncio
import base64
import ssl

import pytest
from aiohttp import web

from kapi.authn.identity import BadToken
from kapi.authn.remote import BadRemote, Credentials, RemoteClient, RemoteError
from kapi.authn.webhook import WebhookTokens
from kapi.cluster_hosts import in_cluster
from kcore.features.gates import DEFAULT
from kcore.network.proxy_choice import ProxyChoice
from kcore.network.serving import serving_app
from kcore.sim import World
from tests.support.kapi.admission.webhooks import CORE, Hook, configuration, install
from tests.support.kapi.logins import Provider, bearer, kubeconfig, remote_client, service, who
from tests.support.proxies import FAR, running_proxy, set_proxies
from tests.support.wire import server

CONFIGMAP = {'metadata': {'generateName': 'c-'}}
ADA = {'status': {'authenticated': True, 'user': {'username': 'ada'}}}


@pytest.fixture
async def proxy():
    async with running_proxy() as running:
        yield running


def tls_of(authority, host: str) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue(host, host, host=host))
    return tls


def webhook_at(authority, **client) -> dict:
    bundle = base64.b64encode(authority.file.read_bytes()).decode()
    return configuration(authority, 0, clientConfig={'caBundle': bundle, **client})


@pytest.mark.parametrize('scheme', ['http', 'socks5'])
async def test_an_identity_provider_is_reached_through_the_proxy(serve, authority, proxy, monkeypatch, scheme):
    set_proxies(monkeypatch, https_proxy=f'{scheme}://{proxy.address}')
    provider = Provider()
    async with service(authority, provider.routes(), FAR) as url:
        provider.url = url.replace('127.0.0.1', FAR)
        settings = {'oidc_client_id': 'kubeling', 'oidc_ca_file': authority.file, 'oidc_signing_algs': ('ES256',)}
        async with serve(oidc_issuer_url=provider.url, **settings) as world:
            assert await who(await world.user(), **bearer(provider.token())) != 401
    assert proxy.tunnels == [provider.url.removeprefix('https://')]


async def test_an_admission_webhooks_url_is_reached_through_the_proxy(serve, authority, proxy, monkeypatch):
    set_proxies(monkeypatch, https_proxy=f'ann:sesame@{proxy.address}')
    hook = Hook()
    async with server(hook.handle, tls_of(authority, FAR)) as port, serve() as world:
        api = await world.user('admin', 'system:masters')
        await install(api, 'validating', webhook_at(authority, url=f'https://{FAR}:{port}'))
        for proxy.refusal, why in (
            (b'HTTP/1.1 407 Who\r\nContent-Length: 0\r\n\r\n', 'the proxy answered 407 Who'),
            (b'SSH-2.0\r\n\r\n', 'the proxy did not answer with HTTP'),
        ):
            message = (await api.post(f'{CORE}/configmaps', CONFIGMAP)).json['message']
            assert message.endswith(why)
            assert 'sesame' not in message
        proxy.refusal = b''
        assert (await api.post(f'{CORE}/configmaps', CONFIGMAP)).status == 201
    assert len(hook.seen) == 1


async def test_a_service_is_never_reached_through_the_proxy(serve, authority, proxy, monkeypatch):
    set_proxies(monkeypatch, https_proxy=proxy.address)
    hook = Hook()
    async with server(hook.handle, tls_of(authority, 'hook.default.svc')) as port, serve() as world:
        api = await world.user('admin', 'system:masters')
        # The machine reads this name as 127.0.0.1, which no rule for proxies sees.
        spec = {'type': 'ExternalName', 'externalName': '0x7f000001'}
        assert (await api.post(f'{CORE}/services', {'metadata': {'name': 'hook'}, 'spec': spec})).status == 201
        named = {'namespace': 'default', 'name': 'hook', 'port': port}
        await install(api, 'validating', webhook_at(authority, service=named))
        made = await api.post(f'{CORE}/configmaps', CONFIGMAP)
        assert made.status == 201, made.text
    assert len(hook.seen) == 1
    assert proxy.tunnels == []


async def test_the_addresses_and_names_of_nodes_and_their_pods_belong_to_the_cluster(world, api):
    addresses = [{'type': 'InternalIP', 'address': '192.0.2.7'}, {'type': 'Hostname', 'address': 'rack-1'}]
    node = {'metadata': {'name': 'n'}, 'spec': {'podCIDR': '198.51.100.0/24'}, 'status': {'addresses': addresses}}
    assert (await api.post('/api/v1/nodes', node)).status == 201
    await api.get('/api/v1/nodes')
    hosts = ['192.0.2.7', 'rack-1', '198.51.100.9', '192.0.2.8', FAR]
    assert [host for host in hosts if in_cluster(world.server.cache, host)] == hosts[:3]


async def test_a_kubeconfigs_proxy_applies_to_every_host_and_must_be_valid(authority, proxy, monkeypatch, tmp_path):
    set_proxies(monkeypatch, https_proxy='127.0.0.1:1', no_proxy='*')
    async with service(authority, {'/': lambda _: ADA}) as url:
        remote = remote_client(kubeconfig(tmp_path / 'k', url, authority, proxy=f'http://{proxy.address}'))
        assert await remote.post({}) == ADA
        await remote.close()
    assert proxy.tunnels == [url.removeprefix('https://')]
    with pytest.raises(BadRemote, match='proxy-url must be a URL with the scheme'):
        remote_client(kubeconfig(tmp_path / 'k', url, authority, proxy='ftp://proxy'))


@pytest.mark.parametrize(
    ('status', 'header', 'refusals', 'calls', 'code'),
    [
        (429, '0', 1, 2, 201),
        (503, '0', 10, 11, 201),
        (500, '0', 11, 11, 500),
        (403, '0', 1, 1, 500),
        (429, 'Fri, 31 Dec 1999 23:59:59 GMT', 1, 1, 500),
    ],
)
async def test_an_admission_webhook_is_called_again_after_retry_after(
    api, authority, *, status, header, refusals, calls, code
):
    bodies = []

    async def busy(request: web.Request) -> web.Response:
        bodies.append(await request.read())
        if len(bodies) <= refusals:
            return web.Response(status=status, headers={'Retry-After': header})
        return await Hook().handle(request)

    async with server(busy, tls_of(authority, 'localhost')) as port:
        await install(api, 'validating', configuration(authority, port))
        assert (await api.post(f'{CORE}/configmaps', CONFIGMAP)).status == code
    assert bodies == bodies[:1] * calls


def with_webhook(handle, ask, **options):
    """Run `ask` with the client of a webhook, in virtual time. Returns its result and the seconds that it took."""
    world = World(1)
    credentials = Credentials(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))

    async def main():
        app = web.Application()
        app.router.add_post('/', handle)
        env = world.host('10.0.0.1').env
        began = env.clock.monotonic()
        async with serving_app(env.net, app, '10.0.0.1:80'):
            remote = RemoteClient('http://10.0.0.1', lambda: credentials, env, ProxyChoice(env.clock), **options)
            try:
                return await ask(remote), round(env.clock.monotonic() - began)
            finally:
                await remote.close()

    return world.run(main())


async def user_name(remote) -> str:
    try:
        return (await WebhookTokens(remote, 'v1', ['api'], DEFAULT).authenticate_token('t', ['api'])).user.name
    except BadToken as e:
        return str(e)


@pytest.mark.parametrize(
    ('delay_s', 'status', 'result'),
    [
        (12, 200, ('ada', 12)),
        (31, 200, ('the token webhook gave no valid response', 30)),
        (20, 500, ('the token webhook gave no valid response', 30)),
    ],
)
def test_a_token_webhook_has_thirty_seconds_for_all_attempts(delay_s, status, result):
    async def slow(request: web.Request) -> web.Response:
        await asyncio.sleep(delay_s)
        return web.json_response(ADA, status=status)

    assert with_webhook(slow, user_name) == result


def busy_for(seconds: int):
    """A webhook that refuses with `Retry-After: 8` until this long after its first request."""
    times = []

    async def handle(request: web.Request) -> web.Response:
        times.append(asyncio.get_running_loop().time())
        is_ready = times[-1] >= times[0] + seconds
        return web.json_response(ADA) if is_ready else web.Response(status=429, headers={'Retry-After': '8'})

    return handle


def test_a_review_waits_for_retry_after_within_its_timeout():
    assert with_webhook(busy_for(8), lambda remote: remote.post({}), timeout_s=20) == (ADA, 8)
    with pytest.raises(RemoteError, match='context deadline exceeded, after the status 429 with Retry-After: 8'):
        with_webhook(busy_for(24), lambda remote: remote.post({}), timeout_s=20)
