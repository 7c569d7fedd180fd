"""Escapes the URLs of HTTP probes and hooks as a kubelet does.

A path that is fit to be sent stays as it is. Any other is decoded and escaped anew, so its `%2F` becomes a slash.
A query is never escaped, and a fragment is not sent. Source: pkg/probe/http/request.go, Go's net/url.
"""

import re
from urllib.parse import quote, unquote_to_bytes

_PARTS = re.compile(
    r'(?P<origin>(?:[A-Za-z][A-Za-z0-9+.-]*:)?//[^/?#]+)?(?P<path>[^?#]*)(?P<query>[^#]*)(?P<fragment>.*)', re.DOTALL
)
_FIT_PATH = re.compile(r"[A-Za-z0-9._~!$&'()*+,;=:@\[\]%/-]*")
_BAD_ESCAPE = re.compile(r'%(?![0-9A-Fa-f]{2})')
_CONTROL = re.compile(r'[\x00-\x1f\x7f]')
_UNESCAPED = '$&+,/:;=@'


def request_target(path: str) -> str:
    """The path and query that are sent for the `path` of an `httpGet`. One that is no URL is escaped as a whole."""
    try:
        _, target = split_reference(path)
    except ValueError:
        target = quote(path, _UNESCAPED)
    return target if target.startswith('/') else f'/{target}'


def split_reference(reference: str) -> tuple[str, str]:
    """A URL's scheme and host if it has them, and its escaped path with its query. Raises ValueError."""
    parts = _PARTS.fullmatch(reference)
    assert parts is not None
    path = parts['path']
    if _BAD_ESCAPE.search(path + parts['fragment']) or _CONTROL.search(path + parts['query']):
        raise ValueError(f'invalid URL {reference!r}')
    if not _FIT_PATH.fullmatch(path):
        path = quote(unquote_to_bytes(path.encode(errors='surrogateescape')), _UNESCAPED)
    return parts['origin'] or '', path + parts['query']
