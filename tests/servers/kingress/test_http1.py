"""HTTP/1.1 on the wire: smuggling, framing, streaming, back pressure, retries, timeouts and WebSocket."""

import hashlib
import os
import re
import select
import socket
from http.client import IncompleteRead

import pytest
import websocket

from kcore.contracts.ingress import INGRESSES
from tests.lab.waiting import until_sync
from tests.support.kingress.lab import Lab, ask, connect, fetch, reply
from tests.support.stray import STRAYS

GET = b'GET / HTTP/1.1\r\nHost: x\r\n'
POST = b'POST / HTTP/1.1\r\nHost: x\r\n'
CHUNKED = b'Transfer-Encoding: chunked\r\n'
OK = b'HTTP/1.1 200 OK\r\n'
DONE = OK + b'Content-Length: 2\r\n\r\nok'
SMUGGLED = b'GET /smuggled HTTP/1.1\r\nHost: x\r\n\r\n'
REFUSED = {
    'two hosts': (GET + b'Host: y\r\n\r\n', 400),
    'no host': (b'GET / HTTP/1.1\r\n\r\n', 400),
    'length and chunked': (POST + b'Content-Length: 4\r\n' + CHUNKED + b'\r\n0\r\n\r\n', 400),
    'chunked and length': (POST + CHUNKED + b'Content-Length: 4\r\n\r\n0\r\n\r\n', 400),
    'two lengths': (POST + b'Content-Length: 0\r\nContent-Length: 5\r\n\r\n', 400),
    'list of lengths': (POST + b'Content-Length: 0, 5\r\n\r\n', 400),
    'signed length': (POST + b'Content-Length: +0\r\n\r\n', 400),
    'huge length': (POST + b'Content-Length: 18446744073709551616\r\n\r\n', 400),
    'space before colon': (POST + b'Transfer-Encoding : chunked\r\n\r\n0\r\n\r\n', 400),
    'folded header': (POST + b'Transfer-Encoding:\r\n chunked\r\n\r\n0\r\n\r\n', 400),
    'unknown coding': (POST + b'Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n', 400),
    'two codings': (POST + b'Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n', 400),
    'empty coding': (POST + b'Transfer-Encoding: \r\nContent-Length: 0\r\n\r\n', 400),
    'chunked twice': (POST + CHUNKED * 2 + b'\r\n0\r\n\r\n', 400),
    'chunked in 1.0': (b'POST / HTTP/1.0\r\nConnection: keep-alive\r\n' + CHUNKED + b'\r\n0\r\n\r\n', 400),
    'bare LF': (POST + b'X: y\nContent-Length: 5\r\n\r\n', 400),
    'bare CR': (POST + b'X: y\rContent-Length: 5\r\n\r\n', 400),
    'NUL': (GET + b'X: \0\r\n\r\n', 400),
    'LF in chunk extension': (POST + CHUNKED + b'\r\n1;\nx\r\n0\r\n\r\n', 400),
    'chunk too long': (POST + CHUNKED + b'\r\n1\r\nxyz0\r\n\r\n', 400),
    'chunk size with 0x': (POST + CHUNKED + b'\r\n0x0\r\n\r\n', 400),
    'method in other case': (b'head / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n', 400),
    'method that is no token': (b'LI(ST / HTTP/1.1\r\nHost: x\r\n\r\n', 400),
    'other method with two lengths': (b'LIST / HTTP/1.1\r\nHost: x\r\nContent-Length: 0, 5\r\n\r\n', 400),
    'DEL in the target': (b'LIST /\xc3\x7f HTTP/1.1\r\nHost: x\r\n\r\n', 400),
    'garbage': (b'\x16\x03\x01\x02\x00', 400),
    'long target': (b'GET /' + b'x' * 20_000 + b' HTTP/1.1\r\nHost: x\r\n\r\n', 414),
    'many headers': (GET + b'X: 0123456789\r\n' * 5000 + b'\r\n', 431),
    'endless header': (GET + b'X: ' + b'x' * 1_000_000, 431),
}


def read(sock: socket.socket, end: bytes = b'\r\n\r\n') -> bytes:
    """Read up to `end`, or without one to the end of the stream."""
    data = b''
    while not (end and data.endswith(end)) and (more := sock.recv(1 if end else 65536)):
        data += more
    return data


def statuses(data: bytes) -> list[int]:
    with connect() as sock:
        sock.sendall(data)
        return [int(status) for status in re.findall(rb'HTTP/1.1 (\d{3})', read(sock, b''))]


def test_smuggling_forms_are_refused_and_nothing_reaches_the_backend(lab: Lab):
    lab.ingress('/ a')
    found = {name: statuses(data + SMUGGLED) for name, (data, _) in REFUSED.items()}
    assert found == {name: [status] for name, (_, status) in REFUSED.items()}
    assert fetch('a b/').status == fetch('a@b/').status == 400
    assert statuses(b'CONNECT x.test:80 HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n') == [405]
    assert not lab.requests


def test_a_body_stays_a_body_beside_upgrade_and_connection_headers(lab: Lab):
    lab.ingress('/ a')
    sized = b'Content-Length: %d\r\n\r\n%b' % (len(SMUGGLED), SMUGGLED)
    chunked = CHUNKED + b'\r\n%x\r\n%b\r\n0\r\n\r\n' % (len(SMUGGLED), SMUGGLED)
    tricks = b'Connection: upgrade\r\nUpgrade: h2c\r\n', b'Connection: content-length, transfer-encoding\r\n'
    requests = b''.join(POST + trick + body for trick in tricks for body in (sized, chunked))
    assert statuses(requests + GET + tricks[0] + b'\r\n' + GET + b'Connection: close\r\n\r\n') == [200] * 6
    assert [seen['sha'] for seen in lab.requests[:4]] == [hashlib.sha256(SMUGGLED).hexdigest()] * 4
    assert not any('upgrade' in seen for seen in lab.requests)
    assert statuses(GET + b'Connection: upgrade\r\nUpgrade: declined\r\n\r\n' + SMUGGLED) == [200]


def test_pipelined_requests_are_answered_in_order(lab: Lab):
    lab.ingress('/smuggled a')
    assert statuses(SMUGGLED + (GET + b'\r\n') * 2000 + SMUGGLED + b'?\r\n') == [200, *[404] * 2000, 200, 400]


def test_other_methods_and_bytes_above_127_reach_the_backend_unchanged(lab: Lab, raw):
    lab.ingress('/ü raw')
    line = 'LIST /ü?q=ü HTTP/1.1\r\n'.encode()
    with connect() as client:
        client.sendall(line + b'Host: x\r\n\r\n')
        backend = raw()
        assert read(backend).startswith(line)
        backend.sendall(DONE)
        assert reply(client).body == b'ok'


def test_old_clients_and_absolute_targets_work(lab: Lab):
    lab.ingress('named/ a', '/ b')
    assert statuses(b'GET http://named/p HTTP/1.1\r\nHost: x\r\n\r\nGET / HTTP/1.0\r\n\r\n') == [200, 200]
    assert [(seen['backend'], seen['target']) for seen in lab.requests] == [('a', '/p'), ('b', '/')]


@pytest.mark.parametrize('stray', STRAYS)
@pytest.mark.parametrize('is_late', [False, True], ids=['with the response', 'while idle'])
def test_bytes_after_a_response_end_the_connection_to_its_backend(lab: Lab, raw, stray, is_late):
    lab.ingress('/ raw')
    with connect() as client:
        for response in (DONE, OK + CHUNKED + b'\r\n2\r\nok\r\n0\r\n\r\n', DONE):
            client.sendall(GET + b'\r\n')
            backend = raw()  # a new connection each time
            read(backend)
            backend.sendall(response if is_late else response + STRAYS[stray])
            assert reply(client).body == b'ok'
            if is_late:
                backend.sendall(STRAYS[stray])
                assert backend.recv(1) == b''


def test_every_framing_of_a_response_keeps_the_client_connection_usable(lab: Lab, raw):
    lab.ingress('/ raw')
    with connect() as client:
        for method, response, status, body in (
            ('GET', OK + b'\r\nuntil close', 200, b'until close'),
            ('GET', b'HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n' + DONE, 200, b'ok'),
            ('HEAD', DONE, 200, b''),
            ('HEAD', OK + CHUNKED + b'\r\n', 200, b''),
            ('GET', b'HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n', 304, b''),
            ('GET', b'HTTP/1.1 204 No Content\r\n\r\n', 204, b''),
            ('GET', DONE + DONE, 200, b'ok'),
            ('GET', b'SSH-2.0\r\n', 502, None),
            ('GET', OK + CHUNKED + b'Content-Length: 1\r\n\r\n', 502, None),
            ('GET', b'HTTP/1.1 101 x\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n', 502, None),
        ):
            client.sendall(GET.replace(b'GET', method.encode()) + b'\r\n')
            with raw() as backend:
                read(backend)
                backend.sendall(response)
            found = reply(client, method)
            assert (found.status, body and found.body) == (status, body), response


def test_both_bodies_stream_and_a_cut_response_is_not_completed(lab: Lab, raw):
    lab.ingress('/ raw')
    with connect() as client:
        client.sendall(POST + CHUNKED + b'Expect: 100-continue\r\n\r\n')
        assert read(client) == b'HTTP/1.1 100 Continue\r\n\r\n'
        backend = raw()
        read(backend)
        for piece in (b'2\r\nup\r\n', b'0\r\nSum: 1\r\n\r\n'):
            client.sendall(piece)
            assert read(backend, piece) == piece
        for piece in (OK + CHUNKED + b'\r\n', b'4\r\ndown\r\n', b'0\r\nSum: 2\r\n\r\n'):
            backend.sendall(piece)
            assert read(client, piece) == piece
        client.sendall(GET + b'\r\n')
        read(backend)
        backend.sendall(OK + CHUNKED + b'\r\n4\r\nhalf\r\n')
        backend.close()
        with pytest.raises((IncompleteRead, ConnectionError)):
            reply(client)


@pytest.mark.parametrize(('upload', 'tls'), [(True, ''), (False, ''), (False, 'x.test')])
def test_a_receiver_that_stalls_slows_the_sender_and_loses_nothing(lab: Lab, raw, upload: bool, tls: str):
    lab.ingress('/ raw')
    length = b'Content-Length: %d\r\n\r\n' % (1 << 40)
    with connect(tls=tls) as client:
        client.sendall(POST + length if upload else GET + b'\r\n')
        backend = raw()
        read(backend)
        if not upload:
            backend.sendall(OK + length)
            read(client)
        (sender, receiver) = (client, backend) if upload else (backend, client)
        pending = 0
        while select.select([], [sender], [], 0.2)[1]:
            pending += sender.send(bytes(1 << 18))
            assert pending < 150e6, 'more than the sockets hold'
        while pending:
            data = receiver.recv(1 << 20)
            assert data
            pending -= len(data)


def test_large_uploads_arrive_whole(lab: Lab):
    lab.ingress('/ a')
    body = os.urandom(5_000_000)
    for sent, tls in ((body, ''), (iter([body[:7], body[7:]]), 'x.test')):
        assert fetch(method='POST', body=sent, tls=tls).seen['sha'] == hashlib.sha256(body).hexdigest()


def test_a_lost_request_is_sent_again_only_if_it_is_idempotent(lab: Lab, raw):
    lab.ingress('/ raw')
    with connect() as client:
        client.sendall(GET + b'\r\n' + GET + b'\r\n' + POST + b'\r\n')
        for _ in range(2):
            with raw() as backend:
                assert read(backend).startswith(b'GET')
                backend.sendall(DONE)
                read(backend)
                assert reply(client).status == 200
        assert reply(client).status == 502


def test_silent_backends_and_silent_clients_time_out(lab: Lab, raw):
    lab.ingress('/ raw', nginx={'proxy-read-timeout': '500', 'proxy-send-timeout': '300'})
    with connect() as slow, connect() as waiting, connect() as uploading:
        slow.sendall(GET)
        waiting.sendall(GET + b'\r\n')
        backend = raw()
        read(backend)
        uploading.sendall(POST + b'Content-Length: 9\r\n\r\n')
        read(raw())
        lab.tick(301)
        assert reply(uploading).status == 408
        assert slow.recv(1) == b''
        assert not select.select([waiting], [], [], 0)[0]
        lab.tick(200)
        assert reply(waiting).body == b'504 Gateway Timeout: the backend sent nothing for 500 s\n'
        assert backend.recv(1) == b''


def test_a_client_that_leaves_frees_the_backend(lab: Lab, raw):
    lab.ingress('/ raw')
    with connect() as client:
        client.sendall(GET + b'\r\n')
        backend = raw()
        read(backend)
    assert backend.recv(1) == b''
    until_sync(lambda: not lab.controller.server.connections)


def test_clients_beyond_the_connection_limit_are_refused_until_there_is_room(lab: Lab, monkeypatch):
    lab.ingress('/ a')
    until_sync(lambda: not lab.controller.server.connections)
    monkeypatch.setattr(lab.controller.server, '_connections_max', 1)
    with connect() as first:
        ask(first)
        with connect() as second:
            assert re.search(rb'HTTP/1.1 503 .* its limit of 1 connections', read(second, b''), re.DOTALL)
        assert ask(first).outcome == 'a'
    until_sync(lambda: not lab.controller.server.connections)
    assert fetch().outcome == 'a'


def test_a_backend_that_hangs_gets_only_its_share_of_the_requests(lab: Lab, raw, monkeypatch):
    lab.ingress('/a a', '/ raw')
    monkeypatch.setattr(lab.controller._pool, 'share_max', 1)
    with connect() as waiting:
        waiting.sendall(GET + b'\r\n')
        with raw() as backend:
            read(backend)
            assert b'its limit of 1 requests in flight' in fetch().body
            assert fetch('/a').outcome == 'a'
            backend.sendall(DONE)
            assert reply(waiting).body == b'ok'


def test_a_proxy_that_is_short_of_descriptors_opens_no_connection_to_a_backend(lab: Lab, raw, monkeypatch):
    lab.ingress('/ raw')
    monkeypatch.setattr('kcore.env.openfiles.may_open_for_client', lambda: False)
    assert fetch().body == b'503 Service Unavailable: the proxy is near its limit of open files\n'


@pytest.mark.parametrize('tls', ['', 'x.test'])
def test_websockets_and_requests_in_flight_outlive_their_rule(lab: Lab, raw, tls: str):
    lab.ingress('/ws a', '/ raw')
    with connect(tls=tls) as sock, connect(tls=tls) as client:
        ws = websocket.create_connection('ws://x.test/ws', socket=sock)
        client.sendall(GET + b'\r\n')
        backend = raw()
        read(backend)
        lab.delete(INGRESSES, 'front')
        lab.settle()
        backend.sendall(DONE)
        assert reply(client).body == b'ok'
        lab.tick(1000)
        for text in ('hello', 'x' * 300_000):
            ws.send(text)
            assert ws.recv() == f'a: {text}'
    until_sync(lambda: not lab.controller.server.connections)


@pytest.mark.parametrize('head', [b'104 x\r\nContent-Length: 4', b'099 x', b'200 OK\r\nTransfer-Encoding: chunked\t'])
def test_a_response_with_unclear_framing_is_refused_and_its_connection_closed(lab: Lab, raw, head: bytes):
    lab.ingress('/ raw')
    with connect() as client:
        client.sendall(GET + b'\r\n')
        backend = raw()
        read(backend)
        backend.sendall(b'HTTP/1.1 %b\r\n\r\nbody' % head + DONE)
        assert read(client).startswith(b'HTTP/1.1 502')
        assert backend.recv(1) == b''


def test_a_backend_may_end_its_header_lines_with_lf_but_its_connection_is_not_used_again(lab: Lab, raw):
    lab.ingress('/ raw')
    with connect() as client:
        client.sendall(GET + b'\r\n')
        backend = raw()
        read(backend)
        backend.sendall(b'HTTP/1.1 200 OK\nX-A: 1\nContent-Length: 2\n\nok')
        head = read(client, b'ok')
        assert head.startswith(b'HTTP/1.1 200 OK\r\nX-A: 1\r\n'), head
        assert head.count(b'\n') == head.count(b'\r\n'), head
        assert backend.recv(1) == b''


def test_no_spelling_of_a_forwarding_header_reaches_the_backend(lab: Lab):
    lab.ingress('/ a')
    seen = fetch('/', dict.fromkeys(('X_Forwarded_For', 'X-Forwarded_For', 'X_Real-IP', 'X_Own'), 'mine')).seen
    assert [name for name, value in seen.items() if value == 'mine'] == ['x_own']


def test_a_switch_of_protocols_without_its_connection_header_is_refused(lab: Lab, raw):
    lab.ingress('/ raw')
    with connect() as client:
        client.sendall(GET + b'Connection: upgrade\r\nUpgrade: x\r\n\r\n')
        backend = raw()
        read(backend)
        backend.sendall(b'HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\n\r\nfirst bytes')
        assert read(client).startswith(b'HTTP/1.1 502')


def test_a_response_without_content_gets_no_length(lab: Lab, raw):
    lab.ingress('/ raw')
    with connect() as client:
        client.sendall(GET + b'\r\n')
        backend = raw()
        read(backend)
        backend.sendall(b'HTTP/1.1 204 No Content\r\nContent-Length: 4\r\n\r\n')
        head = read(client).lower()
        assert head.startswith(b'http/1.1 204')
        assert b'content-length' not in head
