"""The calls of Landlock, by which a process without privilege gives up files, signals and sockets for good.

Source: landlock(7); the kernel's linux/landlock.h.
"""

import errno
import functools
import os
import struct

from kcore.tracing import system

EXECUTE = 1 << 0
WRITE_FILE = 1 << 1
READ_FILE = 1 << 2
READ_DIR = 1 << 3
MAKE_REG = 1 << 8
MAKE_SOCK = 1 << 9
REFER = 1 << 13
TRUNCATE = 1 << 14
RESOLVE_UNIX = 1 << 16
OF_FILES = EXECUTE | WRITE_FILE | READ_FILE | TRUNCATE | RESOLVE_UNIX
"""The rights that a file other than a directory can have."""
_RIGHTS_SINCE = {1: REFER - 1, 2: REFER, 3: TRUNCATE, 9: RESOLVE_UNIX}
"""The rights that each version has added, without that to use ioctl on a device."""
_SCOPE_ABSTRACT_SOCKET = 1 << 0
_SCOPE_SIGNAL = 1 << 1
_SCOPES_SINCE = 6
_CREATE_RULESET_VERSION = 1
_RULE_PATH_BENEATH = 1
_RULESET = struct.Struct('3Q')
"""struct landlock_ruleset_attr: the rights to files, those to the network, and the scopes."""
_PATH_BENEATH = struct.Struct('=Qi')


@functools.cache
def version() -> int:
    """The version of this kernel's Landlock; 0 if it has none, or a filter refuses its calls."""
    try:
        return system.call('landlock_create_ruleset', None, 0, _CREATE_RULESET_VERSION)
    except OSError as e:
        if e.errno not in {errno.ENOSYS, errno.EOPNOTSUPP, errno.EPERM}:
            raise
        return 0


@functools.cache
def _known_rights(of_version: int) -> int:
    return sum(rights for since, rights in _RIGHTS_SINCE.items() if since <= of_version)


def new_ruleset() -> int:
    """The descriptor of rules that allow no file, and no signal to a stranger; -1 without Landlock. Raises OSError."""
    if not version():
        return -1
    return _denying(_known_rights(version()), _SCOPE_SIGNAL if version() >= _SCOPES_SINCE else 0)


def _denying(rights: int, scopes: int) -> int:
    denied = _RULESET.pack(rights, 0, scopes)
    return system.call('landlock_create_ruleset', denied, len(denied), 0)


def allow(ruleset: int, fd: int, rights: int) -> None:
    """Add the rights to an open file, or to all below a directory, whatever its name becomes. Raises OSError."""
    known = rights & _known_rights(version())
    try:
        system.call('landlock_add_rule', ruleset, _RULE_PATH_BENEATH, _PATH_BENEATH.pack(known, fd), 0)
    except OSError as e:
        if e.errno not in {errno.ENOMSG, errno.EBADFD}:  # no right is left, or it is a file that is always allowed
            raise


def restrict(ruleset: int) -> None:
    """Put the caller into a new domain with these rules. It must have set PR_SET_NO_NEW_PRIVS. Raises OSError.

    A process can inspect only those of its own domain, which are the caller and its descendants.
    """
    system.call('landlock_restrict_self', ruleset, 0)


def hide_abstract_sockets() -> None:
    """Keep the caller and its descendants from the abstract Unix sockets of other processes. Raises OSError.

    It does nothing without Landlock's scopes, which came with Linux 6.12.
    """
    if version() >= _SCOPES_SINCE:
        ruleset = _denying(0, _SCOPE_ABSTRACT_SOCKET)
        restrict(ruleset)
        os.close(ruleset)
