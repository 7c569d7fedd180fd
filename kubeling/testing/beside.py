"""The operator that runs in the test's process. Code far below it can fail it, and say how to run it as a command."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field

from kubeling.testing.clock import Clock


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

    @property
    def advice(self) -> str:
        return f'As a command, the operator has a process of its own, as on Kubernetes:\n    {self.command()}'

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
