"""Keeps the tasks that aiohttp starts for a request out of the seeded order.

aiohttp's server runs each handler in a new task, and its client sends each body from one. Each task takes turns of the
loop, so a seed's order would depend on how aiohttp starts them, and on whether the client uses aiohttp's internals.
Therefore such a subtask begins directly after the step that has started it, and its parent goes on directly after its
end, as if the parent had awaited the coroutine itself.
"""

import asyncio
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

_UNAWAITED = ContextVar('_UNAWAITED', default=False)
"""Subtasks inherit this if their parent does not wait for them. They take no turn at all.

An awaited one takes the turns that its parent would have taken.
"""


class Subtask(asyncio.Task[Any]):
    """A task that counts as a part of its parent."""

    def __init__(self, loop: asyncio.AbstractEventLoop, coro: Any, options: dict[str, Any]) -> None:
        self.has_begun = bool(options.get('eager_start'))
        super().__init__(coro, loop=loop, **options)


class Inliner:
    """Chooses the callbacks that take no turn of the loop, and runs them."""

    def __init__(self) -> None:
        self.parents: set[asyncio.Task[Any] | None] = set()
        self.due: deque[asyncio.Handle] = deque()

    @contextmanager
    def as_parent(self, *, awaited: bool) -> Iterator[None]:
        """Inline the subtasks that the running task starts within the block."""
        task = asyncio.current_task()
        self.parents.add(task)
        _UNAWAITED.set(not awaited)
        try:
            yield
        finally:
            _UNAWAITED.set(False)
            self.parents.discard(task)

    def take(self, handle: asyncio.Handle) -> bool:
        """Take a callback that has become ready, if it belongs to the step that is running."""
        task = getattr(handle._callback, '__self__', None)  # type: ignore[attr-defined]
        follows_a_task = bool(handle._args) and isinstance(handle._args[0], asyncio.Task)
        is_unawaited: bool = handle._context.get(_UNAWAITED, False)  # type: ignore[attr-defined]
        if not isinstance(task, asyncio.Task):
            is_inline = is_unawaited and follows_a_task
        elif task in self.parents:
            is_inline = follows_a_task
        elif isinstance(task, Subtask) and not task.has_begun:
            is_inline = task.has_begun = True
        else:
            is_inline = is_unawaited
        if is_inline:
            self.due.append(handle)
        return is_inline

    def run_due(self) -> None:
        while self.due:
            handle = self.due.popleft()
            if not handle.cancelled():
                handle._run()
