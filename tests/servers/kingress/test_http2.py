"""HTTP/2 from clients and to backends, with the real gRPC library and with hand-made frames."""

import hashlib
import os
import queue
import select
import socket
import ssl

import grpc
import httpx
import pytest
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.settings import SettingCodes

from tests.support.kingress.lab import HTTP, HTTPS, INGRESS, PATIENCE_S, Lab, connect, reply

HEAD = {':method': 'POST', ':scheme': 'http', ':authority': 'x', ':path': '/'}
DIRECT = ('grpc.enable_http_proxy', 0)


class Frames:
    """A client or server that checks nothing that it sends."""

    def __init__(self, sock, *, client: bool = True) -> None:
        config = H2Configuration(client, validate_outbound_headers=False, normalize_outbound_headers=False)
        self.h2 = H2Connection(config)
        self.h2.initiate_connection()
        self._sock = sock
        self._events = []

    def flush(self) -> None:
        self._sock.sendall(self.h2.data_to_send())

    def next(self, kind):
        self.flush()
        while True:
            while self._events:
                event = self._events.pop(0)
                if isinstance(event, kind):
                    return event
            data = self._sock.recv(1 << 20)
            assert data
            self._events += self.h2.receive_data(data)


def test_a_browser_gets_http2_in_front_of_an_http1_backend(lab: Lab):
    trust = ssl.create_default_context(cadata=lab.certificate('any', INGRESS).decode())
    lab.ingress('/app a', tls=[{'secretName': 'any'}])
    body = os.urandom(5_000_000)
    url = f'https://{INGRESS}:{HTTPS}'
    with httpx.Client(base_url=url, http2=True, verify=trust, trust_env=False, timeout=PATIENCE_S) as client:
        found = client.get('/app?q', headers=[('cookie', 'a=1'), ('cookie', 'b=2')])
        assert (found.http_version, found.json()['target'], found.json()['cookie']) == ('HTTP/2', '/app?q', 'a=1; b=2')
        for content in (body, iter([body])):
            assert client.post('/app', content=content).json()['sha'] == hashlib.sha256(body).hexdigest()
        assert [client.head(path).status_code for path in ('/app', '/')] == [200, 404]


def test_nothing_is_smuggled_through_the_downgrade_to_http1(lab: Lab):
    lab.ingress('/ a')
    for headers, body in (
        ({'content-length': '0'}, b'GET / HTTP/1.1\r\n\r\n'),
        ({'content-length': '9'}, b''),
        ({'x y': 'z'}, b''),
        ({'content-length': '+1'}, b'x'),
        ({'transfer-encoding': 'chunked'}, b'0\r\n\r\n'),
        ({'x': 'y\r\nz: 1'}, b''),
        ({':path': '/ HTTP/1.1'}, b''),
        ({':method': 'GET /x'}, b''),
        ({'host': 'other'}, b''),
        ({'x': ' y'}, b''),
        ({':authority': ''}, b''),
    ):
        with connect() as sock:
            client = Frames(sock)
            client.h2.send_headers(1, [*(HEAD | headers).items()], end_stream=not body)
            if body:
                client.h2.send_data(1, body, end_stream=True)
            ended = client.next(events.StreamReset | events.ConnectionTerminated | events.ResponseReceived)
            assert getattr(ended, 'error_code', None) == ErrorCodes.PROTOCOL_ERROR, headers
    assert not lab.requests


def test_a_client_that_resets_streams_rapidly_is_cut_off(lab: Lab, monkeypatch):
    monkeypatch.setattr('kingress.proxy.http2_client.RESETS_PER_S_MAX', 50)
    lab.ingress('/ a')
    with connect() as sock:
        client = Frames(sock)
        for number in range(1, 300, 2):
            client.h2.send_headers(number, [*HEAD.items()], end_stream=True)
            client.h2.reset_stream(number)
        assert client.next(events.ConnectionTerminated).error_code == ErrorCodes.ENHANCE_YOUR_CALM
    assert not lab.requests


def test_a_stalled_stream_slows_its_backend_but_no_other_stream(lab: Lab, raw):
    lab.ingress('/ raw', '/a a')
    with connect() as sock:
        client = Frames(sock)
        sent = 0
        client.h2.increment_flow_control_window(1 << 20)
        client.h2.send_headers(1, [*HEAD.items()], end_stream=True)
        client.flush()
        backend = raw()
        backend.recv(1000)
        backend.sendall(b'HTTP/1.1 200 OK\r\n\r\n')
        while select.select([], [backend], [], 0.2)[1]:
            sent += backend.send(bytes(1 << 18))
            assert sent < 150e6, 'more than the sockets hold'
        client.h2.send_headers(3, [*(HEAD | {':path': '/a'}).items()], end_stream=True)
        assert client.next(events.StreamEnded).stream_id == 3
        lab.tick(80)
        assert client.next(events.StreamReset).stream_id == 1


@pytest.mark.parametrize('tls', [False, True])
def test_grpc_streams_both_ways_with_trailers_and_errors(lab: Lab, grpc_servers, tls: bool):
    trust = grpc.ssl_channel_credentials(lab.certificate('any', INGRESS))
    lab.ingress('/pkg.Echo g1', nginx={'backend-protocol': 'GRPC'}, tls=[{'secretName': 'any'}])
    with (
        grpc.secure_channel(f'{INGRESS}:{HTTPS}', trust, [DIRECT])
        if tls
        else grpc.insecure_channel(f'{INGRESS}:{HTTP}', [DIRECT])
    ) as channel:
        for method, code in (('/pkg.Echo/Say', 'NOT_FOUND'), ('/pkg.Other/Say', 'UNIMPLEMENTED')):
            assert channel.unary_unary(method).future(b'fail', PATIENCE_S).code().name == code
        outbox = queue.Queue()
        call = channel.stream_stream('/pkg.Echo/Say')(iter(outbox.get, None), PATIENCE_S)
        for message in (b'one', os.urandom(3_000_000), b'during shutdown', b'still'):
            if message == b'during shutdown':
                grpc_servers['g1'].stop(PATIENCE_S)
            outbox.put(message)
            assert next(call) == b'g1' + message
        outbox.put(None)
        assert (list(call), call.code().name, dict(call.trailing_metadata())) == ([], 'OK', {'done': 'yes'})


def test_a_client_that_reads_slowly_is_not_timed_out(lab: Lab, raw):
    lab.ingress('/ raw')
    with connect() as sock:
        client = Frames(sock)
        client.next(events.SettingsAcknowledged)
        client.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 1})
        client.h2.send_headers(1, [*HEAD.items()], end_stream=True)
        client.flush()
        backend = raw()
        backend.recv(1000)
        backend.sendall(b'HTTP/1.1 200 OK\r\n\r\nslowly')
        for letter in b'slow':
            assert getattr(client.next(events.DataReceived | events.StreamReset), 'data', b'') == bytes([letter])
            lab.tick(30)
            client.h2.increment_flow_control_window(1, 1)


def test_many_small_messages_pass_but_too_many_headers_do_not(lab: Lab):
    lab.ingress('/ a')
    with connect() as sock:
        client = Frames(sock)
        client.h2.send_headers(1, [*HEAD.items(), *[('large', 'x' * 4000)] * 17], end_stream=True)
        assert client.next(events.ResponseReceived).headers[0] == (b':status', b'431')
        client.h2.send_headers(3, [*HEAD.items()])
        for number in range(3000):
            client.h2.send_data(3, b'x', end_stream=number == 2999)
        assert client.next(events.ResponseReceived).headers[0] == (b':status', b'200')
    assert [seen['sha'] for seen in lab.requests] == [hashlib.sha256(b'x' * 3000).hexdigest()]


@pytest.mark.parametrize('how', ['refused', 'not reached', 'cancelled', 'reached'])
def test_a_post_is_sent_again_only_if_the_backend_says_that_it_has_not_acted(lab: Lab, raw, how: str):
    lab.ingress('/ raw', nginx={'backend-protocol': 'GRPC'})
    with connect() as client:
        client.sendall(b'GET / HTTP/1.1\r\nHost: x\r\n\r\nPOST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nup')
        sock = raw()
        backend = Frames(sock, client=False)
        backend.next(events.StreamEnded)
        backend.h2.send_headers(1, [(':status', '200')], end_stream=True)
        assert backend.next(events.StreamEnded).stream_id == 3
        assert reply(client).status == 200
        if how in {'refused', 'cancelled'}:
            backend.h2.reset_stream(3, ErrorCodes.REFUSED_STREAM if how == 'refused' else ErrorCodes.CANCEL)
        else:
            backend.h2.close_connection(last_stream_id=3 if how == 'reached' else 1)
        backend.flush()
        sock.shutdown(socket.SHUT_WR)
        again = how in {'refused', 'not reached'}
        if again:
            backend = Frames(raw(), client=False)
            assert backend.next(events.DataReceived).data == b'up'
            backend.h2.send_headers(1, [(':status', '200')], end_stream=True)
            backend.flush()
        assert reply(client).status == (200 if again else 502)


def test_nothing_is_smuggled_in_the_response_of_an_http2_backend(lab: Lab, raw):
    lab.ingress('/ raw', nginx={'backend-protocol': 'GRPC'})
    with connect() as client:
        backend = None
        for headers, status in (
            ({'content-length': '2'}, 200),
            ({'content-length': '1'}, 502),
            ({'content-length': '3'}, 502),
            ({'content-length': '+2'}, 502),
            ({'x': 'y\r\nz: 1'}, 502),
            ({'transfer-encoding': 'chunked'}, 502),
            ({':status': '2000'}, 502),
            ({':status': '204'}, 502),
            ({':path': '/'}, 502),
            ({}, 200),
        ):
            client.sendall(b'POST / HTTP/1.1\r\nHost: x\r\n\r\n')
            backend = backend or Frames(raw(), client=False)
            number = backend.next(events.StreamEnded).stream_id
            backend.h2.send_headers(number, [(':status', '103')])
            backend.h2.send_headers(number, [*({':status': '200'} | headers).items()])
            backend.h2.send_data(number, b'ok', end_stream=True)
            backend.flush()
            assert reply(client).status == status, headers
