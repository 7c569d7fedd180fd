"""Lets llhttp parse requests that it refuses: any method (RFC 9110, 9.1), and bytes above 127 in the target.

llhttp gets a substitute for such a request line, and alone decides where each message ends. To find the lines, the
stream is cut wherever a message could end, so that each request begins a piece.
"""

from __future__ import annotations

import re

from kingress.routing.messages import METHODS, TOKEN

TARGET_BYTES_MAX = 16 * 1024
LINE_BYTES_MAX = TARGET_BYTES_MAX + 1024
CUTS_MAX = 64
"""Most cuts of chunked bodies in one read. The rest is fed whole, so llhttp would refuse an unusual request in it."""
_LINE = re.compile(rb'(%b) ([!-~\x80-\xff]++)( HTTP/1\.[01]\r\n)' % TOKEN).match
_UNFINISHED = re.compile(rb'[ -~\x80-\xff]++\r?\Z').match
_BLANKS = re.compile(rb'[\r\n]*').match
_ASCII = bytes(range(128)) + b'x' * 128


def is_unfinished(data: bytes, at: int) -> bool:
    """Whether more data can make the rest a request line."""
    return len(data) - at <= LINE_BYTES_MAX and _UNFINISHED(data, at) is not None


def substitute(piece: bytes) -> tuple[bytes, tuple[bytes, bytes] | None]:
    """The start of a request for llhttp. If it was changed, also the real method and target."""
    found = _LINE(piece, 0, LINE_BYTES_MAX)
    if found is None or (found[1] in METHODS and found[2].isascii()):
        return piece, None
    return b'POST %b%b' % (found[2].translate(_ASCII), piece[found.start(3) :]), (found[1], found[2])


def after_blanks(data: bytes, at: int) -> int:
    found = _BLANKS(data, at)
    return found.end() if found else at


def after_empty_line(data: bytes, at: int) -> int:
    """Where a head or a chunked body ends at the earliest. Earlier data may hold the start of the empty line."""
    if data.startswith((b'\n', b'\r\n'), at):
        return data.index(b'\n', at) + 1
    found = data.find(b'\n\r\n', at)
    return found + 3 if found >= 0 else len(data)
