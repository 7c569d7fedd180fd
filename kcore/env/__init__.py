"""All ambient input of a component: clock, randomness, disk, network, processes.

A component takes one `Env` for time, random numbers, ids, files, sockets and child processes. `Env.real()` is this
machine; `Env.sim(seed)` is virtual time, an in-memory disk and an in-memory network whose faults are inputs (see
`kcore.sim`). `tests/house/test_tidy.py` rejects the common direct calls for time, randomness and files.
Code that needs the real kernel, such as volumes and runtimes, calls it directly.
"""

import os
import random
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Protocol

from kcore.env.disk import (
    AHEAD_BYTES,
    DISK_FULL,
    QUICK_CALLS,
    QUICK_S,
    SLOW_CALLS,
    SLOW_S,
    AppendFile,
    Disk,
    RealAppendFile,
    RealDisk,
    is_full,
)
from kcore.env.net import Network, ProtocolFactory, RealNetwork, Server
from kcore.env.processes import FileOrFd, Process, Processes, RealProcess, RealProcesses

__all__ = [
    'AHEAD_BYTES',
    'DISK_FULL',
    'QUICK_CALLS',
    'QUICK_S',
    'SLOW_CALLS',
    'SLOW_S',
    'AppendFile',
    'Clock',
    'Disk',
    'Env',
    'FileOrFd',
    'Network',
    'Process',
    'Processes',
    'ProtocolFactory',
    'RealAppendFile',
    'RealClock',
    'RealDisk',
    'RealNetwork',
    'RealProcess',
    'RealProcesses',
    'Server',
    'is_full',
    'uid_from',
]


class Clock(Protocol):
    """A source of time: a monotonic clock for durations, and a wall clock for dates."""

    def monotonic(self) -> float:
        """Seconds since an arbitrary start; never goes back, never jumps."""

    def wall(self) -> datetime:
        """The current time as an aware UTC datetime. It may jump."""


@dataclass(frozen=True, slots=True)
class Env:
    """A component's access to the outside: clock, randomness, disk, network and child processes."""

    clock: Clock
    rng: random.Random
    disk: Disk
    net: Network
    processes: Processes
    new_uid: Callable[[], str]
    """A fresh RFC 4122 identifier in its usual text form."""

    @staticmethod
    def real(seed: int | None = None) -> Env:
        """The `Env` of this machine. `seed` fixes only `rng` (jitter, name suffixes), never identifiers."""
        # Identifiers and jitter need no secrecy; keys and tokens come from `cryptography` and `secrets`.
        return Env(RealClock(), random.Random(seed), RealDisk(), RealNetwork(), RealProcesses(), _uuid4)  # noqa: S311

    @staticmethod
    def sim(seed: int) -> Env:
        """The `Env` of a single simulated host. `kcore.sim.World` simulates several."""
        from kcore.env.simulated.host import single_host_parts  # noqa: PLC0415 — real components start without it

        return Env(*single_host_parts(seed))


def _uuid4() -> str:
    return uid_from(os.urandom(16))


def uid_from(random_bytes: bytes) -> str:
    """The UUID of version 4 for 16 bytes. Every request has one, and `uuid.UUID` takes twice as long."""
    text = random_bytes.hex()
    variant = '89ab'[int(text[16], 16) & 3]
    return f'{text[:8]}-{text[8:12]}-4{text[13:16]}-{variant}{text[17:20]}-{text[20:]}'


class RealClock:
    def monotonic(self) -> float:
        return time.monotonic()

    def wall(self) -> datetime:
        return datetime.now(UTC)
