"""The user namespaces of one pod.

A namespace nested in the node's can map the node's one id to any number, and the kernel then shows that number for
the process and for all files. The processes of a pod that have the same ids share one such namespace, because the
kernel lets a process look into another only within a namespace.
Source: user_namespaces(7), "Ptrace access mode checking" in ptrace(2).
"""

import os
import socket
from collections.abc import Callable
from typing import NamedTuple

from knode.node.linux import host, kernel
from knode.node.linux.passing import receive_with_fds, send_with_fds
from knode.runtime.shim.client import RECEIVE_BYTES

READ = os.O_RDONLY | os.O_CLOEXEC


class Key(NamedTuple):
    """Identifies a user namespace that processes of one pod can share."""

    uid: int
    gid: int
    image: bool = True
    """Whether the namespace is for images.

    Programs of the machine stay apart: their /proc/PID/root leads to its files.
    """


class Users:
    """Creates and caches the user namespaces of one pod."""

    def __init__(self) -> None:
        self.namespaces: dict[Key, int] = {}
        self._proc = -1

    def keep(self, key: Key, namespace: int) -> None:
        self.namespaces[key] = namespace

    def proc(self) -> int:
        """A /proc with the pids of the shim's PID namespace, which the one at that path lacks. Raises OSError."""
        if self._proc < 0:
            self._proc = from_fork(_new_proc) if os.getpid() == 1 else os.open('/proc', READ)
        return self._proc


def enter_new(key: Key) -> int:
    """Enter a new namespace that shows the caller's ids as those of `key`, and return it. Raises OSError."""
    uid = os.geteuid()
    gid = os.getegid()
    kernel.unshare(kernel.CLONE_NEWUSER)
    for name, text in (('setgroups', 'deny'), ('uid_map', f'{key.uid} {uid} 1'), ('gid_map', f'{key.gid} {gid} 1')):
        host.write_file(f'/proc/self/{name}', text)
    return os.open('/proc/self/ns/user', READ)


def _new_proc(_report: int) -> int:
    kernel.unshare(kernel.CLONE_NEWNS)
    return kernel.new_tree('proc', kernel.MS_NOSUID | kernel.MS_NODEV | kernel.MS_NOEXEC)


def from_fork(work: Callable[[int], int]) -> int:
    """The descriptor that `work` returns in a fork. Its argument is a descriptor to keep open. Raises OSError."""
    ours, theirs = socket.socketpair()
    with ours:
        with theirs:
            pid = os.fork()
            if pid == 0:
                try:
                    send_with_fds(theirs, b'.', work(theirs.fileno()))
                except OSError as e:
                    theirs.send(str(e.strerror).encode())
                finally:
                    os._exit(0)
        text, fds = receive_with_fds(ours, RECEIVE_BYTES)
    os.waitpid(pid, 0)
    if not fds:
        raise OSError(0, text.decode(errors='replace') or 'the helper process was killed')
    return fds[0]
