"""The user namespace of a pod with `hostUsers: false`.

Under root, its 65,536 ids are ids of the machine that no other pod has. Layers and volumes keep their owners on disk,
and are mounted with the ids shifted. An ordinary user has only one range and may not shift mounts, so there the
namespace has the ids of the node, and separates only capabilities.
Source: mount_setattr(2), user_namespaces(7), the kernel's filesystems/idmappings.rst, KEP-127.

Irreversible: the ids are free again once the shim has exited, when the kernel drops its lock.
"""

import errno
import fcntl
import os
import signal
import stat
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from knode.node.linux import host, kernel, userns
from knode.runtime.shim import devices
from knode.runtime.shim.mounts import MountError
from knode.runtime.shim.users import READ, Users

COUNT = 1 << 16
FIRST = 1 << 30
PODS_MAX = 4096
"""The most pods with ids of their own. From `FIRST` on, ids lie above useradd's, where systemd expects containers."""
LOCKS = '/run/kubeling-user-ids.lock'
"""The file in which a shim locks one byte for its range of ids, so that all clusters of the machine keep apart."""
_PR_SET_SECUREBITS = 28
_NO_SETUID_FIXUP = 4


class OwnIds(NamedTuple):
    """A pod's own user namespace, and where its range of ids begins."""

    namespace: int
    first: int
    """The id of the pod's root in the shim's namespace."""


def make(users: Users, *, reserve: bool = True) -> OwnIds:
    """Make the namespace. reserve: False for a trial, whose range may be that of a pod. Raises OSError."""
    maps = {name: _extents(name) for name in ('uid_map', 'gid_map')}
    if maps['uid_map'] == [(0, 1)]:
        raise OSError(0, 'it has one user id for each container; the package uidmap gives it a range')
    first = 0
    if userns.has_all_ids():
        # The file stays open for as long as the shim lives.
        first = reserve_range(os.open(LOCKS, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)) if reserve else FIRST
    proc = f'/proc/self/fd/{users.proc()}'
    pid = kernel.fork_into(kernel.CLONE_NEWUSER)
    if pid == 0:
        while True:
            signal.pause()
    try:
        for name, extents in maps.items():
            lines = (f'{at} {first + at} {min(count, COUNT - at)}\n' for at, count in extents if at < COUNT)
            host.write_file(f'{proc}/{pid}/{name}', ''.join(lines))
        return OwnIds(os.open(f'{proc}/{pid}/ns/user', READ), first)
    finally:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


def _extents(name: str) -> list[tuple[int, int]]:
    """The first id and the count of each line of the caller's map. A line of a nested map cannot span two of them."""
    numbers = [*map(int, host.read_file(f'/proc/self/{name}').split())]
    return list(zip(numbers[::3], numbers[2::3], strict=True))


def reserve_range(locks: int) -> int:
    """Lock a free range in the open file LOCKS, and return its first id. Raises OSError, and then closes the file.

    The file's size is the slot at which the search begins. So a pod does not get the ids of one that has just ended.
    """
    start = os.fstat(locks).st_size
    for step in range(PODS_MAX):
        slot = (start + step) % PODS_MAX
        try:
            fcntl.lockf(locks, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, slot)
        except BlockingIOError:
            continue
        os.ftruncate(locks, slot + 1)
        return FIRST + slot * COUNT
    os.close(locks)
    raise OSError(errno.ENOSPC, f'all {PODS_MAX} ranges of user ids are in use')


def shift_layers(ids: OwnIds, store: str, upper: str) -> str:
    """Mount the layers' store with shifted ids, and return where. It covers `upper`, which must be open already."""
    os.chown(upper, ids.first, ids.first)
    kernel.attach_tree(kernel.shift_ids(kernel.copy_tree(store), ids.namespace), upper)
    return upper


def shift_volumes(ids: OwnIds, sources: Sequence[tuple[Mapping[str, Any], int]]) -> None:
    """Shift the ids of detached mounts, and make the pod's root the owner of what the caller creates from now on."""
    for mount, tree in sources:
        if mount.get('is_device') or devices.is_usual(os.fstat(tree)):
            continue
        try:
            kernel.shift_ids(tree, ids.namespace)
        except OSError as e:
            raise MountError(f'"{mount["target"]}": hostUsers false needs a file system with idmapped mounts') from e
    host.prctl(_PR_SET_SECUREBITS, _NO_SETUID_FIXUP)  # until the namespace is entered
    kernel.create_files_as(ids.first)


def enter(ids: OwnIds, *, first: bool) -> None:
    """Become the pod's root. first: the caller is a container's first process. Raises OSError."""
    for fd in range(3):
        if stat.S_ISFIFO(os.fstat(fd).st_mode) or os.isatty(fd):
            os.fchown(fd, ids.first, ids.first)
    host.prctl(host.PR_SET_DUMPABLE, 0)  # until the exec, no process of that namespace may trace this one
    kernel.join(ids.namespace, kernel.CLONE_NEWUSER)
    os.setresgid(0, 0, 0)
    os.setresuid(0, 0, 0)
    if first:  # in a mount namespace that the pod owns, SYS_ADMIN can add mounts but not lift the existing ones
        kernel.unshare(kernel.CLONE_NEWNS)
