"""The memory and the CPU time that a process uses."""

import sys
import time
from pathlib import Path

import psutil

CPUCLOCK_SCHED = 2


def rss_mb(pid: int) -> float:
    """The memory of a process that is in RAM."""
    return psutil.Process(pid).memory_info().rss / 2**20


def peak_rss_mb(pid: int) -> float:
    """The highest `rss_mb` of a process so far. It needs Linux."""
    status = Path(f'/proc/{pid}/status').read_text()
    return next(int(line.split()[1]) / 1024 for line in status.splitlines() if line.startswith('VmHWM'))


def cpu_s(pid: int) -> float:
    """Seconds of CPU that all threads of a process have used.

    On Linux psutil counts in steps of 10 ms, so this reads the clock whose id clock_getcpuclockid(3) returns.
    """
    if sys.platform == 'linux':
        return time.clock_gettime(~pid << 3 | CPUCLOCK_SCHED)
    times = psutil.Process(pid).cpu_times()
    return times.user + times.system
