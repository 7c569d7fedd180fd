"""What the handler of a stopped system call can answer.

| answer           | effect                                                                         |
|------------------|--------------------------------------------------------------------------------|
| a `Result`       | The kernel skips the call, and the thread gets this result.                    |
| `PROCEED`        | The kernel makes the call, with the arguments that `Thread.change` has set.    |
| a `WithPath`     | The kernel makes the call with another path.                                   |
| a `PrecededCall` | The thread makes other calls first, whose results nobody sees.                 |
| `Steps`          | The thread makes one call after the other, and the handler sees their results. |

A handler that raises OSError answers with that error. Stops are what makes tracing slow, so prefer the upper rows:
the first call of `Steps` costs one more stop, and each further call two.
"""

from collections.abc import Generator
from typing import Final

from kcore.tracing.syscalls import SYSCALL_NUMBERS

Result = int
"""What a call returns: a value, or a negated errno."""
PROCEED: Final = None
"""Stands for the thread's own call. A handler returns it, or yields it to learn the result."""

# With these results of linux/errno.h the kernel makes an interrupted call again. Only a tracer ever sees them.
ERESTARTSYS = 512
ERESTARTNOINTR = 513
ERESTARTNOHAND = 514
ERESTART_RESTARTBLOCK = 516
RESTART_CODES = range(-ERESTART_RESTARTBLOCK, -ERESTARTSYS + 1)
RESTART_CALL = -ERESTARTNOINTR
"""The result of `Steps` after which the thread makes its own call anew, and so stops at its handler again."""


class WithPath:
    """The thread's own call, with another path in the argument at a position.

    It equals `Thread.change_text` and `PROCEED`, but can save one write to the thread's memory.
    """

    __slots__ = ('path', 'position')

    def __init__(self, position: int, path: bytes) -> None:
        self.position = position
        self.path = path


class InjectedCall:
    """A call that the thread makes for its tracer. Arguments that are left out are 0."""

    __slots__ = ('arguments', 'number')

    def __init__(self, name: str, *arguments: int) -> None:
        self.number = SYSCALL_NUMBERS[name]
        self.arguments = arguments


class PrecededCall:
    """The thread's own call, with the arguments that `Thread.change` has set, after calls that prepare it.

    Those must not wait, and must be harmless to repeat: after a signal, the thread may stop at its handler again.
    None of the calls may have a sixth argument.
    """

    __slots__ = ('calls',)

    def __init__(self, *calls: InjectedCall) -> None:
        self.calls = calls

    def as_steps(self) -> Steps:
        for call in self.calls:  # noqa: UP028 — a tuple's iterator cannot be sent the results
            yield call
        return (yield PROCEED)


Step = InjectedCall | None
"""An injected call, or `PROCEED`."""
Steps = Generator[Step, Result, Result]
"""A handler that yields calls and is sent their results. It returns the result that the program sees.

The tracer serves other threads while a call runs, so a step may block. No signal handler runs between two steps.
"""
Answer = Result | WithPath | PrecededCall | Steps | None
