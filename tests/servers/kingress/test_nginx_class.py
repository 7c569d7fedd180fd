"""An Ingress of the class `nginx` has the default limits of ingress-nginx. The statuses are those of nginx 1.22."""

import hashlib
from functools import partial

import httpx
import pytest
import websocket
from h2.connection import H2Connection
from h2.events import ResponseReceived

from kcore.contracts.ingress import CONTROLLER, INGRESSCLASSES
from tests.lab.waiting import until_sync
from tests.support.kingress.lab import HTTP, INGRESS, PATIENCE_S, PODS, Lab, connect, fetch, receive, reply
from tests.support.ports import free_port

MIB = 1 << 20
CHUNKED_POST = b'POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n'
HEADS = {
    'a request line at the limit': (b'GET /' + b'x' * 8176, b'', 200),
    'a longer request line': (b'GET /' + b'x' * 8177, b'', 414),
    'a header at the limit': (b'GET /', b'a: %b\r\n' % (b'x' * 8187), 200),
    'a longer header': (b'GET /', b'a: %b\r\n' % (b'x' * 8188), 400),
    'a long request id': (b'GET /', b'X-Request-ID: %b\r\n' % (b'x' * 8188), 400),
    'headers that fill four buffers': (b'GET /', b'a: %b\r\n' % (b'x' * 4000) * 8, 200),
    'fewer bytes that need five': (b'GET /', b'a: %b\r\n' % (b'x' * 4200) * 5, 400),
    'TRACE': (b'TRACE /', b'', 405),
    'a method in lower case': (b'list /', b'', 400),
    'a path above the root': (b'GET /a/../../b', b'', 400),
    'a path that stays below it': (b'GET /a/../b', b'', 200),
    'an invalid escape in the path': (b'GET /a%zz', b'', 400),
    'an invalid escape in the query': (b'GET /a%20?%zz', b'', 200),
    'two Authorization headers': (b'GET /', b'Authorization: a\r\nauthorization: b\r\n', 400),
    'two other headers': (b'GET /', b'Accept: a\r\nAccept: b\r\n', 200),
}


@pytest.fixture
def serve(lab: Lab):
    return partial(lab.ingress, ingressClassName='nginx')


def http2() -> httpx.Client:
    return httpx.Client(
        base_url=f'http://{INGRESS}:{HTTP}', http1=False, http2=True, trust_env=False, timeout=PATIENCE_S
    )


def upload_with_http2(body: bytes | list[bytes]) -> int:
    """The status for a body, which has no length if it is a list. httpx fails on a response during the upload."""
    length = [('content-length', str(len(body)))] if isinstance(body, bytes) else []
    rest = body if length else b''.join(body)
    client = H2Connection()
    client.initiate_connection()
    client.send_headers(1, [(':method', 'POST'), (':scheme', 'http'), (':authority', 'x'), (':path', '/'), *length])
    with connect() as sock:
        while True:
            while rest and (size := min(client.local_flow_control_window(1), client.max_outbound_frame_size)):
                client.send_data(1, rest[:size], end_stream=len(rest) <= size)
                rest = rest[size:]
            sock.sendall(client.data_to_send())
            data = sock.recv(MIB)
            assert data
            for event in client.receive_data(data):
                if isinstance(event, ResponseReceived):
                    return int(dict(event.headers)[b':status'])


def held_uploads(lab: Lab) -> int:
    return sum(len(listener.held_uploads) for listener in lab.controller.server._listeners)


def test_a_body_above_one_mib_gets_413_in_every_framing_and_no_backend_sees_it(lab: Lab, serve):
    serve('/ a')
    for body in (b'x' * 2 * MIB, [b'x' * MIB, b'x']):
        assert (fetch(method='POST', body=body).status, upload_with_http2(body)) == (413, 413)
    assert (lab.requests, held_uploads(lab)) == ([], 0)
    for body in (b'x' * MIB, [b'x' * (MIB - 1), b'x']):
        assert (fetch(method='POST', body=body).status, upload_with_http2(body)) == (200, 200)
    whole = str(MIB), hashlib.sha256(b'x' * MIB).hexdigest()
    assert [(seen['content-length'], seen['sha']) for seen in lab.requests] == [whole] * 4


def test_the_class_and_the_annotation_decide_the_limit_of_a_body(lab: Lab):
    lab.put(INGRESSCLASSES, 'nginx-internal', {'controller': CONTROLLER})
    for class_name, size, expected in (
        ('nginx', '2m', 'a'),
        ('nginx', '0', 'a'),
        ('nginx-internal', None, 413),
        ('kubeling', None, 'a'),
        ('kubeling', '10MB', 413),
    ):
        lab.ingress('/ a', ingressClassName=class_name, nginx={'proxy-body-size': size} if size else {})
        assert fetch(method='POST', body=[b'x' * MIB] * 2).outcome == expected, (class_name, size)
    assert lab.requests[0]['sha'] == hashlib.sha256(b'x' * 2 * MIB).hexdigest()


def test_uploads_beyond_the_number_that_is_held_back_are_streamed(lab: Lab, serve, raw, monkeypatch):
    monkeypatch.setattr('kingress.proxy.exchange.HELD_UPLOADS_MAX', 1)
    serve('/ raw')
    with connect() as first, connect() as second:
        first.sendall(CHUNKED_POST + b'5\r\nfirst\r\n')
        until_sync(lambda: held_uploads(lab) == 1)
        second.sendall(CHUNKED_POST + b'6\r\nsecond\r\n')
        assert receive(raw(), b'second\r\n').startswith(b'POST')
    until_sync(lambda: held_uploads(lab) == 0)


def test_a_client_that_waits_for_100_continue_gets_it_while_its_upload_is_held_back(serve):
    serve('/ a')
    with connect() as client:
        client.sendall(CHUNKED_POST.replace(b'Host:', b'Expect: 100-continue\r\nHost:'))
        receive(client, b'100 Continue\r\n\r\n')
        client.sendall(b'4\r\nping\r\n0\r\n\r\n')
        assert reply(client).seen['content-length'] == '4'


def test_an_upload_is_streamed_if_its_buffering_is_off(serve, raw):
    serve('/ raw', nginx={'proxy-request-buffering': 'off'})
    with connect() as client:
        client.sendall(CHUNKED_POST + b'4\r\nping\r\n')
        assert b'chunked' in receive(raw(), b'ping\r\n')


def test_a_request_head_gets_the_status_that_nginx_gives_it(lab: Lab):
    def status(start: bytes, headers: bytes) -> int:
        with connect() as client:
            client.sendall(b'%b HTTP/1.1\r\nHost: x\r\n%b\r\n' % (start, headers))
            found = reply(client).status
            return 200 if found == 301 else found

    answering = {'permanent-redirect': '/done'}
    lab.ingress('/ a', ingressClassName='nginx', nginx=answering)
    assert {name: status(*head[:2]) for name, head in HEADS.items()} == {name: head[2] for name, head in HEADS.items()}
    lab.ingress('/ a', nginx=answering)
    assert {status(*head[:2]) for head in HEADS.values()} == {200}


def test_the_cookies_of_http2_are_limited_one_by_one(serve):
    serve('/ a', nginx={'permanent-redirect': '/done'})
    with http2() as client:
        assert client.get('/', headers=[('cookie', f'{name}={"x" * 4000}') for name in 'abc']).status_code == 301
        assert client.get('/', headers={'cookie': 'a=' + 'x' * 14_000}).status_code == 400


def test_a_header_whose_name_nginx_takes_as_invalid_is_dropped(serve):
    serve('/ a')
    seen = fetch('/', {'Api_Key': '1', 'a.b': '1', 'A-9': 'a_b'}).seen
    assert seen.keys() & {'api_key', 'a.b', 'a-9'} == {'a-9'}


@pytest.mark.parametrize(
    ('notes', 'start', 'status'),
    [
        ({}, b'200 OK\r\nContent-Length: 5', 502),
        ({}, b'101 Switching\r\nConnection: Upgrade\r\nUpgrade: websocket', 502),
        ({'proxy-buffer-size': '8k'}, b'204 No Content', 204),
    ],
)
def test_response_headers_beyond_the_buffer_get_502(serve, raw, notes, start, status):
    serve('/ raw', nginx=notes)
    with connect() as client:
        client.sendall(b'GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n')
        backend = raw()
        receive(backend, b'\r\n\r\n')
        backend.sendall(b'HTTP/1.1 %b\r\nSet-Cookie: %b\r\n\r\n' % (start, b'x' * 4096))
        assert reply(client).status == status
    assert status != 502 or backend.recv(1) == b''


def test_a_response_of_the_proxy_itself_needs_no_buffer(serve):
    serve('/ a', nginx={'permanent-redirect': '$request_uri'})
    assert fetch('/' + 'x' * 5000).status == 301


@pytest.mark.parametrize(('timeout', 'limit_s'), [(None, 60), ('100', 100), ('100s', 60)])
def test_a_silent_websocket_is_closed_after_the_read_timeout_which_has_no_unit(lab: Lab, serve, timeout, limit_s):
    serve('/ a', nginx={'proxy-read-timeout': timeout} if timeout else {})
    with connect() as sock:
        ws = websocket.create_connection('ws://x.test/', socket=sock)
        for _ in range(2):
            lab.tick(limit_s - 5)
            ws.send('hello')
            assert ws.recv() == 'a: hello'
        lab.tick(limit_s + 1)
        assert sock.recv(1) == b''


@pytest.mark.parametrize(
    ('notes', 'tried'),
    [
        ({}, 3),
        ({'proxy-next-upstream-tries': '2'}, 2),
        ({'proxy-next-upstream': 'off'}, 1),
        ({'service-upstream': 'true'}, 1),
    ],
)
def test_only_so_many_endpoints_are_tried(lab: Lab, serve, monkeypatch, notes, tried):
    dialled = []

    async def refuse(*address):
        dialled.append(address)
        raise ConnectionRefusedError

    lab.service('dead', *(free_port() for _ in range(4)), address=PODS)
    serve('/ dead', nginx=notes)
    monkeypatch.setattr(lab.controller._pool, 'dial', refuse)
    assert (fetch().status, len(dialled)) == (502, tried)
