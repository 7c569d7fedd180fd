"""Seccomp filters as classic BPF, and the profile that `RuntimeDefault` stands for.

Source: seccomp(2); containerd contrib/seccomp/seccomp_default.go for which capability admits which call. That profile
lists what is allowed. This one lists what is denied, and also denies every call newer than the list.
"""

from __future__ import annotations

import errno
import struct
from collections.abc import Iterable, Mapping, Sequence

from knode.runtime.shim.syscalls import AUDIT_ARCH, NUMBERS

ALLOW = 0x7FFF0000
TRACE = 0x7FF00000
NOTIFY = 0x7FC00000
ERRNO = 0x00050000
_LOAD = 0x20
_EQUAL = 0x15
_GREATER = 0x25
_ANY_BIT = 0x45
_RETURN = 0x06
_JUMP = 0x05
_NUMBER = 0
_ARCH = 4
_ADDRESS = 8
_FIRST_ARGUMENT = 16
"""Offsets in struct seccomp_data."""
_op = struct.Struct('=HBBI').pack

NEVER = -1
SYS_ADMIN = 21
NEEDS = {
    NEVER: 'add_key keyctl request_key kexec_load kexec_file_load swapon swapoff userfaultfd uselib ustat sysfs '
    'move_pages migrate_pages io_uring_setup io_uring_enter io_uring_register pivot_root',
    2: 'open_by_handle_at',  # DAC_READ_SEARCH
    16: 'init_module finit_module delete_module',  # SYS_MODULE
    17: 'iopl ioperm',  # SYS_RAWIO
    19: 'kcmp pidfd_getfd process_madvise',  # SYS_PTRACE
    20: 'acct',  # SYS_PACCT
    SYS_ADMIN: 'mount umount2 open_tree move_mount fsopen fsconfig fsmount fspick mount_setattr unshare setns bpf '
    'perf_event_open fanotify_init quotactl quotactl_fd sethostname setdomainname syslog',
    22: 'reboot',  # SYS_BOOT
    23: 'get_mempolicy set_mempolicy mbind',  # SYS_NICE
    25: 'settimeofday clock_settime',  # SYS_TIME
    26: 'vhangup',  # SYS_TTY_CONFIG
    34: 'syslog',  # SYSLOG
    38: 'perf_event_open',  # PERFMON
    39: 'bpf',  # BPF
}
"""Capability → the calls that it admits."""
NEWEST = 466
"""The last call of Linux 6.13. Numbers of the x32 ABI lie above it, too."""
NEW_NAMESPACES = 0x7E020000


def answer(calls: Iterable[str], action: int) -> bytes:
    """A rule for `program` that answers these system calls with `action`."""
    return b''.join(_op(_EQUAL, 0, 1, NUMBERS[c]) + _op(_RETURN, 0, 0, action) for c in calls if c in NUMBERS)


def when(call: str, arguments: Mapping[int, Sequence[int]], action: int, otherwise: int | None = None) -> bytes:
    """Like `answer`, if each argument at these places has one of these values of 32 bits.

    otherwise:  the action for other arguments. By default the later rules decide.
    """
    rule = _op(_RETURN, 0, 0, action)
    for place, values in arguments.items():
        tests = (_op(_EQUAL, len(values) - at, 0, value) for at, value in enumerate(values))
        rule = b''.join((_op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place), *tests, _op(_JUMP, 0, 0, len(rule) // 8), rule))
    rule += _op(_LOAD, 0, 0, _NUMBER) if otherwise is None else _op(_RETURN, 0, 0, otherwise)
    return _op(_EQUAL, 0, len(rule) // 8, NUMBERS[call]) + rule


def answer_if(call: str, arguments: Mapping[int, int], action: int) -> bytes:
    """Like `when`, with one value for each argument."""
    return when(call, {place: [value] for place, value in arguments.items()}, action)


def answer_if_given(call: str, place: int, action: int) -> bytes:
    """Like `answer`, if the argument at this place is not NULL. Otherwise the call is allowed."""
    rule = _op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place) + _op(_EQUAL, 0, 2, 0)
    rule += _op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place + 4) + _op(_EQUAL, 1, 0, 0)
    rule += _op(_RETURN, 0, 0, action) + _op(_RETURN, 0, 0, ALLOW)
    return _op(_EQUAL, 0, len(rule) // 8, NUMBERS[call]) + rule


def answer_if_null(call: str, place: int, action: int) -> bytes:
    """Like `answer`, if the argument at this place is NULL. Otherwise the later rules decide."""
    rule = _op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place) + _op(_EQUAL, 0, 3, 0)
    rule += _op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place + 4) + _op(_EQUAL, 0, 1, 0)
    rule += _op(_RETURN, 0, 0, action) + _op(_LOAD, 0, 0, _NUMBER)
    return _op(_EQUAL, 0, len(rule) // 8, NUMBERS[call]) + rule


def answer_newer(newest: int, action: int) -> bytes:
    """A rule for all calls with a number above `newest`."""
    return _op(_GREATER, 0, 1, newest) + _op(_RETURN, 0, 0, action)


def untraced_at(whole: bytes, address: int) -> bytes:
    """Change a program so that it stops no call that returns to this address.

    The address is read last, because the kernel skips a filter for the calls that it allows by their number alone.
    """
    trace = _op(_RETURN, 0, 0, TRACE)
    steps = [whole[at : at + 8] for at in range(0, len(whole), 8)]
    jumping = (_op(_JUMP, 0, 0, len(steps) - at - 1) if step == trace else step for at, step in enumerate(steps))
    end = _op(_LOAD, 0, 0, _ADDRESS) + _op(_EQUAL, 0, 2, address & 0xFFFFFFFF)
    end += _op(_LOAD, 0, 0, _ADDRESS + 4) + _op(_EQUAL, 1, 0, address >> 32)
    return b''.join((*jumping, end, trace, _op(_RETURN, 0, 0, ALLOW)))


def answer_if_any(call: str, place: int, flags: int, action: int) -> bytes:
    """Like `answer`, if the argument at this place has one of these flags. Otherwise the call is allowed."""
    rule = _op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place) + _op(_ANY_BIT, 0, 1, flags)
    rule += _op(_RETURN, 0, 0, action) + _op(_RETURN, 0, 0, ALLOW)
    return _op(_EQUAL, 0, len(rule) // 8, NUMBERS[call]) + rule if call in NUMBERS else b''


def program(*rules: bytes, foreign: int) -> bytes:
    """Build a filter that allows every call without a rule. foreign: the action for calls of a 32-bit ABI."""
    native = _op(_LOAD, 0, 0, _ARCH) + _op(_EQUAL, 1, 0, AUDIT_ARCH) + _op(_RETURN, 0, 0, foreign)
    return b''.join((native, _op(_LOAD, 0, 0, _NUMBER), *rules, _op(_RETURN, 0, 0, ALLOW)))


def default_profile(capabilities: Sequence[int], *, but: Iterable[str] = ()) -> bytes:
    """but: calls that another filter decides."""
    denied = ERRNO | errno.EPERM
    missing = ERRNO | errno.ENOSYS
    admitted = {call for capability in capabilities for call in NEEDS.get(capability, '').split()}
    rules = [
        answer_newer(NEWEST, missing),
        answer(set(' '.join(NEEDS.values()).split()) - admitted - set(but), denied),
    ]
    if SYS_ADMIN not in capabilities:
        rules += [
            answer(['clone3'], missing),  # a filter cannot read its flags; C libraries fall back to clone
            _op(_EQUAL, 0, 3, NUMBERS['clone']) + _op(_LOAD, 0, 0, _FIRST_ARGUMENT),
            _op(_ANY_BIT, 0, 1, NEW_NAMESPACES) + _op(_RETURN, 0, 0, denied),
        ]
    return program(*rules, foreign=missing)
