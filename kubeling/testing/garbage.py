"""Frees the memory of the clusters that have stopped.

A stopped cluster is some megabytes of objects with cycles, most of them in the collector's oldest generation. While a
cluster runs, the collector has the servers' thresholds, under which it hardly ever looks at that generation.
"""

import gc

STOPPED_MAX = 8
"""The number of stopped clusters after which a full collection is worth its time."""


class Garbage:
    """Counts the clusters that have stopped since the last full collection."""

    def __init__(self) -> None:
        self.stopped = 0

    def collect_if_due(self) -> None:
        """Call this before a cluster starts. When one stops, its test still refers to it."""
        if self.stopped >= STOPPED_MAX and gc.isenabled():
            self.stopped = 0
            gc.collect()


GARBAGE = Garbage()
