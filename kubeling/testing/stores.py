"""The store of a test cluster with `stores=1`: a map in memory, with the faults of a single member."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, cast
from urllib.parse import urlsplit

from kapi.storage.base import Storage, StorageFull, StorageUnavailable
from kapi.storage.memory import MemoryStorage
from kcore.env import Env
from kubeling.testing.machine import Machine
from kubeling.testing.world import World

DEADLINE_S = 5.0
"""How long the API server waits for a store that does not answer."""


class Store(Machine):
    def __init__(self, world: World, number: int) -> None:
        super().__init__(world, f'store-{number}', address_of(number))

    @property
    def is_leader(self) -> bool:
        return self.ready.is_set()

    def save(self) -> Any:
        raise NotImplementedError

    def connect(self, env: Env) -> Storage:
        """The API server's client of the whole store."""
        raise NotImplementedError


def address_of(number: int) -> str:
    return f'127.255.0.{10 + number}'


class MemoryStore(Store):
    def __init__(self, world: World, number: int, saved: Any) -> None:
        super().__init__(world, number)
        self._storage = MemoryStorage(urlsplit(''), self.env)
        self._full = False
        if saved is not None:
            self._storage.load(saved)

    def save(self) -> Any:
        return self._storage.save()

    def connect(self, env: Env) -> Storage:
        return cast('Storage', _Gated(self._storage, self._admit))

    async def _serve(self) -> None:
        self.ready.set()
        await asyncio.Event().wait()

    async def _admit(self, method: str) -> None:
        switch = self._world.switch
        if self._component.current is None or self._hung or switch.is_cut('', self.address):
            await asyncio.sleep(DEADLINE_S)
            raise StorageUnavailable('the store did not answer in time')
        lag_s = switch.lag_s.get(self.address)
        if lag_s:
            await asyncio.sleep(2 * lag_s)
        if self._full and method in {'create', 'update'}:
            raise StorageFull('database space exceeded')

    def _set_disk(self, *, full: bool) -> None:
        self._full = full


class _Gated:
    """A storage wrapper that awaits `admit` before each read or write, so that faults can delay or fail it."""

    def __init__(self, storage: Storage, admit: Callable[[str], Awaitable[None]]) -> None:
        self._storage = storage
        self._admit = admit

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._storage, name)
        if name not in {'get', 'list', 'create', 'update', 'delete', 'current_revision'}:
            return member

        async def gated(*args: Any, **options: Any) -> Any:
            await self._admit(name)
            return await member(*args, **options)

        return gated
