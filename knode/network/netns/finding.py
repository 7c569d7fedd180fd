"""Finds the process of a cluster's holder without asking it, so also one that hangs.

The holder is a detached process that agents with different data directories share, so it has no pid file. It is the
process with the holder's program that has the holder's address open, in the caller's network namespace.
"""

import contextlib
import os

import psutil

from knode.network.netns import wire
from knode.node.linux import host

PROGRAM = os.path.join('knode', 'network', 'netns', '__main__.py')
"""The end of the program's path, which is the same in every installation and release."""


def find_holder(name: str, uid: int) -> psutil.Process | None:
    """The holder of this name and user; None if there is none, or the caller may not inspect it."""
    try:
        sockets = _sockets_at(wire.address(name, uid))
        pids = psutil.pids() if sockets else []
    except OSError:  # other systems than Linux have no holder
        return None
    for pid in pids:
        with contextlib.suppress(psutil.Error, OSError):  # it has ended, or is another user's
            process = psutil.Process(pid)
            if _is_holder(process.cmdline(), name) and not sockets.isdisjoint(host.open_files(pid)):
                return process
    return None


def _is_holder(words: list[str], name: str) -> bool:
    return f'network={name}' in words and any(word.endswith(PROGRAM) for word in words)


def _sockets_at(address: str) -> set[str]:
    """The sockets at an abstract address, as /proc/PID/fd names them. Raises OSError. Source: proc_pid_net(5)."""
    table = os.fsdecode(host.read_file('/proc/net/unix'))
    ending = ' ' + address.replace('\0', '@')
    return {f'socket:[{line.split()[-2]}]' for line in table.splitlines() if line.endswith(ending)}
