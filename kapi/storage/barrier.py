"""The read barrier: concurrent readers share one request for the store's revision.

A request that is under way may have been answered before a new reader's last write. So that reader waits for the next.
"""

import asyncio
from collections.abc import Awaitable, Callable

from kcore import tasks

GATHERED_MAX = 32
"""The next request to the store is delayed while each event-loop iteration adds readers, up to this many."""


class Barrier:
    def __init__(self, ask: Callable[[], Awaitable[int]]) -> None:
        self._ask = ask
        self._loop: asyncio.AbstractEventLoop | None = None
        """The event loop while a request is under way; otherwise None."""
        self._waiting: list[asyncio.Future[int]] = []
        self._asking: asyncio.Task[None] | None = None

    async def revision(self) -> int:
        """A revision that is at least the store's at the time of the call. Raises what `ask` raises."""
        if self._loop is not None:
            answer: asyncio.Future[int] = self._loop.create_future()
            self._waiting.append(answer)
            return await answer
        self._loop = asyncio.get_running_loop()
        try:
            return await self._ask()
        finally:
            if self._waiting:
                self._asking = tasks.start_detached('ask revision', self._serve_waiting())
            else:
                self._loop = None

    async def _serve_waiting(self) -> None:
        try:
            while self._waiting:
                gathered = 0
                while gathered < len(self._waiting) < GATHERED_MAX:
                    gathered = len(self._waiting)
                    await asyncio.sleep(0)
                readers = self._waiting
                self._waiting = []
                try:
                    revision = await self._ask()
                except Exception as e:
                    for reader in readers:
                        if not reader.done():
                            reader.set_exception(e)
                else:
                    for reader in readers:
                        if not reader.done():
                            reader.set_result(revision)
        finally:
            self._loop = None
