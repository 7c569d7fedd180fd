"""The calls that ask about a file. The tracer asks the kernel itself, and corrects the owner, mode and inode.

Source: stat(2), statx(2), statfs(2), access(2), readlink(2); the kernel's asm/stat.h for the layouts.
"""

import ctypes
import errno
import os
import struct
from stat import S_IFDIR, S_IFLNK, S_IFREG

from kcore.tracing import system
from kcore.tracing.answers import PROCEED, Answer
from kcore.tracing.syscalls import AARCH64, SYSCALL_NUMBERS
from kcore.tracing.system import AT_EMPTY_PATH, AT_FDCWD, AT_SYMLINK_NOFOLLOW, FILE_TYPE_MASK, failure, syscall
from knode.runtime.tracer.files import rights
from knode.runtime.tracer.filesystem import overlay
from knode.runtime.tracer.filesystem.layers import UNKNOWN_ID, OwnerNote
from knode.runtime.tracer.filesystem.nodes import Node, Tree
from knode.runtime.tracer.filesystem.notes import Key, NotedTree
from knode.runtime.tracer.threads import PodThread

_AT_EACCESS = 0x200
_AT_NO_AUTOMOUNT = 0x800
_AT_STATX_SYNC_TYPE = 0x6000
_UNKNOWN_FLAGS = 0xFFFFFFFF & ~(AT_SYMLINK_NOFOLLOW | _AT_NO_AUTOMOUNT | AT_EMPTY_PATH | _AT_STATX_SYNC_TYPE)
_STATX_ALL = 0xFFF
"""The fields of stat, and the time of birth."""
# Places in struct statx: among its words of 32 bits, and for the inode of 64.
_STX_MASK = 0
_STX_DEV_MAJOR = 34
_STX_DEV_MINOR = 35
_STX_INO = 4
_FSTATAT = SYSCALL_NUMBERS['newfstatat']
_STATX = SYSCALL_NUMBERS['statx']
_STATFS = struct.Struct('80sq32s')
"""struct statfs around its f_flags."""


class _Stat:
    """The result of fstatat. `links`, `mode` and `owner` are the places of these fields among its words of 32 bits."""

    size = 128 if AARCH64 else 144
    links = 5 if AARCH64 else 4
    mode = 4 if AARCH64 else 6
    owner = 6 if AARCH64 else 7

    def __init__(self) -> None:
        self.data = bytearray(self.size)
        self.words = memoryview(self.data).cast('I')
        self._longs = memoryview(self.data).cast('Q')
        self._buffer = (ctypes.c_char * self.size).from_buffer(self.data)

    def fill(self, host: bytes, flags: int) -> Key:
        if syscall(_FSTATAT, AT_FDCWD, host, self._buffer, flags):
            raise failure(ctypes.get_errno())
        return self._longs[0], self._longs[1]  # st_dev and st_ino

    def set_key(self, key: Key) -> None:
        self._longs[0], self._longs[1] = key


class _Statx(_Stat):
    size = 256
    links = 4
    mode = 7
    owner = 5

    def fill(self, host: bytes, flags: int) -> Key:
        if syscall(_STATX, AT_FDCWD, host, flags, _STATX_ALL, self._buffer):
            raise failure(ctypes.get_errno())
        self.words[_STX_MASK] &= _STATX_ALL  # without the id of the machine's mount
        return os.makedev(self.words[_STX_DEV_MAJOR], self.words[_STX_DEV_MINOR]), self._longs[_STX_INO]

    def set_key(self, key: Key) -> None:
        device, self._longs[_STX_INO] = key
        self.words[_STX_DEV_MAJOR] = os.major(device)
        self.words[_STX_DEV_MINOR] = os.minor(device)


_PLAIN = _Stat()
_EXTENDED = _Statx()


def _note(t: PodThread, result: _Stat, key: Key, tree: Tree, host: bytes) -> OwnerNote | None:
    """The note of the file that a result describes; None if it is root's, with the mode that it has on disk."""
    if isinstance(tree, NotedTree):
        return t.container.notes.known.get(key)
    words = result.words
    device, inode = key
    owner = words[result.owner : result.owner + 2]
    size_and_times = (0, 0, 0, 0)
    found = os.stat_result((words[result.mode], inode, device, words[result.links], *owner, *size_and_times))
    return tree.note(host, found)


def _deliver(t: PodThread, result: _Stat, key: Key, note: OwnerNote | None, address: int, *, device: int = 0) -> int:
    """Give the thread a result, with the noted mode and owner. A copy keeps the inode that it had in the image."""
    notes = t.container.notes
    words = result.words
    uid = gid = 0
    if note:
        uid, gid, mode = note
        words[result.mode] = words[result.mode] & FILE_TYPE_MASK | mode
    if not t.container.owners:
        uid = gid = UNKNOWN_ID
    words[result.owner] = t.user.uid if uid == UNKNOWN_ID else uid
    words[result.owner + 1] = t.user.gid if gid == UNKNOWN_ID else gid
    if device or key in notes.origins:
        first_device, inode = notes.origins.get(key, key)
        result.set_key((device or first_device, inode))
    t.write(address, result.data)
    return 0


def _of_node(t: PodThread, result: _Stat, node: Node, address: int) -> int:
    if not node.kind:
        return -errno.ENOENT
    known = node.answer
    if known and node.shared and known[0] is result and known[1] is t.user:
        t.write(address, known[2])
        return 0
    key = result.fill(node.host, AT_SYMLINK_NOFOLLOW if node.kind == S_IFLNK else 0)
    if node.layers or node.children:
        result.words[result.links] = 1  # tells find that the number of subdirectories is unknown
    is_merged = node.kind == S_IFDIR and isinstance(node.tree, overlay.Overlay)
    tree = rights.keeper(t, node)
    _deliver(t, result, key, _note(t, result, key, tree, node.host), address, device=overlay.DEVICE if is_merged else 0)
    if node.shared:
        node.answer = (result, t.user, bytes(result.data))
    return 0


def _of_descriptor(t: PodThread, result: _Stat, fd: int, address: int) -> Answer:
    if not t.view.mounts:  # they are the kernel's, and no path of the machine tells them apart
        return _of_node(t, result, t.view.opened(t, fd), address)
    link = b'/proc/%d/fd/%d' % (t.tid, fd)
    try:
        host = os.readlink(link)
        latest = t.last_opened  # most programs ask right after they have opened a file
        if latest and latest.host == host and latest.kind and not latest.tree.shows_machine:
            return _of_node(t, result, latest, address)
        key = result.fill(link, 0)
    except OSError:
        return PROCEED  # the kernel names the fault
    overlays = t.view.overlays
    kind = result.words[result.mode] & FILE_TYPE_MASK
    if kind == S_IFDIR or (overlays and key in overlays[0].outdated):
        return _of_node(t, result, t.view.opened(t, fd), address)
    tree = t.view.tree_at(host)
    # A regular file of a volume carries its note, and may have lost its name. Other owners follow from the path.
    path = link if kind == S_IFREG and (tree.has_data or not tree.read_only) else host
    try:
        note = _note(t, result, key, tree, path)
    except FileNotFoundError:  # a pipe whose directory has been removed
        note = None
    return _deliver(t, result, key, note, address)


def _stat_at(t: PodThread, result: _Stat, flags: int, address: int) -> Answer:
    directory = t.integer(0)
    if flags & _UNKNOWN_FLAGS:
        return -errno.EINVAL
    may_be_empty = flags & AT_EMPTY_PATH
    path = t.text(1) if t.arguments[1] or not may_be_empty else b''
    if path or not may_be_empty:
        return _of_node(t, result, t.view.find(t, directory, path, not flags & AT_SYMLINK_NOFOLLOW), address)
    if directory == AT_FDCWD:
        return _of_node(t, result, t.view.opened(t, directory), address)
    return _of_descriptor(t, result, directory, address)


def _access(t: PodThread, at: int, flags: int) -> Answer:
    wanted = t.integer(at + 1)
    if wanted & ~(os.R_OK | os.W_OK | os.X_OK):
        return -errno.EINVAL
    user = t.user
    if not flags & _AT_EACCESS:
        t.user = user.as_real()
    try:
        node = t.existing(at, flags)
        if wanted:
            rights.check(t, node, wanted)
    finally:
        t.user = user
    if wanted:
        if not node.tree.remembers and node.kind != S_IFLNK:
            system.call('faccessat', AT_FDCWD, node.host, wanted)
        elif node.shared and node.tree.shows_machine and node.kind != S_IFLNK:
            system.call('faccessat', AT_FDCWD, node.host, wanted & ~os.W_OK)  # a write goes to a copy
    return 0


def _readlink(t: PodThread, at: int) -> Answer:
    capacity = t.integer(at + 2)
    if capacity <= 0:
        return -errno.EINVAL
    path = t.text(at)
    program = t.process.program
    if path == b'/proc/self/exe' and program and program.node.shared and t.view is t.container.view:
        # A static glibc asks at every start.
        target = program.node.path[:capacity]
    else:
        node = t.view.find(t, t.directory(at), path, False) if path else t.view.opened(t, t.directory(at))
        if node.kind != S_IFLNK:
            return -errno.EINVAL if path and node.kind else -errno.ENOENT
        target = node.tree.read_link(t, node)[:capacity]
    t.write(t.arguments[at + 1], target)
    return len(target)


def statfs(t: PodThread) -> Answer:
    node = t.existing(0)
    result = ctypes.create_string_buffer(_STATFS.size)
    system.call('statfs', node.host, result)
    before, flags, after = _STATFS.unpack(result)
    try:
        node.tree.check_writable(node)
    except OSError:
        flags |= os.ST_RDONLY
    t.write(t.arguments[1], _STATFS.pack(before, flags, after))
    return 0


def stat(t: PodThread) -> Answer:
    return _of_node(t, _PLAIN, t.view.find(t, AT_FDCWD, t.text(0), True), t.arguments[1])


def lstat(t: PodThread) -> Answer:
    return _of_node(t, _PLAIN, t.view.find(t, AT_FDCWD, t.text(0), False), t.arguments[1])


def fstat(t: PodThread) -> Answer:
    return _of_descriptor(t, _PLAIN, t.integer(0), t.arguments[1])


def newfstatat(t: PodThread) -> Answer:
    return _stat_at(t, _PLAIN, flags=t.arguments[3], address=t.arguments[2])


def statx(t: PodThread) -> Answer:
    return _stat_at(t, _EXTENDED, flags=t.arguments[2], address=t.arguments[4])


def access(t: PodThread) -> Answer:
    return _access(t, at=0, flags=0)


def faccessat(t: PodThread) -> Answer:
    return _access(t, at=1, flags=0)


def faccessat2(t: PodThread) -> Answer:
    return _access(t, at=1, flags=t.arguments[3])


def readlink(t: PodThread) -> Answer:
    return _readlink(t, at=0)


def readlinkat(t: PodThread) -> Answer:
    return _readlink(t, at=1)
