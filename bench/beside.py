"""A stated background load: processes that do nothing but compute."""

import contextlib
import subprocess
import sys
from collections.abc import Iterator

# The loop ends with its input, so it does not outlive a killed benchmark.
BUSY_LOOP = """
import select
print(flush=True)
while not select.select([0], [], [], 0)[0]:
    sum(range(1_000_000))
"""


@contextlib.contextmanager
def busy_loops(count: int) -> Iterator[list[int]]:
    """Run busy loops during the block, and yield their pids.

    Each has its own session, like each server, so all get equal shares of the processors. Source: sched(7), "The
    autogroup feature".
    """
    with contextlib.ExitStack() as stack:
        pids = []
        for _ in range(count):
            argv = [sys.executable, '-I', '-S', '-c', BUSY_LOOP]
            loop = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
            stack.enter_context(loop)
            stack.callback(loop.kill)
            assert loop.stdout is not None
            loop.stdout.readline()
            pids.append(loop.pid)
        yield pids
