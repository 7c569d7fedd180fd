"""etcd's JSON gateway: a POST below /v3/ becomes a call, and its handler does not see the difference.

A stream of requests is a sequence of JSON objects, and each response of a stream is a line.
Source: the answers of etcd 3.5, and grpc-gateway's table of status codes.
"""

import re
from collections.abc import Iterator, Sequence
from http import HTTPStatus
from itertools import islice
from typing import Any

import orjson

from kcore.etcd.jsonform import PIECE_BYTES, Malformed, from_json, json_pieces, to_json
from kcore.etcd.methods import METHODS, Method
from kcore.network.exchange import Exchange
from kcore.network.grpc.calls import Call, ClientState
from kcore.network.grpc.status import Code, GrpcError
from kcore.network.http2.fields import Field, Head
from kstore.etcdapi.pages import JSON, Page

VALUES_MAX = 50_000
"""The most commas in one request, and the most quotes and braces in a request of a stream."""
PIECES_AT_ONCE = 200
"""The pieces of a large reply that become JSON in one event-loop iteration. Raft is served in between."""
ROUTES = {method.route: method for method in METHODS.values()}
ROUTES |= {f'kv/lease/{verb}': ROUTES[f'lease/{verb}'] for verb in ('revoke', 'timetolive', 'leases')}
_STATUS = {
    Code.CANCELLED: 408, Code.INVALID_ARGUMENT: 400, Code.DEADLINE_EXCEEDED: 504, Code.NOT_FOUND: 404,
    Code.ALREADY_EXISTS: 409, Code.PERMISSION_DENIED: 403, Code.RESOURCE_EXHAUSTED: 429, Code.FAILED_PRECONDITION: 400,
    Code.ABORTED: 409, Code.OUT_OF_RANGE: 400, Code.UNIMPLEMENTED: 501, Code.UNAVAILABLE: 503,
    Code.UNAUTHENTICATED: 401,
}  # fmt: skip
_TOKEN = re.compile(rb'\\.|["{}]', re.DOTALL)
_SPACE = re.compile(rb'[ \t\r\n]+').match
_BOM = b'\xef\xbb\xbf'


class JsonCall(Call):
    is_gateway = True

    def __init__(
        self, client: ClientState, exchange: Exchange, head: Head, method: Method, headers: Sequence[Field]
    ) -> None:
        super().__init__(
            client, exchange, {name.removeprefix(b'grpc-metadata-'): value for name, value in head.headers}
        )
        self._method = method
        self._headers = headers
        self._has_begun = self._is_in_string = False
        self._scanned = self._depth = self._tokens = 0
        self._converting = 0
        """The size of a large reply, while it becomes JSON. The call has closed by then."""

    def reply(self, message: bytes) -> None:
        if len(message) <= PIECE_BYTES or self.is_closed or self._method.streams_responses:
            super().reply(message)
            return
        self._converting = len(message)
        self.client.unsent.add(self._converting)
        self.end()
        self._convert(json_pieces(self._method.response.FromString(message)), [])

    def _convert(self, rest: Iterator[bytes], parts: list[bytes]) -> None:
        if not self._exchange.is_closed:
            part = b''.join(islice(rest, PIECES_AT_ONCE))
            if part:
                parts.append(part)
                self.client.loop.call_soon(self._convert, rest, parts)
                return
            page = Page(200, b''.join(parts), JSON)
            self._exchange.begin([*page.headers, *self._headers])
            self._write(page.body)
            self._exchange.end()
        self.client.unsent.add(-self._converting)
        self.client.wake()

    def _take(self) -> bytes | None:
        buffer = self._buffer
        if not self._scanned:
            space = _SPACE(buffer)
            if space:
                del buffer[: space.end()]
            if buffer and not buffer.startswith(b'{'):
                raise _invalid(f'invalid character {chr(buffer[0])!r} looking for beginning of value')
        end = self._scan()
        if not end:
            return None
        text = bytes(buffer[:end])
        del buffer[:end]
        return self._message(text)

    def _scan(self) -> int:
        """The end of the buffer's first object; 0 if it is incomplete. No byte is scanned twice, except the last."""
        for token in _TOKEN.finditer(self._buffer, self._scanned):
            self._scanned = token.end()
            self._tokens = self._tokens + 1
            if self._tokens > VALUES_MAX:
                break
            if token[0] == b'"':
                self._is_in_string = not self._is_in_string
            elif not self._is_in_string and len(token[0]) == 1:
                self._depth += 1 if token[0] == b'{' else -1
                if not self._depth:
                    self._scanned = self._tokens = 0
                    return token.end()
        self._scanned = max(self._scanned, len(self._buffer) - 1)  # a backslash may still get its character
        return 0

    def _check_size(self) -> None:
        most = 2 * self.client.server.message_bytes_max
        if len(self._buffer) > most:
            raise GrpcError(Code.RESOURCE_EXHAUSTED, f'grpc: received message larger than max ({most} bytes of JSON)')
        if self._tokens > VALUES_MAX:
            raise _too_many()

    def _only(self) -> bytes:
        return self._message(bytes(self._buffer).removeprefix(_BOM).strip() or b'{}')

    def _message(self, text: bytes) -> bytes:
        if text.count(b',') > VALUES_MAX:
            raise _too_many()
        request = self._method.request()
        try:
            from_json(request, orjson.loads(text))
        except (Malformed, orjson.JSONDecodeError) as e:
            raise _invalid(str(e)) from None
        message: bytes = request.SerializeToString()
        self.client.server.check_size(len(message))
        return message

    def _encode(self, message: bytes) -> bytes:
        response = to_json(self._method.response.FromString(message))
        return self._part(200, {'result': response} if self._method.streams_responses else response)

    def _finish(self, error: GrpcError | None) -> None:
        if self._converting:
            return
        if error is not None and (self._method.streams_responses or not self._has_begun):
            status = _STATUS.get(error.code, 500)
            text = str(error).encode(errors='replace').decode()
            body: dict[str, Any] = {'error': text, 'code': error.code, 'message': text}
            if self._method.streams_responses:
                phrase = HTTPStatus(status).phrase
                body = {'error': {'grpc_code': error.code, 'http_code': status, 'message': text, 'http_status': phrase}}
            self._write(self._part(status, body))
        elif not self._has_begun:
            self._exchange.begin([*Page(200, b'', JSON).headers, *self._headers])
        self._exchange.end()

    def _part(self, status: int, value: dict[str, Any]) -> bytes:
        """The next part of the body. The headers precede the first."""
        is_line = self._method.streams_responses
        body = orjson.dumps(value, option=orjson.OPT_APPEND_NEWLINE if is_line else None)
        if not self._has_begun:
            self._has_begun = True
            own = (
                [(b':status', b'%d' % status), (b'content-type', JSON)] if is_line else Page(status, body, JSON).headers
            )
            self._exchange.begin([*own, *self._headers])
        return body


def _invalid(text: str) -> GrpcError:
    return GrpcError(Code.INVALID_ARGUMENT, text)


def _too_many() -> GrpcError:
    return _invalid('etcdserver: request is too large')
