"""Runs components as tasks of one event loop: for `--single-process`, for envtest, and in a test's `Cluster`."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Protocol

from kcore import tasks


class ComponentTask:
    """Runs one component as a task of the event loop. The component can be cancelled, and started again."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.ready = asyncio.Event()
        """The component sets this once it serves. A cancellation clears it."""
        self.current: asyncio.Task[object] | None = None
        """The latest run; None before the first, and after a cancellation."""
        self._unfinished: list[asyncio.Task[object]] = []

    def start[T](self, run: Callable[[], Awaitable[T]]) -> asyncio.Task[T]:
        """Start a run. It begins once the earlier ones have released their ports and files."""
        earlier = [task for task in self._unfinished if not task.done()]

        async def after_earlier() -> T:
            if earlier:
                await asyncio.wait(earlier)
            return await run()

        task = tasks.start_detached(self.name, after_earlier())
        self.current = task
        self._unfinished = [*earlier, task]
        return task

    def cancel(self) -> None:
        """Ask the component to stop, without waiting for it."""
        self.ready.clear()
        if self.current is not None:
            self.current.cancel()
            self.current = None

    def hurry(self) -> None:
        """Cancel also the runs that are stopping already, as a second signal does to a process."""
        self.current = None
        self.ready.clear()
        for task in self._unfinished:
            task.cancel()

    async def close(self) -> None:
        """Stop the component, and wait for its end. A cancellation of the caller is passed on to it."""
        self.cancel()
        while not all(task.done() for task in self._unfinished):
            try:
                await asyncio.wait(self._unfinished)
            except asyncio.CancelledError:
                self.hurry()


class Closable(Protocol):
    async def close(self) -> None: ...


async def stop_in_stages(stages: Sequence[Iterable[Closable]]) -> None:
    """Close the components of each stage together. Clients come first, since they need their servers to stop well.

    A failure or a cancellation is raised only after the last stage.
    """

    async def stop(stage: Iterable[Closable]) -> None:
        await asyncio.gather(*(component.close() for component in stage))

    async with contextlib.AsyncExitStack() as stack:
        for stage in reversed(stages):
            stack.push_async_callback(stop, stage)
