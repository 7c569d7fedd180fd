"""System calls that Python has no function for: namespaces and mounts.

All are looked up once, when the zygote starts: in a fork the first use of anything copies the pages that it is on.
Source: the manual pages of the calls, the kernel's tables of system calls.
"""

import ctypes
import errno
import os
import signal
import struct
from collections.abc import Iterable
from typing import Any

from kcore.tracing.syscalls import SYSCALL_NUMBERS
from knode.node.linux import walk

CLONE_NEWNS = 0x00020000
CLONE_NEWCGROUP = 0x02000000
CLONE_NEWUTS = 0x04000000
CLONE_NEWIPC = 0x08000000
CLONE_NEWUSER = 0x10000000
CLONE_NEWPID = 0x20000000
CLONE_NEWNET = 0x40000000
MS_RDONLY = 1
MS_NOSUID = 2
MS_NODEV = 4
MS_NOEXEC = 8
"""Flags of mount(2). The MOUNT_ATTR flags have the same values."""
MS_BIND = 4096
MS_REC = 16384
MS_PRIVATE = 1 << 18
MS_SLAVE = 1 << 19
MS_SHARED = 1 << 20
RESOLVE_NO_MAGICLINKS = 2
RESOLVE_NO_SYMLINKS = walk.RESOLVE_NO_SYMLINKS
RESOLVE_BENEATH = walk.RESOLVE_BENEATH
RESOLVE_IN_ROOT = 16
AT_FDCWD = -100
AT_EMPTY_PATH = 0x1000
AT_RECURSIVE = 0x8000
_OPEN_TREE_CLONE = 1
_MOVE_MOUNT_F_EMPTY_PATH = 4
_MNT_DETACH = 2
_MOUNT_ATTR_IDMAP = 0x100000
_SOL_SOCKET = 1
_FS_CLOEXEC = 1
_FSCONFIG_SET_FLAG = 0
_FSCONFIG_SET_STRING = 1
_FSCONFIG_CMD_CREATE = 6
_CAPABILITIES_V3 = 0x20080522
_KEYCTL_JOIN_SESSION_KEYRING = 1
_KEYCTL_SETPERM = 5
_KEYRING_TO_JOIN = 0x3F0B0000
"""The permissions of a keyring that its possessors may change, and that its user may view, read and search."""
_SIGCHLD = int(signal.SIGCHLD)
_UNKNOWN_CALL = (errno.ENOSYS, errno.EPERM)
"""The errors for a system call that the kernel, or the seccomp profile of an older Docker, does not know."""

_MISSING: Any = None
_libc = ctypes.CDLL(None, use_errno=True)
# Other systems import this module for simulated pods, and call nothing in it.
_mount, _umount2, _unshare, _setns, _sethostname, _syscall = (
    getattr(_libc, name, _MISSING) for name in ('mount', 'umount2', 'unshare', 'setns', 'sethostname', 'syscall')
)
_mount.argtypes = (ctypes.c_char_p, ctypes.c_char_p, ctypes.c_char_p, ctypes.c_ulong, ctypes.c_char_p)
_python = ctypes.PyDLL(None, use_errno=True)
"""The C functions that are called without releasing the interpreter's lock, which a cloned child must hold."""
_clone, _before, _in_parent, _in_child = (
    getattr(_python, name) for name in ('syscall', 'PyOS_BeforeFork', 'PyOS_AfterFork_Parent', 'PyOS_AfterFork_Child')
)


class _OpenHow(ctypes.Structure):
    _fields_ = [(n, ctypes.c_uint64) for n in ('flags', 'mode', 'resolve')]


class _MountAttr(ctypes.Structure):
    _fields_ = [(n, ctypes.c_uint64) for n in ('attr_set', 'attr_clr', 'propagation', 'userns_fd')]


def _done(result: int, what: str = '', *, call: str = '') -> int:
    """Return the result of a system call, or raise its error.

    what:  the path or name that the call was given.
    call:  the call's name, with which the error's text then begins.
    """
    if result < 0:
        number = ctypes.get_errno()
        reason = os.strerror(number)
        raise OSError(number, f'{call}: {reason}' if call else reason, what or None)
    return result


def _call(name: str, *arguments: object, what: str = '') -> int:
    """Make a system call. Raises an OSError that names it, since a seccomp profile may refuse just this one."""
    return _done(_syscall(SYSCALL_NUMBERS[name], *arguments), what, call=name)


def _bytes(path: str) -> bytes:
    """Encode a path as `os.fsencode` does for UTF-8, which is the file system's encoding without a locale."""
    return path.encode(errors='surrogateescape')


def fork_into(namespaces: int) -> int:
    """`os.fork` whose child is in new namespaces. Raises OSError."""
    _before()
    pid = int(_clone(SYSCALL_NUMBERS['clone'], namespaces | _SIGCHLD, None, None, None, None))
    if pid == 0:
        _in_child()
        return 0
    number = ctypes.get_errno()
    _in_parent()
    if pid < 0:
        raise OSError(number, f'clone: {os.strerror(number)}')
    return pid


def unshare(namespaces: int) -> None:
    """Call unshare(2). Raises OSError."""
    _done(_unshare(namespaces), call='unshare')


def join(descriptor: int, namespaces: int) -> None:
    """Enter the namespace that `descriptor` names, or, for a process descriptor, its `namespaces`. Raises OSError."""
    _done(_setns(descriptor, namespaces), call='setns')


def open_process(pid: int) -> int:
    """A descriptor of the process. Raises OSError."""
    return _call('pidfd_open', pid, 0)


def set_hostname(name: str) -> None:
    """Call sethostname(2). Raises OSError."""
    _done(_sethostname(name.encode(), len(name.encode())), call='sethostname')


def mount(source: str, target: str, kind: str = '', flags: int = 0, options: str = '') -> None:
    """Call mount(2). Raises OSError with the target."""
    result = _mount(_bytes(source), _bytes(target), kind.encode() or None, flags, options.encode() or None)
    _done(result, target, call='mount')


def detach(target: str) -> None:
    """Unmount lazily, with all mounts below the target. Raises OSError."""
    _done(_umount2(_bytes(target), _MNT_DETACH), target, call='umount2')


def pivot_root(new: str, old: str) -> None:
    """Call pivot_root(2). Raises OSError."""
    _call('pivot_root', _bytes(new), _bytes(old), what=new)


def copy_tree(path: str) -> int:
    """A descriptor of everything that is mounted at `path` and below. Raises OSError."""
    return _call('open_tree', AT_FDCWD, _bytes(path), _OPEN_TREE_CLONE | os.O_CLOEXEC | AT_RECURSIVE, what=path)


def has_locked_mounts(path: str) -> bool:
    """Whether a more privileged namespace has mounts below a directory. It cannot be copied without them."""
    copy = _syscall(SYSCALL_NUMBERS['open_tree'], AT_FDCWD, _bytes(path), _OPEN_TREE_CLONE | os.O_CLOEXEC)
    if copy < 0:
        return True
    os.close(copy)
    return False


def new_tree(kind: str, flags: int, options: str = '') -> int:
    """A descriptor of a new, detached file system. options: as for mount(2). Raises OSError."""
    context = _call('fsopen', kind.encode(), _FS_CLOEXEC, what=kind)
    try:
        for option in filter(None, f'source={kind},{options}'.encode().split(b',')):
            key, _, value = option.partition(b'=')
            command = _FSCONFIG_SET_STRING if value else _FSCONFIG_SET_FLAG
            _call('fsconfig', context, command, key, value or None, 0, what=kind)
        _call('fsconfig', context, _FSCONFIG_CMD_CREATE, None, None, 0, what=kind)
        return _call('fsmount', context, _FS_CLOEXEC, flags, what=kind)
    finally:
        os.close(context)


def restrict(tree: int, flags: int, *, recursive: bool) -> int:
    """Add mount flags to a detached mount, and return it. Raises OSError."""
    _set_attributes(tree, '', _MountAttr(attr_set=flags), recursive=recursive)
    return tree


def set_propagation(tree: int, kind: int) -> None:
    """Make all mounts of a tree MS_PRIVATE, MS_SLAVE or MS_SHARED. Raises OSError."""
    _set_attributes(tree, '', _MountAttr(propagation=kind), recursive=True)


def shift_ids(tree: int, namespace: int) -> int:
    """Make a detached mount show its files' owners as the ids of a user namespace, and return it. Raises OSError."""
    _set_attributes(tree, '', _MountAttr(attr_set=_MOUNT_ATTR_IDMAP, userns_fd=namespace), recursive=True)
    return tree


def create_files_as(number: int) -> None:
    """Set the user and the group that own the caller's new files."""
    for call in ('setfsgid', 'setfsuid'):
        _syscall(SYSCALL_NUMBERS[call], number)


def suspend_capabilities(*numbers: int) -> None:
    """Remove capabilities from the effective set. An exec computes that set anew. Raises OSError."""
    set_effective(dict.fromkeys(numbers, False))


def set_effective(wanted: dict[int, bool]) -> None:
    """Turn capabilities on or off by their numbers. One that is not permitted stays off. Raises OSError."""
    header = _buffer(bytearray(struct.pack('Ii', _CAPABILITIES_V3, 0)))
    sets = (ctypes.c_uint32 * 6)()  # effective, permitted and inheritable: first the low words, then the high ones
    _call('capget', header, sets)
    for number, is_on in wanted.items():
        effective = number // 32 * 3
        permitted = effective + 1
        bit = 1 << number % 32
        sets[effective] &= ~bit
        if is_on:
            sets[effective] |= sets[permitted] & bit
    _call('capset', header, sets)


def drop_capabilities() -> None:
    """Give up all capabilities. Raises OSError."""
    _call('capset', _buffer(bytearray(struct.pack('Ii', _CAPABILITIES_V3, 0))), (ctypes.c_uint32 * 6)())


def join_session_keyring(name: bytes | None) -> None:
    """Replace the caller's session keyring by the user's of this name, or by a new one. See keyctl(2).

    It stays as it is if the kernel has no keys, a seccomp profile refuses the call, or the user's quota is used up.
    """
    serial = _syscall(SYSCALL_NUMBERS['keyctl'], _KEYCTL_JOIN_SESSION_KEYRING, name)
    if name and serial > 0:  # else the next caller would not find it
        _syscall(SYSCALL_NUMBERS['keyctl'], _KEYCTL_SETPERM, serial, _KEYRING_TO_JOIN)


def attach_tree(tree: int, target: str) -> None:
    """Attach a detached mount at a path. Raises OSError."""
    _call('move_mount', tree, b'', AT_FDCWD, _bytes(target), _MOVE_MOUNT_F_EMPTY_PATH, what=target)


def set_read_only(path: str, *, value: bool, recursive: bool) -> None:
    """Make a mount read-only or writable, with those below it if `recursive`. Raises OSError, always before Linux 5.12.

    An older remount would have to name every other flag of the mount: without privilege none may be taken off it.
    """
    attr = _MountAttr(attr_set=MS_RDONLY) if value else _MountAttr(attr_clr=MS_RDONLY)
    _set_attributes(AT_FDCWD, path, attr, recursive=recursive)


def _set_attributes(fd: int, path: str, attr: _MountAttr, *, recursive: bool) -> None:
    flags = AT_EMPTY_PATH | (AT_RECURSIVE if recursive else 0)
    _call('mount_setattr', fd, _bytes(path), flags, ctypes.byref(attr), ctypes.sizeof(attr), what=path)


def _buffer(data: bytearray) -> ctypes.Array[ctypes.c_char]:
    return (ctypes.c_char * len(data)).from_buffer(data)


def socket_option(pid: int, fd: int, option: int, size: int) -> bytes:
    """An option of the level SOL_SOCKET, of a socket of another process. Raises OSError."""
    process = open_process(pid)
    copy = -1
    try:
        copy = _done(_syscall(SYSCALL_NUMBERS['pidfd_getfd'], process, fd, 0))
        value = bytearray(size)
        length = ctypes.byref(ctypes.c_int(size))
        _done(_syscall(SYSCALL_NUMBERS['getsockopt'], copy, _SOL_SOCKET, option, _buffer(value), length))
        return bytes(value)
    finally:
        for opened in {process, copy} - {-1}:
            os.close(opened)


def close_descriptors(*, but: Iterable[int]) -> None:
    """Close all descriptors above standard error, except `but`. Raises OSError."""
    first = 3
    for kept in (*sorted(fd for fd in but if fd >= first), 1 << 30):
        if kept > first:
            _call('close_range', first, kept - 1, 0)
        first = kept + 1


def open_path(directory: int, path: str, resolve: int, flags: int | None = None) -> int:
    """Open a path, by default with O_PATH; -1 if it does not exist. Raises OSError."""
    how = _OpenHow(flags=(os.O_PATH if flags is None else flags) | os.O_CLOEXEC, mode=0, resolve=resolve)
    fd = int(_syscall(SYSCALL_NUMBERS['openat2'], directory, _bytes(path), ctypes.byref(how), ctypes.sizeof(how)))
    if fd < 0 and ctypes.get_errno() in _UNKNOWN_CALL and resolve & (RESOLVE_BENEATH | RESOLVE_IN_ROOT):
        try:
            return walk.open_below(directory, path, resolve, how.flags)
        except FileNotFoundError:
            return -1
    return fd if fd < 0 and ctypes.get_errno() == errno.ENOENT else _done(fd, path)
