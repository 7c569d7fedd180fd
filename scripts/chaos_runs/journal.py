"""The changes of a running store, as a watch of all keys from the first revision on reports them."""

import asyncio
from collections.abc import Callable

from kstore.client import StoreClient
from kstore.errors import StoreError, Timeout
from kstore.model import NO_END, Event
from kubeling.localstore.members import HEAL_S, POLL_S
from kubeling.localstore.model import FIRST_REVISION, Changes

FIRST_KEY = b'\0'


class Journal:
    def __init__(self) -> None:
        self.changes: dict[int, Changes] = {}
        """By revision. Each is added whole, so another thread may copy them."""
        self._revision = FIRST_REVISION
        self._failure: StoreError | None = None

    async def follow(self, client: StoreClient, on_event: Callable[[Event], None] = lambda _: None) -> None:
        """Note all changes until cancelled. If the watch fails, `reach` says so."""
        try:
            async with client.watch(FIRST_KEY, NO_END, revision=FIRST_REVISION + 1, prev_kv=False) as stream:
                async for batch in stream:
                    found: dict[int, Changes] = {}
                    for event in batch.events:
                        kv = event.kv
                        found.setdefault(kv.mod_revision, {})[kv.key] = kv if event.type == 'put' else None
                        on_event(event)
                    self.changes.update(found)
                    self._revision = batch.revision
        except StoreError as e:
            self._failure = e

    async def reach(self, revision: int) -> None:
        """Wait, on any event loop, until the changes up to a revision are noted. Raises StoreError."""
        for _ in range(int(HEAL_S / POLL_S)):
            if self._revision >= revision:
                return
            if self._failure:
                raise StoreError(f'the changes after revision {self._revision} were not recorded: {self._failure}')
            await asyncio.sleep(POLL_S)
        raise Timeout(f'the store is at revision {revision}, but its watch has stopped at {self._revision}')
