"""Reads and writes the file format of bbolt, the B+tree in which etcd keeps its data.

A file is a row of pages. Pages 0 and 1 each name the root of a tree, whose values are the roots of the buckets' trees.
A page has a header, a table of elements, and then their keys and values. It may overflow into the pages after it.

Source: go.etcd.io/bbolt, internal/common. PyPI has no maintained library for the format.
"""

import os
from collections.abc import Generator, Iterable, Iterator, Mapping
from struct import Struct
from typing import BinaryIO, NamedTuple

from kstore.errors import Corrupt

PAGE_BYTES = 4096
"""The page size of the files that we write."""
ROW_BYTES_MAX = 16 * 1024 * 1024
"""The largest key and value that is read."""
DEPTH_MAX = 32
"""The most levels of a tree that is read."""

Row = tuple[bytes, bytes]

_MAGIC = 0xED0CDAED
_VERSION = 2
_BRANCH = 1
_LEAF = 2
_META = 4
_FREELIST = 16
_IS_BUCKET = 1
_FIRST_PAGE = 3  # after the two meta pages and the list of free pages
_HEADER = Struct('<QHHI')  # page number, kind, elements, overflow pages
_BRANCH_ELEMENT = Struct('<IIQ')  # distance to the key, its size, child page
_LEAF_ELEMENT = Struct('<IIII')  # flags, distance to the key, its size, size of the value
_BUCKET = Struct('<QQ')  # root page, or 0 if a leaf follows in place; sequence
_META_FIELDS = Struct('<IIIIQQQQQ')
_ELEMENT_BYTES = 16
_META_END = _HEADER.size + _META_FIELDS.size + 8


class _Meta(NamedTuple):
    magic: int
    version: int
    page_bytes: int
    flags: int
    root: int
    sequence: int
    freelist: int
    pages: int
    transaction: int


def _checksum(data: bytes) -> bytes:
    """The 64-bit FNV-1a."""
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 % (1 << 64)
    return value.to_bytes(8, 'little')


def begins_file(start: bytes) -> bool:
    """Whether these first bytes are those of a bbolt file."""
    return start[_HEADER.size : _HEADER.size + 4] == _MAGIC.to_bytes(4, 'little')


# -- writing ---------------------------------------------------------------------------------------------------------


class BoltWriter:
    """Builds the trees from their leaves upwards, and holds about one page for each level.

    A file is `head()` followed by `body()`, but the head is known only after the body. To stream a file, run `body`
    twice on the same rows.
    """

    def __init__(self) -> None:
        self._pages = _FIRST_PAGE
        self._root = 0

    @property
    def size_bytes(self) -> int:
        """The size of the file. It is known once `body` has been consumed."""
        return self._pages * PAGE_BYTES

    def head(self) -> bytes:
        """Encode the first pages of the file. Call it once `body` has been consumed."""
        pages = []
        for number in (0, 1):
            meta = _META_FIELDS.pack(*_Meta(_MAGIC, _VERSION, PAGE_BYTES, 0, self._root, 0, 2, self._pages, number))
            pages.append(_HEADER.pack(number, _META, 0, 0) + meta + _checksum(meta))
        pages.append(_HEADER.pack(2, _FREELIST, 0, 0))
        return b''.join(page.ljust(PAGE_BYTES, b'\0') for page in pages)

    def body(self, buckets: Mapping[bytes, Iterable[Row]]) -> Iterator[bytes]:
        """The pages of these buckets, whose rows come by ascending key."""
        roots = []
        for name in sorted(buckets):
            root = yield from self._tree(buckets[name], 0)
            roots.append((name, _BUCKET.pack(root, 0)))
        self._root = yield from self._tree(roots, _IS_BUCKET)

    def _tree(self, rows: Iterable[Row], flags: int) -> Generator[bytes, None, int]:
        """Yield the pages of one tree, and return the number of its root."""
        levels = [_Level()]
        for row in rows:
            levels[0].add(row)
            depth = 0
            while full := levels[depth].take_page():
                yield self._child(levels, depth, full, flags)
                depth += 1
        for depth, level in enumerate(levels[:-1]):
            yield self._child(levels, depth, level.rows, flags)
        root = self._pages
        yield self._page(levels[-1].rows, len(levels) - 1, flags)
        return root

    def _child(self, levels: list[_Level], depth: int, rows: list[Row], flags: int) -> bytes:
        """Encode a page, and add its first key to the parent level."""
        if depth + 1 == len(levels):
            levels.append(_Level())
        levels[depth + 1].add((rows[0][0], self._pages.to_bytes(8, 'little')))
        return self._page(rows, depth, flags)

    def _page(self, rows: list[Row], depth: int, flags: int) -> bytes:
        table = []
        data = []
        distance = len(rows) * _ELEMENT_BYTES
        for key, value in rows:
            if depth:
                table.append(_BRANCH_ELEMENT.pack(distance, len(key), int.from_bytes(value, 'little')))
                data.append(key)
            else:
                table.append(_LEAF_ELEMENT.pack(flags, distance, len(key), len(value)))
                data.append(key + value)
            distance += len(data[-1]) - _ELEMENT_BYTES
        body = b''.join(table + data)
        pages = -(-(_HEADER.size + len(body)) // PAGE_BYTES)
        header = _HEADER.pack(self._pages, _BRANCH if depth else _LEAF, len(rows), pages - 1)
        self._pages += pages
        return (header + body).ljust(pages * PAGE_BYTES, b'\0')


class _Level:
    """The rows of one level of a tree that are in no page yet."""

    def __init__(self) -> None:
        self.rows: list[Row] = []
        self._bytes = _HEADER.size

    def add(self, row: Row) -> None:
        self.rows.append(row)
        self._bytes += _size(row)

    def take_page(self) -> list[Row]:
        """The rows of a full page, if there is one. Two stay: bbolt panics on a branch with a single child."""
        if len(self.rows) < 4 or self._bytes - _size(self.rows[-1]) <= PAGE_BYTES:
            return []
        page = self.rows[:-2]
        self.rows = self.rows[-2:]
        self._bytes = _HEADER.size + sum(map(_size, self.rows))
        return page


def _size(row: Row) -> int:
    return _ELEMENT_BYTES + len(row[0]) + len(row[1])


# -- reading ---------------------------------------------------------------------------------------------------------


class Reader:
    """Reads a file that may be hostile. Every method raises Corrupt or OSError.

    It holds one row, and one table of elements for each level. A scan takes time in proportion to the file's size.
    """

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._size = file.seek(0, os.SEEK_END)
        first = self._meta(0)
        if first is None:
            raise Corrupt('its first page is damaged')
        second = self._meta(first.page_bytes)
        meta = second if second is not None and second.transaction > first.transaction else first
        self._page_bytes = first.page_bytes
        self._pages = meta.pages
        self._root = meta.root
        if self._pages * self._page_bytes > self._size:
            raise Corrupt('it is cut short')

    def has(self, bucket: bytes) -> bool:
        return any(name == bucket for _, name, _, _ in self._page(self._root, [self._pages], 0))

    def rows(self, bucket: bytes) -> Iterator[Row]:
        """The rows of a bucket, by ascending key. A bucket that does not exist has none."""
        for flags, name, at, size in self._page(self._root, [self._pages], 0):
            if name != bucket:
                continue
            if not flags & _IS_BUCKET or size < _BUCKET.size:
                raise Corrupt(f'{bucket.decode()} is no bucket')
            root, _ = _BUCKET.unpack(self._read(at, _BUCKET.size))
            budget = [self._pages]
            found = self._page(root, budget, 0) if root else self._node(at + _BUCKET.size, at + size, budget, 0)
            yield from self._values(bucket, found)
            return

    def _values(self, bucket: bytes, found: Iterator[tuple[int, bytes, int, int]]) -> Iterator[Row]:
        previous = b''
        for flags, key, at, size in found:
            if flags or key <= previous:
                raise Corrupt(f'the bucket {bucket.decode()} is out of order, or holds another bucket')
            previous = key
            yield key, self._read(at, size)

    def _meta(self, at: int) -> _Meta | None:
        data = self._read(at, _META_END)[_HEADER.size :]
        meta = _Meta._make(_META_FIELDS.unpack_from(data))
        sound = (meta.magic, meta.version) == (_MAGIC, _VERSION) and _checksum(data[:-8]) == data[-8:]
        return meta if sound and meta.page_bytes >= 512 else None

    def _page(self, number: int, budget: list[int], depth: int) -> Iterator[tuple[int, bytes, int, int]]:
        """Iterate over the elements at or below a page. `budget` counts the pages left to visit, which ends a loop."""
        if not 2 <= number < self._pages:
            raise Corrupt(f'it has no page {number}')
        start = number * self._page_bytes
        own_number, _, _, overflow = _HEADER.unpack(self._read(start, _HEADER.size))
        budget[0] -= 1 + overflow
        if own_number != number or number + overflow >= self._pages or budget[0] < 0 or depth > DEPTH_MAX:
            raise Corrupt(f'page {number} is damaged, or its tree has a loop')
        return self._node(start, start + (1 + overflow) * self._page_bytes, budget, depth)

    def _node(self, start: int, end: int, budget: list[int], depth: int) -> Iterator[tuple[int, bytes, int, int]]:
        """The flags, the key, and the offset and size of the value of each element at or below a page."""
        _, kind, count, _ = _HEADER.unpack(self._read(start, _HEADER.size))
        first = start + _HEADER.size
        used = first + count * _ELEMENT_BYTES
        if kind not in (_BRANCH, _LEAF) or used > end:
            raise Corrupt(f'the page at byte {start} is damaged')
        table = self._read(first, used - first)
        if kind == _BRANCH:
            for _, _, child in _BRANCH_ELEMENT.iter_unpack(table):
                yield from self._page(child, budget, depth + 1)
            return
        for n, (flags, distance, key_bytes, value_bytes) in enumerate(_LEAF_ELEMENT.iter_unpack(table)):
            at = first + n * _ELEMENT_BYTES + distance
            overlaps = at < used
            used = at + key_bytes + value_bytes
            if overlaps or used > end:
                raise Corrupt(f'the rows of the page at byte {start} overlap, or leave it')
            yield flags, self._read(at, key_bytes), at + key_bytes, value_bytes

    def _read(self, at: int, size: int) -> bytes:
        if size > ROW_BYTES_MAX:
            raise Corrupt(f'it has a row of {size} bytes, and the limit is {ROW_BYTES_MAX}')
        self._file.seek(at)
        data = self._file.read(size)
        if len(data) < size:
            raise Corrupt('it is cut short')
        return data
