"""The calls for a file's mode, owner, times and extended attributes.

The tracer makes them itself, because a descriptor may lead to a file of the image, which has to be copied first.
Devices are the machine's, so changes of them succeed without effect.
Source: chmod(2), chown(2), utimensat(2), xattr(7), acl(5).
"""

import errno
import os
import stat
import struct

from kcore.tracing import system
from kcore.tracing.answers import Answer
from kcore.tracing.system import AT_EMPTY_PATH, AT_FDCWD, AT_SYMLINK_NOFOLLOW, failure
from knode.node.linux.credentials import UNCHANGED_ID
from knode.runtime.tracer.files import devices, rights
from knode.runtime.tracer.filesystem import access_lists, layers, pinned, stored
from knode.runtime.tracer.filesystem.layers import UNKNOWN_ID, OwnerNote
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.threads import PodThread
from knode.runtime.tracer.user import CAP_CHOWN, CAP_SETFCAP

_TIMES = struct.Struct('4q')
_PLAIN_ACL = struct.Struct('<4x2xH4x2xH4x2xH4x')
"""An access control list that says no more than a mode. `cp -p` sets modes by it."""
_VALUE_BYTES_MAX = 65536
_UTIME_NOW = (1 << 30) - 1
_UTIME_OMIT = (1 << 30) - 2
_CAPABILITY = 'security.capability'
"""Only a real root may set this attribute, so it is stored as `layers.CAPABILITY`."""
_OF_LINK = frozenset(('lchown', 'lsetxattr', 'lgetxattr', 'llistxattr', 'lremovexattr'))


def _target(t: PodThread) -> Node:
    """The file in the first argument of a call that has three forms, such as chown, lchown and fchown."""
    if t.call.startswith('f'):
        return _opened(t)
    return t.existing(0, AT_SYMLINK_NOFOLLOW if t.call in _OF_LINK else 0)


def _target_at(t: PodThread, flags: int) -> Node:
    """The file in the first two arguments of a call such as fchownat."""
    if flags & ~(AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH):
        raise failure(errno.EINVAL)
    return t.existing(1, flags)


def _opened(t: PodThread) -> Node:
    """The file of the descriptor in the first argument, which must not have O_PATH."""
    fd = t.integer(0)
    if fd < 0:
        raise failure(errno.EBADF)
    node = t.view.opened(t, fd)
    link = os.lstat(b'/proc/%d/fd/%d' % (t.tid, fd))
    if not link.st_mode & stat.S_IRWXU:  # the link's mode shows whether the file is open for reading or writing
        raise failure(errno.EBADF)
    return node


def _chmod(t: PodThread, node: Node, mode: int) -> int:
    if node.kind in devices.KINDS:
        return 0
    node.tree.check_writable(node)
    if node.kind == stat.S_IFLNK:
        return -errno.ENOTSUP
    if not rights.owns(t, node):
        return -errno.EPERM
    note = rights.note_of(t, node)
    mode &= 0o7777
    if not rights.may_set_group(t, note.gid):
        mode &= ~stat.S_ISGID
    os.chmod(pinned.file(node), layers.disk_mode(node.kind | mode))
    rights.set_note(t, node, note._replace(mode=mode))
    return 0


def _chown(t: PodThread, node: Node, at: int) -> int:
    """Note a new owner. at: the position of the user's id, which the group's follows."""
    if node.kind in devices.KINDS:
        return 0
    node.tree.check_writable(node)
    if not t.container.owners:
        return 0
    old = rights.note_of(t, node)
    uid, gid = (argument & UNCHANGED_ID for argument in t.arguments[at : at + 2])
    if not (t.user.effective & CAP_CHOWN or _keeps_own(t, node, old, uid, gid)):
        return -errno.EPERM
    mode = old.mode if node.kind == stat.S_IFDIR else rights.without_set_ids(t, old)
    if mode != old.mode and not rights.owns(t, node):
        return -errno.EPERM
    os.chown(pinned.file(node), -1, -1, follow_symlinks=node.kind != stat.S_IFLNK)  # for its time of change
    if node.kind == stat.S_IFREG and node.attribute(layers.CAPABILITY):
        os.removexattr(node.host, layers.CAPABILITY)
    if uid != UNCHANGED_ID and old.gid == UNKNOWN_ID:  # a file with a known owner needs a group too
        old = old._replace(gid=t.user.gid)
    rights.set_note(
        t, node, OwnerNote(old.uid if uid == UNCHANGED_ID else uid, old.gid if gid == UNCHANGED_ID else gid, mode)
    )
    return 0


def _keeps_own(t: PodThread, node: Node, old: OwnerNote, uid: int, gid: int) -> bool:
    """Whether a chown needs no capability, because it at most gives the thread's own file to one of its groups."""
    if uid == gid == UNCHANGED_ID:
        return True
    return (
        uid in {UNCHANGED_ID, t.user.uid}
        and (gid in {UNCHANGED_ID, old.gid} or t.user.is_in(gid))
        and t.is_owner(node, old)
    )


def _times(t: PodThread, address: int) -> bytes:
    """The times of any of the calls, as utimensat takes them."""
    if t.call == 'utimensat':
        return t.read(address, _TIMES.size)
    if t.call == 'utime':
        accessed, modified = struct.unpack('2q', t.read(address, 16))
        return _TIMES.pack(accessed, 0, modified, 0)
    accessed, accessed_us, modified, modified_us = _TIMES.unpack(t.read(address, _TIMES.size))
    if not (0 <= accessed_us < 1_000_000 and 0 <= modified_us < 1_000_000):
        raise failure(errno.EINVAL)
    return _TIMES.pack(accessed, accessed_us * 1000, modified, modified_us * 1000)


def _set_times(t: PodThread, at: int) -> int:
    flags = t.arguments[3] if t.call == 'utimensat' else 0
    node = _opened(t) if at and not t.arguments[at] else t.existing(at, flags)  # futimens passes no path
    times = _times(t, t.arguments[at + 1]) if t.arguments[at + 1] else None
    nanoseconds = set(_TIMES.unpack(times)[1::2]) if times else {_UTIME_NOW}
    if node.kind in devices.KINDS or nanoseconds == {_UTIME_OMIT}:
        return 0
    node.tree.check_writable(node)
    if not rights.owns(t, node):
        if nanoseconds != {_UTIME_NOW}:
            return -errno.EPERM
        rights.check(t, node, os.W_OK)
    flags = AT_SYMLINK_NOFOLLOW if node.kind == stat.S_IFLNK else 0
    return system.call('utimensat', AT_FDCWD, pinned.file(node), times, flags)


def _attribute(t: PodThread) -> str:
    """The name on disk of the attribute in a call."""
    name = os.fsdecode(t.text(1))
    if name.startswith(stored.ATTRIBUTE):
        raise failure(errno.ENOTSUP)
    return layers.CAPABILITY if name == _CAPABILITY else name


def _changeable(t: PodThread, node: Node, name: str) -> bytes:
    """The path at which the thread may change an attribute. Raises OSError if it has no right to."""
    node.tree.check_writable(node)
    if stored.is_special(node.kind):
        raise failure(errno.EPERM if name.startswith('user.') else errno.ENOTSUP)
    if name == layers.CAPABILITY:
        if not t.user.effective & CAP_SETFCAP:
            raise failure(errno.EPERM)
        return pinned.file(node)
    is_of_user = name.startswith('user.')
    is_sticky = node.kind == stat.S_IFDIR and rights.note_of(t, node).mode & stat.S_ISVTX
    if (is_sticky or not is_of_user) and not rights.owns(t, node):
        raise failure(errno.EPERM)
    if is_of_user:
        rights.check(t, node, os.W_OK)
    return pinned.file(node)


def setxattr(t: PodThread) -> int:
    if not 0 <= t.arguments[3] <= _VALUE_BYTES_MAX:
        return -errno.E2BIG
    node = _target(t)
    name = _attribute(t)
    value = t.read(t.arguments[2], t.arguments[3])
    if name == access_lists.ACCESS and value:
        return _set_access_list(t, node, value)
    os.setxattr(_changeable(t, node, name), name, value, t.integer(4))
    return 0


def _set_access_list(t: PodThread, node: Node, value: bytes) -> int:
    """Store an access control list, and the mode that follows from it."""
    other_bits = rights.note_of(t, node).mode & 0o7000
    if len(value) == _PLAIN_ACL.size and not node.attribute(access_lists.ACCESS):
        owner, group, others = _PLAIN_ACL.unpack(value)
        return _chmod(t, node, other_bits | owner << 6 | group << 3 | others)
    os.setxattr(_changeable(t, node, access_lists.ACCESS), access_lists.ACCESS, value)
    mode = other_bits | node.status().st_mode & 0o777
    os.chmod(pinned.file(node), layers.disk_mode(node.kind | mode))  # the tracer must be able to read the note
    return _chmod(t, node, mode)


def removexattr(t: PodThread) -> int:
    name = _attribute(t)
    try:
        os.removexattr(_changeable(t, _target(t), name), name)
    except OSError as e:  # a program that could set a plain list expects that it can remove lists
        if e.errno != errno.ENOTSUP or name not in {access_lists.ACCESS, access_lists.DEFAULT}:
            raise
    return 0


def _give(t: PodThread, at: int, value: bytes) -> int:
    capacity = t.arguments[at + 1]
    if 0 < capacity < len(value):
        return -errno.ERANGE
    if capacity:
        t.write(t.arguments[at], value)
    return len(value)


def getxattr(t: PodThread) -> int:
    node = _target(t)
    name = _attribute(t)
    if name.startswith('user.') and name != layers.CAPABILITY and not stored.is_special(node.kind):
        rights.check(t, node, os.R_OK)
    return _give(t, 2, os.getxattr(node.host, name, follow_symlinks=node.kind != stat.S_IFLNK))


def listxattr(t: PodThread) -> int:
    node = _target(t)
    names = os.listxattr(node.host, follow_symlinks=node.kind != stat.S_IFLNK)
    shown = (
        _CAPABILITY if name == layers.CAPABILITY else name for name in names if not name.startswith(stored.ATTRIBUTE)
    )
    return _give(t, 1, b''.join(os.fsencode(name) + b'\0' for name in shown))


def chmod(t: PodThread) -> Answer:
    return _chmod(t, _target(t), mode=t.arguments[1])


def fchmodat(t: PodThread) -> Answer:
    return _chmod(t, t.existing(1), mode=t.arguments[2])


def fchmodat2(t: PodThread) -> Answer:
    return _chmod(t, _target_at(t, flags=t.integer(3)), mode=t.arguments[2])


def chown(t: PodThread) -> Answer:
    return _chown(t, _target(t), at=1)


def fchownat(t: PodThread) -> Answer:
    return _chown(t, _target_at(t, flags=t.integer(4)), at=2)


def utimes(t: PodThread) -> Answer:
    return _set_times(t, at=0)


def utimensat(t: PodThread) -> Answer:
    return _set_times(t, at=1)
