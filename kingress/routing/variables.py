"""nginx's variables in the values of annotations. A value is inserted once, and encoded for its place.

Source: nginx.org, "Embedded Variables" of ngx_http_core_module; kubernetes/ingress-nginx, nginx.tmpl.
"""

import re
from collections.abc import Callable, Iterable
from functools import partial
from typing import Literal

from kcore.regexes import within
from kingress.routing import paths
from kingress.routing.messages import Request, host_of

Text = Callable[[Request], bytes]
Place = Literal['path', 'query', 'url', 'header']
PLACEHOLDERS_MAX = 16
OF_RULES = b'namespace', b'ingress_name', b'service_name', b'service_port', b'location_path'
_SAFE = {'query': '/', 'header': bytes(range(0x20, 0x7F)).decode()}
_VARIABLE = re.compile(rb'\$(?:\{(\w+)\}|(\d|\w+))')


def _header(name: bytes, request: Request) -> bytes:
    return request.header(name) or b''


def _value(name: bytes, pairs: Iterable[bytes]) -> bytes:
    split = (pair.strip().partition(b'=') for pair in pairs)
    return next((value for key, _, value in split if key.lower() == name), b'')


def cookie(name: bytes, request: Request) -> bytes:
    """The value of a request's cookie; empty if it has none. As in nginx, the name's case is ignored."""
    return _value(name.lower(), re.split(b'[;,]', _header(b'cookie', request)))


_authority = partial(_header, b'x-forwarded-host')
"""Reads the Host header that the client sent, even after `upstream-vhost` has replaced it."""
_ENCODED: dict[bytes, Text] = {
    b'host': lambda request: host_of(_authority(request)),
    b'escaped_request_uri': lambda request: paths.encoded(request.target, safe=''),
    b'request_uri': lambda request: request.target,
    b'is_args': lambda request: request.query[:1],
    **dict.fromkeys((b'args', b'query_string'), lambda request: request.query[1:]),
    **dict.fromkeys((b'http_host', b'best_http_host'), _authority),
}
"""The variables that hold parts of the request's URL, as the client has encoded them."""
_PLAIN: dict[bytes, Text] = {
    b'uri': lambda request: request.path,
    b'request_method': lambda request: request.method,
    **dict.fromkeys((b'remote_addr', b'binary_remote_addr'), partial(_header, b'x-real-ip')),
    **dict.fromkeys((b'scheme', b'pass_access_scheme'), partial(_header, b'x-scheme')),
    **dict.fromkeys((b'server_port', b'pass_port'), partial(_header, b'x-forwarded-port')),
    **dict.fromkeys((b'req_id', b'request_id'), partial(_header, b'x-request-id')),
}


def _variable(name: bytes) -> tuple[Text, bool]:
    """The function that reads a variable, and whether its value is URL-encoded already."""
    family, _, key = name.partition(b'_')
    known = _ENCODED.get(name) or _PLAIN.get(name)
    if known:
        return known, name in _ENCODED
    if name in OF_RULES or name.isdigit():
        return lambda request: request.variables.get(name, b''), False
    if key and family == b'arg':
        return lambda request: _value(key, request.query[1:].split(b'&')), True
    if key and family == b'cookie':
        return partial(cookie, key), False
    if key and family == b'http':
        return partial(_header, key.replace(b'_', b'-')), False
    raise ValueError(f'the variable ${name.decode()[:50]} is not supported')


def _inserted(name: bytes, place: Place) -> Text:
    read, is_encoded = _variable(name.lower())
    if is_encoded and place != 'path':
        return read
    safe = _SAFE.get(place, paths.SAFE)
    return lambda request: paths.encoded(read(request), safe)


def check_count(text: bytes) -> None:
    """Raise ValueError if a text has too many variables."""
    within(len(_VARIABLE.findall(text)), PLACEHOLDERS_MAX, 'placeholders')


def template(text: bytes, place: Place = 'url') -> Text:
    """Compile a text with variables.

    No value adds a control character, a space to a URL, or a `?` to a path. Raises ValueError.
    """
    check_count(text)
    parts: list[tuple[bytes, Text]] = []
    at = 0
    for found in _VARIABLE.finditer(text):
        before = text[at : found.start()]
        at = found.end()
        place = 'query' if b'?' in before else place
        parts.append((before, _inserted(found[1] or found[2], place)))
    return lambda request: b''.join(before + read(request) for before, read in parts) + text[at:]
