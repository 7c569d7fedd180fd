"""Calls of Linux that some builds of Python lack: those of conda-forge and uv are compiled against old headers.

All builds take the same way, through the C library, so the way that is tested is the way that users take.
Source: the manual pages memfd_create(2), pidfd_open(2), pidfd_send_signal(2), prctl(2), syncfs(2) and mallopt(3).
"""

import ctypes
import errno
import os
import signal
import sys

_PIDFD_SEND_SIGNAL = 424
_PIDFD_OPEN = 434
"""System call numbers, the same on x86-64 and aarch64. glibc has had functions for these calls only since 2.36."""
_MFD_CLOEXEC = 1
_PR_SET_PDEATHSIG = 1
_M_MMAP_THRESHOLD = -3
_M_ARENA_MAX = -8
_libc = ctypes.CDLL(None, use_errno=True)


def memory_file(name: str) -> int:
    """The descriptor of a new file that is on no disk. Raises OSError."""
    return _call('memfd_create', name.encode(), _MFD_CLOEXEC)


def open_process(pid: int) -> int:
    """A descriptor that becomes readable when the process ends. Raises OSError, such as ProcessLookupError."""
    return _call('syscall', *map(ctypes.c_long, (_PIDFD_OPEN, pid, 0)))


def signal_process(descriptor: int, number: int) -> None:
    """Send a signal to the process of `open_process`, never to a later one with its pid. Raises OSError."""
    _call('syscall', *map(ctypes.c_long, (_PIDFD_SEND_SIGNAL, descriptor, number, 0, 0)))


def resume_when_orphaned() -> None:
    """Ask for SIGCONT at the parent's end, so that a stopped helper notices it and ends too. Only Linux can do that."""
    if sys.platform == 'linux':
        _call('prctl', _PR_SET_PDEATHSIG, *map(ctypes.c_ulong, (signal.SIGCONT, 0, 0, 0)))


def sync_file_system(descriptor: int) -> None:
    """Write all of a file's file system to its disk, which is far quicker than many fsyncs. Raises OSError."""
    if sys.platform == 'linux':
        _call('syncfs', descriptor)
    else:
        os.sync()


def prefer_memory_to_speed() -> None:
    """Let malloc keep one heap for all threads, and give each block from 128 KiB on pages of its own.

    Each TLS connection has a buffer of 256 KiB and uses little of it. In the heap, such buffers lie on pages that are
    resident already, and so displace the small blocks. Only glibc has these settings; elsewhere nothing changes.
    """
    if hasattr(_libc, 'gnu_get_libc_version'):
        _libc.mallopt(_M_MMAP_THRESHOLD, 128 << 10)
        _libc.mallopt(_M_ARENA_MAX, 1)


def _call(function: str, *arguments: object) -> int:
    if sys.platform != 'linux' or not hasattr(_libc, function):
        raise OSError(errno.ENOSYS, 'this needs Linux with glibc 2.27 or newer')
    result: int = getattr(_libc, function)(*arguments)
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result


def trim_heap() -> None:
    """Give the free pages of malloc's heap back to the system. Only glibc needs and has this: see malloc_trim(3)."""
    if hasattr(_libc, 'malloc_trim'):
        _libc.malloc_trim(ctypes.c_size_t(0))
