"""A web application behind `pods/proxy`: its redirects and links lead through the proxy again."""

import asyncio
import gzip
import socket
from collections.abc import AsyncIterator
from typing import Any

import pytest
from aiohttp import web
from yarl import URL

from kapi.server.links import PAGE_BYTES_MAX
from kcore.contracts.private import MACHINE_ANNOTATION
from tests.support.kapi.admission.webhooks import RULE, configuration, hook, install, patch

__all__ = ['hook']
PAGE = b'<a href="/x">\xe9</a>'
PODS = '/api/v1/namespaces/default/pods'


async def application(request: web.BaseRequest) -> web.Response:
    match request.path:
        case '/':
            return web.Response(status=302, headers={'Location': f'http://{request.host}/login?{request.query_string}'})
        case '/login':
            return web.Response(
                body=gzip.compress(PAGE), content_type='text/html', headers={'Content-Encoding': 'gzip'}
            )
        case '/large':
            return web.Response(body=PAGE + bytes(PAGE_BYTES_MAX), content_type='text/html')
        case '/part':
            return web.Response(
                status=206,
                body=PAGE,
                content_type='text/html',
                headers={'Content-Range': f'bytes 0-{len(PAGE) - 1}/99'},
            )
        case '/text':
            return web.Response(body=PAGE, content_type='text/plain')
    cors = {'Access-Control-Allow-Origin': '*', 'Access-Control-Max-Age': '5'}
    return web.json_response({'target': request.raw_path, **request.headers}, headers=cors)


@pytest.fixture
async def prefix(api: Any) -> AsyncIterator[str]:
    """The proxy path of a pod whose name begins with `proxy`."""
    runner = web.ServerRunner(web.Server(application), access_log=None)
    await runner.setup()
    await web.TCPSite(runner, '127.0.0.1', 0).start()
    await api.post('/api/v1/namespaces/default/serviceaccounts', {'metadata': {'name': 'default'}})
    await api.post(PODS, {'metadata': {'name': 'proxy-public'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}})
    await api.patch(f'{PODS}/proxy-public/status', {'status': {'podIP': '127.0.0.1'}})
    yield f'{PODS}/proxy-public:{runner.addresses[0][1]}/proxy'
    await runner.cleanup()


async def test_a_browsers_redirects_and_links_stay_behind_the_proxy(api: Any, prefix: str) -> None:
    async with api.session.get(f'{api.base}{prefix}?a=b') as reply:
        hops = [(r.status, r.headers['Location']) for r in reply.history]
        assert hops == [(301, f'{prefix}/?a=b'), (302, f'{prefix}/login?a=b')]
        assert await reply.read() == PAGE.replace(b'/x', f'{prefix}/x'.encode())
    assert (await api.call('HEAD', f'{prefix}/login')).status == 200
    assert (await api.post(prefix, b'', allow_redirects=False)).status == 302, 'only reads get the slash by a redirect'
    for path, body in (('/text', PAGE), ('/part', PAGE), ('/large', PAGE + bytes(PAGE_BYTES_MAX))):
        async with api.session.get(api.base + prefix + path) as reply:
            assert await reply.read() == body


@pytest.fixture(params=['pod', 'service', 'node'])
async def any_prefix(request: pytest.FixtureRequest, api: Any, prefix: str) -> str:
    """The path of each kind of proxy to the application."""
    port = int(prefix.removesuffix('/proxy').rpartition(':')[2])
    status = {'addresses': [{'type': 'InternalIP', 'address': '127.0.0.1'}]}
    await api.post('/api/v1/nodes', {'metadata': {'name': 'n'}, 'status': status})
    services = '/api/v1/namespaces/default/services'
    await api.post(services, {'metadata': {'name': 'web'}, 'spec': {'ports': [{'name': 'http', 'port': 80}]}})
    endpoint_slice = {
        'metadata': {'name': 'web', 'labels': {'kubernetes.io/service-name': 'web'}},
        'addressType': 'IPv4',
        'endpoints': [{'addresses': ['127.0.0.1']}],
        'ports': [{'name': 'http', 'port': port}],
    }
    await api.post('/apis/discovery.k8s.io/v1/namespaces/default/endpointslices', endpoint_slice)
    paths = {'pod': prefix, 'service': f'{services}/web:http/proxy', 'node': f'/api/v1/nodes/n:{port}/proxy'}
    return paths[request.param]


async def test_the_application_gets_the_path_that_it_gets_from_kubernetes(api: Any, any_prefix: str) -> None:
    for sent, target in {
        '/queues/%2F/jobs': '/queues/jobs',
        '/a%2Fb//proxy/?c=%20&d=%2F': '/a/b/proxy/?c=%20&d=%2F',
        '/a/../b/./c%2F': '/b/c/',
        '/a/../../../x': '/x',
        "/%41%20%25%3F%23%C3%A9:@&=+$,;!*'~%2B": '/A%20%25%3F%23%C3%A9:@&=+$,;%21%2A%27~+',
    }.items():
        async with api.session.get(URL(api.base + any_prefix + sent, encoded=True)) as reply:
            assert (await reply.json())['target'] == target


async def test_both_sides_get_the_headers_that_they_get_from_kubernetes(api: Any, any_prefix: str) -> None:
    sent = {'Impersonate-User': 'x', 'Impersonate-Group': 'system:masters'}
    async with api.session.get(f'{api.base}{any_prefix}/a?b', headers=sent) as reply:
        seen = await reply.json()
    added = {name: value for name, value in seen.items() if name.startswith(('X-', 'Impersonate-'))}
    assert added == {'X-Forwarded-For': '127.0.0.1', 'X-Forwarded-Uri': f'{any_prefix}/a'}
    assert seen['Host'] == URL(api.base).raw_authority
    assert [name for name in reply.headers if name.startswith('Access-Control-')] == ['Access-Control-Max-Age']


async def test_the_port_of_a_pod_cannot_be_given_by_its_name(api: Any, prefix: str) -> None:
    port = int(prefix.removesuffix('/proxy').rpartition(':')[2])
    container = {'name': 'c', 'image': 'i', 'ports': [{'name': 'http', 'containerPort': port}]}
    await api.post(PODS, {'metadata': {'name': 'web'}, 'spec': {'containers': [container]}})
    await api.patch(f'{PODS}/web/status', {'status': {'podIP': '127.0.0.1'}})
    assert (await api.get(f'{PODS}/web/proxy/x')).status == 200
    for name in ('http', '65536'):
        refused = await api.get(f'{PODS}/web:{name}/proxy/x')
        assert refused.status == 400
        assert 'the port of a pod must be given as a number' in refused.text


async def test_the_application_gets_the_path_after_proxy_however_the_prefix_is_spelled(api: Any, prefix: str) -> None:
    head = prefix.removesuffix('/proxy')
    for path in (f'{head}%2Fproxy/open/a', f'{prefix}%2Fopen/a', f'/{prefix}/open/a'):
        async with api.session.get(URL(api.base + path, encoded=True)) as reply:
            assert (await reply.json())['target'] == '/open/a', path


async def test_the_application_gets_the_path_that_admission_has_put_in(
    api: Any, prefix: str, authority: Any, hook: Any
) -> None:
    hook.answer = lambda _: patch({'op': 'replace', 'path': '/path', 'value': '/open'})
    rule = RULE | {'operations': ['CONNECT'], 'resources': ['pods/proxy']}
    await install(api, 'mutating', configuration(authority, hook.port, rules=[rule]))
    assert (await api.get(f'{prefix}/closed?a=b')).json['target'] == '/open?a=b'


async def test_the_address_of_a_node_cannot_choose_the_path_of_a_request(api: Any) -> None:
    await api.post('/api/v1/nodes', {'metadata': {'name': 'n'}})
    await api.post(
        PODS, {'metadata': {'name': 'p'}, 'spec': {'nodeName': 'n', 'containers': [{'name': 'c', 'image': 'i'}]}}
    )
    await api.patch(f'{PODS}/p/status', {'status': {'containerStatuses': [{'name': 'c', 'state': {'running': {}}}]}})
    with socket.socket() as unserved:
        unserved.bind(('127.0.0.1', 0))
        port = unserved.getsockname()[1]
        addresses = [{'type': 'InternalIP', 'address': f'::ffff:127.0.0.1]:{port}/containerLogs/other/p/c#'}]
        for annotations in ({}, {MACHINE_ANNOTATION: '127.0.0.1'}):
            await api.patch(
                '/api/v1/nodes/n/status', {'metadata': {'annotations': annotations}, 'status': {'addresses': addresses}}
            )
            # The machine's address is for the agent. Another port is sought at the node's own.
            path = f'/api/v1/nodes/n:{port}/proxy/' if annotations else f'{PODS}/p/log'
            assert 'is no IP address or host name' in (await api.get(path)).text, path


async def test_the_proxy_of_a_node_reaches_the_port_that_the_name_gives(api: Any, prefix: str) -> None:
    port = prefix.removesuffix('/proxy').rpartition(':')[2]
    status = {'addresses': [{'type': 'InternalIP', 'address': '127.0.0.1'}]}
    await api.post('/api/v1/nodes', {'metadata': {'name': 'n'}, 'status': status})
    assert (await api.get(f'/api/v1/nodes/n:{port}/proxy/metrics')).json['target'] == '/metrics'
    assert (await api.get('/api/v1/nodes/n:web/proxy/')).status == 400


async def test_a_tenants_pod_on_upstreams_kubelet_is_dialled_at_the_address_that_its_node_reports(
    api: Any, prefix: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    port = int(prefix.removesuffix('/proxy').rpartition(':')[2])
    default = '/api/v1/namespaces/default'
    named = {'metadata': {'name': 'web'}}
    await api.post('/api/v1/nodes', {'metadata': {'name': 'n'}, 'status': {'nodeInfo': {'kubeletVersion': 'v1.33.4'}}})
    await api.post(f'{PODS}/proxy-public/binding', {'metadata': {'name': 'proxy-public'}, 'target': {'name': 'n'}})
    await api.post(f'{default}/services', named | {'spec': {'ports': [{'port': 80}]}})
    forged = {'ip': '127.64.0.9', 'targetRef': {'kind': 'Pod', 'name': 'proxy-public'}}
    await api.post(f'{default}/endpoints', named | {'subsets': [{'addresses': [forged], 'ports': [{'port': port}]}]})
    assert 'no endpoints available' in (await api.get(f'{default}/services/web/proxy/x')).text, 'only slices count'
    endpoint_slice = {
        'metadata': {'name': 'web', 'labels': {'kubernetes.io/service-name': 'web'}},
        'addressType': 'IPv4',
        'endpoints': [{'addresses': [forged['ip']], 'targetRef': forged['targetRef']}],
        'ports': [{'port': port}],
    }
    await api.post('/apis/discovery.k8s.io/v1/namespaces/default/endpointslices', endpoint_slice)
    await api.patch(default, {'metadata': {'labels': {'pod-security.kubernetes.io/enforce': 'baseline'}}})
    assert 'address not allowed' in (await api.get(f'{default}/services/web/proxy/x')).text
    monkeypatch.setattr('kapi.server.podnetwork.is_dialable', bool)  # a test has only loopback addresses
    assert '"target": "/x"' in (await api.get(f'{default}/services/web/proxy/x')).text


async def test_a_client_that_expects_100_continue_is_asked_for_its_body(api: Any, prefix: str) -> None:
    for path, status in (('/api/v1/namespaces', 201), (f'{prefix}/x', 200)):
        request = api.session.post(api.base + path, json={'metadata': {'name': 'n'}}, expect100=True)
        async with asyncio.timeout(20), request as reply:
            assert reply.status == status


async def test_a_port_is_written_in_at_most_six_ascii_digits(api: Any, prefix: str) -> None:
    port = prefix.removesuffix('/proxy').rpartition(':')[2]
    arabic = ''.join(chr(0x660 + int(digit)) for digit in port)
    for written, status in {port.zfill(6): 200, port.zfill(7): 400, arabic: 400}.items():
        assert (await api.get(f'{PODS}/proxy-public:{written}/proxy/x')).status == status, written


async def test_a_pod_at_a_port_that_the_machine_does_not_serve_is_reached_only_through_its_node(
    api: Any, prefix: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr('kapi.server.handlers.proxy.is_served', lambda _: False)
    refused = await api.get(f'{prefix}/x')
    assert (refused.status, refused.json['message']) == (400, 'pod proxy-public does not have a host assigned')


@pytest.mark.usefixtures('prefix')
async def test_a_response_without_a_type_gets_the_one_that_its_first_bytes_show(
    api: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def untyped(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b'\r\n\r\n')
        writer.write(b'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 5\r\n\r\nplain')
        writer.close()

    monkeypatch.setattr('kapi.server.relay.SNIFF_WAIT_S', None)
    async with await asyncio.start_server(untyped, '127.0.0.1', 0) as server:
        reply = await api.get(f'{PODS}/proxy-public:{server.sockets[0].getsockname()[1]}/proxy/x')
    assert (reply.headers['Content-Type'], reply.text) == ('text/plain; charset=utf-8', 'plain')


async def test_an_upgrade_to_a_tenants_pod_is_dialled_only_through_the_pods_network(api: Any, prefix: str) -> None:
    await api.post('/api/v1/nodes', {'metadata': {'name': 'n'}, 'status': {'nodeInfo': {'kubeletVersion': 'v1.33.4'}}})
    await api.post(f'{PODS}/proxy-public/binding', {'metadata': {'name': 'proxy-public'}, 'target': {'name': 'n'}})
    labels = {'pod-security.kubernetes.io/enforce': 'baseline'}
    await api.patch('/api/v1/namespaces/default', {'metadata': {'labels': labels}})
    refused = await api.get(f'{prefix}/x', headers={'Connection': 'Upgrade', 'Upgrade': 'websocket'})
    assert 'address not allowed' in refused.text
