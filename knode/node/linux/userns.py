"""User ids of containers: what the kernel gives this user, and how a process enters that user namespace.

Standard library only and cheap to import, for fresh child processes. Run as a program it prints what is available.
Source: user_namespaces(7), newuidmap(1), subuid(5).
"""

import contextlib
import ctypes
import functools
import os
import pwd
import signal
import sys
from collections.abc import Sequence
from enum import StrEnum

CLONE_NEWNS = 0x00020000
CLONE_NEWUSER = 0x10000000
MS_REC = 16384
MS_PRIVATE = 1 << 18
MAP_LINES_MAX = 340
"""The kernel's limit on the lines of a `uid_map`."""
_DONE = b'done'
_NOTHING = 'none'


class UserIdMode(StrEnum):
    """The kinds of user ids that containers can get."""

    ROOT = 'root'
    """The process has the machine's real ids and needs no user namespace."""
    RANGE = 'range'
    """`newuidmap` and a subordinate range: ids 0 to some 65,536, of which 0 is the user."""
    SINGLE = 'single'
    """The user namespace has one id: 0, which maps to the user."""
    TRACED = 'traced'
    """There is no user namespace. The tracing sandbox emulates the ids, and all files belong to the user."""

    @property
    def has_notes(self) -> bool:
        """Whether the files of volumes carry their owners as notes, which a tracer applies."""
        return self in {UserIdMode.SINGLE, UserIdMode.TRACED}


_kept: list[UserIdMode] = []
_chosen: list[UserIdMode] = []


@functools.cache
def best_user_id_mode() -> UserIdMode | None:
    """The best mode that works, tested by a mount in a child process (20 ms); None if no user namespace is allowed.

    A successful `unshare` proves nothing: AppArmor may allow the namespace and deny every privilege in it.
    """
    if sys.platform != 'linux':
        return None
    answer, theirs = os.pipe2(os.O_CLOEXEC)
    program = [sys.executable, '-I', '-S', os.path.abspath(__file__)]
    pid = os.posix_spawn(program[0], program, os.environ, file_actions=[(os.POSIX_SPAWN_DUP2, theirs, 1)])
    os.close(theirs)
    text = _finish(pid, answer).decode()
    return None if text == _NOTHING else UserIdMode(text)


def keep(ids: UserIdMode) -> None:
    """Tell this process with which kind of ids the node's data were written."""
    _kept[:] = [ids]


def kept() -> UserIdMode | None:
    return _kept[0] if _kept else None


def use_tracing() -> None:
    """Tell this process that the node has the tracing sandbox, whatever `best_user_id_mode` says."""
    _chosen[:] = [UserIdMode.TRACED]


def in_use() -> UserIdMode | None:
    """The kind of ids that containers get: the best available, unless the sandbox or the stored data have one id."""
    if _chosen:
        return _chosen[0]
    return UserIdMode.SINGLE if kept() is UserIdMode.SINGLE else best_user_id_mode()


def has_all_ids() -> bool:
    """Whether this process is root of the machine, and not only of a user namespace."""
    whole = _read(os.open('/proc/self/uid_map', os.O_RDONLY | os.O_CLOEXEC)).split() == [b'0', b'0', b'4294967295']
    return whole and os.geteuid() == 0


def enter(ids: UserIdMode) -> None:
    """Become uid 0 of a new user namespace with that mapping; with ROOT or TRACED change nothing. Raises OSError.

    Only for a process with a single thread.
    """
    if ids in {UserIdMode.ROOT, UserIdMode.TRACED}:
        return
    uid = os.geteuid()
    gid = os.getegid()
    if ids is UserIdMode.SINGLE:
        _check(_libc.unshare(CLONE_NEWUSER), 'unshare')
        for name, text in (('setgroups', 'deny'), ('uid_map', f'0 {uid} 1'), ('gid_map', f'0 {gid} 1')):
            _write(f'/proc/self/{name}', text)
        return
    maps = (
        ('newuidmap', uid, subordinate_ranges('/etc/subuid')),
        ('newgidmap', gid, subordinate_ranges('/etc/subgid')),
    )
    _enter_range([(tool, os.readlink('/proc/self'), '0', str(own), '1', *_lines(ranges)) for tool, own, ranges in maps])
    os.setgroups([])
    os.setresgid(0, 0, 0)
    os.setresuid(0, 0, 0)


def subordinate_ranges(path: str) -> list[tuple[int, int]]:
    """The user's ranges (first id, count) in `/etc/subuid` or `/etc/subgid`; empty when there are none."""
    owners = {str(os.getuid())}
    with contextlib.suppress(KeyError):
        owners.add(pwd.getpwuid(os.getuid()).pw_name)
    try:
        text = _read(os.open(path, os.O_RDONLY | os.O_CLOEXEC)).decode(errors='replace')
    except OSError:
        return []
    fields = [line.strip().split(':') for line in text.splitlines()]
    return [(int(f[1]), int(f[2])) for f in fields if len(f) == 3 and f[0] in owners and (f[1] + f[2]).isdigit()]


def _lines(ranges: Sequence[tuple[int, int]]) -> list[str]:
    """Arguments of `newuidmap`: the ranges one after another, from id 1."""
    found = list[str]()
    inner = 1
    for first, count in ranges[: MAP_LINES_MAX - 1]:
        found += [str(inner), str(first), str(count)]
        inner += count
    return found


def _enter_range(commands: Sequence[tuple[str, ...]]) -> None:
    """Enter a user namespace with a range of ids. A child maps them, since that works only from outside."""
    ready, entered = os.pipe2(os.O_CLOEXEC)
    answer, theirs = os.pipe2(os.O_CLOEXEC)
    pid = os.fork()
    if pid == 0:
        os.close(entered)
        _map_from_outside(commands, ready, theirs)
    os.close(ready)
    os.close(theirs)
    try:
        _check(_libc.unshare(CLONE_NEWUSER), 'unshare')
        os.write(entered, _DONE)
    finally:
        os.close(entered)
        text = _finish(pid, answer)
    if text != _DONE:
        raise OSError(text.decode(errors='replace').strip() or 'newuidmap ended without an answer')


def _map_from_outside(commands: Sequence[tuple[str, ...]], ready: int, answer: int) -> None:
    """Run the mapping tools in the forked child, and write their errors to `answer`. Never returns."""
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        if os.read(ready, len(_DONE)) != _DONE:
            os._exit(1)
        for command in commands:
            to_answer = [(os.POSIX_SPAWN_DUP2, answer, 2)]
            pid = os.posix_spawnp(command[0], command, os.environ, file_actions=to_answer)
            if os.waitpid(pid, 0)[1]:
                os._exit(1)
        os.write(answer, _DONE)
        os._exit(0)
    except OSError as e:
        os.write(answer, f'{commands[0][0]}: {e.strerror}'.encode())
    finally:
        os._exit(1)


def _finish(pid: int, answer: int) -> bytes:
    """Wait for the child to exit, and return all that it wrote."""
    text = _read(answer)
    with contextlib.suppress(ChildProcessError):  # SIGCHLD is ignored: the kernel has reaped it
        os.waitpid(pid, 0)
    return text


_libc = ctypes.CDLL(None, use_errno=True)


def _check(result: int, what: str) -> None:
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, f'{what}: {os.strerror(number)}')


def _read(fd: int) -> bytes:
    with os.fdopen(fd, 'rb') as file:
        return file.read()


def _write(path: str, text: str) -> None:
    fd = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
    try:
        os.write(fd, text.encode())
    finally:
        os.close(fd)


def _works(ids: UserIdMode) -> bool:
    """Whether a mount succeeds with these ids. Call it only in a process that exits afterwards."""
    try:
        enter(ids)
        _check(_libc.unshare(CLONE_NEWNS), 'unshare')
        _check(_libc.mount(b'none', b'/', None, ctypes.c_ulong(MS_REC | MS_PRIVATE), None), 'mount')
        _check(_libc.mount(b'tmpfs', b'/', b'tmpfs', ctypes.c_ulong(0), None), 'mount')
    except OSError:
        return False
    return True


def _first_that_works() -> str:
    """The name of the best `UserIdMode` that works. Each is tried in a process of its own."""
    for ids in (UserIdMode.ROOT, UserIdMode.RANGE, UserIdMode.SINGLE):
        if ids is UserIdMode.ROOT and os.geteuid() != 0:
            continue
        if ids is UserIdMode.RANGE and not (subordinate_ranges('/etc/subuid') and subordinate_ranges('/etc/subgid')):
            continue
        pid = os.fork()
        if pid == 0:
            os._exit(0 if _works(ids) else 1)
        if os.waitpid(pid, 0)[1] == 0:
            return ids
    return _NOTHING


def main() -> None:
    """Print the best `UserIdMode` that works."""
    answer = _first_that_works()
    with contextlib.suppress(BrokenPipeError):  # the process that reads our output was killed
        os.write(1, answer.encode())


if __name__ == '__main__':
    main()
