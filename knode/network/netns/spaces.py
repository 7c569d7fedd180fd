"""The namespaces that all pods of a cluster on this machine share, and how they are found again.

A process that keeps them alive says so by its arguments, `network=NAME user=FD router=FD machine=ID`: the holder, and
each zygote with the shims that it has forked. So a new holder finds them as long as one pod lives, whatever else was
killed. Shims of earlier builds name no machine.
"""

import ctypes
import os
import re
from dataclasses import dataclass

from knode.node.linux import host

CLONE_NEWUSER = 0x10000000
CLONE_NEWNET = 0x40000000
NO_USER = -1
_libc = ctypes.CDLL(None, use_errno=True)
_ARGUMENTS = re.compile(
    r'\0network=(?P<name>[^\0]+)\0user=(?P<user>-?\d+)\0router=(?P<router>\d+)\0(machine=(?P<machine>\d+)\0)?'
)
_UID = re.compile(r'\nUid:\t\d+\t(\d+)\t')


@dataclass(frozen=True, slots=True)
class Spaces:
    """This process's descriptors of the shared namespaces."""

    user: int
    """The user namespace; NO_USER for root, which needs none."""
    router: int
    """The network namespace through which pods reach each other and everything else."""

    def arguments(self, name: str) -> list[str]:
        """The command-line arguments of a process that keeps both descriptors open under their current numbers."""
        return [f'network={name}', f'user={self.user}', f'router={self.router}', f'machine={this_machine()}']

    @property
    def descriptors(self) -> list[int]:
        return [fd for fd in (self.user, self.router) if fd != NO_USER]

    @property
    def router_id(self) -> int:
        """The inode of the router's namespace, which is unique on this machine."""
        return os.fstat(self.router).st_ino

    def close(self) -> None:
        for fd in self.descriptors:
            os.close(fd)


def this_machine() -> str:
    """Identifies the caller's network namespace. Clusters in different ones may share an API address and a name."""
    return str(os.stat('/proc/self/ns/net').st_ino)


def find(name: str) -> Spaces | None:
    """The namespaces of a cluster that some process still keeps."""
    for pid in keepers(name, this_machine()):
        try:
            matched = _ARGUMENTS.search(host.read_file(f'/proc/{pid}/cmdline').decode())
            assert matched is not None
            router = _open(f'/proc/{pid}/fd/{matched["router"]}')
            return Spaces(NO_USER if int(matched['user']) == NO_USER else _open(f'/proc/{pid}/ns/user'), router)
        except OSError:  # it has ended just now
            continue
    return None


def keepers(name: str, machine: str) -> list[int]:
    """Processes that keep a cluster's namespaces, without the caller."""
    found = []
    for pid in (int(entry) for entry in os.listdir('/proc') if entry.isdigit()):
        try:
            matched = _ARGUMENTS.search(host.read_file(f'/proc/{pid}/cmdline').decode(errors='replace'))
        except OSError:
            continue
        ours = matched and matched['name'] == name and matched['machine'] in (machine, None)
        if ours and pid != os.getpid() and _is_trusted(pid):
            found.append(pid)
    return found


def _is_trusted(pid: int) -> bool:
    """Whether the process belongs to this user and is outside containers. Any process can fake the arguments."""
    try:
        own = os.stat('/')
        its = os.stat(f'/proc/{pid}/root')
        matched = _UID.search(host.read_file(f'/proc/{pid}/status').decode(errors='replace'))
    except OSError:
        return False
    return matched is not None and int(matched[1]) == os.geteuid() and os.path.samestat(own, its)


def new_network() -> int:
    """Put this process into a new network namespace and return its descriptor. Raises OSError."""
    _check(_libc.unshare(CLONE_NEWNET))
    return _open('/proc/self/ns/net')


def enter(namespace: int, kind: int) -> None:
    """Move this process into a namespace. It must have a single thread. Raises OSError."""
    _check(_libc.setns(namespace, kind))


def _open(path: str) -> int:
    return os.open(path, os.O_RDONLY | os.O_CLOEXEC)


def _check(result: int) -> None:
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
