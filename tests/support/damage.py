"""What a failing machine does: flipped bits, unreadable files, and a wrong clock."""

import contextlib
import errno
import os
import random
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path
from unittest import mock

from kcore.env import Clock

DAY_S = 86_400
YEAR_S = 365 * DAY_S


@contextlib.contextmanager
def unreadable(path: Path):
    """Within the block, a file cannot be looked at, nor a directory be listed. Root has every permission."""

    def failing(real):
        def call(name, *args, **options):
            if not isinstance(name, int) and os.fsdecode(name).rstrip('/') == str(path):
                raise OSError(errno.EIO, os.strerror(errno.EIO), str(path))
            return real(name, *args, **options)

        return call

    calls = {name: failing(getattr(os, name)) for name in ('stat', 'lstat', 'scandir', 'listdir')}
    with mock.patch.multiple(os, **calls):
        yield


def flipped(data: bytes, bit: int) -> bytes:
    at = bit // 8
    return data[:at] + bytes([data[at] ^ 1 << bit % 8]) + data[at + 1 :]


def flip_bit(path: Path, rng: random.Random) -> int:
    """Flip one bit in place, and return its number."""
    data = path.read_bytes()
    bit = rng.randrange(8 * len(data))
    path.write_bytes(flipped(data, bit))
    return bit


def telling_bits(data: bytes, rng: random.Random, count: int) -> list[int]:
    """Random bits of the bytes that are not zero. Most of a small database is empty."""
    return [8 * at + rng.randrange(8) for at in rng.choices([at for at, byte in enumerate(data) if byte], k=count)]


@dataclass
class WrongClock:
    """A clock that a test sets. `passed_s` moves both of its times, and `error_s` only the wall time."""

    right: Clock
    error_s: float = 0.0
    passed_s: float = 0.0

    def monotonic(self) -> float:
        return self.right.monotonic() + self.passed_s

    def wall(self) -> datetime:
        return self.right.wall() + timedelta(seconds=self.passed_s + self.error_s)
