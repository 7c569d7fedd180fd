"""The shortcut and the general path agree on every input, also on damaged ones."""

from __future__ import annotations

import asyncio
import random
import socket
from unittest.mock import patch

from kingress.proxy.exchange import Door, Session
from kingress.proxy.http1_backend import Http1Backend
from kingress.proxy.http1_client import Http1Client
from kingress.proxy.peers import NOT_FROM_CLIENTS
from kingress.proxy.pool import Pool, _Connections
from kingress.proxy.shortcut import Shortcut
from kingress.routing.table import Backend, Paths, Rule, Site, Wire

REQUEST = b'GET /a/b.c?q=1 HTTP/1.1\r\nHost: x.test\r\nAccept: */*\r\nConnection: keep-alive\r\nCookie: k=v\r\n\r\n'
RESPONSE = b'HTTP/1.1 200 OK\r\nServer: s\r\nContent-Length: 2\r\nConnection: keep-alive\r\nVary: v\r\n\r\nok'
DAMAGE = [b'', b'/', b'/..', b'%2e', b'#', b' ', b'\t', b'\r', b'\n', b'\r\n', b'\0', b':', b'0', b'\xff']
ADDRESS = 'backend', 80


class Tape:
    """A transport that records."""

    def __init__(self) -> None:
        self.data, self.closed = b'', False

    def write(self, data: bytes) -> None:
        self.data += data

    def close(self) -> None:
        self.closed = True

    def is_closing(self) -> bool:
        return self.closed

    abort = close
    pause_reading = resume_reading = can_write_eof = get_write_buffer_size = int

    def meaning(self) -> tuple:
        head, _, body = self.data.partition(b'\r\n\r\n')
        fields = (line.partition(b':') for line in head.split(b'\r\n'))
        found = [(name, value.lstrip(b' 0')) for name, _, value in fields if value != b' keep-alive']
        return sorted(found), body, self.closed


async def never(host: str, port: int) -> socket.socket:
    return await asyncio.Future()


def outcome(request: list[bytes], response: list[bytes]) -> tuple:
    """What backend and client get when the two messages arrive in these pieces, after one plain exchange."""
    pool, paths, backend = Pool(lambda service, port: [ADDRESS], never), Paths(), Http1Backend()
    paths.add('prefix', b'/a', Rule((Backend('s'),)))
    backend.connection_made(Tape())
    backend.idle = pool._connections.setdefault((ADDRESS, Wire()), _Connections()).idle
    backend.idle[backend] = 0
    door = Door(Site({b'': {b'x.test': paths}}), pool, random.Random(0))
    client = Http1Client(Session(door, '', False, b'', [(b'X-Real-IP', b'client')]), Tape())
    client.data_received(REQUEST)
    backend.data_received(RESPONSE)
    client.transport.data = backend.transport.data = b''
    for side, pieces in ((client, request), (backend, response)):
        for piece in pieces:
            side.data_received(piece)
    found = backend.transport.meaning(), client.transport.meaning(), len(backend.idle)
    client.connection_lost(None)
    return found


def variants(message: bytes) -> list[list[bytes]]:
    places = range(len(message) + 1)
    changed = [message[:at] + new + message[at + (not new) :] for at in places for new in DAMAGE]
    names = [spell(name) for name in NOT_FROM_CLIENTS for spell in (bytes.lower, bytes.upper)]
    changed += [message.replace(b'\r\n\r\n', b'\r\n%b: 1\r\n\r\n' % name) for name in names]
    return [[one] for one in changed] + [[message[:at], message] for at in places]


async def test_the_fast_path_gives_the_same_outcome_as_the_general_path():
    cases = [(one, [RESPONSE]) for one in variants(REQUEST)] + [([REQUEST], one) for one in variants(RESPONSE)]
    with patch.object(Shortcut, 'send', lambda self, data: False):
        general = [outcome(*case) for case in cases]
    for case, expected in zip(cases, general, strict=True):
        assert outcome(*case) == expected, case


async def test_a_browsers_request_takes_the_fast_path():
    with patch('kingress.proxy.http1_client.Exchange', None):
        _, (_, body, _), idle = outcome([REQUEST], [RESPONSE])
    assert (body, idle) == (b'ok', 1)
