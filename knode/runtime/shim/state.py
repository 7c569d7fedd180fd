"""The shim's state log, `shim.json`: each line is the whole state with a checksum, and the last intact one counts.

Each state is written twice, with an empty line after each copy, so that no single damaged byte loses an exit code.
Appending a line costs a third of replacing the file, because no file is created or deleted. On ext4 both operations
slow down after many recent deletions (the kernel scans every freed inode).
"""

import json
import os
from typing import Any

from kcore.statefile import Damaged, add_checksum, verify_checksum
from knode.node.linux import host

STATE_FILE = 'shim.json'
STATE_BYTES_MAX = 64 * 1024
"""The size of the state log beyond which the next write replaces the file."""

ShimState = dict[str, Any]


def latest(content: bytes) -> ShimState:
    """The last intact state in the log; a later one may be only partly written. Raises ValueError if there is none."""
    for line in reversed(content.splitlines()):
        try:
            return verify_checksum(line)
        except Damaged:
            continue
    raise ValueError('no whole state')


def entry(state: ShimState) -> bytes:
    """A state as the log has it."""
    return (add_checksum(json.dumps(state).encode()) + b'\n\n') * 2


class StateLog:
    """Writes the shim's states to the log in the working directory. Each shim starts the log anew."""

    def __init__(self) -> None:
        self._fd = -1
        self._size = 0
        self._is_name_synced = False
        """Whether the directory entries that lead to the file are on the disk."""

    def write(self, state: ShimState, *, sync: bool) -> None:
        """Write a state atomically. With `sync` it also survives a power cut. Raises OSError."""
        line = entry(state)
        if self._fd < 0 or self._size + len(line) > STATE_BYTES_MAX:
            # A power cut could empty a new file that is not synced, and the one that it replaces may have been.
            self._begin(line, sync=sync or self._is_name_synced)
        else:
            self._append(line, sync=sync)

    def _append(self, line: bytes, *, sync: bool) -> None:
        try:
            host.write_all(self._fd, line)
        except OSError:
            os.ftruncate(self._fd, self._size)  # the disk took a part of it
            raise
        self._size += len(line)
        if sync:
            os.fsync(self._fd)
            if not self._is_name_synced:
                self._sync_name()

    def _begin(self, line: bytes, *, sync: bool) -> None:
        host.replace_file(STATE_FILE, line, sync=sync)
        if self._fd >= 0:
            os.close(self._fd)
        self._fd = os.open(STATE_FILE, os.O_WRONLY | os.O_APPEND | os.O_CLOEXEC)
        self._size = len(line)
        if sync:
            self._sync_name()

    def _sync_name(self) -> None:
        """Sync the file's entry in the pod's directory, and that directory's own. The agent has synced neither."""
        self._is_name_synced = False
        for directory in ('.', '..'):
            fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            try:
                os.fsync(fd)
            finally:
                os.close(fd)
        self._is_name_synced = True
