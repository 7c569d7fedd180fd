"""Access to a cluster from synchronous code, on any thread."""

import asyncio
import functools
import inspect
import os
from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Any, Protocol

from kubeling.testing.clock import Clock
from kubeling.testing.faults import ApiFaults
from kubeling.testing.machine import Machine
from kubeling.testing.mistakes import Block
from kubeling.testing.parts import Machines
from kubeling.testing.processes.process import Process

_REMOTE = (Clock, ApiFaults, Machine, Process, AbstractContextManager, AbstractAsyncContextManager)


class Runs(Protocol):
    """Anything that can run a coroutine on its event loop for a synchronous caller."""

    @property
    def loop(self) -> asyncio.AbstractEventLoop: ...

    def run[T](self, main: Coroutine[Any, Any, T]) -> T: ...


class FromThread:
    """Runs coroutines on a loop that another thread drives."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop

    def run[T](self, main: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(main, self.loop).result()


class Portal:
    """A proxy for an object that lives on the runner's event loop.

    On that loop it acts like the object. Elsewhere its methods block and need no `await`.
    """

    def __init__(self, target: Any, runner: Runs) -> None:
        vars(self).update(_target=target, _runner=runner)

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._target, name)
        if asyncio._get_running_loop() is self._runner.loop:
            return value
        return functools.partial(self._call, value) if inspect.ismethod(value) else self._wrapped(value)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._target, name, value)

    def __repr__(self) -> str:
        return repr(self._target)

    def __dir__(self) -> list[str]:
        return dir(self._target)

    def __enter__(self) -> Any:
        return self._call(self._target.__aenter__ if self._awaits() else self._target.__enter__)

    def __exit__(self, *error: object) -> Any:
        __tracebackhide__ = True
        return self._call(self._target.__aexit__ if self._awaits() else self._target.__exit__, *error)

    async def __aenter__(self) -> Any:
        return await self._target.__aenter__()

    async def __aexit__(self, *error: object) -> Any:
        return await self._target.__aexit__(*error)

    def _awaits(self) -> bool:
        """Whether `with` stands for the target's `async with`. On the loop it does not, and the target says so."""
        target = self._target
        is_async = target.is_async if isinstance(target, Block) else hasattr(target, '__aenter__')
        return is_async and asyncio._get_running_loop() is not self._runner.loop

    def _call(self, method: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
        __tracebackhide__ = True
        if asyncio._get_running_loop() is self._runner.loop:
            return method(*args, **options)
        if method.__name__ in {'eventually', 'never', 'run_until'}:  # their functions may block, or use this portal
            args = tuple(map(_off_loop, args))
            options = {name: _off_loop(value) for name, value in options.items()}

        async def on_loop() -> Any:
            result = method(*args, **options)
            return await result if inspect.iscoroutine(result) else result

        return self._wrapped(self._runner.run(on_loop()))

    def _wrapped(self, value: Any) -> Any:
        if isinstance(value, Machines):
            return Machines({name: self._wrapped(machine) for name, machine in value.items()})
        return (
            Portal(value, self._runner) if isinstance(value, _REMOTE) and not isinstance(value, os.PathLike) else value
        )


def _off_loop(value: Any) -> Any:
    if not callable(value) or inspect.iscoroutinefunction(value):
        return value
    return functools.wraps(value)(functools.partial(asyncio.to_thread, value))
