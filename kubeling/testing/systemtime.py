"""Makes `time.time()` and `datetime.now()` of this process follow a cluster's clock, with time-machine."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

from kubeling.testing.clock import Clock
from kubeling.testing.errors import UsageError

if TYPE_CHECKING:
    import time_machine

_clocks: list[Clock] = []
"""The clocks of the open blocks. The last one is in effect."""
_travellers: list[time_machine.Traveller] = []
_travel = ExitStack()


@contextmanager
def following(clock: Clock) -> Iterator[None]:
    """Make the system time follow a cluster's clock during the block. Blocks may end in any order."""
    try:
        import time_machine  # noqa: PLC0415 — it is optional
    except ImportError:
        raise UsageError('patch_time needs the package time-machine. Run: pip install time-machine') from None

    if not _clocks:
        _travellers.append(_travel.enter_context(time_machine.travel(clock.now().timestamp())))
        _travel.callback(_travellers.clear)
    _clocks.append(clock)
    try:
        with clock.observed(_move):
            _move()
            yield
    finally:
        _clocks.remove(clock)
        if _clocks:
            _move()
        else:
            _travel.close()


def is_patched() -> bool:
    return bool(_clocks)


def _move() -> None:
    clock = _clocks[-1]
    _travellers[0].move_to(clock.now().timestamp(), tick=not clock.virtual)  # a datetime would also set the time zone
    time.time()  # a traveller starts to tick when it is first read
