"""Marks the two ends of the counted part of a run."""

import contextlib
import gc
import json
import os
from collections.abc import Iterator


@contextlib.contextmanager
def counting(operations: int) -> Iterator[None]:
    """Count a block that makes so many operations. Prints that number and the block's two marks, as a line of JSON."""
    gc.collect(1)  # or the garbage of earlier work would decide how many collections fall into the block
    first = mark()
    yield
    print(json.dumps([operations, first, mark()]), flush=True)


def mark() -> int:
    """End a copy of this process here, and return its pid.

    A fork inherits Cachegrind's count, and writes it into a file of its own when it ends. So runs of two lengths
    share their start, which takes most of the time.
    """
    pid = os.fork()
    if pid == 0:
        os._exit(0)
    os.waitpid(pid, 0)
    return pid
