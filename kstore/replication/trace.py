"""Where a write spends its time at the leader: `--trace-ms N` logs each one that took longer than N milliseconds.

`/metrics` has the total of each phase. Without the flag no traces are made.
"""

from collections.abc import Callable
from enum import IntEnum
from typing import Any

import structlog

from kcore.env import Clock
from kstore.command import Action, Command
from kstore.errors import StoreError

log = structlog.get_logger('kstore.trace')


class Phase(IntEnum):
    """The phases of a write, in order, and what ends each."""

    QUEUE = 1  # the Raft core accepts it
    APPEND = 2  # its batch is handed to the disk
    FSYNC = 3  # the local disk has it
    REPLICATE = 4  # a majority has it
    APPLY = 5  # the state machine has its result


PHASES = tuple(phase.name.lower() for phase in Phase)
KEY_CHARS_MAX = 120
"""The longest key that a trace's log line shows."""


class Trace:
    """One write under way: the moments at which its phases ended, the first being that of its arrival."""

    __slots__ = ('data', 'marks')

    def __init__(self, data: bytes, now: float) -> None:
        self.data = data
        self.marks = [now]

    def mark(self, phase: Phase, now: float) -> None:
        """End `phase`, and all earlier phases that are still open."""
        self.marks += [now] * (phase + 1 - len(self.marks))


class Tracer:
    """Creates traces, sums their phases, and logs the slow ones."""

    def __init__(self, clock: Clock, slow_s: float) -> None:
        self._slow_s = slow_s
        self.now: Callable[[], float] = clock.monotonic
        self.requests = 0
        self.seconds = dict.fromkeys(PHASES, 0.0)
        """Total of each phase, over all requests."""

    def begin(self, data: bytes) -> Trace:
        return Trace(data, self.now())

    def end(self, trace: Trace) -> None:
        """Finish the trace of a write that has its result, and log it if it was slow."""
        trace.mark(Phase.APPLY, self.now())
        marks = trace.marks
        took = {phase: after - before for phase, before, after in zip(PHASES, marks, marks[1:], strict=False)}
        self.requests += 1
        for phase, seconds in took.items():
            self.seconds[phase] += seconds
        total = marks[-1] - marks[0]
        if total >= self._slow_s:
            spent = {f'{phase}_ms': round(seconds * 1000, 3) for phase, seconds in took.items()}
            log.info(
                'slow write', **describe(trace.data), bytes=len(trace.data), total_ms=round(total * 1000, 3), **spent
            )


def describe(data: bytes) -> dict[str, Any]:
    """What a command is, in words: its name, and the first key it names."""
    try:
        command = Command.decode(data)
    except StoreError:
        return {'command': 'malformed'}
    named: dict[str, Any] = {'command': command.action.name.lower()}
    if command.retry:
        named['retry'] = True
    found = command.arguments[0] if command.arguments else None
    while isinstance(found, list) and found:  # a transaction's first compare
        found = found[0]
    if isinstance(found, bytes):
        named['key'] = found.decode('utf-8', 'backslashreplace')[:KEY_CHARS_MAX]
    elif isinstance(found, int):
        named['lease' if command.action in (Action.GRANT, Action.REVOKE) else 'number'] = found
    return named
