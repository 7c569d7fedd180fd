"""Lets the tasks of one session contend for a lock one after another, since they have the same key in the store."""

import asyncio
from dataclasses import dataclass, field
from typing import Any


@dataclass(slots=True)
class _Queue:
    mutex: asyncio.Lock = field(default_factory=asyncio.Lock)
    users: int = 0
    holder: asyncio.Task[Any] | None = None


class Turns:
    """One mutex for each prefix that is in use. A turn lasts until the key is surely deleted, which can take long."""

    def __init__(self) -> None:
        self._queues: dict[bytes, _Queue] = {}

    def is_held_by_caller(self, prefix: bytes) -> bool:
        return prefix in self._queues and self._queues[prefix].holder is asyncio.current_task()

    async def take(self, prefix: bytes) -> None:
        """Wait for the running task's turn."""
        queue = self._queues.setdefault(prefix, _Queue())
        queue.users += 1
        try:
            await queue.mutex.acquire()
        except BaseException:
            self._leave(prefix)
            raise
        queue.holder = asyncio.current_task()

    def disown(self, prefix: bytes) -> None:
        """Note that the task has given the lock up, so that it may queue again."""
        self._queues[prefix].holder = None

    def pass_on(self, prefix: bytes) -> None:
        self._queues[prefix].mutex.release()
        self._leave(prefix)

    def _leave(self, prefix: bytes) -> None:
        self._queues[prefix].users -= 1
        if not self._queues[prefix].users:
            del self._queues[prefix]
