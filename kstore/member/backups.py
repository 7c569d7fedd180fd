"""Serves backups. A client pulls one chunk at a time, so a slow reader costs one chunk of memory."""

from collections.abc import AsyncGenerator, Callable
from functools import partial
from typing import Any, cast

from kcore.env import Clock
from kcore.tasks import start_detached
from kstore.errors import BadRequest, Corrupt, Overloaded, Refused
from kstore.member.connection import Connection
from kstore.state.fsm import StoreFsm
from kstore.wire import failure, pack, success

BACKUPS_MAX = 4
"""Backups under way at one member, for each protocol."""
STALLED_S = 30.0
"""A backup whose client has read nothing for so long gives way to a new one, if there is no other place."""


class BackupPlaces:
    """The places of the readers of the whole store. A reader is known by the function that ends it."""

    def __init__(self, clock: Clock) -> None:
        self._now = clock.monotonic
        self._read_at: dict[Callable[[], None], float] = {}

    def take(self, end: Callable[[], None]) -> None:
        """Raises Overloaded."""
        if len(self._read_at) >= BACKUPS_MAX:
            slowest = min(self._read_at, key=self._read_at.__getitem__)
            if self._now() - self._read_at[slowest] < STALLED_S:
                raise Overloaded(f'more than {BACKUPS_MAX} backups are under way')
            del self._read_at[slowest]
            slowest()
        self._read_at[end] = self._now()

    def progressed(self, end: Callable[[], None]) -> None:
        if end in self._read_at:
            self._read_at[end] = self._now()

    def leave(self, end: Callable[[], None]) -> None:
        self._read_at.pop(end, None)


class Backups:
    """The backups in progress at one member."""

    def __init__(self, fsm: StoreFsm, clock: Clock) -> None:
        self._fsm = fsm
        self._places = BackupPlaces(clock)
        self._backups: dict[Connection, _Backup] = {}

    def serve(self, connection: Connection, number: int, chunk: Any) -> None:
        """Answer with chunk number `chunk` of a backup that begins with chunk 0; empty after the last.

        Raises BadRequest, Overloaded.
        """
        backup = self._backups.get(connection)
        if chunk == 0:
            self.closed(connection)
            self._fsm.store.check_whole()
            end = partial(self.closed, connection)
            self._places.take(end)
            backup = self._backups[connection] = _Backup(self._fsm.snapshot(), end)
        if backup is None or backup.next != chunk or backup.busy:
            raise BadRequest('no backup is under way on this connection: begin again')
        self._places.progressed(backup.end)
        backup.next += 1
        backup.busy = True
        start_detached('backup', self._pull(connection, number, backup))

    async def _pull(self, connection: Connection, number: int, backup: _Backup) -> None:
        try:
            data = await anext(backup.chunks, b'')
            result = success(pack(data))
        except OSError as e:
            data = b''
            result = failure(Refused(f'backup failed: {e.strerror}'))
        except Corrupt as e:
            data = b''
            result = failure(e)
        backup.busy = False
        if self._backups.get(connection) is backup:
            connection.answer(number, result)
            if not data:
                self.closed(connection)
        else:
            await backup.chunks.aclose()

    def closed(self, connection: Connection) -> None:
        """End the backup of a connection."""
        backup = self._backups.pop(connection, None)
        if backup is None:
            return
        self._places.leave(backup.end)
        if not backup.busy:
            start_detached('backup end', _close(backup.chunks))


class _Backup:
    def __init__(self, chunks: Any, end: Callable[[], None]) -> None:
        self.end = end
        self.chunks = cast('AsyncGenerator[bytes]', chunks)
        self.next = 0
        self.busy = False


async def _close(chunks: AsyncGenerator[bytes]) -> None:
    await chunks.aclose()
