"""The calls of System V IPC and the names of POSIX message queues. A pod reaches only its own objects, or its node's.

Source: the manual pages of the calls, mq_overview(7).
"""

import contextlib
import errno
import mmap
import os
import struct
from functools import partial
from typing import NamedTuple

from kcore.tracing import system
from kcore.tracing.answers import PROCEED, Answer, Steps
from kcore.tracing.syscalls import AARCH64
from knode.node.linux import host
from knode.runtime.tracer.files import handing
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.ipc_objects import IPC_RMID, IpcObjects
from knode.runtime.tracer.processes.ipc_namespace import (
    IPC_CREAT,
    IPC_STAT,
    PERMISSIONS,
    REAL_MODE,
    RIGHTS,
    IpcTable,
    Permissions,
    SystemVObject,
)
from knode.runtime.tracer.processes.node_ipc import NodeIpc
from knode.runtime.tracer.threads import Content, PodThread

_IPC_EXCL = 0o2000
_IPC_SET = 1
_IPC_INFO = 3
_SHM_RDONLY = 0o10000
_SHM_EXEC = 0o100000
_GETPID = 11
_SETVAL = 16
_SETALL = 17
_SEMBUF = struct.Struct('Hhh')
_OPERATIONS_MAX = 500
"""SEMOPM of a new namespace."""
_QUEUE_ATTRIBUTES_BYTES = 64
_INT = struct.Struct('i')
_SHM_INFO = struct.Struct('i5Q')
_SEM_INFO = struct.Struct('28si4si')
"""struct seminfo around the numbers of sets and of semaphores."""
_MSG_INFO = struct.Struct('ii16si4s')
"""struct msginfo around the numbers of queues, of messages and of their bytes."""


class _Kind(NamedTuple):
    """The commands and the layout of one kind of object."""

    stat: int
    """With `stat_any`, the commands that take an index into the machine's table in place of an id."""
    stat_any: int
    usage: int
    status_bytes: int
    pids: tuple[int, ...]
    """The offsets of the pids in a status."""


_SHM_CPID = 80
_KINDS = {
    'shm': _Kind(stat=13, stat_any=15, usage=14, status_bytes=112, pids=(_SHM_CPID, 84)),
    'sem': _Kind(stat=18, stat_any=20, usage=19, status_bytes=88 if AARCH64 else 104, pids=()),
    'msg': _Kind(stat=11, stat_any=13, usage=12, status_bytes=120, pids=(96, 100)),
}


class Ipc:
    """The handlers of one pod's calls that name an IPC object."""

    def __init__(self, objects: IpcObjects) -> None:
        self._objects = objects
        self._tables = {kind: IpcTable(kind, objects) for kind in _KINDS}
        self._node: NodeIpc | None = None

    def join(self, directory: str, pod: str) -> None:
        """From now on, use the objects of a node in place of the pod's own. Raises OSError."""
        self._node = self._node or NodeIpc(directory, pod)

    def _table(self, kind: str) -> contextlib.AbstractContextManager[IpcTable]:
        return self._node.table(kind) if self._node else contextlib.nullcontext(self._tables[kind])

    def generated(self) -> dict[bytes, Content]:
        """The files of /proc that list the objects."""
        return {b'/proc/sysvipc/' + kind.encode(): partial(self._list, kind) for kind in _KINDS}

    def _list(self, kind: str, t: PodThread) -> bytes:
        with self._table(kind) as table:
            return _listing(table, t)

    def get(self, t: PodThread) -> Answer:
        """Find or make an object."""
        if t.container.settings.host_ipc:
            return PROCEED
        with self._table(t.call[:3]) as table:
            return _get(t, table)

    def use(self, t: PodThread) -> Answer:
        """Check a call that reads or changes the content of an object."""
        if not t.container.settings.host_ipc:
            with self._table(t.call[:3]) as table:
                table.find(t.integer(0)).permissions.check(t.user, _needed_rights(t))
        return PROCEED

    def control(self, t: PodThread) -> Answer:
        if t.container.settings.host_ipc:
            return PROCEED
        with self._table(t.call[:3]) as table:
            return _control(t, table)

    def queue(self, t: PodThread) -> Answer:
        """Open or remove a POSIX queue. The tracer does that, because no rule of Landlock can name the queues."""
        if t.container.settings.host_ipc:
            return _open_queue(t, t.text(0)) if t.call == 'mq_open' and t.container.is_confined else PROCEED
        name = b'%08x.%s' % (self._node.tag if self._node else t.container.pod.tag, t.text(0))
        if t.call == 'mq_unlink':
            return system.call('mq_unlink', name)
        if t.arguments[1] & os.O_CREAT:
            with self._node.objects() if self._node else contextlib.nullcontext(self._objects) as objects:
                objects.add('mq_unlink', os.fsdecode(name))
        return _open_queue(t, name)


def _open_queue(t: PodThread, name: bytes) -> Steps:
    _, flags, mode, address, _, _ = t.arguments
    attributes = t.read(address, _QUEUE_ATTRIBUTES_BYTES) if address else None
    queue = Held(system.call('mq_open', name, flags, mode & RIGHTS & ~t.process.umask, attributes))
    return handing.hand_over(t, queue, os.O_CLOEXEC)


def _get(t: PodThread, table: IpcTable) -> int:
    key = t.integer(0)
    size = {'shm': t.arguments[1], 'sem': t.integer(1), 'msg': 0}[table.kind]
    flags = t.integer(1 if table.kind == 'msg' else 2)
    if key in table.by_key:
        table.forget_if_gone(table.by_key[key])  # the user may have removed it on the machine
    if key not in table.by_key:
        if key and not flags & IPC_CREAT:
            return -errno.ENOENT
        uid, gid = (ids.effective for ids in t.user.ids)
        permissions = Permissions(key, uid, gid, uid, gid, flags & RIGHTS)
        return table.create(SystemVObject(permissions, size, t.process.pid), flags)
    if flags & IPC_CREAT and flags & _IPC_EXCL:
        return -errno.EEXIST
    found = table.find(table.by_key[key])
    if not 0 <= size <= found.size:
        return -errno.EINVAL
    found.permissions.check(t.user, (flags >> 6 | flags >> 3 | flags) & 0o7)
    return table.by_key[key]


def _control(t: PodThread, table: IpcTable) -> Answer:
    kind = _KINDS[table.kind]
    number = t.integer(0)
    at = 2 if table.kind == 'sem' else 1
    command = t.integer(at)
    address = t.arguments[at + 1]
    if command == _IPC_INFO:
        return PROCEED
    if command == kind.usage:
        return _usage(t, table, address)
    if command in {IPC_STAT, kind.stat, kind.stat_any}:
        return _status(t, table, command, address)
    found = table.find(number)
    if table.kind == 'sem' and command not in {IPC_RMID, _IPC_SET}:
        found.permissions.check(t.user, os.W_OK if command in {_SETVAL, _SETALL} else os.R_OK)
        return _last_process(t) if command == _GETPID else PROCEED
    found.permissions.check_owner(t.user)
    if command == IPC_RMID:
        table.remove(number)
        return 0
    return _set(t, table, address) if command == _IPC_SET else PROCEED


def _needed_rights(t: PodThread) -> int:
    if t.call == 'shmat':
        flags = t.integer(2)
        return os.R_OK | (0 if flags & _SHM_RDONLY else os.W_OK) | (os.X_OK if flags & _SHM_EXEC else 0)
    if t.call in {'msgsnd', 'msgrcv'}:
        return os.W_OK if t.call == 'msgsnd' else os.R_OK
    if not 0 < t.integer(2) <= _OPERATIONS_MAX:
        return 0  # the kernel names the fault
    operations = _SEMBUF.iter_unpack(t.read(t.arguments[1], t.integer(2) * _SEMBUF.size))
    return os.W_OK if any(change for _, change, _ in operations) else os.R_OK


def _last_process(t: PodThread) -> Steps:
    return t.container.pids.shown((yield PROCEED))


def _status(t: PodThread, table: IpcTable, command: int, address: int) -> int:
    """Describe one object. That of a stranger looks like a free place in the table."""
    kind = _KINDS[table.kind]
    try:
        result, status = table.control(t.integer(0), IPC_STAT if command == IPC_STAT else kind.stat)
    except PermissionError:
        return -errno.EINVAL
    found = table.find(t.integer(0) if command == IPC_STAT else result)
    if command != kind.stat_any:
        found.permissions.check(t.user, os.R_OK)
    flags = Permissions(*PERMISSIONS.unpack_from(status)).mode & ~RIGHTS  # such as SHM_DEST
    PERMISSIONS.pack_into(status, 0, *found.permissions._replace(mode=found.permissions.mode | flags))
    if table.kind == 'shm':
        _INT.pack_into(status, _SHM_CPID, found.creator)
    for offset in kind.pids:
        _INT.pack_into(status, offset, t.container.pids.shown(*_INT.unpack_from(status, offset)))
    t.write(address, status[: kind.status_bytes])
    return result


def _set(t: PodThread, table: IpcTable, address: int) -> int:
    """Change the owner and the mode. The kernel gets the rest, which is the capacity of a queue."""
    given = t.read(address, _KINDS[table.kind].status_bytes)
    wanted = Permissions(*PERMISSIONS.unpack_from(given))
    real = wanted._replace(uid=os.geteuid(), gid=os.getegid(), mode=REAL_MODE)
    table.control(t.integer(0), _IPC_SET, PERMISSIONS.pack(*real) + given[PERMISSIONS.size :])
    found = table.find(t.integer(0))
    found.permissions = found.permissions._replace(uid=wanted.uid, gid=wanted.gid, mode=wanted.mode & RIGHTS)
    return 0


def _rows(table: IpcTable) -> tuple[bytes, dict[int, dict[str, str]]]:
    """The heading of the machine's list in /proc, and the columns of each row that is the pod's, by its id."""
    heading, *lines = host.read_file(f'/proc/sysvipc/{table.kind}').decode().splitlines()
    rows = {int(line.split()[1]): dict(zip(heading.split(), line.split(), strict=True)) for line in lines}
    return heading.encode(), {number: row for number, row in rows.items() if number in table.objects}


def _listing(table: IpcTable, t: PodThread) -> bytes:
    if t.container.settings.host_ipc:
        return host.read_file(f'/proc/sysvipc/{table.kind}')
    heading, rows = _rows(table)
    lines = [heading]
    for number, row in rows.items():
        found = table.objects[number]
        pids = {name: int(value) for name, value in row.items() if name.endswith('pid')} | {'cpid': found.creator}
        ours = found.permissions._asdict() | {name: t.container.pids.shown(pid) for name, pid in pids.items()}
        ours['perms'] = f'{int(row["perms"], 8) & ~RIGHTS | found.permissions.mode:o}'
        lines.append(' '.join(f'{ours.get(name, value):>10}' for name, value in row.items()).encode())
    return b'\n'.join(lines) + b'\n'


def _usage(t: PodThread, table: IpcTable, address: int) -> int:
    """Sum up the pod's objects. The result stays the highest index in the machine's table."""
    highest, info = table.control(t.integer(0), _KINDS[table.kind].usage)
    try:
        rows = list(_rows(table)[1].values())
    except FileNotFoundError:  # gVisor has no such list
        rows = []

    def total(column: str, unit: int = 1) -> int:
        return sum((int(row[column]) + unit - 1) // unit for row in rows)

    if table.kind == 'shm':
        pages = (total(column, mmap.PAGESIZE) for column in ('size', 'rss', 'swap'))
        t.write(address, _SHM_INFO.pack(len(rows), *pages, 0, 0))
    elif table.kind == 'sem':
        limits, _, highest_value, _ = _SEM_INFO.unpack_from(info)
        t.write(address, _SEM_INFO.pack(limits, len(rows), highest_value, total('nsems')))
    else:
        _, _, limits, _, rest = _MSG_INFO.unpack_from(info)
        t.write(address, _MSG_INFO.pack(len(rows), total('qnum'), limits, total('cbytes'), rest))
    return highest
