"""Seeded messages, damaged and cut at random places: the parser finds what was sent, and what llhttp has seen."""

import contextlib
import random
import re
from types import SimpleNamespace
from unittest.mock import patch

import httptools
import pytest

from kingress.proxy import parser
from kingress.proxy.parser import RequestParser, ResponseParser
from kingress.proxy.peers import NOT_FROM_CLIENTS
from kingress.routing.messages import HOP_BY_HOP, Malformed, Request, fields_of

DAMAGE = b'', b'/', b'#', b' ', b'\t', b'\r', b'\n', b'\r\n', b'\r\n ', b'\r\n\t', b'\0', b':', b'0', b'\xff'
METHODS = b'GET', b'POST', b'LIST', b'BAN', b'M-SEARCH', b'GETX', b'x.1'
TARGETS = b'/', b'/a?q=1', '/ü?q=ü'.encode(), b'/\x85\xa0\xff'
PARTS = b'\r\n', b'\n', b'\r', b'0\r\n\r\n', b'\n0\r\n', b'x', b'LIST /\xff HTTP/1.1\r\nHost: x\r\n\r\n'
Sent = tuple[bytes, bytes, bytes]
"""A request's method, target and body."""


def message(rng: random.Random) -> tuple[bytes, Sent]:
    method = rng.choice(METHODS)
    target = rng.choice(TARGETS)
    parts = rng.choices(PARTS, k=rng.randrange(6))
    body = b''.join(parts)
    chunks = b''.join(b'%x\r\n%b\r\n' % (len(part), part) for part in parts)
    rest = rng.choice(
        [
            b'Content-Length: %d\r\n\r\n%b' % (len(body), body) if body else b'\r\n',
            b'Transfer-Encoding: chunked\r\n\r\n%b0\r\n%b\r\n' % (chunks, rng.choice([b'', b'Sum: 1\r\n'])),
        ]
    )
    upgrade = rng.choice([b'', b'', b'Connection: upgrade\r\nUpgrade: h2c\r\n'])
    return b'%b %b HTTP/1.1\r\nHost: x\r\n%b%b' % (method, target, upgrade, rest), (method, target, body)


def parsed(data: bytes, rng: random.Random | None = None) -> list[Sent]:
    """The complete requests that the parser finds in the data. With `rng` the data arrive in pieces."""
    reader = RequestParser()
    found = []
    request = None
    at = 0
    with contextlib.suppress(Malformed):
        while at < len(data):
            size = rng.choice([1, 1, 2, 3, 10, 100]) if rng else len(data)
            piece = data[at : at + size]
            at = at + size
            while piece:
                if request is None:
                    request = reader.request(piece)
                else:
                    reader.body(request, piece)
                if request is None or not request.ended:
                    break
                found.append((request.method, request.target, request.body))
                piece = reader.rest
                request = None
    return found


@pytest.mark.parametrize('seed', range(2))
def test_any_method_and_target_arrive_however_the_stream_is_cut(seed: int):
    rng = random.Random(seed)
    for _ in range(100):
        wire, sent = zip(*(message(rng) for _ in range(4)), strict=True)
        data = b''.join(one + rng.choice([b'', b'', b'\r\n']) for one in wire)
        assert parsed(data) == parsed(data, rng) == [*sent], data


def test_a_damaged_stream_means_the_same_however_it_is_cut():
    rng = random.Random(0)
    for _ in range(300):
        data = b''.join(message(rng)[0] for _ in range(3))
        at = rng.randrange(len(data))
        data = data[:at] + rng.choice(DAMAGE) + data[at + rng.randrange(2) :]
        assert parsed(data) == parsed(data, rng), data


def test_a_body_full_of_empty_lines_is_not_cut_at_each():
    body = b'a\r\n\r\n' * 10_000
    data = b'BAN / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%b\r\n0\r\n\r\n' % (len(body), body)
    with patch.object(parser, '_after_empty_line', wraps=parser._after_empty_line) as cut:
        found = parsed(data + b'PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx')
    assert found == [(b'BAN', b'/', body), (b'PUT', b'/', b'x')]
    assert cut.call_count < 100


HEADERS = b'Host: x\r\nAccept: */*\r\nEmpty:\r\ncontent-LENGTH: 2\r\nX_Real-IP: y\r\nTE:z\r\nTea:\t1 \r\n\r\nok'


@pytest.mark.parametrize('line', [b'PUT / HTTP/1.1\r\n', b'HTTP/1.1 200 OK\r\n'])
def test_the_lines_that_are_passed_on_are_the_headers_that_llhttp_has_seen(line: bytes):
    whole = line + HEADERS
    is_request = line.startswith(b'PUT')
    accepted = 0
    held_back = NOT_FROM_CLIENTS if is_request else HOP_BY_HOP
    places = range(len(line) - 2, len(whole) - 2)
    for data in (whole[:at] + new + whole[at + gap :] for at in places for new in DAMAGE for gap in (0, 1)):
        try:
            found = RequestParser().request(data) if is_request else ResponseParser().response(data, Request())
        except Malformed:
            continue
        if found is not None:
            seen = headers_by_llhttp(data, is_request=is_request)
            accepted = accepted + 1
            assert fields_of(found.headers) == [field for field in seen if field[0] not in held_back], data
            assert found.headers.count(b'\r') == found.headers.count(b'\n') == len(fields_of(found.headers)), data
            assert found.length == int(dict(seen).get(b'content-length', -1)), data
    assert accepted > 200


def test_a_response_means_the_same_with_any_line_ends_and_however_it_is_cut():
    rng = random.Random(0)
    body = b'a\n\nb\r\n\r\n'
    lines = b'HTTP/1.1 103 Hints', b'', b'HTTP/1.1 200 OK', b'A: 1', b'Content-Length: %d' % len(body), b'B:', b''
    for _ in range(200):
        data = b''.join(line + rng.choice([b'\n', b'\r\n']) for line in lines) + body
        reader = ResponseParser()
        response = None
        at = 0
        while response is None and at < len(data):
            piece = data[at : at + rng.choice([1, 1, 2, 100])]
            response = reader.response(piece, Request())
            at += len(piece)
        assert (response.status, response.headers, response.length) == (200, b'A: 1\r\nB:\r\n', len(body)), data
        assert response.body + data[at:] == body, data


@pytest.mark.parametrize(
    'rest',
    [
        b'A: 1\rB: 2\n\n',
        b'Content-Length: 1\nContent-Length: 2\n\n',
        b'Content-Length: 1\nTransfer-Encoding: chunked\n\n',
        b'Transfer-Encoding: chunked\n\n1;x\na\r\n0\r\n\r\n',
    ],
)
def test_lf_alone_makes_no_unclear_response_acceptable(rest: bytes):
    with pytest.raises(Malformed):
        ResponseParser().response(b'HTTP/1.1 200 OK\n' + rest, Request())


def headers_by_llhttp(data: bytes, *, is_request: bool) -> list[tuple[bytes, bytes]]:
    seen = []
    callbacks = SimpleNamespace(on_header=lambda name, value: seen.append((name.lower(), value.strip())))
    llhttp = (httptools.HttpRequestParser if is_request else httptools.HttpResponseParser)(callbacks)
    if not is_request:
        data = re.sub(rb'\r?\n', b'\r\n', data)
    llhttp.feed_data(data[: data.index(b'\r\n\r\n') + 4])
    return seen


@pytest.mark.parametrize(
    ('start', 'more', 'status'),
    [
        (b'GET / HTTP/1.0\n', b'', 400), (b'\x16\x03\x01', b'', 400), (b'GET / HTTP/1.1\r\nA: b', b'\n', 400),
        (b'GET /', b'x' * 1000, 414), (b'GET / HTTP/1.1\r\nA: ', b'x' * 1000, 431),
        (b'PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: %b\r\n\r\n' % (b'0' * 5000), b'', 400),
    ],
    ids=lambda value: str(value)[:24],
)  # fmt: skip
def test_a_hopeless_head_is_refused_without_waiting_for_more(start: bytes, more: bytes, status: int):
    with pytest.raises(Malformed) as refusal:
        [*map(RequestParser().request, (start, *[more] * 70))]
    assert refusal.value.status == status


def test_endless_trailers_are_refused():
    reader = RequestParser()
    request = reader.request(b'PUT / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n')
    with pytest.raises(Malformed, match='exceed the limit'):
        [reader.body(request, b'A: %b\r\n' % (b'x' * 1000)) for _ in range(70)]
