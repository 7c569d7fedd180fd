"""Constants of Linux, and the raw system calls that the tracer makes for a traced thread."""

import contextlib
import ctypes
import errno
import functools
import os
import struct
import sys

from kcore.tracing.syscalls import SYSCALL_NUMBERS

PATH_MAX = 4096
UTS_FIELD_BYTES = 65
"""The size of each of the six fields of struct utsname. The second is the host name."""
NAME_MAX = 255
AT_FDCWD = -100
AT_SYMLINK_NOFOLLOW = 0x100
AT_EMPTY_PATH = 0x1000
O_PATH = 0o10000000
"""For constants of modules that are also imported where `os` lacks it."""
MAP_FIXED = 0x10
SO_PEERCRED = 17
PR_SET_NO_NEW_PRIVS = 38
FILE_TYPE_MASK = 0o170000
"""The bits of a mode that give the type of a file."""

syscall = ctypes.PyDLL(None, use_errno=True).syscall
syscall.restype = ctypes.c_long


_text = functools.cache(os.strerror)


def failure(number: int) -> OSError:
    return OSError(number, _text(number))


def call(name: str, *arguments: object) -> int:
    """Make a system call in this process. Raises OSError."""
    result: int = syscall(SYSCALL_NUMBERS[name], *[ctypes.c_long(a) if isinstance(a, int) else a for a in arguments])
    if result == -1:
        raise failure(ctypes.get_errno())
    return result


def status_field(pid: int, name: bytes, base: int = 10) -> int:
    """A number from the status of a process; -1 if there is no such process or field."""
    try:
        with open(f'/proc/{pid}/status', 'rb', buffering=0) as file:
            rest = file.read().partition(b'\n' + name + b':')[2]
    except FileNotFoundError, ProcessLookupError, PermissionError:
        return -1
    return int(rest.split(maxsplit=1)[0], base) if rest else -1


def awake_threads(pid: int) -> set[int]:
    """The threads of a process that neither sleep nor have ended."""
    found = set()
    gone = contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError)
    with gone:
        for tid in os.listdir(f'/proc/{pid}/task'):
            with gone, open(f'/proc/{pid}/task/{tid}/stat', 'rb', buffering=0) as file:
                state = file.read().rpartition(b') ')[2][:1]
                if state not in {b'S', b'Z'}:
                    found.add(int(tid))
    return found


def has_handler(tid: int, signal: int) -> bool:
    """Whether a thread catches a signal. It counts as caught where /proc does not say, as under gVisor."""
    caught = status_field(tid, b'SigCgt', 16)
    return bool(caught >> (signal - 1) & 1)


def trace(request: int, tid: int, address: int = 0, data: int | bytearray = 0) -> None:
    """Call ptrace(2). Raises OSError."""
    call('ptrace', request, tid, address, data if isinstance(data, int) else _buffer(data))


def read_memory(tid: int, address: int, size: int) -> bytes:
    """Read the memory of another process, through /proc: Docker 20.10 denies process_vm_readv. Raises OSError."""
    if address + size > sys.maxsize:
        raise failure(errno.EFAULT)
    with open(f'/proc/{tid}/mem', 'rb', buffering=0) as memory:
        return os.pread(memory.fileno(), size, address).ljust(size, b'\0')


def write_memory(tid: int, address: int, data: bytes) -> None:
    """Write to the memory of another process. Raises OSError."""
    copy = bytearray(data)
    ours = struct.pack('QQ', ctypes.addressof(_buffer(copy)), len(data))  # struct iovec
    theirs = struct.pack('QQ', address, len(data))
    call('process_vm_writev', tid, ours, 1, theirs, 1, 0)


def _buffer(data: bytearray) -> ctypes.Array[ctypes.c_char]:
    return (ctypes.c_char * len(data)).from_buffer(data)
