"""The System V objects of one pod: shared memory, semaphores and message queues.

For the kernel each is a private object of the tracer's user. Its key, its owner and its mode exist only here, so no
other pod can find it, and the rights are those of the users that the threads believe they are.
Source: sysvipc(7); the kernel's ipcbuf.h, shmbuf.h, sembuf.h and msgbuf.h for the layouts.
"""

import ctypes
import errno
import struct
from collections import deque
from typing import NamedTuple

from kcore.tracing import system
from kcore.tracing.system import failure
from knode.runtime.tracer.ipc_objects import IPC_RMID, IpcObjects
from knode.runtime.tracer.user import CAP_IPC_OWNER, CAP_SYS_ADMIN, User

IPC_PRIVATE = 0
IPC_CREAT = 0o1000
IPC_STAT = 2
PERMISSIONS = struct.Struct('i5I')
"""The start of struct ipc64_perm, and so of each object's status. `Permissions` names its fields."""
RIGHTS = 0o777
REAL_MODE = 0o700
_STATUS_BYTES_MAX = 120


class Permissions(NamedTuple):
    """The key of an object, its owner, its creator and its mode."""

    key: int
    uid: int
    gid: int
    cuid: int
    cgid: int
    mode: int

    def check(self, user: User, wanted: int) -> None:
        """Raise OSError unless a user has these rights, which are those of access(2)."""
        granted = self.mode
        if user.ids.uids.effective in {self.uid, self.cuid}:
            granted >>= 6
        elif user.is_in(self.gid) or user.is_in(self.cgid):
            granted >>= 3
        if wanted & ~granted and not user.effective & CAP_IPC_OWNER:
            raise failure(errno.EACCES)

    def check_owner(self, user: User) -> None:
        """Raise OSError unless a user may change or remove the object."""
        if user.ids.uids.effective not in {self.uid, self.cuid} and not user.effective & CAP_SYS_ADMIN:
            raise failure(errno.EPERM)


class SystemVObject:
    """What the tracer knows of one object."""

    def __init__(self, permissions: Permissions, size: int, creator: int) -> None:
        self.permissions = permissions
        self.size = size
        """The bytes of a segment, or the number of semaphores in a set."""
        self.creator = creator
        """The pid of the process that asked for it."""


class IpcTable:
    """A pod's objects of one kind, by the machine's ids. All methods raise OSError."""

    def __init__(self, kind: str, record: IpcObjects) -> None:
        """kind: `shm`, `sem` or `msg`, as the names of its calls begin."""
        self.kind = kind
        self.objects: dict[int, SystemVObject] = {}
        self.by_key: dict[int, int] = {}
        self._record = record
        self.removed: deque[int] = deque()
        """The objects that may outlast their removal: a segment stays until its last process has detached it."""

    def find(self, number: int) -> SystemVObject:
        if number not in self.objects:
            raise failure(errno.EINVAL)
        return self.objects[number]

    def create(self, new: SystemVObject, flags: int) -> int:
        """Make the object in the kernel, and return its id."""
        size = () if self.kind == 'msg' else (new.size,)
        number = system.call(f'{self.kind}get', IPC_PRIVATE, *size, flags & ~RIGHTS | REAL_MODE)
        self._record.add(f'{self.kind}ctl', number)
        self.objects[number] = new
        if new.permissions.key != IPC_PRIVATE:
            self.by_key[new.permissions.key] = number
        return number

    def control(self, number: int, command: int, given: bytes = b'') -> tuple[int, bytearray]:
        """Make the kind's call `ctl` in the tracer. Returns its result, and the structure that it has filled."""
        buffer = ctypes.create_string_buffer(given, _STATUS_BYTES_MAX)
        semaphore = (0,) if self.kind == 'sem' else ()
        return system.call(f'{self.kind}ctl', number, *semaphore, command, buffer), bytearray(buffer)

    def remove(self, number: int) -> None:
        self.control(number, IPC_RMID)
        found = self.objects[number]
        self.by_key.pop(found.permissions.key, None)
        found.permissions = found.permissions._replace(key=IPC_PRIVATE)
        # Each removal also looks at two earlier ones. So the queue shrinks faster than it grows.
        earlier = [self.removed.popleft() for _ in range(min(2, len(self.removed)))]
        for removed in self.objects.keys() & {number, *earlier}:
            self.forget_if_gone(removed)
            if removed in self.objects:
                self.removed.append(removed)

    def forget_if_gone(self, number: int) -> None:
        """Drop an object that the kernel no longer has, because a stranger's can get its id."""
        try:
            self.control(number, IPC_STAT)
        except OSError:
            self.by_key.pop(self.objects.pop(number).permissions.key, None)
            self._record.discard(f'{self.kind}ctl', number)
