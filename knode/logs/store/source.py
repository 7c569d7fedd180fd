"""Reads the log of one container attempt for the store, across rotations and restarts of the agent.

A file is identified by the stamp of its first record, because rotation changes its name and reuses inode numbers.
The open file is locked, so the shim keeps it and all newer files until the store has them.
"""

import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from kcore import presence
from kcore.logql.model import Labels
from knode.logs.live.files import OpenFile, create, open_first
from knode.logs.store.records import STAMP_BYTES, Lines, is_stamp, parse, time_of
from knode.runtime.shim.logs import BACKLOG_FILES_MAX, FILES_MAX, drop_backlog, rotated_name

READ_BYTES = 512 << 10
GAP = b'kubeling: log lines may be missing here: their file was deleted before the log store read it'
_AGES = range(BACKLOG_FILES_MAX + 1)


class Cursor(NamedTuple):
    """How far the store has read a log."""

    file: bytes = b''
    offset: int = 0
    unfinished: bytes = b''
    """Records before `offset` whose line continues."""


class Chunk(NamedTuple):
    """Lines read from a log, and the cursor after them. The store commits both together."""

    path: Path
    cursor: Cursor
    streams: list[tuple[Labels, Lines]]
    size: int


class Source:
    """The log of one container attempt, as the log store reads it."""

    def __init__(self, path: Path, labels: Callable[[], Labels]) -> None:
        """Open a container's log for collection. Raises OSError."""
        self.path = path
        self._labels = labels
        oldest = open_first(path, *reversed(_AGES)) if self._exists(0) or self._exists(1) else None
        if oldest is None:
            create(path)
        self._file = oldest or OpenFile(path)
        first = _identity(self._file)
        self.first_line = time_of(first) if is_stamp(first) else None
        """The time of the oldest line that the log had when it was opened."""
        self._resumed = False
        self._gap_before = b''
        self.behind = False
        """Whether the last read may have stopped before the end of the log."""
        self.ended = False
        """Whether the container has stopped writing."""

    @property
    def empty(self) -> bool:
        """Whether the log is empty. This avoids the open file, which a reading thread may replace."""
        try:
            return not self.path.stat().st_size and not self._exists(1)
        except FileNotFoundError:
            return False

    def read(self, cursor: Cursor) -> Chunk | None:
        """The next lines after the committed `cursor`; None: there are none yet. Blocking. Raises OSError."""
        if not self._resumed:
            self._resume(cursor)
            self._resumed = True
        file, offset, records = self._records(cursor)
        final = self.ended and not self.behind
        if not records and not (final and cursor.unfinished):
            return None
        streams, unfinished = parse(cursor.unfinished + records, final=final)
        if streams and not offset and file == self._gap_before:
            lines = streams[min(streams)]
            lines.stamps.insert(0, lines.stamps[0])
            lines.texts.insert(0, GAP)
        moved = Cursor(file, offset + len(records), unfinished) if records else cursor._replace(unfinished=b'')
        labeled = [(self._labels() | {'stream': name}, lines) for name, lines in streams.items()]
        return Chunk(self.path, moved, labeled, len(records))

    def _records(self, cursor: Cursor) -> tuple[bytes, int, bytes]:
        """File, offset and text of the next whole records."""
        while True:
            complete = not self._file.live  # checked first, so that the read covers the last write
            file = _identity(self._file)
            offset = cursor.offset if file == cursor.file else 0
            data = self._file.read_at(offset, READ_BYTES) if len(file) == STAMP_BYTES else b''
            full = len(data) == READ_BYTES
            records = data[: data.rfind(b'\n') + 1] or (data if full else b'')  # no record is that long
            if records or not complete or not self._advance():
                self.behind = bool(records) and (full or complete)
                return file, offset, records

    def _advance(self) -> bool:
        """Move to the next file. False: there is none at this moment."""
        newer = self._file.successor()
        if newer is None and self._file.deleted and (newer := open_first(self.path, *reversed(range(FILES_MAX)))):
            self._gap_before = _identity(newer)
        if newer is None:
            return False
        self._move(newer)
        return True

    def _move(self, file: OpenFile) -> None:
        self.close()
        self._file = file

    def _resume(self, cursor: Cursor) -> None:
        """Move from the oldest file to the cursor's file, or past its place if it is deleted."""
        if not cursor.file:
            return
        for age in _AGES:  # rotation moves files in the same direction, so none is overlooked
            with contextlib.suppress(FileNotFoundError):
                file = OpenFile(self.path, age)
                if _identity(file) == cursor.file:
                    self._move(file)
                    return
                file.close()
        while _identity(self._file) < cursor.file and self._advance():
            pass
        if _identity(self._file) < cursor.file and not self._file.live:  # the pod's removal was interrupted
            create(self.path)
            self._move(OpenFile(self.path))
        elif self._exists(FILES_MAX - 1):  # otherwise rotation has deleted nothing: a static pod has started anew
            self._gap_before = _identity(self._file)

    def _exists(self, age: int) -> bool:
        return presence.exists(Path(rotated_name(str(self.path), age)))

    def close(self) -> None:
        self._file.close()
        drop_backlog(str(self.path))


def _identity(file: OpenFile) -> bytes:
    return file.read_at(0, STAMP_BYTES)
