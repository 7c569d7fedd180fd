"""Builds seccomp filters as classic BPF, and installs them. Source: seccomp(2)."""

import ctypes
import errno
import struct
from collections.abc import Iterable, Mapping, Sequence

from kcore.tracing import system
from kcore.tracing.syscalls import AARCH64, AUDIT_ARCH, SYSCALL_NUMBERS, TABLE

ALLOW = 0x7FFF0000
TRACE = 0x7FF00000
NOTIFY = 0x7FC00000
ERRNO = 0x00050000
_LOAD = 0x20  # BPF_LD | BPF_W | BPF_ABS
_EQUAL = 0x15  # BPF_JMP | BPF_JEQ
_GREATER = 0x25  # BPF_JMP | BPF_JGT
_ANY_BIT = 0x45  # BPF_JMP | BPF_JSET
_RETURN = 0x06  # BPF_RET
_JUMP = 0x05  # BPF_JMP | BPF_JA
_NUMBER = 0
_ARCH = 4
_ADDRESS = 8
_FIRST_ARGUMENT = 16
"""Offsets in struct seccomp_data."""
_SECCOMP_SET_MODE_FILTER = 1
_SECCOMP_SPEC_ALLOW = 4
_SECCOMP_NEW_LISTENER = 8
_op = struct.Struct('=HBBI').pack
"""Packs an instruction: its code, how many to skip if its test holds, how many if not, and its operand."""

NEW_NAMESPACES = 0x7E020000
"""All flags of clone(2) that begin with CLONE_NEW."""
Call = str | int
"""A system call: its name in `syscalls.TABLE`, or its number on this machine."""


def _for_call(call: Call, rule: bytes) -> bytes:
    """Let all other calls skip a rule. Between two rules, the filter's register holds the number of the call."""
    number = TABLE[call][AARCH64] if isinstance(call, str) else call
    return b'' if number is None else _op(_EQUAL, 0, len(rule) // 8, number) + rule


def filter_rule(calls: Iterable[Call], action: int) -> bytes:
    """A rule for `build_filter` that answers these system calls with `action`."""
    return b''.join(_for_call(call, _op(_RETURN, 0, 0, action)) for call in calls)


def when(call: Call, arguments: Mapping[int, Sequence[int]], action: int, otherwise: int | None = None) -> bytes:
    """Like `filter_rule`, if each argument at these places has one of these values of 32 bits.

    otherwise:  the action for other arguments. By default the later rules decide.
    """
    rule = _op(_RETURN, 0, 0, action)
    for place, values in arguments.items():
        tests = (_op(_EQUAL, len(values) - at, 0, value) for at, value in enumerate(values))
        rule = b''.join((_op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place), *tests, _op(_JUMP, 0, 0, len(rule) // 8), rule))
    rule += _op(_LOAD, 0, 0, _NUMBER) if otherwise is None else _op(_RETURN, 0, 0, otherwise)
    return _for_call(call, rule)


def answer_if(call: Call, arguments: Mapping[int, int], action: int) -> bytes:
    """Like `when`, with one value for each argument."""
    return when(call, {place: [value] for place, value in arguments.items()}, action)


def answer_if_given(call: Call, place: int, action: int) -> bytes:
    """Like `filter_rule`, if the argument at this place is not NULL. Otherwise the call is allowed."""
    rule = _op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place) + _op(_EQUAL, 0, 2, 0)
    rule += _op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place + 4) + _op(_EQUAL, 1, 0, 0)
    rule += _op(_RETURN, 0, 0, action) + _op(_RETURN, 0, 0, ALLOW)
    return _for_call(call, rule)


def answer_if_null(call: Call, place: int, action: int) -> bytes:
    """Like `filter_rule`, if the argument at this place is NULL. Otherwise the later rules decide."""
    rule = _op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place) + _op(_EQUAL, 0, 3, 0)
    rule += _op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place + 4) + _op(_EQUAL, 0, 1, 0)
    rule += _op(_RETURN, 0, 0, action) + _op(_LOAD, 0, 0, _NUMBER)
    return _for_call(call, rule)


def answer_newer(newest: int, action: int) -> bytes:
    """A rule for all calls with a number above `newest`."""
    return _op(_GREATER, 0, 1, newest) + _op(_RETURN, 0, 0, action)


def untraced_at(whole: bytes, *addresses: int) -> bytes:
    """Change a program so that it stops no call that returns to one of these addresses.

    The address is read last, because the kernel skips a filter for the calls that it allows by their number alone.
    """
    trace = _op(_RETURN, 0, 0, TRACE)
    steps = [whole[at : at + 8] for at in range(0, len(whole), 8)]
    jumping = (_op(_JUMP, 0, 0, len(steps) - at - 1) if step == trace else step for at, step in enumerate(steps))
    end = b''
    for address in addresses:
        end += _op(_LOAD, 0, 0, _ADDRESS) + _op(_EQUAL, 0, 3, address & 0xFFFFFFFF)
        end += _op(_LOAD, 0, 0, _ADDRESS + 4) + _op(_EQUAL, 0, 1, address >> 32) + _op(_RETURN, 0, 0, ALLOW)
    return b''.join((*jumping, end, trace))


def answer_if_any(call: Call, place: int, flags: int, action: int, otherwise: int = ALLOW) -> bytes:
    """Like `filter_rule`, if the argument at this place has one of these flags. otherwise: the action if not."""
    rule = _op(_LOAD, 0, 0, _FIRST_ARGUMENT + 8 * place) + _op(_ANY_BIT, 0, 1, flags)
    rule += _op(_RETURN, 0, 0, action) + _op(_RETURN, 0, 0, otherwise)
    return _for_call(call, rule)


def build_filter(*rules: bytes, foreign: int, foreign_rules: bytes = b'') -> bytes:
    """Build a filter that allows every call without a rule.

    foreign:  the action for the calls of a 32-bit ABI, unless `foreign_rules` name them by that ABI's numbers.
    """
    other = (_op(_LOAD, 0, 0, _NUMBER) + foreign_rules if foreign_rules else b'') + _op(_RETURN, 0, 0, foreign)
    native = _op(_LOAD, 0, 0, _ARCH) + _op(_EQUAL, len(other) // 8, 0, AUDIT_ARCH) + other
    return b''.join((native, _op(_LOAD, 0, 0, _NUMBER), *rules, _op(_RETURN, 0, 0, ALLOW)))


class _Filter(ctypes.Structure):
    _fields_ = (('length', ctypes.c_ushort), ('instructions', ctypes.c_char_p))


def install(whole: bytes, *, listen: bool = False) -> int:
    """Add a filter to this thread. Returns the descriptor of its notifications; -1 without `listen`. Raises OSError."""
    flags = _SECCOMP_SPEC_ALLOW | (_SECCOMP_NEW_LISTENER if listen else 0)
    described = ctypes.byref(_Filter(len(whole) // 8, whole))
    result: int = system.syscall(SYSCALL_NUMBERS['seccomp'], _SECCOMP_SET_MODE_FILTER, flags, described)
    if result < 0 and ctypes.get_errno() == errno.EINVAL:  # gVisor lacks the flag for speculation
        result = system.syscall(
            SYSCALL_NUMBERS['seccomp'], _SECCOMP_SET_MODE_FILTER, flags & ~_SECCOMP_SPEC_ALLOW, described
        )
    if result < 0:
        error = system.failure(ctypes.get_errno())
        raise OSError(error.errno, f'seccomp: {error.strerror}')
    return result if listen else -1
