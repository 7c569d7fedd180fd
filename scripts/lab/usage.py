"""The memory and the CPU time that a process uses."""

from __future__ import annotations

import time
from pathlib import Path


def rss_mb(pid: int, *, peak: bool = False) -> float:
    status = Path(f'/proc/{pid}/status').read_text()
    field = 'VmHWM' if peak else 'VmRSS'
    return next(int(line.split()[1]) / 1024 for line in status.splitlines() if line.startswith(field))


def cpu_s(pid: int) -> float:
    """Seconds of CPU that all threads of a process have used, in nanosecond resolution.

    Source: the clock id that clock_getcpuclockid(3) returns on Linux.
    """
    return time.clock_gettime(~pid << 3 | 2)
