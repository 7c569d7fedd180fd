"""Notices the requests of an Ingress that ingress-nginx would have treated differently, and reports them as gaps.

Source: kubernetes/ingress-nginx, the defaults in internal/ingress/controller/config/config.go.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field

from kcore.contracts.gaps import Gap
from kingress.routing.messages import UNKNOWN_LENGTH, Request

RecordCase = Callable[[Gap, str, str], None]
"""Records a gap with its case and its subject."""
BODY_BYTES = 1 << 20
RESPONSE_HEAD_BYTES = 4096
LINE_BYTES = 8192
"""The longest request line or header line, with its CRLF."""
REQUEST_HEAD_BYTES = 4 * LINE_BYTES
RESPONSE_FRAME_BYTES = len(b'HTTP/1.1 200 OK\r\n\r\n')
"""What the head of a response has besides its headers."""
_REQUEST_FRAME_BYTES = len(b'  HTTP/1.1\r\n')
"""What a request line has besides its method and its target."""
_UNDERSCORE = ord('_')
_has_underscore_before_colon = re.compile(rb'_[^:\s_]*+:').search
"""A quick test, which spares most requests with cookies the exact one."""
_has_underscore_in_name = re.compile(rb'(?:[^:_]++:[^\n]*+\n)*+[^:_]*+_').match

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
    """The limits that ingress-nginx would apply to one Ingress. The proxy enforces none of them."""

    record_case: RecordCase
    subject: str
    limits_body: bool = True
    """Whether the default limit applies. The proxy enforces one that an annotation sets."""
    response_headers_bytes: int = RESPONSE_HEAD_BYTES - RESPONSE_FRAME_BYTES
    buffers_uploads: bool = True
    ignored: dict[str, str] = field(default_factory=dict)
    """The cases that any request relies on, each with its subject. The first request reports them."""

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
        while self.ignored:
            self.record_case(Gap.INGRESS, *self.ignored.popitem())

    def on_upload(self, request: Request, size: int, *, is_answered: bool) -> None:
        """Judge a body of which `size` bytes have arrived. is_answered: an HTTP/1.1 backend has begun its response."""
        if size > BODY_BYTES and self.limits_body:
            self.report(LARGE_BODY)
        if is_answered and self.buffers_uploads and request.length == UNKNOWN_LENGTH and request.body:
            self.report(STREAMED_UPLOAD)


def _is_too_long(request: Request, headers: bytes) -> bool:
    first_line = len(request.method) + len(request.target) + _REQUEST_FRAME_BYTES
    lines = [first_line, *map(len, headers.splitlines(keepends=True))]
    return max(lines) > LINE_BYTES or sum(lines) > REQUEST_HEAD_BYTES
