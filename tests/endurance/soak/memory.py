"""Whether the memory of a process is flat.

The judged time has no kills, so no restart can hide a leak. It is cut into parts, and each is represented by the peak
so far, which levels out the sawtooth of the Raft log. A leak raises the peak in most parts. A single step, such as a
standby manager that becomes the leader, does not. So the trend is the median rise, extended over all parts.
"""

import math
import statistics
from collections.abc import Sequence
from itertools import pairwise

PARTS = 6
JUDGED_S_MIN = 600.0
"""The shortest time over which memory is judged. In a shorter run the bounded windows are still filling."""
SHORT_WINDOWS = {'KAPI_EVENT_TTL_S': '60', 'KAPI_WATCH_HISTORY_MIB': '8', 'KSTORE_COMPACT_AGE_S': '60'}
"""Settings with which Events, watch history and old revisions reach their steady size before the judged time."""
ALLOWED_MB = {'store': 16, 'api': 16, 'simulator': 8, 'manager': 8}
"""The growth that each role is allowed for fragmentation and small caches."""


def peaks(samples: Sequence[float]) -> list[float]:
    """The highest sample up to the end of each part."""
    return [max(samples[: math.ceil(len(samples) * n / PARTS)]) for n in range(1, PARTS + 1)]


def trend_mb(samples: Sequence[float]) -> float:
    """The memory trend in MB: the median rise over all parts, but at most the rise from the first to the last."""
    rises = [later - earlier for earlier, later in pairwise(peaks(samples))]
    return min(statistics.median(rises) * len(rises), sum(rises))
