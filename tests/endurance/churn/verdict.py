"""The figures of a churn that must be level, and the components that must keep their process."""

from collections.abc import Sequence

from knode.network.netns import pool
from tests.endurance.churn.samples import DESCRIPTORS, DISK, FILES, MEMORY, PROCESSES, SPARE, THREADS, Sample
from tests.endurance.level import Series

SHORT_WINDOWS = {
    'KAPI_EVENT_TTL_S': '60',
    'KAPI_HISTORY_RETENTION_S': '120',
    'KAPI_WATCH_HISTORY_MIB': '1',
    'KNODE_LOG_STORE_AGE_S': '120',
    'KSTORE_COMPACT_AGE_S': '60',
    'KSTORE_LOG_KEEP_ENTRIES': '1000',
}
"""Settings that shorten what fills up by design, so that it is full before the last third.

By default Events are kept for an hour, the history for a day and logs for a week, so no first hour could be level.
"""
JUDGED_MINUTES_MIN = 45
"""The shortest run that is judged. In a shorter one, even the short windows are still filling."""
ALLOWED = {MEMORY: 2, DESCRIPTORS: 4, SPARE: pool.FETCHED, THREADS: 2, PROCESSES: 2, DISK: 2, FILES: 10}
"""The rise that counts as noise, such as the fragments of the heap or a probe that runs during a sample."""


def all_series(samples: Sequence[Sample]) -> list[Series]:
    """The series of every figure. The thirds have equal numbers of rounds, since a leak grows with the rounds."""
    found = []
    for measure, allowed in ALLOWED.items():
        for owner in sorted({owner for sample in samples for owner in sample.figures[measure]}):
            values = [sample.figures[measure].get(owner, 0) for sample in samples]
            found.append(Series.of(measure, owner, values, allowed))
    return found


def restarted(samples: Sequence[Sample]) -> list[str]:
    """The components that did not keep their first process."""
    return [name for name, pid in samples[0].pids.items() if any(sample.pids.get(name) != pid for sample in samples)]
