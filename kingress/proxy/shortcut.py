"""A fast path for the most common exchange: a plain GET whose response arrives in one piece with a Content-Length.

Strict patterns recognise it, and the bytes are passed on without objects for headers or messages. This takes a
third of the time. Anything else, at any moment, hands the request to the general path, which alone handles
errors, retries and timeouts. tests/kingress/test_shortcut.py checks that both paths agree.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Collection

from kingress.proxy.exchange import Session, Started
from kingress.proxy.http1 import lines
from kingress.proxy.peers import HEAD_BYTES_MAX, NOT_FROM_CLIENTS
from kingress.routing.messages import HOP_BY_HOP, Malformed

REQUEST_BYTES_MAX = 8192


def _headers(without: Collection[bytes]) -> bytes:
    """A pattern for lines of printable ASCII with other names. Grouping the names by initial makes it quicker."""
    names = sorted(name for name in without if b'_' not in name)
    rests = {name[:1]: b'|'.join(n[1:] for n in names if n[0] == name[0]) for name in names}
    excluded = b'|'.join(b'[%b%b](?i:%b)' % (initial, initial.upper(), rest) for initial, rest in rests.items())
    keep_alive = rb'[Cc]onnection: [Kk]eep-[Aa]live\r\n'  # true of the next connection too
    return rb'(?>(?:(?!(?:%b):)[-0-9A-Za-z]++: [ -~]*+\r\n|%b)*)' % (excluded, keep_alive)


_OF_CLIENT, _OF_BACKEND = _headers(NOT_FROM_CLIENTS | {b'x-request-id'}), _headers(HOP_BY_HOP)
_REQUEST_LINE = re.compile(rb'GET (/[-./0-9A-Za-z_~,;=:@+]*+)(?:\?[!$-~]*+)? HTTP/1\.1').fullmatch
_REQUEST_HEADERS = re.compile(rb'(%b[Hh]ost: ([-.:\w]++)\r\n%b)\r\n' % (_OF_CLIENT, _OF_CLIENT)).fullmatch
_NOT_NORMAL = re.compile(rb'/[/.]').search
_RESPONSE = re.compile(
    rb'HTTP/1\.1 200 OK\r\n%b[Cc]ontent-[Ll]ength: (\d{1,6})\r\n%b\r\n' % (_OF_BACKEND, _OF_BACKEND)
).match


class Shortcut:
    """The fast path of one client connection."""

    def __init__(
        self, session: Session, transport: asyncio.Transport, general: Callable[[bytes, Started], None]
    ) -> None:
        """general: takes over a request that has been sent."""
        self._door, self._server_name = session.door, session.server_name
        self._transport, self._general = transport, general
        self._ending = lines(session.forwarded) + b'X-Forwarded-Host: '
        self._headers: bytes | None = None
        self._data = self._authority = self._outgoing = b''
        self.started: Started | None = None

    def send(self, data: bytes) -> bool:
        """Forward the data if it is exactly one plain request. Returns whether the shortcut has taken it."""
        if len(data) > REQUEST_BYTES_MAX:
            return False
        line, _, headers = data.partition(b'\r\n')
        found = _REQUEST_LINE(line)
        if found is None or _NOT_NORMAL(path := found[1]) or not (headers == self._headers or self._learn(headers)):
            return False
        try:
            rule = self._door.site.find(self._authority, self._server_name, path)
        except Malformed:
            return False
        if rule is None or (backend := rule.plain) is None:
            return False
        pool = self._door.pool
        address = pool.choose(backend, b'', ())
        if address is None:
            return False
        connection = pool.idle(address, backend.wire)
        if connection is None:
            self._general(data, (rule, address, None))
            return True
        connection.shortcut, self._data, self.started = self, data, (rule, address, connection)
        connection.transport.write(b'%b%b%b\r\n\r\n' % (line, self._outgoing, self._door.request_id()))
        return True

    def _learn(self, headers: bytes) -> bool:
        """Check a request's headers and remember them, since a client often repeats them.

        False if they are not plain.
        """
        if found := _REQUEST_HEADERS(headers):
            self._headers, self._authority = headers, found[2]
            self._outgoing = b''.join((b'\r\n', found[1], self._ending, self._authority, b'\r\nX-Request-ID: '))
        return found is not None

    def answer(self, data: bytes) -> bool:
        """Forward the data if it is exactly one plain response. Returns whether it was sent to the client."""
        found = _RESPONSE(data, 0, HEAD_BYTES_MAX)
        if found is None or found.end() + int(found[1]) != len(data) or self._transport.is_closing():
            self.leave()
            return False
        self.started = None
        self._transport.write(data)
        return True

    def leave(self) -> None:
        """Hand the request in flight, if any, to the general path."""
        started, self.started = self.started, None
        if started is not None:
            self._general(self._data, started)
