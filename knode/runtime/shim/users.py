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

NAMESPACES_MAX = 64
"""Most namespaces that a shim keeps for later processes. The oldest is forgotten first."""
READ = os.O_RDONLY | os.O_CLOEXEC


class Key(NamedTuple):
    """Identifies a user namespace that processes of one pod can share."""

    uid: int
    gid: int
    image: bool = True
    """Whether the namespace is for images.

    Programs of the machine stay apart: their /proc/PID/root leads to its files.
    """
    parent: int = 0
    """The inode of the parent namespace; 0 for the shim's."""


class Users:
    """Creates and caches the user namespaces of one pod."""

    def __init__(self) -> None:
        self.namespaces: dict[Key, int] = {}
        self._proc = -1

    def keep(self, key: Key, namespace: int) -> None:
        if len(self.namespaces) >= NAMESPACES_MAX:
            os.close(self.namespaces.pop(next(iter(self.namespaces))))
        self.namespaces[key] = namespace

    def proc(self) -> int:
        """A /proc with the pids of the shim's PID namespace, which the one at that path lacks. Raises OSError."""
        if self._proc < 0:
            self._proc = from_fork(_new_proc) if os.getpid() == 1 else os.open('/proc', READ)
        return self._proc

    def read(self, tid: int, name: str) -> str:
        """A file of a thread in /proc. Raises OSError."""
        return host.read_all(os.open(f'{tid}/{name}', READ, dir_fd=self.proc())).decode(errors='replace')

    def status(self, tid: int) -> dict[str, str]:
        return dict(line.partition(':\t')[::2] for line in self.read(tid, 'status').split('\n'))

    def shown(self, tid: int) -> tuple[int, int]:
        """The uid and gid that the kernel shows to a thread. Raises OSError, and ValueError if it has none."""
        uid, gid = (int(self.read(tid, name).lstrip().partition(' ')[0]) for name in ('uid_map', 'gid_map'))
        return uid, gid

    def namespace_of(self, tid: int, kind: str) -> int:
        return os.stat(f'{tid}/ns/{kind}', dir_fd=self.proc()).st_ino

    def for_thread(self, tid: int, uid: int, gid: int) -> int:
        """A namespace with these ids that the thread may enter: a child of its present one. Raises OSError."""
        parent = self.namespace_of(tid, 'user')
        key = Key(uid, gid, parent=0 if parent == os.stat('/proc/self/ns/user').st_ino else parent)
        if key not in self.namespaces:
            self.keep(key, from_fork(lambda report: self._make(tid, key, report)))
        return self.namespaces[key]

    def _make(self, tid: int, key: Key, report: int) -> int:
        """Make the namespace in a fork, which first gives up the machine's files: the container's root may trace it."""
        files, parent = (os.open(f'{tid}/ns/{kind}', READ, dir_fd=self.proc()) for kind in ('mnt', 'user'))
        kernel.unshare(kernel.CLONE_NEWNS)
        own = kernel.copy_tree('/proc/self')
        kernel.join(files, kernel.CLONE_NEWNS)
        os.fchdir(own)
        os.closerange(0, 3)
        kernel.close_descriptors(but=(report, parent, own))
        if key.parent:
            kernel.join(parent, kernel.CLONE_NEWUSER)
        return enter_new(key, '.')


def enter_new(key: Key, own: str = '/proc/self') -> int:
    """Enter a new namespace that shows the caller's ids as those of `key`, and return it. Raises OSError."""
    uid = os.geteuid()
    gid = os.getegid()
    kernel.unshare(kernel.CLONE_NEWUSER)
    for name, text in (('setgroups', 'deny'), ('uid_map', f'{key.uid} {uid} 1'), ('gid_map', f'{key.gid} {gid} 1')):
        host.write_file(f'{own}/{name}', text)
    return os.open(f'{own}/ns/user', READ)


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
