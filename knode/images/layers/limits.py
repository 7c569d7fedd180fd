"""How far a packed archive may expand. A few megabytes of gzip could otherwise fill the disk or its inode table."""

BYTES_FREE = 1 << 30
EXPANSION_MAX = 100
ENTRIES_FREE = 50_000
PACKED_PER_ENTRY = 100


def bytes_max(packed: int) -> int:
    return BYTES_FREE + EXPANSION_MAX * packed


def entries_max(packed: int) -> int:
    return ENTRIES_FREE + packed // PACKED_PER_ENTRY
