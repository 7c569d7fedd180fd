"""The gateway of `kctl dashboard` in front of an API server without TLS."""

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kclient.kubeconfig import ClientConfig
from kctl.verbs.lib.gateway import Gateway
from tests.support.proxies import FAR, running_proxy


async def greet(request):
    socket = web.WebSocketResponse()
    await socket.prepare(request)
    await socket.send_json([request.host, request.path_qs, request.headers['Authorization']])
    await socket.close()
    return socket


@pytest.mark.parametrize('scheme', ['', 'http', 'socks5'])
async def test_a_websocket_reaches_the_server_of_the_kubeconfig_directly_or_through_its_proxy(scheme):
    async with RawTestServer(greet) as server, running_proxy() as proxy, aiohttp.ClientSession() as browser:
        address = f'{FAR if scheme else "127.0.0.1"}:{server.port}'
        through = scheme and f'{scheme}://{proxy.address}'
        gateway = Gateway(ClientConfig((f'http://{address}/prefix',), token='mine', proxy=through))
        headers = {'Authorization': f'Bearer {gateway.token}'}
        async with gateway.listening(0) as base, browser.ws_connect(f'{base}/api?watch=1', headers=headers) as watch:
            assert await watch.receive_json() == [address, '/prefix/api?watch=1', 'Bearer mine']
        assert proxy.tunnels == ([address] if scheme else [])


async def test_a_refused_websocket_keeps_the_servers_status():
    async def refuse(request):
        return web.Response(status=403)

    async with RawTestServer(refuse) as server, aiohttp.ClientSession() as browser:
        gateway = Gateway(ClientConfig((f'http://127.0.0.1:{server.port}',)))
        async with gateway.listening(0) as base:
            with pytest.raises(aiohttp.WSServerHandshakeError) as raised:
                await browser.ws_connect(f'{base}/api', headers={'Authorization': f'Bearer {gateway.token}'})
    assert raised.value.status == 403
