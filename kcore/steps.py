"""Work that can pause, so that a long request does not keep a server from other requests and heartbeats.

Such work is a generator that yields the cost of what it has just done. The unit is a row of the store's tables, about
two microseconds. Shared state may change at every `yield`, so no scan of a table or a dictionary may be open there.
"""

from collections.abc import Generator

TURN_ROWS = 4_096
"""The cost at which work pauses for one event-loop iteration."""
PAUSE = 1 << 62
"""A cost so high that yielding it always pauses the work."""
ROW_BYTES = 1024
"""The bytes of values that cost as much as a row."""

type Steps[T] = Generator[int, None, T]


class SteppedJob[T]:
    """A running computation that advances in steps. Finish it or close it."""

    result: T
    """The job's result, available once `advance` has returned True."""
    cost: int
    """The work of the last `advance`."""

    def __init__(self, steps: Steps[T]) -> None:
        self._steps = steps

    def advance(self, rows: int | None = None) -> bool:
        """Do the work of one event-loop iteration, or of `rows`, and return whether it is done."""
        rows = rows or TURN_ROWS
        cost = 0
        try:
            while cost < rows:
                cost += next(self._steps)
        except StopIteration as done:
            self.result = done.value
            self.cost = cost
            return True
        self.cost = cost
        return False

    def close(self) -> None:
        self._steps.close()


def at_once[T](steps: Steps[T]) -> T:
    """Do the work without a pause."""
    job = SteppedJob(steps)
    while not job.advance():
        pass
    return job.result
