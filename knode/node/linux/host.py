"""Clocks, file access and Linux calls for the shim and for other processes that must start quickly.

The shim is a process of its own and too small for `kcore.env` (which brings asyncio and ssl along), so this module
is its `Env`: nothing below `knode/runtime/shim` asks for the time.
"""

import contextlib
import ctypes
import fcntl
import os
import signal
import sys
import time
from collections.abc import Iterable, Iterator

PR_SET_PDEATHSIG = 1
PR_SET_DUMPABLE = 4
PR_SET_KEEPCAPS = 8
PR_CAPBSET_READ = 23
PR_CAPBSET_DROP = 24
PR_SET_CHILD_SUBREAPER = 36
PR_SET_NO_NEW_PRIVS = 38
TIOCSPTLCK = 0x40045431
TIOCGPTPEER = 0x5441

_libc = ctypes.CDLL(None, use_errno=True)
# Looked up here, once: in a fork the first look at `_libc.name` would cost 50 µs.
_signal = _libc.signal
_sigprocmask = _libc.sigprocmask
_prctl = getattr(_libc, 'prctl', None)
_signalfd = getattr(_libc, 'signalfd', None)
_SIG_DFL = None
_SIG_IGN = ctypes.c_void_p(1)
_SIGCHLD = int(signal.SIGCHLD)
_SIGTERM = int(signal.SIGTERM)
_SIGNALFD_BYTES = 128
"""The size of one record of a signalfd, which begins with the signal's number."""
_SENDER = 12
"""The offset of the sender's pid in a signalfd record."""


def _signal_set(numbers: Iterable[int]) -> ctypes.Array[ctypes.c_uint64]:
    """A sigset_t, which has room for 1024 signals."""
    return (ctypes.c_uint64 * 16)(sum(1 << number - 1 for number in numbers))


HELD = tuple(map(int, (signal.SIGCHLD, signal.SIGTERM, signal.SIGIO)))
_INHERITED = {number for number in signal.valid_signals() if signal.getsignal(number) == signal.SIG_IGN}
_IGNORED = tuple(map(int, {*_INHERITED, signal.SIGINT, signal.SIGHUP}))
"""The signals that may be ignored here: by Python, by the shell of a background job (SIGQUIT), or by the zygote."""
_RESERVED = (32, 33) if sys.platform == 'linux' else ()
"""glibc keeps these for its threads. Its posix_spawn leaves them ignored, and its `signal` refuses them."""
_RT_SIGACTION = ctypes.c_long(13 if os.uname().machine == 'x86_64' else 134)
_syscall = _libc.syscall
_HELD_SET = _signal_set(HELD)
_NO_SIGNALS = _signal_set(())
_SIG_BLOCK = int(signal.SIG_BLOCK)
_SIG_SETMASK = int(signal.SIG_SETMASK)


def wall_ns() -> int:
    """Nanoseconds since 1970, UTC."""
    return time.time_ns()


def monotonic() -> float:
    return time.monotonic()


def close_all_but(*kept: int) -> None:
    """Close all descriptors but 0, 1, 2 and `kept`. Shells and event loops leave some in their children."""
    for fd in map(int, os.listdir('/proc/self/fd' if sys.platform == 'linux' else '/dev/fd')):
        if fd > 2 and fd not in kept:
            os.closerange(fd, fd + 1)  # unlike `close`, it accepts the descriptor that `listdir` has already closed


def rfc3339_nano(ns: int) -> str:
    """Format a time as `2026-01-02T03:04:05.000000006Z`, always with nine digits, as container runtimes do."""
    seconds, rest = divmod(ns, 1_000_000_000)
    t = time.gmtime(seconds)
    return f'{t[0]:04}-{t[1]:02}-{t[2]:02}T{t[3]:02}:{t[4]:02}:{t[5]:02}.{rest:09}Z'


def hold_signals() -> int:
    """Block the signals `HELD`, and return a non-blocking descriptor from which `read_signals` reads them.

    No handlers: `signal.signal` makes enums of all it handles, which in a fresh fork costs 50 µs a call.
    """
    assert _signalfd is not None
    _sigprocmask(_SIG_BLOCK, _HELD_SET, None)
    for number in HELD:
        _signal(number, _SIG_DFL)  # what is ignored would not wait
    return int(_signalfd(-1, _HELD_SET, os.O_CLOEXEC | os.O_NONBLOCK))


def read_signals(fd: int, *, from_outside: bool) -> set[int]:
    """The signals that have arrived since the last call.

    from_outside:  SIGTERM counts only from outside of our PID namespace, where its sender has no pid.
    """
    try:
        data = os.read(fd, 8 * _SIGNALFD_BYTES)
    except BlockingIOError:
        return set()
    found = set()
    for at in range(0, len(data), _SIGNALFD_BYTES):
        number, sender = (int.from_bytes(data[n : n + 4], sys.byteorder) for n in (at, at + _SENDER))
        if number != _SIGTERM or not sender or not from_outside:
            found.add(number)
    return found


def default_signals() -> None:
    """Reset all signals to their defaults and unblock them, in a child that will exec."""
    for number in _IGNORED:
        _signal(number, _SIG_DFL)
    for number in _RESERVED:  # zeros are also the struct sigaction of the default
        _syscall(_RT_SIGACTION, ctypes.c_long(number), _NO_SIGNALS, None, ctypes.c_size_t(8))
    _sigprocmask(_SIG_SETMASK, _NO_SIGNALS, None)


def leave_no_zombies() -> None:
    """Let the kernel reap this process's children from now on, so that they leave no zombies."""
    _signal(_SIGCHLD, _SIG_IGN)


def prctl(option: int, value: int, answer: int = 0) -> bool:
    """Call prctl(2), and return whether its result is `answer`. False on other systems than Linux."""
    return bool(_prctl is not None and _prctl(option, value, 0, 0, 0) == answer)


CAPABILITIES = [n for n in range(64) if prctl(PR_CAPBSET_READ, n, 1) or prctl(PR_CAPBSET_READ, n, 0)]
"""All capabilities that the kernel knows. A new user namespace also grants those that the agent lacks."""


def bound_capabilities(kept: list[int]) -> None:
    """Drop all capabilities but `kept` from the bounding set, so that no later `exec` can bring them back."""
    for number in CAPABILITIES:
        if number not in kept and not prctl(PR_CAPBSET_DROP, number):
            raise OSError(ctypes.get_errno(), f'capability {number} cannot be dropped')


def read_file(path: str) -> bytes:
    """Whole content of a small file. Raises OSError."""
    return read_all(os.open(path, os.O_RDONLY | os.O_CLOEXEC))


def read_all(fd: int) -> bytes:
    """Read to the end of the stream, and close `fd`. Raises OSError."""
    try:
        parts = []
        while part := os.read(fd, 1 << 16):
            parts.append(part)
        return b''.join(parts)
    finally:
        os.close(fd)


def write_all(fd: int, data: bytes) -> None:
    """Write all of `data` to a descriptor. Raises OSError."""
    view = memoryview(data)
    while view:
        view = view[os.write(fd, view) :]


def write_file(path: str, text: str) -> None:
    """Write text to a file of /proc or /sys in a single call. Raises OSError with the path."""
    fd = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
    try:
        os.write(fd, text.encode())
    except OSError as e:
        raise OSError(e.errno, e.strerror, path) from None
    finally:
        os.close(fd)


def make_file(path: str, mode: int) -> None:
    """Create an empty file if there is none, with `mode` regardless of the umask."""
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, mode)
    os.fchmod(fd, mode)
    os.close(fd)


def replace_file(path: str, data: bytes, *, mode: int = 0o600, sync: bool) -> None:
    """Replace a file atomically. With `sync` the new content also survives a power cut."""
    draft = path + '.tmp'
    fd = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
    try:
        if mode != 0o600:
            os.fchmod(fd, mode)
        write_all(fd, data)
        if sync:
            os.fsync(fd)
    finally:
        os.close(fd)
    os.replace(draft, path)


def watch_removals(directory: str) -> None:
    """Ask for SIGIO whenever an entry of `directory` is removed, if the kernel supports that.

    Any number of processes can do so, whereas a user has only 128 inotify instances.
    """
    if sys.platform != 'linux':
        return
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    with contextlib.suppress(OSError):
        fcntl.fcntl(fd, fcntl.F_NOTIFY, fcntl.DN_DELETE | fcntl.DN_MULTISHOT)


def start_ticks(pid: int) -> int:
    """When `pid` started, in clock ticks since boot: with the pid it names one process for ever. 0: no such process.

    A zombie counts as gone: it runs nothing any more.
    """
    try:
        text = read_file(f'/proc/{pid}/stat')
    except OSError:
        return 0
    # The command name may hold spaces and brackets: count fields from the last bracket.
    fields = text[text.rindex(b')') + 2 :].split()
    return 0 if fields[0] in (b'Z', b'X') else int(fields[19])


def open_files(pid: int) -> Iterator[str]:
    """Yield the targets of a process's open file descriptors. Raises OSError."""
    for number in os.listdir(f'/proc/{pid}/fd'):
        with contextlib.suppress(FileNotFoundError):
            yield os.readlink(f'/proc/{pid}/fd/{number}')


def inner_pid(pid: int) -> int:
    """The pid that a process of the machine has one PID namespace further in; 0 if it is not in one."""
    try:
        lines = read_file(f'/proc/{pid}/status').splitlines()
    except OSError:
        return 0
    names = next((line.split() for line in lines if line.startswith(b'NSpid:')), [])
    return int(names[2]) if len(names) > 2 else 0


def children(pid: int) -> list[int]:
    """The pids of the children that a process's first thread has started (CONFIG_PROC_CHILDREN)."""
    try:
        return [int(p) for p in read_file(f'/proc/{pid}/task/{pid}/children').split()]
    except OSError:
        return []


def all_children(pid: int) -> list[int]:
    """The pids of the children that any thread of a process has started."""
    try:
        threads = os.listdir(f'/proc/{pid}/task')
    except OSError:
        return []
    found = []
    for thread in threads:
        try:
            found += [int(p) for p in read_file(f'/proc/{pid}/task/{thread}/children').split()]
        except OSError:
            continue  # the thread has ended
    return found


def terminal_of(pid: int) -> tuple[int, int]:
    """(master, slave) of a new pseudo-terminal in the /dev/pts that `pid` sees. Raises OSError. See ioctl_tty(2)."""
    flags = os.O_RDWR | os.O_NOCTTY | os.O_CLOEXEC
    master = os.open(f'/proc/{pid}/root/dev/pts/ptmx', flags | os.O_NOFOLLOW)
    try:
        fcntl.ioctl(master, TIOCSPTLCK, bytes(4))
        return master, fcntl.ioctl(master, TIOCGPTPEER, flags)
    except OSError:
        os.close(master)
        raise


def environ(pid: int) -> bytes:
    """The environment `pid` was started with, `\\0`-separated; empty when it may not be read.

    The kernel shows none during an exec, so this waits for the end of one, for at most a second.
    """
    deadline = monotonic() + 1
    with contextlib.suppress(OSError):
        while not (text := read_file(f'/proc/{pid}/environ')):
            if _lacks_environment(pid) or monotonic() > deadline:
                break
            time.sleep(0.001)
        return text
    return b''


def _lacks_environment(pid: int) -> bool:
    """Whether a process has no memory, or has started its program without variables. Source: proc_pid_stat(5)."""
    fields = read_file(f'/proc/{pid}/stat').rpartition(b')')[2].split()
    page_faults = int(fields[7])
    if not page_faults:  # gVisor fills in neither this field nor the addresses
        return True
    memory_bytes = int(fields[20])
    code_start = int(fields[23])  # an exec sets it after the environment
    start, end = fields[47:49]
    return not memory_bytes or (code_start != 0 and start == end)
