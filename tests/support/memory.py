"""Measures the memory that a block of code allocates."""

import sys
import time
import tracemalloc
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

NO_SWITCH_S = 60.0
"""A switch interval that is longer than any measurement."""


@dataclass
class Allocated:
    """The bytes that a block has allocated. They are known after its end."""

    kept: int = 0
    peak: int = 0


@contextmanager
def allocations() -> Iterator[Allocated]:
    """Measure the block's allocations.

    tracemalloc counts those of all threads, and a worker of pytest has several. So the block keeps the GIL.
    Another thread runs only while the block itself releases it, as for reading a file.
    """
    allocated = Allocated()
    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(NO_SWITCH_S)
    time.sleep(interval_s)  # a thread that already waits for the GIL would still demand it after the old interval
    tracemalloc.start()
    try:
        yield allocated
        allocated.kept, allocated.peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
        sys.setswitchinterval(interval_s)
