"""Shares the authors of writes between API servers, as notes in the store.

Every server sees every change in its watch, but only one server saw the request. That server writes its notes in
batches to a key of its own, which the same watch delivers to all others. It also finds them there after a crash.
"""

import asyncio
import base64
import zlib
from collections import deque
from contextvars import ContextVar
from typing import Any, NoReturn

import msgpack
import orjson
import structlog

from kapi.authn.user import API_SERVER_USER
from kapi.history.records import NOTE_PREFIX, Record, RequestNote
from kapi.storage.base import VALUE_BYTES_MAX, KeyMissing, Storage, StorageError, Versioned

log = structlog.get_logger('kapi.history')

OWN_WRITE = RequestNote(API_SERVER_USER.name)
CURRENT_REQUEST_NOTE: ContextVar[RequestNote] = ContextVar('request', default=OWN_WRITE)
"""The request that the current task serves."""
PUBLISH_S = 0.5
"""The pause after publishing a batch of notes."""
KEY_TTL_S = 1200
NOTES_MAX = 20_000
"""The most notes of authors that may wait for their change, and the most that may wait to be published.

Beyond it, changes lose their author.
"""


class Notes:
    def __init__(self, storage: Storage, name: str) -> None:
        """Set up the sharing of notes through the store.

        `name` must be unique to this process. It is empty if no other process can read the store.
        """
        self._storage = storage
        self.key = NOTE_PREFIX + name if name else ''
        self.by_revision: dict[int, tuple[int, tuple[str, ...]]] = {}
        """The time and the `RequestNote` of writes that are not recorded yet."""
        self._outbox: deque[tuple[Any, ...]] = deque(maxlen=NOTES_MAX)
        self._filled = asyncio.Event()
        self._stored: Versioned | None = None

    def add(self, rv: int, at: int) -> None:
        """Record the current request as the author of revision `rv`."""
        note = CURRENT_REQUEST_NOTE.get()
        if len(self.by_revision) < NOTES_MAX:
            self.by_revision[rv] = at, note
        self.share((rv, at, note))

    def share(self, item: tuple[int, int, RequestNote] | Record) -> None:
        if self.key:
            self._outbox.append(item)
            self._filled.set()

    def forget(self, up_to_rv: int) -> None:
        self.by_revision = {rv: noted for rv, noted in self.by_revision.items() if rv > up_to_rv}

    def receive(self, value: bytes) -> list[Record]:
        """Take in a batch of notes from the store, and return the remarks in it."""
        try:
            items = msgpack.unpackb(zlib.decompress(base64.b64decode(orjson.loads(value)['notes'])), use_list=False)
            self.by_revision.update((item[0], item[1:]) for item in items if isinstance(item[0], int))
            return [Record(*item) for item in items if isinstance(item[0], str)]
        except (ValueError, LookupError, TypeError, zlib.error) as e:
            log.warning('history notes of another server are unreadable', err=str(e))
            return []

    async def run(self) -> NoReturn:
        while True:
            await self._filled.wait()
            await self.publish()
            await asyncio.sleep(PUBLISH_S)

    async def publish(self) -> None:
        items = list(self._outbox)
        self._outbox.clear()
        self._filled.clear()
        try:
            if items:
                await self._put(items)
        except StorageError as e:
            log.info('history notes were not shared yet', err=str(e))
            self._outbox = deque((*items, *self._outbox), NOTES_MAX)
            self._filled.set()

    async def _put(self, items: list[tuple[Any, ...]]) -> None:
        packed = base64.b64encode(zlib.compress(msgpack.packb(items), 1)).decode()
        value = orjson.dumps({'metadata': {'name': self.key.removeprefix(NOTE_PREFIX)}, 'notes': packed})
        if len(value) > VALUE_BYTES_MAX // 2:
            await self._put(items[: len(items) // 2])
            await self._put(items[len(items) // 2 :])
            return

        async def change(_: Versioned) -> bytes:
            return value

        try:
            self._stored = await self._storage.update(self.key, change, ttl_s=KEY_TTL_S, origin=self._stored)
        except KeyMissing:
            self._stored = await self._storage.create(self.key, value, ttl_s=KEY_TTL_S)
