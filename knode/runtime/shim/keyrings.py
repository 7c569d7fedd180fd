"""Keeps containers from the kernel's keyrings of the user who runs the node.

A new session keyring is not enough. Keys have no namespace, and a process with a user's id may link that user's keyring
into its own by the serial number, which can be guessed. So only a privileged container can make the calls for keys.
To all others the kernel seems to lack them.
Source: keyrings(7), user-keyring(7), keyctl(2), the kernel's tables of system calls.
"""

import errno

from kcore.tracing import seccomp
from kcore.tracing.syscalls import AARCH64, SYSCALL_NUMBERS
from knode.node.linux import kernel

EMPTY = b'kubeling-empty'
"""The session keyring of the containers that can add no key. One for each would use up a user's quota of 200 keys."""
_MISSING = seccomp.ERRNO | errno.ENOSYS
_NATIVE = [SYSCALL_NUMBERS[name] for name in ('add_key', 'request_key', 'keyctl')]
_OF_X32 = [number | 1 << 30 for number in _NATIVE]
_OF_32_BITS = (309, 310, 311) if AARCH64 else (286, 287, 288)
_FILTER = seccomp.build_filter(
    seccomp.filter_rule([*_NATIVE, *_OF_X32], _MISSING),
    foreign=seccomp.ALLOW,
    foreign_rules=seccomp.filter_rule(_OF_32_BITS, _MISSING),
)


def leave(*, privileged: bool) -> None:
    """Give up the inherited keyrings, also for all later children. The caller has SYS_ADMIN. Raises OSError."""
    kernel.join_session_keyring(None if privileged else EMPTY)
    if not privileged:
        seccomp.install(_FILTER)
