"""The parts of a node with one user id that need no tracer. See `one_id`.

Source: seccomp_unotify(2).
"""

import fcntl
import os
import struct

from knode.node.linux import host

APT_CONFIG = '/dev/.apt.conf'
_RECEIVE = 0xC0502100
_SEND = 0xC0182101
_CONTINUE = 1
_NOTIFICATION, _RESPONSE = map(struct.Struct, ('=QI4xi12x6q', '=QqiI'))


def has_one_id() -> bool:
    """Whether the caller's user namespace has only one user id. Raises OSError."""
    return host.read_file('/proc/self/uid_map').split()[2:] == [b'1']


def environment() -> dict[str, str]:
    """Variables for an image with apt. It would change to its user `_apt`, and so have all of dpkg traced.

    Source: apt.conf(5).
    """
    if not os.access('/etc/apt', os.F_OK) or not os.access('/dev', os.W_OK):
        return {}
    host.replace_file(APT_CONFIG, b'APT::Sandbox::User "root";\n', mode=0o644, sync=False)
    return {'APT_CONFIG': APT_CONFIG}


class Notification:
    """A call that waits for an answer. Everything here raises FileNotFoundError if a signal has interrupted it."""

    def __init__(self, listener: int) -> None:
        self._listener = listener
        fcntl.ioctl(listener, _RECEIVE, received := bytearray(_NOTIFICATION.size))
        self._id, self.tid, self.number, *arguments = _NOTIFICATION.unpack(received)
        self.arguments = tuple(arguments)

    def answer(self, result: int) -> None:
        """Give the call a value, or a negated errno."""
        fcntl.ioctl(self._listener, _SEND, _RESPONSE.pack(self._id, max(result, 0), min(result, 0), 0))

    def leave_to_kernel(self) -> None:
        fcntl.ioctl(self._listener, _SEND, _RESPONSE.pack(self._id, 0, 0, _CONTINUE))
