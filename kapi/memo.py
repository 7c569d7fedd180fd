"""A cache of computed values, bounded in bytes, for keys and values whose size a client chooses."""

from __future__ import annotations

from typing import TypeVar

K = TypeVar('K')
V = TypeVar('V')

MEMO_BYTES_MAX = 8 * 1024 * 1024
"""The size limit of one memo. Evicted results are computed again."""
ENTRY_BYTES = 512
"""The overhead that is counted for each memo entry besides its text: its objects' headers and its slot."""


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
