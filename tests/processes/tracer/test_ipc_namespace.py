"""A traced pod lists and reaches only its own System V objects. Each test has an IPC namespace around its tracer."""

import ctypes
import errno
import os
import struct
from pathlib import Path

import pytest

from knode.runtime.tracer.settings import Mount
from tests.support.tracer.running import Fork, in_namespaces, shell

pytestmark = pytest.mark.needs('busybox', 'root', 'userns')

LIBC = ctypes.CDLL(None, use_errno=True)
KEY = 7
IPC_CREAT = 0o1000
IPC_EXCL = 0o2000
IPC_NOWAIT = 0o4000
IPC_RMID = 0
IPC_SET = 1
IPC_STAT = 2
SHM_RDONLY = 0o10000
MSG_INFO = 12
SHM_INFO = 14
SEM_STAT = 18
SEM_INFO = 19


def call(name, *arguments):
    """The result of a function of the C library, or the name of its error."""
    result = getattr(LIBC, name)(*arguments)
    return errno.errorcode[ctypes.get_errno()] if result == -1 else result


def get(flags, size=1):
    return call('shmget', KEY, size, flags), call('semget', KEY, size, flags), call('msgget', KEY, flags)


def control(ids, command, buffer=None):
    shm, sem, msg = ids
    return (
        call('shmctl', shm, command, buffer),
        call('semctl', sem, 0, command, buffer),
        call('msgctl', msg, command, buffer),
    )


def use(ids):
    """The errors of writing to each object, and then of reading it."""
    shm, sem, msg = ids
    results = (
        call('shmat', shm, None, 0),
        call('semop', sem, struct.pack('Hhh', 0, 1, 0), 1),
        call('msgsnd', msg, struct.pack('qc', 1, b'.'), 1, 0),
        call('shmat', shm, None, SHM_RDONLY),
        call('semop', sem, struct.pack('Hhh', 0, 0, IPC_NOWAIT), 1),
        call('msgrcv', msg, ctypes.create_string_buffer(16), 1, 0, IPC_NOWAIT),
    )
    return [result if isinstance(result, str) else '' for result in results]


def listed():
    """The rows of /proc/sysvipc, without what differs from run to run."""
    rows = []
    for kind in ('shm', 'sem', 'msg'):
        names, *lines = map(str.split, Path('/proc/sysvipc', kind).read_text().splitlines())
        rows += [{k: v for k, v in zip(names, line, strict=True) if not k.endswith('time')} for line in lines]
    return rows


def usage():
    shm, sem, msg = (ctypes.create_string_buffer(48) for _ in range(3))
    call('shmctl', 0, SHM_INFO, shm)
    call('semctl', 0, 0, SEM_INFO, sem)
    call('msgctl', 0, MSG_INFO, msg)
    return shm.raw, sem.raw, msg.raw


def test_the_objects_of_the_machine_are_neither_listed_nor_reached(inside):
    def run():
        unused = usage()
        foreign = get(IPC_CREAT | 0o666)

        def clear():
            assert (listed(), usage(), get(0)) == ([], unused, ('ENOENT',) * 3)
            assert set(use(foreign)) | set(control(foreign, IPC_RMID)) == {'EINVAL'}
            own = get(IPC_CREAT | IPC_EXCL | 0o600)
            status = ctypes.create_string_buffer(120)
            by_index = [call('semctl', index, 0, SEM_STAT, status) for index in range(3)]  # as BusyBox's ipcs lists
            assert by_index == ['EINVAL', own[1], 'EINVAL']
            assert len(listed()) == 3

        inside(clear)
        assert get(0) == inside(lambda: get(0), host_ipc=True) == foreign
        assert len(listed()) == 3

    in_namespaces(run)


def test_keys_owners_and_rights_are_those_of_a_real_namespace(inside):
    def as_user(uid, gid, function):
        def run():
            os.setgroups([])  # after a login or sudo, root is a member of group 0
            os.setgid(gid)
            os.setuid(uid)
            return function()

        return Fork(run).result()

    def scenario():
        ids = get(IPC_CREAT | 0o640)
        status = ctypes.create_string_buffer(120)

        def attempts():
            return get(0o600), get(0o400), use(ids), control(ids, IPC_STAT, status), control(ids, IPC_RMID)

        seen = [get(IPC_CREAT | IPC_EXCL), get(0, size=2), use(ids), listed(), usage()]
        seen += [as_user(70, 71, attempts), as_user(70, 0, attempts)]
        control(ids, IPC_STAT, status)
        struct.pack_into('I', status, 4, 70)  # the owner, as Apache sets it for its workers
        seen += [status.raw[:24], control(ids, IPC_SET, status), as_user(70, 71, attempts)]
        return [*seen, get(0), use(ids), listed()]  # the segment is removed, but still attached

    assert in_namespaces(lambda: inside(scenario)) == in_namespaces(scenario)


def test_the_record_of_a_pod_does_not_grow_with_the_objects_that_it_has_removed(inside, tmp_path):
    def churn():
        for _ in range(200):
            control(get(IPC_CREAT | 0o600), IPC_RMID)
        get(IPC_CREAT | 0o600)
        return int(shell('cat /outside/pod-*/ipc.jsonl | wc -l'))

    assert 3 <= in_namespaces(lambda: inside(churn, mounts=[Mount(str(tmp_path), '/outside')])) < 100
