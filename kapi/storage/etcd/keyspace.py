"""One cluster's keys in an etcd that others may use too. Revisions in this module are etcd's own.

    PREFIX/registry.head     written in every transaction, with an id of the write
    PREFIX/registry.state    a `KeyspaceState`; every transaction requires that it is unchanged
    PREFIX/registry/…        the objects

The head's revision is that of the cluster's last write, and the watch always receives an event for it. So reads need
no progress notifications, which may overtake events before etcd 3.4.31 and 3.5.13 (etcd issues 15220 and 17507).
The head's history tells whether a write took effect although its reply was lost.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Literal

from pydantic import BaseModel

from kapi.storage.base import Compacted, Replaced, StorageError, StorageUnavailable
from kapi.storage.etcd import messages
from kapi.storage.etcd.client import Client, EtcdDenied
from kapi.storage.etcd.settings import Settings
from kcore.env import Env

REWATCH_S = 0.05


class KeyspaceState(BaseModel, frozen=True):
    uid: str
    offset: int = 0
    """The number that is added to etcd's revision to get a resourceVersion.

    A client cannot raise etcd's own revision.
    """
    phase: Literal['copying', 'ready', 'left'] = 'ready'
    mover: str = ''
    """The data directory that may overwrite these objects, because it is copying them or has moved away from them."""


class Keyspace:
    def __init__(self, client: Client, settings: Settings, env: Env) -> None:
        self._client = client
        self._settings = settings
        self._env = env
        registry = settings.prefix.encode() + b'/registry'
        self._head, self._state, self._objects, self._end = (registry + s for s in (b'.head', b'.state', b'/', b'0'))
        self.state: KeyspaceState | None = None
        self.floor = 0
        """The revision at which the cluster's state record was written. Earlier history may belong to another copy."""
        self._seen = 0

    async def load(self) -> KeyspaceState | None:
        """Read the cluster's state; None if the prefix is unused. Raises StorageError if another program uses it."""
        found = await self._client.range(self._head, self._end, limit=2)
        self._seen = found.revision
        if found.items:
            try:
                self.state = KeyspaceState.model_validate_json(found.items[-1].value)
                self.floor = found.items[-1].revision
            except ValueError:
                raise StorageError(
                    f'etcd has keys of another program under {self._settings.prefix}; use another prefix'
                ) from None
        return self.state

    async def declare(self, state: KeyspaceState, *, erase: bool = False) -> None:
        """Replace the cluster's state record in etcd. Other clients cannot write until they have loaded it."""
        erasure = messages.delete(self._objects, self._end) if erase else b''
        revision = await self.commit(erasure + messages.put(self._state, state.model_dump_json().encode()))
        assert revision is not None
        self.state = state
        self.floor = revision

    async def objects(self) -> int:
        return await self._client.count(self._objects, self._end)

    async def is_alone(self) -> bool:
        """Whether etcd is known to hold no keys but this cluster's."""
        try:
            return not (await self._client.count(b'\0', self._head) or await self._client.count(self._end, b'\0'))
        except EtcdDenied:
            return False

    async def head(self) -> int:
        """The revision of the last write. Raises Replaced."""
        seen = self._seen
        found = await self._client.range(self._head, self._objects)
        if found.revision < seen:
            raise Replaced(f'etcd went from revision {seen} to {found.revision}: it was restored, or members differ')
        if len(found.items) != 2 or found.items[1].revision != self.floor:
            raise Replaced(f'the objects under {self._settings.prefix} in etcd were moved, restored or deleted')
        self._seen = max(self._seen, found.revision)
        return found.items[0].revision

    async def commit(self, transaction: bytes) -> int | None:
        """Run a transaction. Returns its revision, or None if a comparison failed. Raises Replaced."""
        mark = b'%x' % self._env.rng.getrandbits(64)
        before = self._seen
        doubts = []
        request = messages.unchanged(self._state, self.floor) + transaction + messages.put(self._head, mark)
        reply = await self._client.call(messages.TXN, request, on_doubt=lambda: doubts.append(True))
        revision = messages.txn_reply(reply)
        if revision is None and doubts:
            revision = await self._find(mark, before)
        if revision is None:
            await self.head()
        else:
            self._seen = max(self._seen, revision)
        return revision

    async def _find(self, mark: bytes, after: int) -> int | None:
        """The revision at which an earlier attempt of a write took effect; None if none did."""
        last = max((head.revision for head in (await self._client.range(self._head)).items), default=0)
        if last <= after:
            return None
        try:
            async with asyncio.timeout(self._settings.deadline_s), aclosing(self._heads(after)) as heads:
                head = await anext(heads)
                while head.value != mark and head.revision < last:
                    head = await anext(heads)
        except (TimeoutError, Compacted) as e:
            raise StorageUnavailable('the reply of etcd was lost; the write may have taken effect') from e
        return head.revision if head.value == mark else None

    async def _heads(self, after: int) -> AsyncGenerator[messages.KeyValue]:
        """Yield the versions of the head key, which marks each write, after a revision.

        Failures of members are bridged.
        """
        while True:
            async with aclosing(self._client.watch(self._head, b'', after + 1)) as watch:
                async for changes in watch:
                    for head, _ in changes:
                        after = head.revision
                        yield head
            await asyncio.sleep(REWATCH_S)

    async def changes(self, after: int) -> AsyncGenerator[tuple[list[messages.KeyChange], bool]]:
        """Yield the cluster's changes after a revision, across failures of members, and whether there has been one.

        Raises Compacted, Replaced, StorageUnavailable.
        """
        is_resumed = False
        while True:
            await self.head()
            # One revision early: a watch that starts at the compacted revision misses its deletions (etcd issue 19179).
            async with aclosing(self._client.watch(self._head, self._end, after)) as watch:
                async for changes in watch:
                    fresh = [change for change in changes if change.now.revision > after]
                    if fresh:
                        if any(change.now.key == self._state for change in fresh):
                            await self.head()
                        after = fresh[-1].now.revision
                        self._seen = max(self._seen, after)
                        yield fresh, is_resumed
            is_resumed = True
            await asyncio.sleep(REWATCH_S)
