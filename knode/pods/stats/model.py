"""Readings of resource usage, and the CPU rates between them. Pure."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

NS = 1_000_000_000
WINDOW_MIN_S = 1.0
"""The shortest window for a rate. A shorter one is noise: the kernel counts CPU time in hundredths of a second."""


@dataclass(frozen=True, slots=True)
class UsageReading:
    """The raw counters of resource usage at one moment."""

    at: datetime
    monotonic_s: float
    cpu_ns: int
    memory_bytes: int
    processes: int = 0


@dataclass(frozen=True, slots=True)
class Use:
    """A reading of resource usage, with the CPU rate since an earlier reading."""

    at: datetime
    cpu_ns: int
    """Total CPU time. It never decreases."""
    memory_bytes: int
    processes: int
    nano_cores: int | None = None
    """The rate of CPU usage; None until there are two readings."""
    window_s: float = 0.0
    """The window over which `nano_cores` is averaged."""


class Meter:
    """Turns successive readings into CPU rates. The total keeps the CPU time of processes that ended unseen."""

    def __init__(self, begun_s: float | None = None) -> None:
        """begun_s:  monotonic second at which the counter was zero; None: unknown."""
        self._last = None if begun_s is None else (begun_s, 0)
        self._raw_ns = self._lost_ns = 0
        self._rate: tuple[int | None, float] = (None, 0.0)

    def add(self, reading: UsageReading) -> Use:
        self._lost_ns += max(0, self._raw_ns - reading.cpu_ns)
        self._raw_ns = reading.cpu_ns
        total = self._lost_ns + reading.cpu_ns
        window = reading.monotonic_s - self._last[0] if self._last else 0.0
        if self._last is None:
            self._last = (reading.monotonic_s, total)
        elif window >= WINDOW_MIN_S:
            self._rate = (int((total - self._last[1]) / window), window)
            self._last = (reading.monotonic_s, total)
        return Use(reading.at, total, reading.memory_bytes, reading.processes, *self._rate)


@dataclass(frozen=True, slots=True)
class ContainerUse:
    """The resource usage of one container."""

    id: str
    name: str
    image: str
    started_ns: int
    use: Use


@dataclass(frozen=True, slots=True)
class PodUse:
    """The resource usage of one pod and of its containers."""

    namespace: str
    name: str
    uid: str
    start_time: str
    containers: Sequence[ContainerUse]
    use: Use
    """The total usage of the pod's containers, including those that have ended."""
    network_pid: int = 0
    """A process in the pod's own network namespace; 0: the pod has none."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The usage of the node, the agent and all pods, from one sampling pass."""

    node: Use
    agent: Use
    pods: Sequence[PodUse] = ()


def together(uses: Sequence[Use], at: datetime, retired_ns: int = 0) -> Use:
    """The sum of several usages. It has a rate as soon as one of them has."""
    rates = [u.nano_cores for u in uses if u.nano_cores is not None]
    return Use(
        at,
        retired_ns + sum(u.cpu_ns for u in uses),
        sum(u.memory_bytes for u in uses),
        sum(u.processes for u in uses),
        sum(rates) if rates else None,
        max((u.window_s for u in uses), default=0.0),
    )
