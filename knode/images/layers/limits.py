"""How far a packed archive may expand. A few megabytes of gzip could otherwise fill the disk or its inode table."""

from __future__ import annotations

BYTES_FREE, EXPANSION_MAX = 1 << 30, 100
ENTRIES_FREE, PACKED_PER_ENTRY = 50_000, 100


def bytes_max(packed: int) -> int:
    return BYTES_FREE + EXPANSION_MAX * packed


def entries_max(packed: int) -> int:
    return ENTRIES_FREE + packed // PACKED_PER_ENTRY
