"""A storage driver that wraps another, and converts each value that it reads."""

from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from dataclasses import replace
from typing import cast

from kapi.storage.base import Batch, Change, Check, Event, Page, Storage, Versioned
from kapi.storage.scans import map_page_items


class ConvertingStorage(ABC):
    """A `Storage` whose readers get converted values. An update that returns such a value unchanged writes nothing."""

    def __init__(self, inner: Storage) -> None:
        self._inner = inner

    @abstractmethod
    def _converted(self, key: str, value: bytes) -> bytes:
        """The value that readers get; `value` itself if it needs no conversion."""

    async def start(self) -> None:
        await self._inner.start()

    async def close(self) -> None:
        await self._inner.close()

    async def current_revision(self) -> int:
        return await self._inner.current_revision()

    def nudge(self) -> None:
        self._inner.nudge()

    async def get(self, key: str) -> Versioned:
        return self._seen(await self._inner.get(key))

    async def list(self, prefix: str, *, rv: int = 0, limit: int = 0, after: str = '') -> Page:
        page = await self._inner.list(prefix, rv=rv, limit=limit, after=after)
        return replace(page, items=await map_page_items(self._seen, page.items))

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> Versioned:
        return await self._inner.create(key, value, ttl_s=ttl_s)

    async def update(self, key: str, change: Change, *, ttl_s: int = 0, origin: Versioned | None = None) -> Versioned:
        async def stored(current: Versioned) -> bytes:
            seen = self._seen(current)
            value = await change(seen)
            return current.value if value == seen.value else value

        return self._seen(await self._inner.update(key, stored, ttl_s=ttl_s, origin=origin))

    async def delete(self, key: str, *, check: Check | None = None, origin: Versioned | None = None) -> Versioned:
        seen_check = check and (lambda current: check(self._seen(current)))
        return self._seen(await self._inner.delete(key, check=seen_check, origin=origin))

    async def watch(self, prefix: str, *, from_rv: int) -> AsyncIterator[Batch]:
        async with aclosing(cast('AsyncGenerator[Batch]', self._inner.watch(prefix, from_rv=from_rv))) as batches:
            async for batch in batches:
                yield Batch(batch.rv, [*map(self._seen_event, batch.events)], batch.is_resumed)

    def _seen_event(self, event: Event) -> Event:
        prev = event.prev and self._converted(event.key, event.prev)
        value = self._converted(event.key, event.value)
        return event if value is event.value and prev is event.prev else replace(event, value=value, prev=prev)

    def _seen(self, found: Versioned) -> Versioned:
        value = self._converted(found.key, found.value)
        return found if value is found.value else replace(found, value=value)
