"""Tells whether a process is the shim of a pod directory."""

import os

from knode.node.linux import host
from knode.runtime.shim.state import STATE_FILE


def is_running(pid: int, ticks: int, directory: str | os.PathLike[str]) -> bool:
    """Whether the shim with this pid and start time runs, and belongs to this pod directory."""
    return host.start_ticks(pid) == ticks != 0 and not is_copy(pid, directory)


def is_copy(pid: int, directory: str | os.PathLike[str]) -> bool:
    """Whether the shim that a pod directory names belongs to another directory, from which this one was copied.

    A shim works in its pod's directory, and follows it when it moves.
    """
    original = f'/proc/{pid}/cwd'
    try:
        return os.path.exists(f'{original}/{STATE_FILE}') and not os.path.samefile(original, directory)
    except OSError:  # the shim has just ended, or the directory is gone
        return False
