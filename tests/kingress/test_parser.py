"""Seeded streams of requests, cut at random places: the parser finds exactly the messages that were sent."""

from __future__ import annotations

import random
from unittest.mock import patch

import pytest

from kingress.proxy import request_line
from kingress.proxy.exchange import Door, Session
from kingress.proxy.http1_client import Http1Client
from kingress.routing.messages import Request
from kingress.routing.table import Site
from tests.kingress.test_shortcut import DAMAGE, Tape

METHODS = b'GET', b'POST', b'LIST', b'BAN', b'M-SEARCH', b'GETX', b'x.1'
TARGETS = b'/', b'/a?q=1', '/ü?q=ü'.encode(), b'/\x85\xa0\xff'
PARTS = b'\r\n', b'\n', b'\r', b'0\r\n\r\n', b'x', b'LIST /\xff HTTP/1.1\r\nHost: x\r\n\r\n'
Sent = tuple[bytes, bytes, bytes]
"""A request's method, target and body."""


def message(rng: random.Random) -> tuple[bytes, Sent]:
    method, target, parts = rng.choice(METHODS), rng.choice(TARGETS), rng.choices(PARTS, k=rng.randrange(4))
    body, chunks = b''.join(parts), b''.join(b'%x\r\n%b\r\n' % (len(part), part) for part in parts)
    rest = rng.choice([
        b'Content-Length: %d\r\n\r\n%b' % (len(body), body) if body else b'\r\n',
        b'Transfer-Encoding: chunked\r\n\r\n%b0\r\n%b\r\n' % (chunks, rng.choice([b'', b'Sum: 1\r\n'])),
    ])  # fmt: skip
    upgrade = rng.choice([b'', b'', b'Connection: upgrade\r\nUpgrade: h2c\r\n'])
    return b'%b %b HTTP/1.1\r\nHost: x\r\n%b%b' % (method, target, upgrade, rest), (method, target, body)


def parsed(data: bytes, rng: random.Random | None = None) -> list[Sent]:
    """The complete requests that the parser finds in the data. With `rng` the data arrive in pieces."""
    client, at = Http1Client(Session(Door(Site(), None, random.Random(0)), '', False, b'', []), Tape()), 0
    with patch.object(Http1Client, '_advance'), patch.object(client._shortcut, 'send', lambda data: False):
        while at < len(data):
            size = rng.choice([1, 1, 2, 3, 10, 100]) if rng else len(data)
            client.data_received(data[at : at + size])
            at += size
    return [(one.method, one.target, one.body) for one in client._waiting if isinstance(one, Request) and one.ended]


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
    with patch.object(request_line, 'after_empty_line', wraps=request_line.after_empty_line) as cut:
        found = parsed(data + b'PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx')
    assert found == [(b'BAN', b'/', body), (b'PUT', b'/', b'x')]
    assert cut.call_count < 100
