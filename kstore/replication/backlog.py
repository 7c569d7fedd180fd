"""The backlog: entries that a leader has cut from its log, and keeps in files for followers that are catching up.

Clients go on writing while a follower receives a snapshot. If the entries behind that snapshot were gone by then, the
follower would need another one, and so on for ever.

The files are not synced, and a start deletes them. Losing them costs only a snapshot, so any error drops the backlog.
"""

import asyncio
import zlib
from bisect import bisect_right
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NoReturn

import msgpack
import structlog

from kcore.env import Disk
from kcore.env.disk import ANY_SIZE
from kstore.raft.log import RaftLog
from kstore.raft.messages import Entry, data_bytes, entries_from_wire
from kstore.wire import pack

log = structlog.get_logger('kstore.node')

PART_BYTES = 1 << 20
PART_ENTRIES = 10_000
"""The limits of one file, which is sent as one append."""
LOADED_PARTS_MAX = 8
"""The parts that stay in memory after they were read. Each follower needs one at a time."""


@dataclass(slots=True, eq=False)
class _Part:
    """Consecutive entries that share a file."""

    previous: int
    previous_term: int
    """These two name the entry before the first."""
    last: int
    bytes: int
    entries: Sequence[Entry]
    """Empty while they are only in the file."""
    checksum: int | None = None
    """The file's CRC-32, once it is written."""


class BacklogFiles:
    """A leader's backlog (see `kstore.raft.appends.Backlog`). It ends where the log begins, or is empty."""

    def __init__(self, directory: Path, disk: Disk) -> None:
        self._directory = directory
        self._disk = disk
        self._parts: list[_Part] = []
        self._wanted: list[_Part] = []
        self._loaded: list[_Part] = []
        self._dropped: list[Path] = []
        self._work = asyncio.Event()
        self.bytes = 0
        """The size of the entries' data."""
        self.offset = 0
        """The index before the first entry; 0 while the backlog is empty."""

    def extend(self, source: RaftLog, after: int, last: int) -> None:
        """Take over the entries behind `after`, because the log is about to be cut at `last`."""
        previous = source.offset if self._parts else after
        self.offset = self.offset or previous
        while previous < last:
            entries = source.slice(previous + 1, min(last, previous + PART_ENTRIES), PART_BYTES)
            part = _Part(previous, source.term(previous), entries[-1].index, data_bytes(entries), entries)
            self._parts.append(part)
            self.bytes += part.bytes
            previous = part.last
        self._work.set()

    def drop(self, index: int) -> None:
        """Delete the parts that have no entry behind `index`."""
        while self._parts and self._parts[0].last <= index:
            part = self._parts.pop(0)
            part.entries = ()
            self.bytes -= part.bytes
            self.offset = part.last if self._parts else 0
            self._dropped.append(self._path(part))
            self._work.set()

    def give_up(self, reason: str) -> None:
        """Delete everything, although a follower needs it."""
        if self._parts:
            log.warning('backlog dropped, so a lagging member needs a snapshot', bytes=self.bytes, err=reason)
            self.drop(self._parts[-1].last)

    def covers(self, previous: int) -> bool:
        return 0 < self.offset <= previous

    def after(self, previous: int) -> tuple[int, Sequence[Entry]] | None:
        part = self._parts[bisect_right(self._parts, previous, key=lambda part: part.last)]
        if not part.entries:
            if part not in self._wanted:
                self._wanted.append(part)
                self._work.set()
            return None
        skipped = previous - part.previous
        term = part.entries[skipped - 1].term if skipped else part.previous_term
        return term, part.entries[skipped:]

    async def run(self, on_loaded: Callable[[], None]) -> NoReturn:
        """Write, read and delete the files. Raises OSError if one cannot be deleted."""
        self._dropped += [self._directory / name for name in self._disk.listdir(self._directory)]
        while True:
            while self._dropped:
                await self._disk.offload(self._disk.remove, self._dropped.pop())
            await self._work.wait()
            self._work.clear()
            try:
                for part in [part for part in self._parts if part.checksum is None]:
                    await self._write(part)
                for part in list(self._wanted):
                    await self._load(part)
                    self._wanted.remove(part)
                    on_loaded()
            except OSError as e:
                self.give_up(str(e))

    async def _write(self, part: _Part) -> None:
        data = pack(part.entries)
        self._disk.mkdir(self._directory)
        await self._disk.offload(partial(self._disk.replace, self._path(part), data, sync=False))
        part.checksum = zlib.crc32(data)
        part.entries = ()

    async def _load(self, part: _Part) -> None:
        if part not in self._parts:
            return
        data = await self._disk.offload(self._disk.read, self._path(part), ANY_SIZE)
        if zlib.crc32(data) != part.checksum:
            raise OSError(f'{self._path(part)} does not match its checksum')
        part.entries = entries_from_wire(msgpack.unpackb(data))
        self._loaded.append(part)
        if len(self._loaded) > LOADED_PARTS_MAX:
            self._loaded.pop(0).entries = ()

    def _path(self, part: _Part) -> Path:
        return self._directory / f'{part.last:020d}.entries'
