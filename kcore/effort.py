"""Counts work that the size of its input does not bound, such as a CEL rule or the defaults of a schema.

Such code calls `spend`. The API server's `Worker` sets `METER`, and `spend` raises at its limit. Without a meter
nothing is counted. The unit is that of CEL's costs, about a quarter of a microsecond.
"""

from contextvars import ContextVar


class Exhausted(BaseException):
    """The work has used up its meter. Like a cancellation, this passes the handlers of the work's own errors."""


class Meter:
    __slots__ = ('left',)

    def __init__(self, left: int) -> None:
        self.left = left


METER: ContextVar[Meter | None] = ContextVar('meter', default=None)


def spend(units: int) -> None:
    """Charge the running meter. Raises Exhausted."""
    meter = METER.get()
    if meter is not None:
        meter.left -= units
        if meter.left < 0:
            raise Exhausted


def affordable(units: int) -> int:
    """As many of these units as the running meter has left, for work that keeps its own count."""
    meter = METER.get()
    return units if meter is None or units < meter.left else meter.left
