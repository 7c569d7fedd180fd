"""Reads and writes the file format of bbolt, the B+tree in which etcd keeps its data.

A file is a row of pages. Pages 0 and 1 each name the root of a tree, whose values are the roots of the buckets' trees.
A page has a header, a table of elements, and then their keys and values. It may overflow into the pages after it.

Source: go.etcd.io/bbolt, internal/common. PyPI has no maintained library for the format.
"""

import os
from collections.abc import Generator, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import islice, pairwise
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
_Leaf = tuple[int, int, int]
"""The offsets at which a leaf begins and ends, and the number of its elements."""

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


class Page(NamedTuple):
    """A node of a tree, before it is encoded."""

    number: int
    pages: int
    """The page itself, and those that it overflows into."""
    rows: list[Row]
    is_branch: bool
    flags: int

    def encode(self) -> bytes:
        number, pages, rows, is_branch, flags = self
        table = [_HEADER.pack(number, _BRANCH if is_branch else _LEAF, len(rows), pages - 1)]
        data: list[bytes] = []
        distance = len(rows) * _ELEMENT_BYTES
        for key, value in rows:
            if is_branch:
                table.append(_BRANCH_ELEMENT.pack(distance, len(key), int.from_bytes(value, 'little')))
                data.append(key)
                distance += len(key) - _ELEMENT_BYTES
            else:
                table.append(_LEAF_ELEMENT.pack(flags, distance, len(key), len(value)))
                data += key, value
                distance += len(key) + len(value) - _ELEMENT_BYTES
        return b''.join(table + data).ljust(pages * PAGE_BYTES, b'\0')


class BoltWriter:
    """Builds the trees from their leaves upwards, and holds about one page for each level.

    A file is `head()` followed by the pages of `body()`, but the head is known only after the body. To stream a file,
    run `body` twice on the same rows, and encode its pages only the second time.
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

    def body(self, buckets: Mapping[bytes, Iterable[Row]]) -> Iterator[Page]:
        """The pages of these buckets, whose rows come by ascending key."""
        roots = []
        for name in sorted(buckets):
            root = yield from self._tree(buckets[name], 0)
            roots.append((name, _BUCKET.pack(root, 0)))
        self._root = yield from self._tree(roots, _IS_BUCKET)

    def _tree(self, rows: Iterable[Row], flags: int) -> Generator[Page, None, int]:
        """Yield the pages of one tree, and return the number of its root."""
        levels = [_Level(is_branch=False)]
        add = levels[0].add
        for row in rows:
            full = add(row)
            depth = 0
            while full:
                page = self._page(*full, depth, flags)
                yield page
                depth += 1
                if depth == len(levels):
                    levels.append(_Level(is_branch=True))
                full = levels[depth].add(_link(page))
        for depth, (level, parent) in enumerate(pairwise(levels)):
            page = self._page(level.rows, level.size, depth, flags)
            yield page
            parent.add(_link(page), is_last=True)
        root = self._page(levels[-1].rows, levels[-1].size, len(levels) - 1, flags)
        yield root
        return root.number

    def _page(self, rows: list[Row], size: int, depth: int, flags: int) -> Page:
        page = Page(self._pages, -(-size // PAGE_BYTES), rows, depth > 0, flags)
        self._pages += page.pages
        return page


def _link(page: Page) -> Row:
    """The row that stands for a page in its parent."""
    return page.rows[0][0], page.number.to_bytes(8, 'little')


class _Level:
    """The rows of one level of a tree that are in no page yet."""

    def __init__(self, *, is_branch: bool) -> None:
        self.rows: list[Row] = []
        self.size = _HEADER.size
        """The bytes of a page with these rows."""
        self._newest_size = 0
        self._overhead = _ELEMENT_BYTES - 8 if is_branch else _ELEMENT_BYTES  # a branch's element includes the value

    def add(self, row: Row, *, is_last: bool = False) -> tuple[list[Row], int] | None:
        """Add a row. Returns the rows and the size of a full page, if there is one.

        Two rows stay, because bbolt panics on a branch with a single child.
        """
        rows = self.rows
        rows.append(row)
        before = self.size
        previous = self._newest_size
        self._newest_size = size = self._overhead + len(row[0]) + len(row[1])
        if before <= PAGE_BYTES or len(rows) < 4 or is_last:
            self.size += size
            return None
        self.rows = rows[-2:]
        self.size = _HEADER.size + previous + size
        return rows[:-2], before - previous


# -- reading ---------------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class _Walk:
    """One pass over a tree."""

    pages_left: int
    """The pages that it may still visit, which ends a loop."""
    step: int = 1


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
        return any(name == bucket for _, name, _, _ in self._elements(self._page(self._root, _Walk(self._pages), 0)))

    def rows(self, bucket: bytes) -> Iterator[Row]:
        """The rows of a bucket, by ascending key. A bucket that does not exist has none."""
        previous = b''
        for flags, key, at, size in self._elements(self._leaves(bucket)):
            if flags or key <= previous:
                raise Corrupt(f'the bucket {bucket.decode()} is out of order, or holds another bucket')
            previous = key
            yield key, self._read(at, size)

    def last_key(self, bucket: bytes) -> bytes | None:
        """The key of a bucket's last row; None if it has none. Only `rows` checks that it is the highest."""
        last = islice((leaf for leaf in self._leaves(bucket, step=-1) if leaf[2]), 1)
        return max((key for _, key, _, _ in self._elements(last)), default=None)

    def _leaves(self, bucket: bytes, step: int = 1) -> Iterator[_Leaf]:
        """The leaves of a bucket; from the last to the first if `step` is -1."""
        for flags, name, at, size in self._elements(self._page(self._root, _Walk(self._pages), 0)):
            if name != bucket:
                continue
            if not flags & _IS_BUCKET or size < _BUCKET.size:
                raise Corrupt(f'{bucket.decode()} is no bucket')
            root, _ = _BUCKET.unpack(self._read(at, _BUCKET.size))
            walk = _Walk(self._pages, step)
            if root:
                return self._page(root, walk, 0)
            start = at + _BUCKET.size
            return self._node(start, at + size, self._read(start, _HEADER.size), walk, 0)
        return iter(())

    def _meta(self, at: int) -> _Meta | None:
        data = self._read(at, _META_END)[_HEADER.size :]
        meta = _Meta._make(_META_FIELDS.unpack_from(data))
        sound = (meta.magic, meta.version) == (_MAGIC, _VERSION) and _checksum(data[:-8]) == data[-8:]
        return meta if sound and meta.page_bytes >= 512 else None

    def _page(self, number: int, walk: _Walk, depth: int) -> Iterator[_Leaf]:
        """Iterate over the leaves at or below a page."""
        if not 2 <= number < self._pages:
            raise Corrupt(f'it has no page {number}')
        start = number * self._page_bytes
        header = self._read(start, _HEADER.size)
        own_number, _, _, overflow = _HEADER.unpack(header)
        walk.pages_left -= 1 + overflow
        if own_number != number or number + overflow >= self._pages or walk.pages_left < 0 or depth > DEPTH_MAX:
            raise Corrupt(f'page {number} is damaged, or its tree has a loop')
        return self._node(start, start + (1 + overflow) * self._page_bytes, header, walk, depth)

    def _node(self, start: int, end: int, header: bytes, walk: _Walk, depth: int) -> Iterator[_Leaf]:
        _, kind, count, _ = _HEADER.unpack(header)
        first = start + _HEADER.size
        if kind not in (_BRANCH, _LEAF) or first + count * _ELEMENT_BYTES > end:
            raise Corrupt(f'the page at byte {start} is damaged')
        if kind == _LEAF:
            yield start, end, count
            return
        for _, _, child in list(_BRANCH_ELEMENT.iter_unpack(self._read(first, count * _ELEMENT_BYTES)))[:: walk.step]:
            yield from self._page(child, walk, depth + 1)

    def _elements(self, leaves: Iterable[_Leaf]) -> Iterator[tuple[int, bytes, int, int]]:
        """The flags, the key, and the offset and size of the value of each element of the leaves."""
        for start, end, count in leaves:
            element = start + _HEADER.size
            used = element + count * _ELEMENT_BYTES
            for flags, distance, key_bytes, value_bytes in _LEAF_ELEMENT.iter_unpack(
                self._read(element, used - element)
            ):
                at = element + distance
                overlaps = at < used
                used = at + key_bytes + value_bytes
                if overlaps or used > end:
                    raise Corrupt(f'the rows of the page at byte {start} overlap, or leave it')
                yield flags, self._read(at, key_bytes), at + key_bytes, value_bytes
                element += _ELEMENT_BYTES

    def _read(self, at: int, size: int) -> bytes:
        if size > ROW_BYTES_MAX:
            raise Corrupt(f'it has a row of {size} bytes, and the limit is {ROW_BYTES_MAX}')
        self._file.seek(at)
        data = self._file.read(size)
        if len(data) < size:
            raise Corrupt('it is cut short')
        return data
