"""What the server and the gateway of `kctl dashboard` do for browsers. tests/processes/ui uses a real one."""

from collections.abc import AsyncIterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import aiohttp
import pytest
from yarl import URL

from kclient.blocking.errors import CommandError
from kclient.kubeconfig import ClientConfig
from kctl.verbs.lib.gateway import Gateway
from tests.support.proxies import FAR, running_proxy

BROWSER = {'User-Agent': 'Mozilla/5.0'}
PROTOCOLS = ('json.kubeling.dev',)
ELSEWHERE = {'Origin': 'http://127.0.0.1:1'}


async def test_the_dashboards_files_need_no_credentials_and_no_other_file_is_served(serve: Any) -> None:
    async with serve(anonymous_auth=False) as world:
        anonymous = await world.user()
        pages = [await anonymous.get(path) for path in ('/ui', '/ui/', '/swagger-ui/')]
        assert len({page.headers['Content-Security-Policy'] for page in pages}) == 3, 'each has its own nonce'
        for path in ('/ui/main.js', '/ui/vendor/preact.js'):
            zipped = await anonymous.get(path)
            plain = await anonymous.get(path, headers={'Accept-Encoding': 'identity'})
            assert (zipped.status, zipped.headers['Content-Encoding'], zipped.text) == (200, 'gzip', plain.text)
            assert (await anonymous.get(path, headers={'If-None-Match': zipped.headers['ETag']})).status == 304
        for path in ('/ui/..%2Ffiles.py', '/ui/index.html', '/ui/vendor'):
            assert (await anonymous.get(path)).status == 404
        assert (await anonymous.get('/debug/store')).status == 401


async def test_a_client_certificate_is_refused_for_pages_of_other_origins(api: Any) -> None:
    for headers, status in (
        ({**BROWSER, 'Origin': api.base}, 200),
        ({**BROWSER, 'Sec-Fetch-Site': 'none'}, 200),
        ({**BROWSER, 'Sec-Fetch-Site': 'same-site'}, 403),
        ({**BROWSER, 'Origin': 'null'}, 403),
        ({**BROWSER, **ELSEWHERE}, 403),
        ({**BROWSER, **ELSEWHERE, 'X-Forwarded-For': '127.0.0.1'}, 200),  # kubectl proxy
        (ELSEWHERE, 200),  # WebSocket libraries make up an origin
    ):
        assert (await api.get('/api/v1/pods', headers=headers)).status == status, headers


async def test_reading_the_store_members_needs_permission(api: Any, world: SimpleNamespace) -> None:
    async with api.watch('/debug/store/watch') as event:
        assert await event() == (await api.get('/debug/store')).json == {'driver': 'memory', 'members': []}
    assert (await (await world.user('alice')).get('/debug/store/watch')).status == 403


@pytest.fixture
async def local(world: SimpleNamespace, authority: Any) -> AsyncIterator[SimpleNamespace]:
    """A gateway of an administrator who acts as alice."""
    files = (authority.directory / 'ca.crt', *authority.issue('gateway', 'admin', 'system:masters'))
    config = ClientConfig((world.base,), *(f.read_bytes() for f in files), acting_as=(('Impersonate-User', 'bob'),))
    gateway = Gateway(config, (('Impersonate-User', 'alice'),))
    async with gateway.listening(0) as base, aiohttp.ClientSession() as session:

        async def call(path: str, method: str = 'GET', **options: Any) -> tuple[int, str]:
            async with session.request(method, URL(base + path, encoded=True), **options) as response:
                return response.status, await response.text()

        yield SimpleNamespace(gateway=gateway, call=call, config=config, port=URL(base).port)


async def test_the_gateway_uses_its_credentials_only_for_requests_with_its_token(local: SimpleNamespace) -> None:
    assert (await local.call('/'))[0] == 200
    for path in ('/api', '/ui/../api', '/ui/%2e%2e/api', '/api?/ui/'):
        assert (await local.call(path, headers={'Authorization': 'Bearer wrông'}))[0] == 401
    headers = {'Authorization': f'Bearer {local.gateway.token}', 'Impersonate-Group': 'system:masters'}
    status, text = await local.call('/api/v1/pods', headers=headers)
    assert status == 403
    assert 'alice' in text


async def test_a_login_code_can_be_exchanged_for_the_token_once(local: SimpleNamespace) -> None:
    assert (await local.call('/ui/session', 'POST', data=''))[0] == 401
    code = local.gateway.new_code()
    answers = [await local.call('/ui/session', 'POST', data=given) for given in ('wrong', code, code)]
    assert [local.gateway.token in text for _, text in answers] == [False, True, False]


@pytest.mark.parametrize('scheme', ['http', 'socks5'])
async def test_a_watch_heeds_the_proxy_and_the_server_name(local: SimpleNamespace, scheme: str) -> None:
    far = f'{FAR}:{URL(local.config.servers[0]).port}'
    async with running_proxy() as proxy, aiohttp.ClientSession() as session:
        way = {'servers': (f'https://{far}',), 'proxy': f'{scheme}://{proxy.address}', 'server_name': '127.0.0.1'}
        gateway = Gateway(replace(local.config, acting_as=(), **way))
        headers = {'Authorization': f'Bearer {gateway.token}'}
        async with (
            gateway.listening(0) as base,
            session.ws_connect(f'{base}/api/v1/namespaces?watch=1', headers=headers, protocols=PROTOCOLS) as watch,
        ):
            assert (await watch.receive_json())['object']['kind'] == 'Namespace'
        assert proxy.tunnels == [far]


async def test_a_port_in_use_is_reported(local: SimpleNamespace) -> None:
    with pytest.raises(CommandError, match=f'port {local.port}: Address already in use'):
        await Gateway(local.config).listening(local.port).__aenter__()
