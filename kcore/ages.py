"""Ages and deadlines on a machine whose wall clock may be wrong, or may step.

A time stamp cannot tell whether its own clock or today's is the wrong one. So an age that cannot be believed is not
used: the thing is taken as new, and its time is counted on the monotonic clock. It is then neither deleted at once nor
kept for ever.

The wall clock steps when it is set, or when the machine has slept. Timers count monotonic time, which does neither.
So after a step, each timer that waits for a date is wrong.
"""

from datetime import datetime, timedelta

from kcore import routine
from kcore.env import Clock

SKEW_S = 300.0
"""The clocks of two machines may differ by this much, and both be right."""
UNWATCHED_S_MAX = 30 * 86_400.0
"""A deadline that is further past when a component first sees it is taken for an error of the clock."""
STEP_S_MIN = 30.0
"""A smaller step is ignored. The clocks of virtual machines are often corrected by some seconds."""
LOOK_S = 2.0


class DeletionDeadlines:
    """Times the deletions that the API defines by wall time, and distrusts implausible time stamps."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._began = clock.monotonic()
        self._doubted: dict[str, float] = {}
        """The monotonic time since which each implausible stamp has been known, by key."""

    def left_s(self, key: str, stamped: datetime, by_wall_s: float) -> float:
        """The seconds until an object is due for deletion. Zero or less means that it is due now.

        stamped:    when the time to live began.
        by_wall_s:  what is left of it by the wall clock.
        """
        now = self._clock.monotonic()
        age_s = (self._clock.wall() - stamped).total_seconds()
        watched = age_s <= now - self._began + SKEW_S
        if age_s >= -SKEW_S and (watched or by_wall_s >= -UNWATCHED_S_MAX):
            self._doubted.pop(key, None)
            return by_wall_s
        return age_s + by_wall_s - (now - self._doubted.setdefault(key, now))

    def believed(self, key: str, stamped: datetime) -> datetime:
        """The time stamp if it is plausible, or else the time at which it was first seen."""
        now = self._clock.wall()
        return now + timedelta(seconds=self.left_s(key, stamped, (stamped - now).total_seconds()))


class RunningTime:
    """The seconds for which a component has run, over all its starts. Its files keep the count, and use it for ages."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._zero = clock.monotonic()

    def now_s(self) -> float:
        return self._clock.monotonic() - self._zero

    def resume(self, saved_s: float) -> None:
        """Continue from a saved running time, unless the current one is already higher."""
        self._zero = min(self._zero, self._clock.monotonic() - saved_s)

    def of_stamp(self, wall_s: float) -> float:
        """Convert the wall-clock time stamp of newly arrived data into the component's running time."""
        age_s = self._clock.wall().timestamp() - wall_s
        return self.now_s() - (age_s if 0 <= age_s <= UNWATCHED_S_MAX else 0.0)


class ClockMark:
    """The relation of the wall clock to the monotonic clock at one moment."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.reset()

    def reset(self) -> None:
        self._marked_s = self._offset_s()

    def _offset_s(self) -> float:
        return self._clock.wall().timestamp() - self._clock.monotonic()

    def step_s(self) -> float:
        """How far the wall clock has stepped since that moment; negative if back, and 0 if by less than STEP_S_MIN."""
        step_s = self._offset_s() - self._marked_s
        return step_s if abs(step_s) >= STEP_S_MIN else 0.0


async def next_step_s(clock: Clock) -> float:
    """Wait for the next step of the wall clock, and return its size."""
    mark = ClockMark(clock)
    while not (step_s := mark.step_s()):
        await routine.sleep(LOOK_S)
    return step_s
