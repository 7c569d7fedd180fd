"""The owners of the pipes that are the standard streams of a pod's processes.

As with runc, they belong to the user that a process starts with. After a change of user it cannot reopen /dev/stdout.
"""

import contextlib
import os
from collections import deque
from stat import S_IMODE, S_ISFIFO

from knode.runtime.tracer.filesystem.layers import OwnerNote
from knode.runtime.tracer.filesystem.nodes import Nameless

COMMAND_STREAMS_MAX = 768
"""How many streams of exec commands and probes keep their owner. Older ones belong to anyone."""


class Streams(Nameless):
    """The open files without a name, among which the standard streams have owners."""

    def __init__(self) -> None:
        super().__init__(read_only=False)
        self._notes: dict[int, OwnerNote] = {}
        """By the inode of a pipe."""
        self._of_commands: deque[int] = deque()

    def add(self, pid: int, *, is_command: bool) -> None:
        """Give root the streams of a process that enters a container. It passes them on to its user."""
        for fd in range(3):
            with contextlib.suppress(FileNotFoundError):  # the stream is closed
                found = os.stat(f'/proc/{pid}/fd/{fd}')
                if S_ISFIFO(found.st_mode):
                    self._notes[found.st_ino] = OwnerNote(0, 0, S_IMODE(found.st_mode))
                    if is_command:
                        self._of_commands.append(found.st_ino)
        while len(self._of_commands) > COMMAND_STREAMS_MAX:
            self._notes.pop(self._of_commands.popleft(), None)

    def note(self, host: bytes, found: os.stat_result) -> OwnerNote:
        return self._notes[found.st_ino] if self._has(found) else super().note(host, found)

    def set_note(self, host: bytes, found: os.stat_result, note: OwnerNote) -> None:
        if self._has(found):
            self._notes[found.st_ino] = note

    def _has(self, found: os.stat_result) -> bool:
        return S_ISFIFO(found.st_mode) and found.st_ino in self._notes


STREAMS = Streams()
"""Those of this tracer, and so of one pod."""
