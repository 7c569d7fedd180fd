"""The seccomp filter of a container on a node that has one user id, and the notifications that it sends to the shim.

Changes of owner and of supplementary groups report success and do nothing. The calls that change a thread's ids, and
the question for a socket's peer, go to `switches`. No other call is slowed down.
Source: seccomp_unotify(2); the filter follows the idea of Charliecloud's root emulation (arXiv 2405.06085).
"""

import errno
import fcntl
import os
import socket
import struct

from kcore.tracing import seccomp
from kcore.tracing.syscalls import SYSCALL_NAMES
from kcore.tracing.system import SO_PEERCRED
from knode.node.linux import credentials, host

APT_CONFIG = '/dev/.apt.conf'
_DONE = seccomp.ERRNO | 0
_DENIED = seccomp.ERRNO | errno.EPERM
_OWNERS = seccomp.filter_rule(('chown', 'fchown', 'lchown', 'fchownat', 'setgroups', 'setfsgid', 'setfsuid'), _DONE)
_SWITCHES = seccomp.filter_rule(credentials.CALLS, seccomp.NOTIFY)
_PEERS = seccomp.answer_if('getsockopt', {1: socket.SOL_SOCKET, 2: SO_PEERCRED}, seccomp.NOTIFY)
_SETNS = seccomp.filter_rule(['setns'], seccomp.NOTIFY)
_RECEIVE = 0xC0502100
_SEND = 0xC0182101
_ADD_DESCRIPTOR = 0x40182103
_CONTINUE = 1
_NOTIFICATION, _RESPONSE, _DESCRIPTOR = map(struct.Struct, ('=QI4xi12x6Q', '=QqiI', '=Q4xI4xI'))


def emulate(*, deny_setns: bool) -> int:
    """Install the filter, and return the descriptor of its notifications. Raises OSError.

    The kernel allows a process one such descriptor. If the agent's own sandbox has it, the result is -1, and changes of
    ids report success and do nothing.
    deny_setns:  only the calls of setns that the shim itself causes are allowed.
    """
    try:
        rules = _OWNERS, _SWITCHES, _SETNS if deny_setns else b'', _PEERS
        return seccomp.install(seccomp.build_filter(*rules, foreign=seccomp.ALLOW), listen=True)
    except OSError as e:
        if e.errno != errno.EBUSY:
            raise
    rest = seccomp.filter_rule(credentials.CALLS, _DONE), seccomp.filter_rule(['setns'] if deny_setns else [], _DENIED)
    return seccomp.install(seccomp.build_filter(_OWNERS, *rest, foreign=seccomp.ALLOW))


def environment() -> dict[str, str]:
    """Variables for an image with apt, which verifies the groups of its user `_apt`. Source: apt.conf(5)."""
    if not os.access('/etc/apt', os.F_OK) or not os.access('/dev', os.W_OK):
        return {}
    host.replace_file(APT_CONFIG, b'APT::Sandbox::User "root";\n', mode=0o644, sync=False)
    return {'APT_CONFIG': APT_CONFIG}


class Notification:
    """A call that waits for the shim. Everything here raises FileNotFoundError if a signal has interrupted it."""

    def __init__(self, listener: int) -> None:
        self._listener = listener
        fcntl.ioctl(listener, _RECEIVE, received := bytearray(_NOTIFICATION.size))
        self._id, self.tid, number, *self.arguments = _NOTIFICATION.unpack(received)
        self.call = SYSCALL_NAMES[number]

    def answer(self, value: int = 0, *, error: int = 0) -> None:
        fcntl.ioctl(self._listener, _SEND, _RESPONSE.pack(self._id, value, -error, 0))

    def leave_to_kernel(self) -> None:
        fcntl.ioctl(self._listener, _SEND, _RESPONSE.pack(self._id, 0, 0, _CONTINUE))

    def give(self, fd: int) -> int:
        """Give the caller a copy of a descriptor, and return its number there."""
        request = bytearray(_DESCRIPTOR.pack(self._id, fd, os.O_CLOEXEC))
        return int(fcntl.ioctl(self._listener, _ADD_DESCRIPTOR, request))
