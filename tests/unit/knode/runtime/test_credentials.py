"""The shim's rules for changing ids, beside the kernel's."""

import ctypes
import errno
import multiprocessing
import os
import random
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor

import pytest

from kcore.tracing.syscalls import SYSCALL_NUMBERS
from knode.node.linux.credentials import CALLS, Credentials

ALL = (1 << 41) - 1


def outcome(ids, call, arguments):
    """The ids after a call, and its errno. A thread has its capabilities while its effective user is root."""
    try:
        return ids.after(call, arguments, 0 if ids.uids.effective else ALL), 0
    except OSError as e:
        return ids, e.errno


@pytest.mark.parametrize(
    ('steps', 'uids', 'error'),
    [
        ([('setuid', 9)], (9, 9, 9), 0),
        ([('setuid', 9), ('setuid', 0)], (9, 9, 9), errno.EPERM),
        ([('setuid', -1)], (0, 0, 0), errno.EINVAL),
        ([('setresuid', -1, 9, -1), ('setuid', 0)], (0, 0, 0), 0),
        ([('setreuid', -1, 9)], (0, 9, 9), 0),
        ([('setreuid', 8, 9), ('setreuid', 9, 8)], (9, 8, 8), 0),
        ([('setuid', 9), ('setgid', 9)], (9, 9, 9), errno.EPERM),
    ],
)
def test_a_thread_returns_only_to_an_id_that_it_has_kept(steps, uids, error):
    ids = Credentials.of(0, 0)
    for call, *arguments in steps:
        ids, found = outcome(ids, call, arguments)
    assert (ids.uids, found) == (uids, error)


def differences_from_the_kernel(seed):
    """Make random changes. A raw call changes only the thread that makes it."""
    chance = random.Random(seed)
    libc = ctypes.CDLL(None, use_errno=True)
    ids = Credentials.of(0, 0)
    found = []
    for _ in range(8):
        call = chance.choice([*CALLS])
        arguments = chance.choices((-1, 0, 8, 9), k=3)
        error = libc.syscall(SYSCALL_NUMBERS[call], *arguments) and ctypes.get_errno()
        before = ids
        (ids, expected) = outcome(ids, call, arguments)
        if (ids, expected) != ((os.getresuid(), os.getresgid()), error):
            found.append((seed, before, call, arguments))
    return found


def in_new_thread(seed):
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(differences_from_the_kernel, seed).result()


@pytest.mark.needs('root')
def test_random_changes_end_as_in_the_kernel():
    with ProcessPoolExecutor(1, multiprocessing.get_context('spawn')) as process:  # they make it undumpable
        assert [found for found in process.map(in_new_thread, range(500), chunksize=500) if found] == []
