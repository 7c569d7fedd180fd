"""Reads a tar stream entry by entry: ustar, PAX and GNU's long names.

`tarfile` keeps every entry in memory and searches headers with expressions that a hostile header makes quadratic.
Sparse files are refused: image builders do not write them. Source: tar(5) of libarchive, archive/tar of Go.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field

from knode.images.layers.errors import LayerError
from knode.images.layers.stream import LayerStream

BLOCK = 512
HEADER_BYTES_MAX = 1 << 20
"""Limit of a PAX header or a long name, which are held in memory."""
HEADERS_MAX = 8
"""Most PAX headers and long names before one entry."""
RECORDS_MAX = 10_000
"""The most PAX records of an archive, besides RECORDS_PER_ENTRY for each entry."""
RECORDS_PER_ENTRY = 32
PATH_BYTES_MAX = 4095
TRAILER_BYTES_MAX = 16 << 20
"""Limit of the padding after the last entry."""
ID_MAX = 2**32 - 1
FILE = b'0'
HARD_LINK = b'1'
LINK = b'2'
CHARACTER = b'3'
DEVICE = b'4'
DIRECTORY = b'5'
FIFO = b'6'
_PAX = b'x'
_GLOBAL_PAX = b'g'
_LONG_NAME = b'L'
_LONG_LINK = b'K'
_XATTR = b'SCHILY.xattr.'
_NO_SIZE = frozenset((HARD_LINK, LINK, CHARACTER, DEVICE, DIRECTORY, FIFO))


@dataclass(slots=True)
class TarEntry:
    """The header of one file in a tar archive."""

    name: bytes
    kind: bytes
    mode: int
    uid: int
    gid: int
    mtime: float
    size: int
    link: bytes = b''
    xattrs: dict[bytes, bytes] = field(default_factory=dict)


class TarReader:
    """Iterates over the entries of a tar stream. Content that `content` has not read is skipped. Raises LayerError."""

    def __init__(self, stream: LayerStream) -> None:
        self._stream = stream
        self._buffer = b''
        self._at = 0
        self._left = self._padding = 0
        """Unread bytes of the current entry."""

    @property
    def offset(self) -> int:
        """Position of the next unread byte in the uncompressed archive."""
        return self._stream.position - len(self._buffer) + self._at

    def __iter__(self) -> Iterator[TarEntry]:
        extended: dict[bytes, bytes] = {}
        headers = 0
        records_left = RECORDS_MAX
        while header := self._header():
            entry = _entry(header)
            if entry.kind not in {_PAX, _LONG_NAME, _LONG_LINK, _GLOBAL_PAX}:
                _extend(entry, extended)
                _validate(entry)
                extended = {}
                headers = 0
                records_left += RECORDS_PER_ENTRY
                entry.size = 0 if entry.kind in _NO_SIZE else entry.size
                self._expect(entry.size)
                yield entry
                continue
            headers += 1
            if headers > HEADERS_MAX:
                raise LayerError(f'an entry has more than {HEADERS_MAX} extended headers')
            text = self._text(entry.size)
            if entry.kind == _PAX:
                records = list(_records(text))
                records_left -= len(records)
                if records_left < 0:
                    raise LayerError(f'the archive has more than {RECORDS_PER_ENTRY} PAX records per entry')
                extended.update(records)
            elif entry.kind != _GLOBAL_PAX:
                extended[b'path' if entry.kind == _LONG_NAME else b'linkpath'] = _text_of(text)

    def content(self) -> Iterator[bytes]:
        """The unread content of the current entry, in chunks."""
        while self._left:
            piece = self._some(self._left)
            self._left -= len(piece)
            yield piece

    def drain(self) -> None:
        """Read what follows the last entry: it is part of the layer's hash."""
        end = self.offset
        while self._stream.read():
            if self._stream.position - end > TRAILER_BYTES_MAX:
                raise LayerError(f'more than {TRAILER_BYTES_MAX} bytes follow the end of the archive')

    def _expect(self, size: int) -> None:
        if size < 0:
            raise LayerError('an entry has a negative size')
        self._stream.check_size(self.offset + size)
        self._left = size
        self._padding = -size % BLOCK

    def _header(self) -> bytes | None:
        """The next header block, or None at the end. Some builders omit the final padding."""
        for _ in self.content():
            pass
        self._exactly(self._padding, at_end=True)
        self._padding = 0
        block = self._exactly(BLOCK, at_end=True)
        if not block or not block.strip(b'\0'):
            return None
        stated = _number(block[148:156])
        if sum(block) - sum(block[148:156]) + 8 * ord(' ') != stated:
            raise LayerError('not a tar archive, or a damaged one')
        return block

    def _text(self, size: int) -> bytes:
        if size > HEADER_BYTES_MAX:
            raise LayerError(f'an entry has a header of {size} bytes; the limit is {HEADER_BYTES_MAX}')
        self._expect(size)
        return b''.join(self.content())

    def _exactly(self, size: int, *, at_end: bool = False) -> bytes:
        """Read exactly `size` bytes. at_end: the stream may end here instead."""
        if len(self._buffer) - self._at >= size:  # nearly always
            piece = self._buffer[self._at : self._at + size]
            self._at += size
            return piece
        found = b''
        while len(found) < size:
            piece = self._some(size - len(found), at_end=at_end and not found)
            if not piece:
                return b''
            found += piece
        return found

    def _some(self, most: int, *, at_end: bool = False) -> bytes:
        if self._at == len(self._buffer):
            self._buffer = self._stream.read()
            self._at = 0
            if not self._buffer and not at_end:
                raise LayerError('the archive is truncated')
        piece = self._buffer[self._at : self._at + most]
        self._at += len(piece)
        return piece


def _entry(block: bytes) -> TarEntry:
    name = _text_of(block[:100])
    kind = block[156:157]
    if block[257:263] == b'ustar\0' and block[345]:
        name = _text_of(block[345:500]) + b'/' + name
    if kind in {b'\0', b'7'}:
        kind = DIRECTORY if name.endswith(b'/') else FILE
    mode, uid, gid, size, mtime = (
        _number(block[a:b]) for a, b in ((100, 108), (108, 116), (116, 124), (124, 136), (136, 148))
    )
    return TarEntry(name, kind, mode & 0o7777, uid, gid, mtime, size, _text_of(block[157:257]))


def _extend(entry: TarEntry, more: dict[bytes, bytes]) -> None:
    """Apply the values of extended headers. An empty one keeps that of the entry's own header."""
    if entry.kind == b'S' or any(key.startswith(b'GNU.sparse.') for key in more):
        raise LayerError('the archive has a sparse file, which is not supported')
    if not more:
        return
    entry.name = more.get(b'path') or entry.name
    entry.link = more.get(b'linkpath') or entry.link
    try:
        entry.size = int(more.get(b'size') or entry.size)
        entry.uid = int(more.get(b'uid') or entry.uid)
        entry.gid = int(more.get(b'gid') or entry.gid)
        entry.mtime = float(more.get(b'mtime') or entry.mtime)
    except ValueError:
        raise LayerError('an entry has a damaged PAX header') from None
    entry.xattrs = {key.removeprefix(_XATTR): value for key, value in more.items() if key.startswith(_XATTR)}


def _validate(entry: TarEntry) -> None:
    """Refuse values that no system call accepts."""
    for name in (entry.name, entry.link, *entry.xattrs):
        if len(name) > PATH_BYTES_MAX:
            raise LayerError(f'an entry has a name of {len(name)} bytes; the limit is {PATH_BYTES_MAX}')
        if b'\0' in name:
            raise LayerError('an entry has a name with a NUL byte')
    if not (0 <= entry.uid <= ID_MAX and 0 <= entry.gid <= ID_MAX):
        raise LayerError(f'an entry has an owner outside 0 to {ID_MAX}')
    if math.isnan(entry.mtime):
        raise LayerError('an entry has an invalid time')


def _records(text: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Parse PAX records: lines of `LENGTH KEY=VALUE`, where the length counts the whole line."""
    at = 0
    while at < len(text) and text[at]:
        digits = text[at : at + 8].partition(b' ')[0]
        length = int(digits) if digits.isdigit() else 0
        key, equals, value = text[at + len(digits) + 1 : at + length].partition(b'=')
        if not equals or not value.endswith(b'\n'):
            raise LayerError('an entry has a damaged PAX header')
        yield key, value[:-1]
        at += length


def _text_of(field_: bytes) -> bytes:
    return field_.partition(b'\0')[0]


def _number(field_: bytes) -> int:
    """Parse a numeric header field: octal text, or base 256 for large values."""
    if field_[0] & 0x80:
        return int.from_bytes(bytes((field_[0] & 0x7F, *field_[1:])), signed=False) if field_[0] == 0x80 else -1
    text = field_.strip(b' \0')
    try:
        return int(text, 8) if text else 0
    except ValueError:
        raise LayerError('not a tar archive, or a damaged one') from None
