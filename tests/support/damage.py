"""Damage to files, as a failing disk does it."""

from __future__ import annotations

import random
from pathlib import Path


def flipped(data: bytes, bit: int) -> bytes:
    at = bit // 8
    return data[:at] + bytes([data[at] ^ 1 << bit % 8]) + data[at + 1 :]


def flip_bit(path: Path, rng: random.Random) -> int:
    """Flip one bit in place, and return its number."""
    data = path.read_bytes()
    bit = rng.randrange(8 * len(data))
    path.write_bytes(flipped(data, bit))
    return bit
