"""Tells whether the kernel has killed a process of a container for memory.

As in containerd, any such kill makes the container `OOMKilled` once it ends: also that of a child or of an exec
command, and whatever the exit code is. Each attempt has groups of its own, so none inherits a kill.
Source: the kernel's admin-guide/cgroup-v2.rst and cgroup-v1/memory.rst, containerd's internal/cri/server/events.go.
"""

import contextlib
import os
from collections.abc import Iterable

from knode.node.linux import host

OOM_KILLED = 'OOMKilled'
COUNTER_FILES = ('memory.events', 'memory.oom_control')
"""The file with the counter `oom_kill`, in version 2 and in version 1."""


def had_oom_kill(entries: Iterable[str]) -> bool:
    """entries: the files by which a process enters the container's control groups."""
    paths = (f'{os.path.dirname(entry)}/{name}' for entry in entries for name in COUNTER_FILES)
    for path in paths:
        if os.access(path, os.R_OK):
            with contextlib.suppress(OSError):  # the group has just been removed
                lines = host.read_file(path).splitlines()
                return any(line.startswith(b'oom_kill ') and line != b'oom_kill 0' for line in lines)
    return False
