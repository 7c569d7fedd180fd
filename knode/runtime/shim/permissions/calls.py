"""The filters that select the calls of a container with one user id, and the handlers of these calls.

The numbers, and most handlers, are those of the rows in `knode.runtime.tracer.calls`. A thread has these filters:

| thread                      | filter       | what stops                                                      |
|-----------------------------|--------------|-----------------------------------------------------------------|
| root, not traced            | `notifying`  | nothing; a change of ids or of an owner sends a notification    |
| root, traced from its start | `of_root`    | those changes, and the calls that create files or show an owner |
| any other                   | `WHOLE`      | all that depends on the user                                    |

The first two get `WHOLE` as well when they change their ids. No filter stops reading, writing or IP connections.
"""

import errno
import os
import signal
import socket
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from kcore.tracing import seccomp
from kcore.tracing.answers import PROCEED, Answer, WithPath
from kcore.tracing.seccomp import ALLOW, ERRNO, NOTIFY, TRACE
from kcore.tracing.syscalls import AARCH64
from kcore.tracing.system import SO_PEERCRED
from knode.node.linux import credentials, kernel
from knode.node.linux.credentials import UNCHANGED_ID
from knode.runtime.shim.permissions import files, ids, peers
from knode.runtime.shim.permissions.threads import CheckedThread
from knode.runtime.shim.permissions.view import LeftToKernel
from knode.runtime.tracer.calls import ROWS
from knode.runtime.tracer.rows import Rule, always, if_among, if_flags, unless_among

CheckedHandler = Callable[[CheckedThread], Answer]

SWITCHES = (*credentials.CALLS, 'setfsuid', 'setfsgid', 'setgroups')
CHOWNS = ('chown', 'lchown', 'fchown', 'fchownat')
_OPENS = ('open', 'openat', 'openat2', 'creat')
_STATS = ('stat', 'lstat', 'fstat', 'newfstatat', 'statx')
_CHANGES = (
    'mkdir', 'mkdirat', 'mknod', 'mknodat', 'symlink', 'symlinkat', 'link', 'linkat', 'unlink', 'unlinkat', 'rmdir',
    'rename', 'renameat', 'renameat2', 'chmod', 'fchmod', 'fchmodat', 'fchmodat2', 'umask', 'bind',
)  # fmt: skip
_USES = (
    'access', 'faccessat', 'faccessat2', 'truncate', 'utime', 'utimes', 'futimesat', 'utimensat', 'inotify_add_watch',
    'listxattr', 'llistxattr', 'flistxattr', 'chdir', 'fchdir', 'execve', 'execveat',
)  # fmt: skip
_SEARCHES = ('readlink', 'readlinkat', 'statfs')
_ATTRIBUTES = tuple(f'{form}{verb}xattr' for verb in ('set', 'get', 'remove') for form in ('', 'l', 'f'))
_IDS = ('getuid', 'geteuid', 'getgid', 'getegid', 'getresuid', 'getresgid', 'capget', 'capset')
_WITH_IDS = frozenset((*SWITCHES, *CHOWNS, *_STATS, *_IDS, 'getgroups', 'getsockopt'))
"""The calls that the kernel answers for a thread with `has_kernel_ids`."""

_ROWS = {row.name: row for row in ROWS}
_NUMBERS = {row.name: number for row in ROWS if (number := row.aarch64 if AARCH64 else row.x86_64) is not None}
_CREATING = os.O_CREAT | 0o20000000
"""O_CREAT, and the bit that only O_TMPFILE has."""
_IP_ADDRESS_BYTES = (16, 28)
_PEER = {1: [socket.SOL_SOCKET], 2: [SO_PEERCRED]}


_OF_ALL: dict[str, Rule] = {
    **dict.fromkeys((*CHOWNS, *_STATS, *_CHANGES, *_OPENS, 'getgroups', 'setns'), always),
    'getsockopt': if_among(_PEER),
    'unshare': if_flags(0, kernel.CLONE_NEWUSER),
}
_OF_ROOT = _OF_ALL | {'open': if_flags(1, _CREATING), 'openat': if_flags(2, _CREATING)}
_OF_OTHERS = _OF_ALL | {
    **dict.fromkeys((*SWITCHES, *_USES, *_SEARCHES, *_ATTRIBUTES, *_IDS), always),
    'prctl': if_among({0: ids.OPTIONS}),
    'connect': unless_among({2: _IP_ADDRESS_BYTES}),
    'kill': unless_among({1: [signal.SIGURG]}),  # PostgreSQL wakes its processes with it, and others ignore it
}


def _stopping(rules: dict[str, Rule], *more: bytes) -> bytes:
    stops = (rule(_NUMBERS[name], TRACE) for name, rule in rules.items() if name in _NUMBERS)
    no_ring = seccomp.filter_rule(['io_uring_setup'], ERRNO | errno.ENOSYS)  # it would create files without notes
    return seccomp.build_filter(*stops, *more, no_ring, foreign=ALLOW)


WHOLE = _stopping(_OF_OTHERS)


def _switches(uid: int, gid: int, action: int) -> bytes:
    """Rules with an action for the calls that change these ids. Many programs set the ids that they have."""
    rules = []
    for call in (*credentials.CALLS, 'setfsuid', 'setfsgid'):
        unchanged = [uid if call.endswith('uid') else gid, UNCHANGED_ID]
        rules.append(seccomp.when(call, dict.fromkeys(range(credentials.CALLS.get(call, 1)), unchanged), ALLOW, action))
    return b''.join(rules)


def of_root(gid: int) -> bytes:
    return _stopping(_OF_ROOT, _switches(0, gid, TRACE), seccomp.filter_rule(['setgroups'], TRACE))


def notifying(gid: int) -> bytes:
    owners = seccomp.filter_rule((*CHOWNS, 'setgroups'), NOTIFY)
    return seccomp.build_filter(
        owners, _switches(0, gid, NOTIFY), seccomp.when('getsockopt', _PEER, NOTIFY), foreign=ALLOW
    )


def unchecked(uid: int, gid: int) -> bytes:
    """The filter of a container that gets no tracer. Changes of owners, and root's of ids, only report success."""
    owners = seccomp.filter_rule((*CHOWNS, 'setgroups'), ERRNO)
    return seccomp.build_filter(owners, _switches(uid, gid, ERRNO | (errno.EPERM if uid else 0)), foreign=ALLOW)


def _around(function: Callable[..., Answer], names: Iterable[str], **more: Any) -> dict[str, CheckedHandler]:
    """Handlers that call a function with the tracing sandbox's handler of each call."""
    return {name: partial(function, handler=_ROWS[name].handler, **more) for name in names}


_OWN: dict[str, CheckedHandler] = {
    **_around(files.open_, _OPENS),
    **_around(files.attribute, _ATTRIBUTES),
    **_around(ids.switch, SWITCHES, whole_filter=WHOLE),
    **_around(ids.change, ['capset']),
    **dict.fromkeys(_SEARCHES, files.search),
    **dict.fromkeys(('chdir', 'fchdir'), files.chdir),
    **dict.fromkeys(('execve', 'execveat'), files.execute),
    **dict.fromkeys(('unshare', 'setns'), ids.change_namespace),
    'prctl': ids.prctl,
    'bind': files.bind,
    'connect': files.connect,
    'getsockopt': peers.getsockopt,
    'kill': peers.kill,
}
"""The handlers that take the place of the tracing sandbox's."""
_OF_UNTRACED = _around(files.chown_unseen, CHOWNS)


def _served(name: str, handler: CheckedHandler) -> CheckedHandler:
    has_ids = name in _WITH_IDS

    def serve(t: CheckedThread) -> Answer:
        if has_ids and t.has_kernel_ids:
            return PROCEED
        try:
            answer = handler(t)
        except LeftToKernel:
            return PROCEED
        return PROCEED if type(answer) is WithPath else answer

    return serve


def _table(own: dict[str, CheckedHandler]) -> dict[int, tuple[str, CheckedHandler]]:
    handlers = {name: own.get(name) or _ROWS[name].handler for name in _OF_OTHERS if name in _NUMBERS}
    return {_NUMBERS[name]: (name, _served(name, handler)) for name, handler in handlers.items() if handler}


TABLE = _table(_OWN)
"""The name and the handler of each call, by its number."""
TABLE_OF_UNTRACED = _table(_OWN | _OF_UNTRACED)
