"""A cache of computed values, bounded in bytes, for keys and values whose size a client chooses."""

from __future__ import annotations

from typing import TypeVar

K = TypeVar('K')
V = TypeVar('V')

MEMO_BYTES_MAX = 8 * 1024 * 1024
"""The size of one memo. Results that it evicts are computed again."""
ENTRY_BYTES = 512
"""Counted for each entry on top of its text: the headers of its objects and its slot."""


class Memo(dict[K, V]):
    """A bounded cache that is read as a dict and written with `keep`. When it is full, it starts again empty."""

    _size = 0

    def keep(self, key: K, value: V, *, value_bytes: int = 0) -> V:
        size = ENTRY_BYTES + len(repr(key)) + value_bytes
        if self._size + size > MEMO_BYTES_MAX:
            self.clear()
        self._size += size
        self[key] = value
        return value

    def clear(self) -> None:
        super().clear()
        self._size = 0
