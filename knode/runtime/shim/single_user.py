"""Runs images that expect several users on a node that has one user id to give.

A seccomp filter reports success for changes of owner, group and user, and changes nothing. That satisfies a server
that forks workers (nginx). It does not satisfy an entry point that switches user and then checks (gosu in redis and
postgres). So the shim sees each `setuid`, and starts such a container again with the one id under the requested number.
Source: seccomp_unotify(2); the filter follows the idea of Charliecloud's root emulation (arXiv 2405.06085).
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import struct
from collections.abc import Sequence
from typing import Any

from knode.node.linux import host
from knode.runtime.shim import kernel, seccomp

_DONE = seccomp.ERRNO | 0
_OWNERS = seccomp.answer(
    ('chown', 'fchown', 'lchown', 'fchownat', 'setgroups', 'setgid', 'setregid', 'setresgid', 'setfsgid', 'setfsuid'),
    _DONE,
)
_FILTERS = {
    action: seccomp.program(_OWNERS, seccomp.answer(('setuid', 'setreuid', 'setresuid'), action), foreign=seccomp.ALLOW)
    for action in (seccomp.ALLOW, seccomp.NOTIFY, _DONE)
}
_RECEIVE, _SEND = 0xC0502100, 0xC0182101
_NOTIFICATION, _RESPONSE = struct.Struct('=QI20xI44x'), struct.Struct('=Q16x')
"""The layouts of struct seccomp_notif (id, thread, and first argument: the real uid) and seccomp_notif_resp."""
_UNCHANGED = 0xFFFFFFFF
REPEATS = 5
"""A process that asks this often is an entry point in a loop, below an init such as tini."""
THREADS_MAX = 1024
"""Most threads whose `setuid` calls are counted at once."""
APT_CONFIG = '/dev/.apt.conf'


def emulate(uid: int, *, first: bool) -> int:
    """Install the filter. Returns a descriptor for `UserSwitch`, or -1 where none is needed. Raises OSError.

    first:  the caller becomes the container's first process.
    """
    action = seccomp.ALLOW if uid else seccomp.NOTIFY if first else _DONE
    return kernel.filter_calls(_FILTERS[action], listen=action == seccomp.NOTIFY)


def environment() -> dict[str, str]:
    """Variables for an image with apt, which verifies its switch to the user `_apt`. Source: apt.conf(5)."""
    if not os.access('/etc/apt', os.F_OK) or not os.access('/dev', os.W_OK):
        return {}
    host.replace_file(APT_CONFIG, b'APT::Sandbox::User "root";\n', mode=0o644, sync=False)
    return {'APT_CONFIG': APT_CONFIG}


class UserSwitch:
    """Answers the `setuid` calls of one container, and keeps what its second start needs."""

    def __init__(self, listener: int, spec: dict[str, Any], stdio: Sequence[int]) -> None:
        self.listener, self.spec = listener, spec
        self.stdio = [os.dup(fd) for fd in stdio]
        self.uid = 0
        """The uid with which the container has to be restarted; 0 if it needs no restart."""
        self._requests: dict[int, int] = {}

    def answer(self, first: int) -> None:
        """Answer one call, or set `uid` and leave the caller blocked. first: pid of the container's first process."""
        notification = bytearray(_NOTIFICATION.size)
        with contextlib.suppress(FileNotFoundError):  # a signal has interrupted the call
            fcntl.ioctl(self.listener, _RECEIVE, notification)
            call, thread, uid = _NOTIFICATION.unpack(notification)
            if uid not in {0, _UNCHANGED} and (thread == first or self._loops(thread)):
                self.uid = uid
            else:
                fcntl.ioctl(self.listener, _SEND, _RESPONSE.pack(call))

    def _loops(self, thread: int) -> bool:
        if len(self._requests) >= THREADS_MAX:
            self._requests.clear()
        self._requests[thread] = self._requests.get(thread, 0) + 1
        return self._requests[thread] >= REPEATS

    def close(self) -> None:
        for fd in (self.listener, *self.stdio):
            os.close(fd)
