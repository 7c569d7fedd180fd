"""A store for an API server whose watch cache is as far behind as it can be."""

import asyncio


class Lagging:
    """A store whose watch delivers a revision only after the server has asked for it."""

    def __init__(self, storage):
        self._storage = storage
        self._told = 0
        self._asked = asyncio.Event()
        self.questions = 0

    def __getattr__(self, name):
        return getattr(self._storage, name)

    async def current_revision(self):
        self.questions += 1
        self._told = await self._storage.current_revision()
        self._asked.set()
        return self._told

    async def watch(self, prefix, *, from_rv):
        async for batch in self._storage.watch(prefix, from_rv=from_rv):
            while self._told < batch.rv:
                self._asked.clear()
                await self._asked.wait()
            yield batch
