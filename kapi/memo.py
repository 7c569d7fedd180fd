"""A cache of computed values, bounded in bytes, for keys and values whose size a client chooses."""

from typing import Any, NoReturn
from weakref import WeakValueDictionary

from kcore import routine
from kcore.caches import clear_sized_caches

MEMO_BYTES_MAX = 8 * 1024 * 1024
"""The size limit of one memo. Evicted results are computed again."""
ENTRY_BYTES = 512
"""The overhead that is counted for each memo entry besides its text: its objects' headers and its slot."""
EXPIRY_S = 300.0
"""The interval at which a server empties its memos."""
_memos: WeakValueDictionary[int, BoundedCache[Any, Any]] = WeakValueDictionary()
"""All memos of this process, by their id, because a dict cannot be the member of a set."""


class BoundedCache[K, V](dict[K, V]):
    """A bounded cache that is read as a dict and written with `keep`. When it is full, it starts again empty."""

    def __init__(self) -> None:
        super().__init__()
        self._size = 0
        _memos[id(self)] = self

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


async def expire_memos() -> NoReturn:
    """Empty all memos from time to time.

    Their keys name namespaces, users, pod templates and the rules of definitions, which come and go. Otherwise a server
    would grow for hours, until each memo is full of entries for deleted objects and former users.
    """
    while True:
        await routine.sleep(EXPIRY_S)
        for memo in list(_memos.values()):
            memo.clear()
        clear_sized_caches()
