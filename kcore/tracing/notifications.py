"""The system calls that a seccomp filter hands to another process. Source: seccomp_unotify(2)."""

import ctypes
import errno
import fcntl
import os
import socket
import struct

from kcore.tracing import system
from kcore.tracing.syscalls import SYSCALL_NAMES

_RECEIVE = 0xC0502100
_SEND = 0xC0182101
_ADD_DESCRIPTOR = 0x40182103
_CONTINUE = 1
_AT_NUMBER = 1
_NOTIFICATION, _RESPONSE, _DESCRIPTOR = map(struct.Struct, ('=QI4xi12x6Q', '=QqiI', '=QIIII'))
_SET_MODE_FILTER = 1
_SPEC_ALLOW_AND_LISTENER = 4 | 8
_WAIT_KILLABLE = 32
_KINDS = {b'TCP': socket.SOCK_STREAM, b'MPTCP': socket.SOCK_STREAM, b'UDP': socket.SOCK_DGRAM}


def filter_thread(whole: bytes) -> int:
    """Add a filter to this thread, and return the descriptor of its notifications. Raises OSError.

    From Linux 5.19 on, no signal handler interrupts a call that has been received.
    """
    instructions = ctypes.create_string_buffer(whole)
    described = struct.pack('HP', len(whole) // 8, ctypes.addressof(instructions))
    try:
        return system.call('seccomp', _SET_MODE_FILTER, _SPEC_ALLOW_AND_LISTENER | _WAIT_KILLABLE, described)
    except OSError as e:
        if e.errno != errno.EINVAL:
            raise
    return system.call('seccomp', _SET_MODE_FILTER, _SPEC_ALLOW_AND_LISTENER, described)


def socket_kind(tid: int, descriptor: int) -> int:
    """The type of another thread's TCP or UDP socket; SOCK_RAW for any other protocol. Raises OSError."""
    protocol = os.getxattr(f'/proc/{tid}/fd/{descriptor}', 'system.sockprotoname')
    return _KINDS.get(protocol.rstrip(b'\0').removesuffix(b'v6'), socket.SOCK_RAW)


class Notification:
    """A call that waits for its answer. Everything here raises FileNotFoundError if a signal has interrupted it."""

    def __init__(self, listener: int) -> None:
        self._listener = listener
        fcntl.ioctl(listener, _RECEIVE, received := bytearray(_NOTIFICATION.size))
        self._id, self.tid, number, *self.arguments = _NOTIFICATION.unpack(received)
        self.call = SYSCALL_NAMES[number]

    def answer(self, value: int = 0, *, error: int = 0) -> None:
        fcntl.ioctl(self._listener, _SEND, _RESPONSE.pack(self._id, value, -error, 0))

    def leave_to_kernel(self) -> None:
        fcntl.ioctl(self._listener, _SEND, _RESPONSE.pack(self._id, 0, 0, _CONTINUE))

    def give(self, fd: int, flags: int = os.O_CLOEXEC) -> int:
        """Give the caller a copy of a descriptor, and return its number there."""
        request = bytearray(_DESCRIPTOR.pack(self._id, 0, fd, 0, flags))
        return int(fcntl.ioctl(self._listener, _ADD_DESCRIPTOR, request))

    def take(self, number: int) -> int:
        """A copy of one of the caller's descriptors. Raises OSError."""
        process = system.call('pidfd_open', system.status_field(self.tid, b'Tgid'), 0)
        try:
            return system.call('pidfd_getfd', process, number, 0)
        finally:
            os.close(process)

    def replace(self, number: int, fd: int) -> None:
        """Put a descriptor in the place of one of the caller's, with that one's flags. Raises OSError."""
        with open(f'/proc/{self.tid}/fdinfo/{number}', 'rb') as info:
            flags = int(info.read().partition(b'flags:')[2].split()[0], 8)
        os.set_blocking(fd, not flags & os.O_NONBLOCK)
        request = bytearray(_DESCRIPTOR.pack(self._id, _AT_NUMBER, fd, number, flags & os.O_CLOEXEC))
        fcntl.ioctl(self._listener, _ADD_DESCRIPTOR, request)
