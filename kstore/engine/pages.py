"""Verifies the pages and rows of the tables' file in one pass, without LMDB.

It accepts only what the store writes with LMDB 0.9 on a little-endian machine of 64 bits. It never calls a file
damaged: `files.py` gives any other file to the general checks, which take several times as long and name the fault.

Source: `MDB_page`, `MDB_node`, `MDB_db` and `MDB_meta` in mdb.c. The invariants are those of `lmdb.verify`.
"""

import mmap
import os
import struct
from collections import Counter
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from struct import Struct
from typing import NamedTuple

from google_crc32c import value as crc32c

from kstore.engine.rows import CRC, ROW_WEIGHT, SOUND_CRC

_PAGE_BYTES = min(mmap.PAGESIZE, 1 << 15)
_PAGE = Struct('<Q2xHHH')
"""The header of a branch or a leaf: its number, its kind, and the start and end of its free space."""
_EXTENT = Struct('<Q2xHI')
"""The header of the overflow pages of one value: the first one's number, its kind, and their count."""
_META = Struct('<Q2xH4xII16x48s48sQQ')
"""A meta page: number, kind, magic, version, the free list's tree, the main tree, last page and transaction."""
_NODE = Struct('<IHH')
"""The header of a node: the value's size, flags, and the key's size. In a branch the first two name the child."""
_TREE = Struct('<IHH5Q')
_NUMBER = Struct('<Q')
_MAGIC = 0xBEEFC0DE
_FORMAT = 1
_META_PAGES = 2
_NO_PAGE = (1 << 64) - 1
_DEPTH_MAX = 32
_ABOVE_ALL_KEYS = b'\xff' * 512

# The kinds of pages.
_BRANCH = 1
_LEAF = 2
_OVERFLOW = 4
_META_KIND = 8

# The flags of nodes and trees.
_BIG_VALUE = 1
_NAMED_TREE = 2
_INTEGER_KEYS = 8


class _Unproven(Exception):
    """The file is damaged, or has a form that this module does not know."""


class _Tree(NamedTuple):
    """LMDB's record of one B-tree."""

    page_bytes: int
    """The size of a page in the record of the free list, and otherwise 0."""
    flags: int
    depth: int
    branch_pages: int
    leaf_pages: int
    overflow_pages: int
    entries: int
    root: int


class _Meta(NamedTuple):
    """The state of the file after one of its last two transactions."""

    transaction: int
    last_page: int
    free: _Tree
    main: _Tree


_Leaf = tuple[bytes, tuple[int, ...], bytes, bytes]
"""A leaf's page, the offsets of its nodes, and the range of keys for which a search leads to it."""


def verified_digests(file: Path) -> dict[bytes, int] | None:
    """The digest of each database by its name, if all pages and rows are sound; otherwise None. Raises OSError."""
    with file.open('rb', buffering=0) as source:
        try:
            return _Walk(source.fileno()).digests()
        except _Unproven, struct.error:  # the latter: a record reaches beyond its page, or beyond the file
            return None


def _require(condition: bool) -> None:
    if not condition:
        raise _Unproven


def _tree(record: bytes) -> _Tree:
    return _Tree(*_TREE.unpack(record))


def _read_meta(fd: int, number: int) -> _Meta:
    *head, free, main, last_page, transaction = _META.unpack(os.pread(fd, _META.size, number * _PAGE_BYTES))
    meta = _Meta(transaction, last_page, _tree(free), _tree(main))
    _require(head == [number, _META_KIND, _MAGIC, _FORMAT])
    _require(transaction == 0 or transaction % _META_PAGES == number)
    _require(meta.free.page_bytes == _PAGE_BYTES and meta.free.flags == _INTEGER_KEYS)
    _require(meta.main.page_bytes == meta.main.flags == 0)
    return meta


def _sortable(tree: _Tree, key: bytes) -> bytes:
    """A key as bytes that sort in the order of its tree."""
    if tree.flags != _INTEGER_KEYS:
        return key
    _require(len(key) == _NUMBER.size)
    return key[::-1]


class _Walk:
    """One pass over a file, in which each page must be found exactly once: in a tree, or in the free list."""

    def __init__(self, fd: int) -> None:
        self._fd = fd
        self._meta = max((_read_meta(fd, number) for number in range(_META_PAGES)), key=lambda meta: meta.transaction)
        _require(_META_PAGES <= self._meta.last_page < os.fstat(fd).st_size // _PAGE_BYTES)
        self._unseen = bytearray(b'\1' * (self._meta.last_page + 1))
        self._unseen[:_META_PAGES] = bytes(_META_PAGES)
        self._counts: Counter[int] = Counter()
        """The pages of the tree that is being walked, by their kind."""

    def digests(self) -> dict[bytes, int]:
        for key, value in self._records(self._meta.free, (0, _BIG_VALUE)):
            _require(0 < int.from_bytes(key, 'big') <= self._meta.transaction)
            self._see_free_pages(value)
        tables = self._records(self._meta.main, (_NAMED_TREE,))
        digests = {name: self._digest(_tree(record)) for name, record in tables}
        _require(1 not in self._unseen)
        return digests

    def _digest(self, table: _Tree) -> int:
        """Verify the rows of a table. This loop is most of a member's start, so a small row calls no Python code."""
        _require(table.page_bytes == table.flags == 0)
        digest = table.entries * ROW_WEIGHT
        node_at = _NODE.unpack_from
        crc_at = CRC.unpack_from
        header_bytes = _NODE.size
        trailer = -CRC.size
        previous = b''
        for page, offsets, low, high in self._leaves(table):
            for offset in offsets:
                size, flags, key_size = node_at(page, offset)
                start = offset + header_bytes
                key_end = start + key_size
                key = page[start:key_end]
                if flags or key_end + size > _PAGE_BYTES:
                    _require(flags == _BIG_VALUE)
                    row = key + self._big_value(page, key_end, size)
                else:
                    row = page[start : key_end + size]
                if key <= previous or key < low or crc32c(row) != SOUND_CRC:
                    raise _Unproven
                digest += crc_at(row, trailer)[0]
                previous = key
            _require(previous < high)
        return digest

    def _records(self, tree: _Tree, allowed_flags: tuple[int, ...]) -> list[tuple[bytes, bytes]]:
        """The sortable keys and the values of one of LMDB's own two trees, which have no checksums."""
        records = []
        previous = b''
        for page, offsets, low, high in self._leaves(tree):
            for offset in offsets:
                size, flags, key_size = _NODE.unpack_from(page, offset)
                key_end = offset + _NODE.size + key_size
                key = _sortable(tree, page[offset + _NODE.size : key_end])
                value = self._big_value(page, key_end, size) if flags == _BIG_VALUE else page[key_end : key_end + size]
                _require(flags in allowed_flags and len(value) == size)
                _require(previous < key and low <= key < high)
                records.append((key, value))
                previous = key
        return records

    def _leaves(self, tree: _Tree) -> Iterator[_Leaf]:
        """Yield the leaves in order, and then compare the tree's counters. The caller reads each big value once."""
        _require(tree.depth <= _DEPTH_MAX and (tree.depth == 0) == (tree.root == _NO_PAGE))
        self._counts = Counter()
        entries = 0
        stack = [(tree.root, 1, b'', _ABOVE_ALL_KEYS)] if tree.depth else []
        while stack:
            number, depth, low, high = stack.pop()
            if depth == tree.depth:
                page, offsets = self._page(number, _LEAF)
                entries += len(offsets)
                yield page, offsets, low, high
            else:
                children, separators = self._branch(tree, number)
                ranges = pairwise([low, *separators, high])
                stack += reversed([(child, depth + 1, *keys) for child, keys in zip(children, ranges, strict=True)])
        found = (self._counts[_BRANCH], self._counts[_LEAF], self._counts[_OVERFLOW], entries)
        _require(found == (tree.branch_pages, tree.leaf_pages, tree.overflow_pages, tree.entries))

    def _branch(self, tree: _Tree, number: int) -> tuple[list[int], list[bytes]]:
        """The children of a branch, and the keys between them. No leaf is empty, so the leaves prove their order."""
        page, offsets = self._page(number, _BRANCH)
        children = []
        keys = []
        for offset in offsets:
            child_low, child_high, key_size = _NODE.unpack_from(page, offset)
            start = offset + _NODE.size
            _require(start + key_size <= _PAGE_BYTES)
            children.append(child_high << 32 | child_low)
            keys.append(page[start : start + key_size])
        return children, [_sortable(tree, key) for key in keys[1:]]

    def _page(self, number: int, kind: int) -> tuple[bytes, tuple[int, ...]]:
        """A branch or a leaf, and the offsets of its nodes."""
        self._see(number)
        self._counts[kind] += 1
        page = os.pread(self._fd, _PAGE_BYTES, number * _PAGE_BYTES)
        own_number, own_kind, lower, upper = _PAGE.unpack_from(page)
        _require(own_number == number and own_kind == kind and _PAGE.size < lower <= upper and lower % 2 == 0)
        offsets = struct.unpack_from(f'<{(lower - _PAGE.size) // 2}H', page, _PAGE.size)
        _require(min(offsets) >= upper)
        return page, offsets

    def _big_value(self, page: bytes, offset: int, size: int) -> bytes:
        """A value in overflow pages. It keeps all of them if it shrinks within the transaction that wrote it."""
        (first,) = _NUMBER.unpack_from(page, offset)
        _require(first + size // _PAGE_BYTES <= self._meta.last_page)
        extent = os.pread(self._fd, _EXTENT.size + size, first * _PAGE_BYTES)
        own_number, kind, count = _EXTENT.unpack_from(extent)
        _require(own_number == first and kind == _OVERFLOW and _EXTENT.size + size <= count * _PAGE_BYTES)
        for number in range(first, first + count):
            self._see(number)
        self._counts[_OVERFLOW] += count
        return extent[_EXTENT.size :]

    def _see_free_pages(self, record: bytes) -> None:
        """Note the pages of a record of the free list, which holds their count and then their descending numbers."""
        _require(len(record) > 0)
        count, *numbers = (number for (number,) in _NUMBER.iter_unpack(record))
        _require(count == len(numbers) and numbers == sorted(numbers, reverse=True))
        for number in numbers:
            self._see(number)

    def _see(self, number: int) -> None:
        if number >= len(self._unseen) or not self._unseen[number]:
            raise _Unproven
        self._unseen[number] = 0
