"""What starts the next pass of a control loop: a change in the watch cache, or an interval."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import NoReturn, Self

import structlog

from kapi.errors import ApiError
from kapi.storage.base import StorageError
from kapi.storage.cache import Cache
from kapi.storage.watchers import WatchEnded, Watcher
from kcore import routine

log = structlog.get_logger('kapi.loops')


async def every(interval_s: float, name: str, work: Callable[[], Awaitable[None]]) -> NoReturn:
    """Run `work` now and after each interval. A refused or failed write is logged, and the next pass repeats it."""
    while True:
        try:
            await work()
        except (ApiError, StorageError) as e:
            log.warning('a pass of a control loop failed', loop=name, err=str(e))
        await routine.sleep(interval_s)


class Changes:
    """A subscription to some resources, given by their key prefixes, for the time of a `with` block."""

    def __init__(self, cache: Cache, *prefixes: str) -> None:
        self._resources = [cache.resource(prefix) for prefix in prefixes]

    def __enter__(self) -> Self:
        self._watcher = Watcher(None)
        for resource in self._resources:
            resource.hub.add(resource.prefix, self._watcher)
        return self

    def __exit__(self, *_: object) -> None:
        for resource in self._resources:
            resource.hub.remove(resource.prefix, self._watcher)

    async def wait(self, timeout_s: float | None = None) -> bool:
        """Return True when something has changed since the last call, or False after the timeout."""
        try:
            async with asyncio.timeout(None) if timeout_s is None else routine.timeout(timeout_s):
                await self._watcher.take()
        except TimeoutError:
            return False
        except WatchEnded:  # events were lost, which is harmless: the caller reads the current state
            self.__exit__()
            self.__enter__()
        return True
