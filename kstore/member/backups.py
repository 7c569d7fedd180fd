"""Serves backups. A client pulls one chunk at a time, so a slow reader costs one chunk of memory."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import Any, cast

from kcore.tasks import start_detached
from kstore.errors import BadRequest, Corrupt, Overloaded, Refused
from kstore.member.connection import Connection
from kstore.state.fsm import StoreFsm
from kstore.wire import failure, pack, success

BACKUPS_MAX = 4
"""Backups under way at one member; one more is refused."""


class Backups:
    """The backups in progress at one member."""

    def __init__(self, fsm: StoreFsm) -> None:
        self._fsm = fsm
        self._backups: dict[Connection, _Backup] = {}

    def serve(self, connection: Connection, number: int, chunk: Any) -> None:
        """Answer with chunk number `chunk` of a backup that begins with chunk 0; empty after the last.

        Raises BadRequest, Overloaded.
        """
        backup = self._backups.get(connection)
        if chunk == 0:
            if backup is None and len(self._backups) >= BACKUPS_MAX:
                raise Overloaded(f'more than {BACKUPS_MAX} backups are under way')
            self.closed(connection)
            backup = self._backups[connection] = _Backup(self._fsm.snapshot())
        if backup is None or backup.next != chunk or backup.busy:
            raise BadRequest('no backup is under way on this connection: begin again')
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
                del self._backups[connection]
        else:
            await backup.chunks.aclose()

    def closed(self, connection: Connection) -> None:
        """End the backup of a connection that has closed."""
        backup = self._backups.pop(connection, None)
        if backup is not None and not backup.busy:
            start_detached('backup end', _close(backup.chunks))


class _Backup:
    def __init__(self, chunks: Any) -> None:
        self.chunks = cast('AsyncGenerator[bytes, None]', chunks)
        self.next = 0
        self.busy = False


async def _close(chunks: AsyncGenerator[bytes, None]) -> None:
    await chunks.aclose()
