"""Constants of Linux, and the raw system calls that the tracer makes for a traced thread."""

from __future__ import annotations

import ctypes
import functools
import os

from knode.node.linux import host
from knode.runtime.shim.syscalls import NUMBERS

PATH_MAX = 4096
NAME_MAX = 255
AT_FDCWD = -100
AT_SYMLINK_NOFOLLOW = 0x100
AT_EMPTY_PATH = 0x1000
MAP_FIXED = 0x10
KIND = 0o170000
"""The bits of a mode that give the type of a file."""

syscall = ctypes.PyDLL(None, use_errno=True).syscall
syscall.restype = ctypes.c_long


_text = functools.cache(os.strerror)


def failure(number: int) -> OSError:
    return OSError(number, _text(number))


def call(name: str, *arguments: object) -> int:
    """Make a system call in this process. Raises OSError."""
    result: int = syscall(NUMBERS[name], *[ctypes.c_long(a) if isinstance(a, int) else a for a in arguments])
    if result == -1:
        raise failure(ctypes.get_errno())
    return result


def status_field(pid: int, name: bytes, base: int = 10) -> int:
    """A number from the status of a process; -1 if there is no such process or field."""
    try:
        rest = host.read_file(f'/proc/{pid}/status').partition(b'\n' + name + b':')[2]
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return -1
    return int(rest.split(maxsplit=1)[0], base) if rest else -1
