"""Reads the messages of HTTP/1.1. llhttp judges their syntax and framing. Pure.

A callback for each header would cost as much as the rest of this module. So llhttp gets a head as one piece, and the
lines that it has accepted are passed on as bytes, without those that the proxy needs itself.

Any method passes, such as Vault's `LIST`, and so do bytes above 127 in the target. A standard method must be in upper
case.
"""

import re
import sys
from collections.abc import Collection
from contextlib import suppress
from itertools import groupby
from types import SimpleNamespace

from httptools import HttpParserError, HttpParserUpgrade, HttpRequestParser, HttpResponseParser

from kingress.proxy.peers import HEAD_BYTES_MAX, NOT_FROM_CLIENTS, too_large
from kingress.routing.messages import (
    HOP_BY_HOP,
    METHODS,
    TOKEN_PATTERN,
    UNKNOWN_LENGTH,
    Header,
    Malformed,
    Message,
    Request,
    Response,
    lines_of,
)

TARGET_BYTES_MAX = 16 * 1024
"""A request with a longer target gets 414."""
LINE_BYTES_MAX = TARGET_BYTES_MAX + 1024
"""The size limit of a request line and of a status line."""
_REQUEST_LINE = re.compile(rb'(%b+) ++([!-~\x80-\xff]++) ++HTTP/1\.([01])\r\n' % TOKEN_PATTERN).match
_STATUS_LINE = re.compile(rb'HTTP/\d\.\d \d{3}[^\r\n]*+\r?\n').match
_LINE_END = re.compile(rb'\n')
_LAST_CHUNK = re.compile(rb'\n0++[;\r]').search
_ASCII = bytes(range(128)) + b'x' * 128
_ONCE = frozenset({b'host', b'content-length'})
_USUAL_OPTIONS = frozenset({b'keep-alive', b'close'})


def _lines_named(names: Collection[bytes]) -> re.Pattern[bytes]:
    """Matches a header line with one of these names in any spelling, from the LF before it to its CR."""
    groups = (  # an alternative that begins with a class is skipped quickly
        b'[%c%c](?i:%b)' % (initial, initial ^ 0x20, b'|'.join(name[1:].replace(b'-', b'[-_]') for name in group))
        for initial, group in groupby(sorted(name for name in names if b'_' not in name), lambda name: name[0])
    )
    return re.compile(rb'\n(%b):[\t ]*+([^\r]*+)\r' % b'|'.join(groups))


class _Chunks:
    """Reads one chunked body, with a parser of its own that reports the data and the trailers."""

    def __init__(self, held_back: Collection[bytes]) -> None:
        self._held_back = held_back
        self._unparsed = 0
        self._pieces: list[bytes] = []
        trailers: list[Header] = []
        ends: list[None] = []
        self._trailers = trailers
        self._ends = ends
        callbacks = SimpleNamespace(
            on_body=self._pieces.append,
            on_header=lambda name, value: trailers.append((name, value)),
            on_message_complete=lambda: ends.append(None),
        )
        self._llhttp = HttpRequestParser(callbacks)
        self._llhttp.feed_data(b'POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n')
        trailers.clear()

    def read(self, message: Message, data: bytes) -> bytes:
        """Add to the message, and return the bytes after its end. Raises HttpParserError, Malformed.

        llhttp does not say where a message ends, so the data is cut after each empty line that could be the end.
        """
        at = cuts = 0
        while at < len(data) and not self._ends:
            start = at
            if cuts >= 2:  # the first two cuts cover a last chunk that began in earlier data
                found = _LAST_CHUNK(data, at - 1)
                at = _after_empty_line(data, found.end()) if found else len(data)
            elif data.startswith((b'\n', b'\r\n'), at):
                at = data.index(b'\n', at) + 1
            else:
                at = _after_empty_line(data, at)
            cuts += 1
            self._llhttp.feed_data(data[start:at])
        self._unparsed = 0 if self._pieces else self._unparsed + at
        if self._unparsed > HEAD_BYTES_MAX:
            raise too_large()
        message.body += b''.join(self._pieces)
        self._pieces.clear()
        if self._ends:
            message.ended = True
            message.trailers = lines_of(one for one in self._trailers if one[0].lower() not in self._held_back)
        return data[at:]


def _after_empty_line(data: bytes, at: int) -> int:
    found = data.find(b'\n\r\n', at)
    return found + 3 if found >= 0 else len(data)


class Parser:
    """Reads the messages of one connection. The public methods take the next bytes, and raise Malformed."""

    _held_back: Collection[bytes]
    _special: re.Pattern[bytes]
    _head_end: re.Pattern[bytes]
    _head_text: re.Pattern[bytes]
    """The expression that matches any valid fragment of a message head."""
    _llhttp: HttpRequestParser | HttpResponseParser

    def __init__(self) -> None:
        self.rest = b''
        """The bytes that followed the message that has just ended."""
        self.keep_alive = False
        """Whether another message may follow the one that has just ended."""
        self._ends = 0
        """How many messages llhttp has completed since the last head began."""
        self._due = 0
        """The missing bytes of a body that is not chunked."""
        self._chunks: _Chunks | None = None
        self._switches = False
        """Whether llhttp has stopped at a switch of protocols."""
        self._held = bytearray()
        """The bytes of a message head that is still incomplete."""
        self._awaited = _LINE_END
        self._held_max = 0
        self._is_reusable = True

    def on_message_complete(self) -> None:
        self._ends += 1
        self.keep_alive = self._is_reusable and self._llhttp.should_keep_alive()

    def close(self) -> None:
        del self._llhttp  # it refers to this object

    def body(self, message: Message, data: bytes) -> None:
        """Add to the body of the message whose head was read last."""
        try:
            if self._chunks is not None:
                self.rest = self._chunks.read(message, data)
                return
            due = self._due
            piece = data[:due]
            if piece:
                self._llhttp.feed_data(piece)
                message.body += piece
        except HttpParserError as e:
            raise Malformed(str(e)) from None
        if len(data) < due and not self._ends:
            self._due = due - len(data)
        elif len(data) >= due and self._ends == 1:
            message.ended = True
            self.rest = data[due:]
        else:
            raise Malformed('the length of the body is ambiguous')

    def _head(self, message: Message, head: bytes, start: int) -> dict[bytes, bytes]:
        """Take a whole head whose header lines begin at `start`.

        Returns the headers that are not passed on, by their names in lower case.
        """
        if len(head) - start > HEAD_BYTES_MAX + 2:
            raise too_large()
        self._ends = 0
        self._due = 0
        self._chunks = None
        try:
            self._llhttp.feed_data(head)
        except HttpParserUpgrade:
            self._switches = True
        except HttpParserError as e:
            raise Malformed(str(e)) from None
        parts = self._special.split(head[start - 1 : -2])
        special = {}
        message.headers = b''.join(parts[::3])[1:]
        for at in range(1, len(parts), 3):
            name = parts[at].lower()
            if name not in special:
                special[name] = parts[at + 1]
            elif name in _ONCE:
                raise Malformed(f'there are two {parts[at].decode()} headers')
            else:
                special[name] += b',' + parts[at + 1]
        if b'transfer-encoding' in special:
            if special[b'transfer-encoding'].rstrip(b' ').lower() != b'chunked' or b'content-length' in special:
                raise Malformed('the only supported Transfer-Encoding is chunked, without a Content-Length')
            self._begin_chunks()
        elif b'content-length' in special:
            try:
                message.length = self._due = int(special[b'content-length'])
            except ValueError:  # thousands of leading zeros
                raise Malformed('the Content-Length is too long') from None
        options = special[b'connection'].lower() if b'connection' in special else None
        if options is not None and options not in _USUAL_OPTIONS:
            names = {name.strip() for name in options.split(b',')}
            message.remove(names)
            if b'x-request-id' in names:
                special.pop(b'x-request-id', None)
        return special

    def _begin_chunks(self) -> None:
        """Start a separate parser for a chunked body. The parser of heads gets an empty body, if it expects one."""
        self._chunks = _Chunks(self._held_back)
        if self._ends == 0:
            with suppress(HttpParserError):
                self._llhttp.feed_data(b'0\r\n\r\n')
            if self._ends != 1:
                raise Malformed('the length of the body is ambiguous')
            self._ends = 0

    def _hold(self, data: bytes, start: int) -> None:
        """Keep an incomplete head. start: where its header lines begin; 0 if it has no valid first line."""
        if start:
            self._awaited = self._head_end
            self._held_max = start + HEAD_BYTES_MAX + 1
        else:
            self._awaited = _LINE_END
            self._held_max = LINE_BYTES_MAX - 1
            if b'\n' in data or len(data) > self._held_max:
                raise Malformed('the first line is invalid')
        if len(data) > self._held_max:
            raise too_large()
        if not self._head_text.fullmatch(data, start):
            raise Malformed('the head has an invalid character')
        self._held += data

    def _resume(self, data: bytes) -> bytes:
        """Add `data` to the incomplete head, and return the head once it is complete or invalid.

        Only `data` is searched.
        """
        held = self._held
        known = len(held)
        held += data
        unchecked = known - (held[known - 1] == ord('\r'))
        incomplete = not self._awaited.search(held, max(known - 3, 0))
        if incomplete and len(held) <= self._held_max and self._head_text.fullmatch(held, unchecked):
            return b''
        self._held = bytearray()
        return bytes(held)


class RequestParser(Parser):
    """Reads a client's requests."""

    _held_back = NOT_FROM_CLIENTS
    _special = _lines_named(NOT_FROM_CLIENTS | {b'x-request-id'})
    _head_end = re.compile(rb'\r\n\r\n')
    _head_text = re.compile(rb'(?:[\t -~\x80-\xff]++|\r\n)*\r?')

    def __init__(self) -> None:
        super().__init__()
        self._llhttp = HttpRequestParser(self)

    def request(self, data: bytes) -> Request | None:
        """The next request with what has arrived of its body; None while its head is incomplete."""
        if self._held:
            data = self._resume(data)
            if not data:
                return None
        line = _REQUEST_LINE(data, 0, LINE_BYTES_MAX)
        if line is None:
            if data.startswith((b'\r', b'\n')):
                return self.request(data.lstrip(b'\r\n'))
            first = data[:LINE_BYTES_MAX]
            if len(first) == LINE_BYTES_MAX and b'\n' not in first and self._head_text.fullmatch(first):
                raise _target_too_long()
            self._hold(data, 0)
            return None
        method, target, minor = line.groups()
        if len(target) > TARGET_BYTES_MAX:
            raise _target_too_long()
        start = line.end()
        end = data.find(b'\r\n\r\n', start - 2) + 4
        if end < 4:
            self._hold(data, start)
            return None
        request = Request()
        head = data[:end]
        request.method = method
        request.target = target
        if method not in METHODS or not target.isascii():  # both are allowed, but llhttp refuses them
            substitute = b'POST %b HTTP/1.%b\r\n' % (target.translate(_ASCII), minor)
            head = substitute + head[start:]
            start = len(substitute)
        special = self._head(request, head, start)
        request.authority = special.get(b'host', b'').rstrip()
        request.id = special.get(b'x-request-id', b'')
        if minor == b'0':
            request.is_http10 = True
            if self._chunks is not None:
                raise Malformed('HTTP/1.0 has no Transfer-Encoding')
        elif not request.authority:
            raise Malformed('the Host header is missing')
        else:
            if b'expect' in special:
                request.expects_continue = special[b'expect'].lower() == b'100-continue'
            if b'te' in special:
                request.wants_trailers = b'trailers' in special[b'te']
        if self._switches:
            self._after_upgrade(request, special.get(b'upgrade', b''))
        self.body(request, data[end:])
        return request

    def _after_upgrade(self, request: Request, protocol: bytes) -> None:
        """Go on after the head of a request with `Upgrade`, where httptools stops even if a body follows."""
        self._llhttp = HttpRequestParser(self)
        self._switches = False
        if self._due:
            self._ends = 0
            closing = b'' if self.keep_alive else b'Connection: close\r\n'
            self._llhttp.feed_data(b'POST / HTTP/1.1\r\n%bContent-Length: %d\r\n\r\n' % (closing, self._due))
        # After a switch to h2c the client could send requests to the backend past all rules.
        elif protocol and self._chunks is None and b'h2' not in protocol.lower():
            request.upgrade = protocol
            self.keep_alive = False


class ResponseParser(Parser):
    """Reads a backend's responses. As for nginx and Go, a line of the head may end with LF alone (RFC 9112, 2.2).

    Such a head gets CR LF before anything else reads it. It is the last one on its connection: if the LF is text that
    the backend has copied into a header, the rest of the response could pass for the answer to another client.
    """

    _held_back = HOP_BY_HOP
    _special = _lines_named(HOP_BY_HOP)
    _head_end = re.compile(rb'\n\r?\n')
    _head_text = re.compile(rb'(?:[\t -~\x80-\xff]++|\r?\n)*\r?')
    _llhttp: HttpResponseParser

    def __init__(self) -> None:
        super().__init__()
        self._llhttp = HttpResponseParser(self)
        self.until_close = False
        """Whether the last response ends with the connection."""

    def response(self, data: bytes, request: Request) -> Response | None:
        """The final response with what has arrived of its body; None while its head is incomplete."""
        if self._held:
            data = self._resume(data)
            if not data:
                return None
        while True:
            line = _STATUS_LINE(data, 0, LINE_BYTES_MAX)
            if line is None and data.startswith((b'\r', b'\n')):
                data = data.lstrip(b'\r\n')
                continue
            start = 0 if line is None else line.end()
            end = self._head_end.search(data, start - 1) if start else None
            if not end:
                self._hold(data, start)
                return None
            head = data[: end.end()]
            data = data[end.end() :]
            if head.count(b'\n') != head.count(b'\r\n'):
                head = head.replace(b'\r\n', b'\n').replace(b'\n', b'\r\n')
                start = head.index(b'\n') + 1
                self._is_reusable = False
            response = Response()
            special = self._head(response, head, start)
            response.status = status = self._llhttp.get_status_code()
            if status >= 200 or status == 101:
                break
            if status < 100 or not self._ends:  # llhttp skips the body only for 100 to 103
                raise Malformed(f'status {status} with a body')
        if status == 101:
            response.upgrade = special.get(b'upgrade', b'')
            if not response.upgrade or not request.upgrade:
                raise Malformed('a switch of protocols that was not requested')
            if not self._switches:  # as in Go's httputil.ReverseProxy
                raise Malformed('a switch of protocols without Connection: upgrade')
        if status == 101 or request.method == b'HEAD':  # llhttp expects a body after HEAD, and faulty backends send one
            response.ended = True
            self.rest = data
            self.keep_alive = False
        elif self._ends:
            response.ended = True
            self.rest = data
        else:
            if response.length == UNKNOWN_LENGTH and self._chunks is None:
                self._due = sys.maxsize
                self.until_close = True
            self.body(response, data)
        return response


def _target_too_long() -> Malformed:
    return Malformed(f'the request target exceeds the limit of {TARGET_BYTES_MAX} bytes', 414)
