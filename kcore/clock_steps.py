"""Notices steps of the wall clock: it was set, or the machine has slept.

Timers count monotonic time, which does neither. So after a step, each timer that waits for a date is wrong.
"""

from __future__ import annotations

from kcore import routine
from kcore.env import Clock

STEP_S_MIN = 30.0
"""A smaller step is ignored. The clocks of virtual machines are often corrected by some seconds."""
LOOK_S = 2.0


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
