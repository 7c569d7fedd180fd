"""When the HTTP server of the stand-ins keeps a connection."""

import io
import socket
from contextlib import redirect_stdout

import pytest

from knode.standins import answering, hello
from knode.standins.agnhost import http

LIMIT = 8
LAST = b'GET /last HTTP/1.1\r\nConnection: close\r\n\r\n'


def post(size):
    return b'POST / HTTP/1.1\r\nContent-Length: %d\r\n\r\n' % size + b'x' * size


def response(connection, body):
    head = f'Content-Type: text/plain; charset=utf-8\r\nContent-Length: {len(body)}\r\nConnection: {connection}'
    return f'HTTP/1.1 200 OK\r\n{head}\r\n\r\n{body}'.encode()


@pytest.mark.parametrize(
    ('first', 'keep_alive', 'is_kept'),
    [
        pytest.param(b'GET / HTTP/1.1\r\n\r\n', True, True, id='no body'),
        pytest.param(post(LIMIT), True, True, id='the longest body'),
        pytest.param(post(LIMIT + 1), True, False, id='a longer body'),
        pytest.param(b'POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n', True, False, id='chunks'),
        pytest.param(b'GET / HTTP/1.1\r\nConnection: close\r\n\r\n', True, False, id='the client closes'),
        pytest.param(b'GET / HTTP/1.0\r\n\r\n', True, False, id='HTTP 1.0'),
        pytest.param(b'GET / HTTP/1.1\r\n\r\n', False, False, id='the server closes'),
    ],
)
def test_a_connection_is_kept_if_both_ends_want_it_and_the_body_was_read(monkeypatch, first, keep_alive, is_kept):
    monkeypatch.setattr(answering, 'BODY_BYTES_MAX', LIMIT)
    monkeypatch.setattr(answering, 'accept', lambda server, serve: serve(*server.accept()))
    with socket.create_server(('127.0.0.1', 0)) as server, socket.create_connection(server.getsockname()) as client:
        client.sendall(first + LAST)
        answering.serve_http(server, lambda request: (200, request.path.encode()), keep_alive=keep_alive)
        with client.makefile('rb') as stream:
            received = stream.read()
    assert received == (response('keep-alive', '/') + response('close', '/last') if is_kept else response('close', '/'))


@pytest.fixture
def exchange(monkeypatch):
    """Sends requests to a stand-in's `serve`, and returns the responses and the lines that have left its buffer."""

    def exchange(serve, requests):
        monkeypatch.setattr(answering, 'accept', lambda server, serve: serve(*server.accept()))
        log = io.TextIOWrapper(io.BytesIO())
        with socket.create_server(('127.0.0.1', 0)) as server, socket.create_connection(server.getsockname()) as client:
            for module in (hello, http):
                monkeypatch.setattr(module, 'listen', lambda port: server)
            client.sendall(requests)
            with redirect_stdout(log):
                serve(server)
            with client.makefile('rb') as stream:
                return stream.read(), log.buffer.getvalue().decode().splitlines()

    return exchange


def echo_path(server):
    answering.serve_http(server, lambda request: (200, request.path.encode()), keep_alive=True)


def test_a_head_request_gets_the_length_of_the_body_without_the_body(exchange):
    received, _ = exchange(echo_path, b'HEAD /a HTTP/1.1\r\n\r\n' + LAST)
    assert received == response('keep-alive', '/a').removesuffix(b'/a') + response('close', '/last')


def test_a_client_that_waits_with_its_body_is_told_to_continue(exchange):
    received, _ = exchange(echo_path, b'PUT /a HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\nx' + LAST)
    assert received == b'HTTP/1.1 100 Continue\r\n\r\n' + response('keep-alive', '/a') + response('close', '/last')


def test_hello_logs_each_request_at_once_apart_from_probes_and_refuses_a_target_that_is_no_path(exchange, monkeypatch):
    monkeypatch.setenv('HOSTNAME', 'web')
    monkeypatch.setenv('POD_IP', '127.0.0.1')
    monkeypatch.delenv('PORT', raising=False)
    monkeypatch.setattr(hello, 'end_at', lambda *signals, saying: None)
    received, log = exchange(lambda server: hello.main(), b'GET /healthz HTTP/1.1\r\n\r\nGET * HTTP/1.1\r\n\r\n' + LAST)
    assert received.startswith(response('keep-alive', 'ok\n') + b'HTTP/1.1 400 ')
    assert received.endswith(b'bad request\n' + response('close', 'Hello from web at 127.0.0.1\n'))
    assert log[1:] == ['127.0.0.1 "GET * HTTP/1.1" 400', '127.0.0.1 "GET /last HTTP/1.1" 200']


def test_agnhost_logs_a_request_at_once_and_closes_its_connection(exchange):
    def serve(server):
        http.serve(80, lambda path, peer, headers: (200, headers['x-name'].encode()))

    assert exchange(serve, b'GET /a HTTP/1.1\r\nX-Name: b\r\n\r\n') == (response('close', 'b'), ['GET /a 200'])
