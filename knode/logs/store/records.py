"""Turns CRI records into whole lines with their time stamps. Pure.

A stamp stays text (`2026-01-02T03:04:05.000000006`): it sorts like the time, and few are ever converted.
"""

import calendar
import io
import re
from functools import lru_cache
from operator import itemgetter
from typing import NamedTuple

from kcore.logql.model import SECOND, format_nano
from knode.runtime.shim import logs as shim

STAMP_BYTES = 29
LINE_BYTES_MAX = 256 << 10
"""The size limit of a stored line. A longer line is stored as several. Source: the default `max_line_size` of Loki."""
_HEAD = b'0000-00-00T00:00:00.000000000Z stdout F '
_STREAM_COLUMN = _HEAD.index(b'out')
_TAG_COLUMN = _HEAD.index(b'F')
_SHAPE = bytes.maketrans(b'123456789P', b'000000000F')
_STREAMS = {ord('o'): 'stdout', ord('e'): 'stderr'}
_head, _stamp, _text = (itemgetter(slice(*part)) for part in ((0, len(_HEAD)), (0, STAMP_BYTES), (len(_HEAD), -1)))


class Lines(NamedTuple):
    stamps: list[bytes]
    texts: list[bytes]


def parse(records: bytes, *, final: bool = False) -> tuple[dict[str, Lines], bytes]:
    """The lines by stream, and the records of unfinished lines. Lines that are no records are skipped.

    final:  no record follows, so an unfinished line counts as a line.
    """
    rows = io.BytesIO(records).readlines()
    heads = b''.join(map(_head, rows))  # they have one width, so they are checked together and read by columns
    if _shape(heads) != _HEAD * len(rows):
        rows = [row for row in rows if _shape(_head(row)) == _HEAD]
        heads = b''.join(map(_head, rows))
    found = {}
    unfinished = b''
    letters = heads[_STREAM_COLUMN :: len(_HEAD)]
    for letter, name in _STREAMS.items():
        if letter not in letters:
            continue
        own = rows if letters.count(letter) == len(rows) else [row for row in rows if row[_STREAM_COLUMN] == letter]
        lines = Lines(list(map(_stamp, own)), list(map(_text, own)))
        if b'P' in heads:
            lines, continues = _joined(lines, [row[_TAG_COLUMN] == ord('P') for row in own])
            if continues and not final:
                unfinished += b'%sZ %s P %s\n' % (lines.stamps.pop(), name.encode(), lines.texts.pop())
        if lines.texts:
            found[name] = lines
    return found, unfinished


def _shape(heads: bytes) -> bytes:
    return heads.translate(_SHAPE).replace(b'err', b'out')


def _joined(parts: Lines, partials: list[bool]) -> tuple[Lines, bool]:
    """Join partial records into lines, and tell whether the last line continues.

    A short partial record ends the output.
    """
    lines = Lines([], [])
    continues = False
    for stamp, text, partial in zip(*parts, partials, strict=True):
        if continues and len(lines.texts[-1]) + len(text) <= LINE_BYTES_MAX:
            lines.texts[-1] += text
        else:
            lines.stamps.append(stamp)
            lines.texts.append(text)
        continues = partial and len(text) >= shim.LINE_BYTES_MAX
    return lines, continues


def is_stamp(text: bytes) -> bool:
    return text.translate(_SHAPE) == _HEAD[:STAMP_BYTES]


def time_of(stamp: bytes) -> int:
    return _minute(stamp[:16]) + int(stamp[17:19] + stamp[20:])


@lru_cache(256)
def _minute(text: bytes) -> int:
    """Parse the minute of a stamp. An impossible date, which only a damaged file has, counts as 1970."""
    year, month, *rest = map(int, re.split(rb'[-T:]', text))
    return calendar.timegm((year, month, *rest, 0)) * SECOND if 1970 <= year < 2200 and 1 <= month <= 12 else 0


def stamp_of(time: int) -> bytes:
    return format_nano(time).encode()[:STAMP_BYTES]


def by_columns(stamps: list[bytes]) -> bytes:
    """Transpose the stamps: all first characters, then all second ones, and so on. This compresses a third smaller."""
    rows = b''.join(stamps)
    return b''.join(rows[column::STAMP_BYTES] for column in range(STAMP_BYTES))


def from_columns(columns: bytes) -> list[bytes]:
    count = len(columns) // STAMP_BYTES
    rows = bytearray(b'\n' * (len(columns) + count - 1))
    for column in range(STAMP_BYTES):
        rows[column :: STAMP_BYTES + 1] = columns[column * count : (column + 1) * count]
    return bytes(rows).split(b'\n')
