"""`pods/proxy` passes on how a server ends its response: a break, an early answer, a body that is left out."""

import asyncio
import io
import socket
from types import SimpleNamespace

import aiohttp
import pytest

from kingress.routing import certificates
from tests.lab.waiting import WITHIN_S
from tests.support.relay_ends import accept
from tests.support.tcp_steps import reset

DEFAULT = '/api/v1/namespaces/default'
OK = b'HTTP/1.1 200 OK\r\n'


@pytest.fixture(params=['http', 'https'])
async def pod(request, api):
    """A pod whose server the test plays. `accept` returns a connection on which a request has begun."""
    await api.post(f'{DEFAULT}/serviceaccounts', {'metadata': {'name': 'default'}})
    spec = {'containers': [{'name': 'c', 'image': 'i'}]}
    await api.post(f'{DEFAULT}/pods', {'metadata': {'name': 'p'}, 'spec': spec})
    await api.patch(f'{DEFAULT}/pods/p/status', {'status': {'podIP': '127.0.0.1'}})
    tls = certificates.load(certificates.self_signed('p', ['p']))

    def begin(sock):
        sock.settimeout(WITHIN_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if request.param == 'https':
            sock = tls.wrap_socket(sock, server_side=True)
        sock.recv(1 << 16)
        return sock

    async def accept_request():
        return await asyncio.to_thread(begin, await accept(listener))

    with socket.create_server(('127.0.0.1', 0)) as listener:
        url = f'{api.base}{DEFAULT}/pods/{request.param}:p:{listener.getsockname()[1]}/proxy/'
        yield SimpleNamespace(url=url, accept=accept_request)


async def ask(api, pod, response, end, method='GET'):
    """Have the pod send a response and end its connection. Returns the client's response."""
    asking = asyncio.ensure_future(api.session.request(method, pod.url))
    server = await pod.accept()
    server.sendall(response)
    end(server)
    return await asking


@pytest.mark.needs('tested-aiohttp')
@pytest.mark.parametrize(
    'rest',
    [b'\r\nhalf', b'Content-Length: 8\r\n\r\nhalf', b'Transfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n'],
    ids=['no length', 'length', 'chunks'],
)
async def test_a_response_breaks_off_after_its_data_if_the_server_resets(api, pod, rest):
    async with await ask(api, pod, OK + rest, reset) as answer:
        with pytest.raises(aiohttp.ClientPayloadError):
            await answer.read()
        assert (answer.status, answer.content.total_bytes) == (200, len(b'half'))


async def test_an_orderly_end_completes_a_response_without_a_length(api, pod):
    async with await ask(api, pod, OK + b'\r\nwhole', socket.socket.close) as answer:
        assert await answer.read() == b'whole'


async def test_the_response_to_head_has_the_length_of_the_file(api, pod):
    async with await ask(api, pod, OK + b'Content-Length: 1234\r\n\r\n', socket.socket.close, 'HEAD') as answer:
        assert answer.headers['Content-Length'] == '1234'


@pytest.mark.needs('tested-aiohttp')
async def test_an_early_answer_to_an_upload_reaches_the_client(api, pod):
    def refuse(server):
        with server:
            for _ in range(20):
                server.recv(1 << 16)
            server.sendall(b'HTTP/1.1 413 Too Large\r\nContent-Length: 7\r\n\r\ntoo big')

    for _ in range(20):
        asking = asyncio.ensure_future(api.session.post(pod.url, data=io.BytesIO(bytes(30_000_000))))
        await asyncio.to_thread(refuse, await pod.accept())
        async with await asking as answer:
            assert (answer.status, await answer.read()) == (413, b'too big')


@pytest.mark.parametrize(
    ('name', 'message'),
    [
        ('web', 'no endpoints available for service "web"'),
        ('web:other', 'no endpoints available for service "web:other"'),
        ('web:81', 'no service port 81 found for service "web"'),
    ],
)
async def test_a_named_port_of_a_service_must_be_given(api, name, message):
    spec = {'ports': [{'name': 'http', 'port': 80}]}
    await api.post(f'{DEFAULT}/services', {'metadata': {'name': 'web'}, 'spec': spec})
    endpoint_slice = {
        'metadata': {'name': 'web', 'labels': {'kubernetes.io/service-name': 'web'}},
        'addressType': 'IPv4',
        'endpoints': [{'addresses': ['127.64.0.9']}],
        'ports': [{'name': 'http', 'port': 8080}],
    }
    await api.post('/apis/discovery.k8s.io/v1/namespaces/default/endpointslices', endpoint_slice)
    answer = await api.get(f'{DEFAULT}/services/{name}/proxy/')
    assert (answer.status, answer.json['message']) == (503, message)


@pytest.mark.needs('tested-aiohttp')
@pytest.mark.parametrize(
    ('method', 'head', 'body'),
    [
        ('HEAD', OK + b'Content-Type: text/html\r\nContent-Length: 6\r\n', b''),
        ('GET', b'HTTP/1.1 304 Not Modified\r\n', b''),
        ('GET', OK + b'Content-Length: 2\r\n', b'<h'),
    ],
)
async def test_bytes_after_a_complete_response_are_ignored(api, pod, method, head, body):
    async with await ask(api, pod, head + b'\r\n<html>', lambda server: server.close(), method) as reply:
        assert reply.status == int(head.split()[1])
        assert await reply.read() == body


@pytest.mark.parametrize(
    ('header', 'body', 'media_type'),
    [
        (b'', b'\n<HTML>', 'text/html; charset=utf-8'),
        (b'', b'{"a": 1}', 'text/plain; charset=utf-8'),
        (b'', b'GIF89a\1', 'image/gif'),
        (b'', b'a\0', 'application/octet-stream'),
        (b'Content-Encoding: other\r\n', b'<html>', None),
    ],
)
async def test_a_response_without_a_type_gets_the_one_that_its_first_bytes_show(
    api, pod, *, header, body, media_type, monkeypatch
):
    monkeypatch.setattr('kapi.server.relay.SNIFF_WAIT_S', WITHIN_S)
    response = OK + header + b'Content-Length: %d\r\n\r\n' % len(body) + body
    async with await ask(api, pod, response, lambda server: server.close()) as reply:
        assert reply.headers.get('Content-Type') == media_type
        assert await reply.read() == body


async def test_the_headers_of_a_silent_stream_arrive_without_a_type(api, pod):
    servers = []
    async with await ask(api, pod, OK + b'\r\n', servers.append) as reply:
        servers[0].close()
        assert 'Content-Type' not in reply.headers
