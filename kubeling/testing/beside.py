"""The operator that runs in the test's process. Code far below it can fail it, and say how to run it as a command."""

import asyncio
import inspect
import threading
import traceback
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from textwrap import indent
from weakref import WeakKeyDictionary

from kubeling.testing.clock import Clock
from kubeling.testing.errors import AS_POD, is_users

_WRAPPERS = {__name__, 'kubeling.guard.connections', 'kubeling.testing.guarding'}
"""The modules whose functions can lie between `Thread.start` and its caller."""


@dataclass(eq=False, slots=True)
class Operator:
    """One block of `cluster.run` with a function, a coroutine or a kopf operator."""

    clock: Clock
    command: Callable[[], str]
    """Returns the call of `cluster.run` that runs the same code as a process."""
    loop: asyncio.AbstractEventLoop = field(default_factory=asyncio.get_running_loop)
    is_running: bool = True
    troubles: Callable[[], str] = str
    """Returns what has gone wrong in the operator without ending it."""
    threads: WeakKeyDictionary[threading.Thread, str] = field(default_factory=WeakKeyDictionary)
    """The threads that its own code has started, each with that line."""

    @property
    def advice(self) -> str:
        return f'As a command, the operator has a process of its own, as on Kubernetes:\n    {self.command()}\n{AS_POD}'

    @property
    def real_time_thread(self) -> str:
        """A sentence about a thread of the operator for which the virtual clock does not wait; empty if it has none."""
        places = [place for thread, place in list(self.threads.items()) if thread.is_alive()]
        if not (places and self.clock.virtual):
            return ''
        return f"The operator has started a thread at {places[0]}, which does not follow the cluster's clock."

    def diagnosis(self) -> str:
        """What a failed wait says about the operator; empty if nothing is known."""
        troubles = self.troubles()
        errors = troubles and f'latest errors of the operator:\n{indent(troubles, "  ")}'
        known = '\n'.join(filter(None, (errors, self.real_time_thread)))
        return known and f'{known}\n{self.advice}'

    def fail(self, error: BaseException) -> None:
        """End the test's current wait with an error, even if the operator catches it. Any thread may call this."""

        def fail_if_running() -> None:
            if self.is_running:
                self.clock.fail(error)

        with suppress(RuntimeError):  # a thread has outlived the loop
            self.loop.call_soon_threadsafe(fail_if_running)


OPERATOR: ContextVar[Operator | None] = ContextVar('operator', default=None)


def with_advice(problem: str) -> str:
    """The problem, and the command form if the caller is an operator in the test's process."""
    operator = OPERATOR.get()
    return f'{problem}\n{operator.advice}' if operator else problem


def fail_operator(error: BaseException) -> None:
    """Fail the operator that the caller belongs to, if there is one."""
    operator = OPERATOR.get()
    if operator:
        operator.fail(error)


def note_thread(start: Callable[[threading.Thread], None], thread: threading.Thread) -> None:
    """Start a thread. If an operator's own code does that, and not one of its libraries, the operator records it."""
    operator = OPERATOR.get()
    if operator:
        frames = traceback.walk_stack(inspect.currentframe())
        caller, line = next(found for found in frames if found[0].f_globals.get('__name__') not in _WRAPPERS)
        if is_users(caller):
            operator.threads[thread] = f'{caller.f_code.co_filename}:{line}'
    start(thread)
