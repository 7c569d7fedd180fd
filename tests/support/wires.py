"""A transport in memory for tests of protocols, and damage to their input."""

import asyncio
import random
from typing import Any


class Wire(asyncio.Transport):
    def __init__(self) -> None:
        super().__init__()
        self.written = bytearray()
        self.closed = False
        self.paused = False

    def set_protocol(self, protocol: Any) -> None:
        self.protocol = protocol

    def write(self, data: Any) -> None:
        self.written += data

    def close(self) -> None:
        self.closed = True

    abort = close

    def is_closing(self) -> bool:
        return self.closed

    def pause_reading(self) -> None:
        self.paused = True

    def resume_reading(self) -> None:
        self.paused = False


def damaged(data: bytes, rng: random.Random) -> list[bytes]:
    """The data with a few bytes changed, dropped or repeated, in the pieces in which they arrive."""
    out = bytearray(data)
    for _ in range(rng.randint(1, 3)):
        at = rng.randrange(len(out) + 1)
        size = rng.choice((1, 1, 1, 9, 40))
        out[at : at + size] = rng.choice((rng.randbytes(size), bytes(size), b'', out[at : at + size] * 2))
    cuts = sorted(rng.choices(range(len(out) + 1), k=3))
    return [bytes(out[a:b]) for a, b in zip([0, *cuts], [*cuts, len(out)], strict=True) if a < b]
