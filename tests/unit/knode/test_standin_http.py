"""When the HTTP server of the stand-ins keeps a connection."""

import socket

import pytest

from knode.standins import answering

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
