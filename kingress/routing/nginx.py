"""The default limits of ingress-nginx. They are enforced in its own class, and reported as gaps in the others.

Source: kubernetes/ingress-nginx, the defaults in internal/ingress/controller/config/config.go.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import ClassVar

from kcore.contracts.gaps import Gap
from kingress.routing.messages import UNKNOWN_LENGTH, Malformed, Request

RecordCase = Callable[[Gap, str, str], None]
"""Records a gap with its case and its subject."""
BODY_BYTES = 1 << 20
RESPONSE_HEAD_BYTES = 4096
LINE_BYTES = 8192
"""The longest request line or header line, with its CRLF."""
LINE_BUFFERS = 4
"""A head fills one small buffer, then this many of `LINE_BYTES`. No line spans two."""
FIRST_BUFFER_BYTES = 1024
RESPONSE_FRAME_BYTES = len(b'HTTP/1.1 200 OK\r\n\r\n')
"""What the head of a response has besides its headers."""
_REQUEST_FRAME_BYTES = len(b'  HTTP/1.1\r\n')
"""What a request line has besides its method and its target."""
_UNDERSCORE = ord('_')
_has_underscore_before_colon = re.compile(rb'_[^:\s_]*+:').search
"""A quick test, which spares most requests with cookies the exact one."""
_has_underscore_in_name = re.compile(rb'(?:[^:_]++:[^\n]*+\n)*+[^:_]*+_').match
_names = re.compile(rb'([^:]++):[^\n]*+\n').findall
_NAME_BYTES = b'abcdefghijklmnopqrstuvwxyz0123456789-'
_ONCE = (
    *(b'authorization', b'content-range', b'if-match', b'if-modified-since'),
    *(b'if-none-match', b'if-range', b'if-unmodified-since'),
)
_is_method = re.compile(rb'[A-Z_-]+').fullmatch
_has_broken_escape = re.compile(rb'[^?]*?%(?![0-9A-Fa-f]{2})').match

LARGE_BODY = 'A request had a body of over 1 MiB, for which ingress-nginx returns 413. Set proxy-body-size.'
LARGE_RESPONSE_HEAD = (
    "A response's headers exceeded the buffer of ingress-nginx, which returns 502. Raise proxy-buffer-size from 4k."
)
LONG_LINE = (
    'A request had a line of over 8 KiB, or headers of over 32 KiB, which ingress-nginx refuses. '
    'Shorten it, or set large-client-header-buffers there.'
)
UNDERSCORE_IN_NAME = (
    'A request had a header with "_" in its name, which ingress-nginx drops. '
    'Rename it, or set enable-underscores-in-headers there.'
)
PLAIN_HTTP2 = 'A request used HTTP/2 without TLS, which ingress-nginx refuses before 1.10. Use TLS.'
IDLE_WEBSOCKET = (
    'A WebSocket was used after a silence for which ingress-nginx closes it. Send pings, or raise proxy-read-timeout.'
)
STREAMED_UPLOAD = (
    'A backend answered during an upload, which ingress-nginx passes on only when it is complete. '
    'Set proxy-request-buffering to "off".'
)


@dataclass(slots=True, eq=False)
class NginxCheck:
    """The limits that ingress-nginx would apply to one Ingress. A request that exceeds one is reported."""

    enforces: ClassVar[bool] = False
    record_case: RecordCase
    subject: str
    limits_body: bool = True
    """Whether the default limit applies. The proxy enforces one that an annotation sets."""
    response_headers_bytes: int = RESPONSE_HEAD_BYTES - RESPONSE_FRAME_BYTES
    buffers_uploads: bool = True

    def report(self, case: str) -> None:
        self.record_case(Gap.INGRESS, case, self.subject)

    def on_request(self, request: Request, headers: bytes) -> None:
        """Judge the head of a request, with the client's own headers. The first conditions are cheap."""
        if len(headers) + len(request.target) > LINE_BYTES and _is_too_long(request, headers):
            self.report(LONG_LINE)
        if _UNDERSCORE in headers and _has_underscore_before_colon(headers) and _has_underscore_in_name(headers):
            self.report(UNDERSCORE_IN_NAME)
        if request.length > BODY_BYTES and self.limits_body:
            self.report(LARGE_BODY)

    def on_upload(self, request: Request, size: int, *, is_answered: bool) -> None:
        """Judge a body of which `size` bytes have arrived. is_answered: an HTTP/1.1 backend has begun its response."""
        if size > BODY_BYTES and self.limits_body:
            self.report(LARGE_BODY)
        if is_answered and self.buffers_uploads and request.length == UNKNOWN_LENGTH and request.body:
            self.report(STREAMED_UPLOAD)


class NginxLimits(NginxCheck):
    """Enforces those limits. The exchange applies the ones on bodies, responses and WebSockets."""

    __slots__ = ()
    enforces = True

    def on_request(self, request: Request, headers: bytes) -> None:
        """Refuse a request that nginx refuses, and drop the headers that it drops. Raises Malformed."""
        if len(headers) + len(request.target) + len(request.id) > LINE_BYTES // 2 and _is_too_long(request, headers):
            status = 414 if _first_line_bytes(request) > LINE_BYTES else 400
            raise _refusal('a line of over 8 KiB, or headers of over 32 KiB', status)
        if request.method == b'TRACE':
            raise _refusal('the method TRACE', 405)
        if not _is_method(request.method):
            raise _refusal('a method that is not in capital letters')
        if request.leaves_root or (b'%' in request.target and _has_broken_escape(request.target)):
            raise _refusal('a path above the root, or with an invalid escape')
        names = _names(headers.lower())
        if len(set(names)) < len(names) and (twice := [name for name in _ONCE if names.count(name) > 1]):
            raise _refusal(f'two {twice[0].decode()} headers')
        if b''.join(names).translate(None, _NAME_BYTES):
            request.remove({name for name in names if name.translate(None, _NAME_BYTES)})


def _refusal(what: str, status: int = 400) -> Malformed:
    return Malformed(f'ingress-nginx refuses {what}', status)


def _first_line_bytes(request: Request) -> int:
    return len(request.method) + len(request.target) + _REQUEST_FRAME_BYTES


def _is_too_long(request: Request, headers: bytes) -> bool:
    headers = b'Host: %b\r\n%bX-Request-ID: %b\r\n' % (request.authority, headers, request.id)
    if request.is_http2:  # browsers send each cookie as a field of its own
        fields = [_first_line_bytes(request), *map(len, re.split(rb'\n|; ', headers))]
        return max(fields) > LINE_BYTES or sum(fields) > LINE_BUFFERS * LINE_BYTES
    lines = [_first_line_bytes(request), *map(len, headers.splitlines(keepends=True))]
    room = FIRST_BUFFER_BYTES
    buffers = 0
    for size in lines:
        if size > room:
            buffers += 1
            room = LINE_BYTES
        room -= size
    return max(lines) > LINE_BYTES or buffers > LINE_BUFFERS
