"""Path normalisation, so that no spelling of a path avoids the rule that protects it.

As in nginx, rules match the decoded path with dot segments resolved and slashes merged. The backend gets the client's
spelling, but without dot segments.
"""

import re
from urllib.parse import quote_from_bytes, unquote_to_bytes

from kingress.routing.messages import Malformed, Request

SAFE = "/!$&'()*+,;=:@"
"""The characters that need no percent-encoding in a path."""
_PLAIN = re.compile(rb'((?=/)(?:/[^/%.?#][^/%?#]*+)*/?)(?:\?|\Z)').match
_ABSOLUTE = re.compile(rb'(?i)https?://([^/?#]+)/?(.*)')
_SLASHES = re.compile(rb'//+')
_SEGMENT = re.compile(rb'(?i)(?:/|%2f)+(?:(?!%2f)[^/?])+')
_DOTS = {b'.', b'..'}


def normalise_path(request: Request) -> None:
    """Set `request.path`. Raises Malformed."""
    plain = _PLAIN(request.target)
    if plain:
        request.path = plain[1]
        return
    absolute = _ABSOLUTE.fullmatch(request.target)
    if absolute:
        request.authority = absolute[1]
        request.target = b'/' + absolute[2]
    raw = request.target.partition(b'?')[0]
    if not raw.startswith(b'/') or b'#' in raw:
        raise Malformed('the request target is not a path')
    kept: list[bytes] = []
    for segment in raw.split(b'/')[1:]:
        text = unquote_to_bytes(segment)
        if text == b'..':
            request.leaves_root |= not kept
            del kept[-1:]
        elif text != b'.':
            kept.append(segment)
    raw = b'/'.join([b'', *kept]) + (b'/' if text in _DOTS else b'')
    request.path = percent_decoded(raw)
    request.target = raw + request.query
    if b'\0' in request.path or _DOTS.intersection(request.path.split(b'/')):
        raise Malformed('the path has a NUL, or a dot segment beside an encoded slash')


def percent_decoded(path: bytes | str) -> bytes:
    return _SLASHES.sub(b'/', unquote_to_bytes(path))


def encoded(path: bytes, safe: str = SAFE) -> bytes:
    return quote_from_bytes(path, safe).encode()


def url(text: str) -> bytes:
    """A URL from a manifest, or a part of one, with spaces and control characters encoded."""
    return encoded(text.encode(), SAFE + '%?#[]{}')


def without_segments(target: bytes, count: int) -> bytes:
    """The rest of a request target after its first segments, in the client's spelling."""
    at = 0
    for _ in range(count):
        segment = _SEGMENT.match(target, at)
        if segment:
            at = segment.end()
    rest = target[at:]
    return b'/' + rest[3:] if rest[:3].lower() == b'%2f' else rest
