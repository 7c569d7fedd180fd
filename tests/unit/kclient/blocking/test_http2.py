"""The frames that a server may send to a stream of the blocking client."""

import socket
from contextlib import closing

import pytest

from kclient.blocking.http2 import Http2Exchange
from kcore.network.http2 import fields, frames
from kcore.network.http2.frames import ACK, DATA, END_HEADERS, END_STREAM, frame


def head(name, value, *, end=False):
    return frames.header_frames(1, fields.encode([(name, value)]), end=end)


OK = head(b':status', b'200')
END = frame(DATA, END_STREAM, 1, b'body')


@pytest.fixture
def ends():
    near, far = socket.socketpair()
    near.settimeout(20)
    with far, closing(Http2Exchange(near, [(b':path', b'/')])) as exchange:
        assert far.recv(1000).startswith(frames.PREFACE)
        yield exchange, far


@pytest.mark.parametrize(
    'sent',
    [
        head(b':status', b'103') + OK + END,
        OK + frame(DATA, 0, 1, b'body') + head(b'trailer', b'', end=True),
        OK + frame(DATA, 0, 1) + frame(DATA, END_STREAM | frames.PADDED, 1, b'\2body\0\0'),
        frame(frames.HEADERS, END_HEADERS | frames.HAS_PRIORITY, 1, bytes(5) + b'\x88') + END,
        OK + frame(frames.GOAWAY, 0, 0, (1).to_bytes(4) + bytes(4)) + END,
        OK + END + frame(frames.RST_STREAM, 0, 1, bytes(4)),
    ],
    ids=['early hints', 'trailers', 'padding', 'priority', 'graceful shutdown', 'reset after the end'],
)
def test_a_response_is_whole(ends, sent):
    exchange, server = ends
    server.sendall(sent)
    assert (exchange.read(), exchange.status, exchange.reason) == (b'body', 200, 'OK')


def test_settings_and_pings_are_acknowledged(ends):
    exchange, server = ends
    server.sendall(frames.settings({}) + frame(frames.PING, 0, 0, b'12345678') + OK)
    exchange.begin()
    assert server.recv(1000) == frame(frames.SETTINGS, ACK, 0) + frame(frames.PING, ACK, 0, b'12345678')


@pytest.mark.parametrize(
    ('sent', 'error'),
    [
        (b'HTTP/1.1 200 OK\r\n\r\n', 'a frame is too large'),
        (END, 'the body comes before the headers'),
        (head(b':status', b'two'), 'the status is invalid'),
        (head(b':status', bytes(1000)), 'the headers are too large'),
        (frame(frames.GOAWAY, 0, 0, bytes(8)), 'unexpected EOF'),
    ],
    ids=['HTTP/1.1', 'no headers', 'status', 'large headers', 'not accepted'],
)
def test_a_broken_or_refused_response_is_an_error(ends, monkeypatch, sent, error):
    monkeypatch.setattr('kclient.blocking.http2.HEAD_BYTES_MAX', 100)
    exchange, server = ends
    server.sendall(sent)
    with pytest.raises(ConnectionError, match=error):
        exchange.read()
