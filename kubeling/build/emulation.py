"""The system calls that `tracer` answers or corrects: those for ids, for owners, and for creating files.

The tracer shares the container's root directory and /proc. It changes no file that it has reached through a link in
/proc other than the caller's own descriptors, because its own links lead to the machine.
Source: the manual pages of the calls; path_resolution(7) for permissions; inode(7) for the group of a new file.
"""

from __future__ import annotations

import errno
import os
import re
import socket
import stat
import struct
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from knode.images.layers.roots import OWNER
from knode.runtime.shim import credentials, kernel
from knode.runtime.shim.credentials import UNCHANGED, Credentials
from knode.runtime.shim.single_user import SO_PEERCRED
from knode.runtime.shim.switches import OWNER_PLACES
from knode.runtime.shim.tracing import Tracee
from kubeling.build.errors import BuildError
from kubeling.build.owners import ROOT, Owner, note, noted

_NO_FOLLOW = 0x100
_EFFECTIVE_ACCESS = 0x200
_TEMPORARY = 0o20000000
_OWN_DESCRIPTOR = re.compile(r'/(?:proc/self|proc/thread-self|dev)/(fd/\d+)(?:/+|$)')
_PATH_BYTES_MAX = 4096
_GROUPS_MAX = 65536


class Place(NamedTuple):
    """The positions of the arguments by which a call names a file; -1 for one that it does not have."""

    directory: int = -1
    path: int = -1
    flags: int = -1
    follow: bool = True


_PATH = Place(path=0)
_LINK = Place(path=0, follow=False)
_DESCRIPTOR = Place(0)
_AT = Place(0, 1)
STATS = {'stat': _PATH, 'lstat': _LINK, 'fstat': _DESCRIPTOR, 'newfstatat': Place(0, 1, 3), 'statx': Place(0, 1, 2)}
CHOWNS = {'chown': _PATH, 'lchown': _LINK, 'fchown': _DESCRIPTOR, 'fchownat': Place(0, 1, 4)}
ACCESSES = {'access': _PATH, 'faccessat': _AT, 'faccessat2': Place(0, 1, 3)}
CREATIONS = {
    'open': _PATH,
    'creat': _PATH,
    'openat': _AT,
    'openat2': _AT,
    'mkdir': _PATH,
    'mkdirat': _AT,
    'mknod': _PATH,
    'mknodat': _AT,
    'symlink': Place(path=1),
    'symlinkat': Place(1, 2),
}
GETTERS = ('getuid', 'geteuid', 'getresuid', 'getgid', 'getegid', 'getresgid', 'getgroups')
SETTERS = (*credentials.CALLS, 'setgroups', 'capset')
ATTRIBUTE_SETTERS = ('setxattr', 'lsetxattr', 'fsetxattr')
OPENS, CREATING = {'open': 1, 'openat': 2}, os.O_CREAT | _TEMPORARY
"""Calls that stop only if the argument at this position has one of these flags."""
PEER = {1: socket.SOL_SOCKET, 2: SO_PEERCRED}
"""The arguments with which getsockopt stops."""
ALWAYS = (*STATS, *CHOWNS, *ACCESSES, *sorted(CREATIONS.keys() - OPENS.keys()), *GETTERS, *SETTERS, *ATTRIBUTE_SETTERS)

Answer = int | Callable[[int], None] | None
"""The result in place of the kernel's; or None to leave the call alone; or what to do with its result if it succeeds.
Such a call must not block, because all others wait for it."""


class Thread(Tracee):
    def __init__(self, tid: int) -> None:
        super().__init__(tid)
        self.ids = Credentials.of(0, 0)
        self.groups = tuple[int, ...]()
        self.raised = False
        """Whether it has set its capabilities since it changed its user, as setpriv does to change its group."""
        self.afterwards: Callable[[int], None]

    @property
    def privileged(self) -> bool:
        return self.raised or not self.ids.uids.effective

    def text(self, address: int) -> str:
        """A string in its memory. Raises OSError."""
        data = kernel.read_memory(self.tid, address, 256)
        if 0 not in data:
            data = kernel.read_memory(self.tid, address, _PATH_BYTES_MAX)
        return data.partition(b'\0')[0].decode(errors='surrogateescape')


class File(NamedTuple):
    start: str
    """A link in /proc to the thread's root, its working directory or one of its descriptors."""
    path: str
    follow: bool

    def __str__(self) -> str:
        return f'{self.start}/{self.path}' if self.path else self.start

    def open(self) -> int:
        """Raises OSError."""
        start = os.open(self.start, os.O_PATH)
        if not self.path:
            return start
        try:
            flags = os.O_PATH | (0 if self.follow else os.O_NOFOLLOW)
            fd = kernel.open_path(start, self.path, kernel.RESOLVE_NO_MAGICLINKS, flags)
        finally:
            os.close(start)
        if fd < 0:
            raise FileNotFoundError(errno.ENOENT, self.path)
        return fd


def _locate(t: Thread, place: Place, arguments: Sequence[int]) -> File:
    path = t.text(arguments[place.path]) if place.path >= 0 and arguments[place.path] else ''
    own = _OWN_DESCRIPTOR.match(path)
    if own:
        start = own[1]
        path = path[own.end() :]
    elif path.startswith('/'):
        start = 'root'
        path = path.lstrip('/')
    elif place.directory < 0 or (fd := arguments[place.directory] & UNCHANGED) == kernel.AT_FDCWD & UNCHANGED:
        start = 'cwd'
    else:
        start = f'fd/{fd}'
    follow = place.follow and not (place.flags >= 0 and arguments[place.flags] & _NO_FOLLOW)
    return File(f'/proc/{t.tid}/{start}', path, follow or not path)


class Emulation:
    def __init__(self, links: Mapping[str, Owner]) -> None:
        """links: the owners of files that cannot have an attribute, by path."""
        self.threads: dict[int, Thread] = {}
        self._pinned: dict[tuple[int, int], tuple[int, Owner]] = {}
        """For the inode of each such file: a descriptor, which keeps its number and tells its last path; its owner."""
        for path, (uid, gid) in links.items():
            with suppress(FileNotFoundError, NotADirectoryError):
                if stat.S_IFMT(os.lstat(path).st_mode) not in {stat.S_IFREG, stat.S_IFDIR}:
                    self._pin(File('/', path, follow=False).open(), (uid, gid))
        groups = (
            (STATS, self._stat),
            (CHOWNS, self._chown),
            (ACCESSES, self._access),
            (CREATIONS, self._create),
            (GETTERS, self._get_ids),
            (SETTERS, self._set_ids),
            (ATTRIBUTE_SETTERS, self._set_attribute),
            (['getsockopt'], self._peer),
        )
        self._handlers = {call: handler for calls, handler in groups for call in calls}

    def links(self) -> dict[str, Owner]:
        """The table of owners as it is now."""
        found = {os.readlink(f'/proc/self/fd/{fd}'): owner for fd, owner in self._pinned.values()}
        return {path: owner for path, owner in found.items() if path.startswith('/') and os.path.lexists(path)}

    def answer(self, t: Thread, call: str, arguments: Sequence[int]) -> Answer:
        try:
            return self._handlers[call](t, call, arguments)
        except OSError as e:
            if e.errno == errno.EMFILE:
                raise BuildError('there are more links with an owner than `ulimit -Hn` allows open files') from e
            # For the other calls the kernel finds the same fault, or has nothing to correct.
            return -(e.errno or errno.EPERM) if call in CHOWNS or call in SETTERS else None

    def executed(self, t: Thread) -> None:
        """Give a thread the ids of a set-uid or set-gid program."""
        uids, gids = t.ids
        with suppress(OSError):
            program = f'/proc/{t.tid}/exe'
            mode = os.stat(program).st_mode
            if mode & (stat.S_ISUID | stat.S_ISGID):
                uid, gid = self._owner(program)
                uids = uids._replace(effective=uid) if mode & stat.S_ISUID else uids
                gids = gids._replace(effective=gid) if mode & stat.S_ISGID else gids
        t.ids = Credentials(uids, gids).after_exec()
        t.raised = False

    # --- owners

    def _owner(self, path: str, *, follow: bool = True) -> Owner:
        owner = noted(path, follow=follow)
        if owner or not self._pinned:
            return owner or ROOT
        found = os.stat(path, follow_symlinks=follow)
        return self._pinned.get((found.st_dev, found.st_ino), (-1, ROOT))[1]

    def _set_owner(self, file: File, owner: Owner) -> None:
        fd = file.open()
        try:
            if not note(f'/proc/self/fd/{fd}', owner, follow=True):
                self._pin(os.dup(fd), owner)
        finally:
            os.close(fd)

    def _pin(self, fd: int, owner: Owner) -> None:
        found = os.fstat(fd)
        old = self._pinned.pop((found.st_dev, found.st_ino), None)
        if old:
            os.close(old[0])
        if owner == ROOT:
            os.close(fd)
        else:
            self._pinned[found.st_dev, found.st_ino] = fd, owner

    def _allows(self, t: Thread, path: str, wanted: int, *, effective: bool = True) -> bool:
        """Whether the mode of a file or directory gives the thread these rights."""
        uid, gid = (ids.effective if effective else ids.real for ids in t.ids)
        if not uid or t.raised or stat.S_IFMT(mode := os.stat(path).st_mode) not in {stat.S_IFREG, stat.S_IFDIR}:
            return True
        owner, group = self._owner(path)
        return not wanted & ~(mode >> (6 if owner == uid else 3 if group == gid or group in t.groups else 0)) & 7

    # --- calls for files

    def _stat(self, t: Thread, call: str, arguments: Sequence[int]) -> Answer:
        file = _locate(t, STATS[call], arguments)
        try:
            owner = self._owner(str(file), follow=file.follow)
            if owner == ROOT:
                return None
        except FileNotFoundError:  # wait for the result, so that the file is not created meanwhile and seen as root's
            return (lambda _: None) if t.ids.uids.effective else None
        at, offset = OWNER_PLACES[call]
        return lambda _: kernel.write_memory(t.tid, arguments[at] + offset, struct.pack('II', *owner))

    def _chown(self, t: Thread, call: str, arguments: Sequence[int]) -> Answer:
        file = _locate(t, CHOWNS[call], arguments)
        at = 2 if call == 'fchownat' else 1
        try:
            fd = file.open()
        except OSError as e:
            if e.errno == errno.ELOOP and os.path.exists(str(file)):  # such as /dev/stdout
                return 0
            raise
        try:
            path = f'/proc/self/fd/{fd}'
            old = self._owner(path)
            asked = (argument & UNCHANGED for argument in arguments[at : at + 2])
            uid, gid = (kept if new == UNCHANGED else new for new, kept in zip(asked, old, strict=True))
            own_group = gid in (old[1], t.ids.gids.effective, *t.groups)
            if not t.privileged and not (uid == old[0] == t.ids.uids.effective and own_group):
                return -errno.EPERM
            os.chown(path, -1, -1)  # copies the file into the new layer, and clears its set-uid bit
            self._set_owner(File(path, '', follow=True), (uid, gid))
        finally:
            os.close(fd)
        return 0

    def _access(self, t: Thread, call: str, arguments: Sequence[int]) -> Answer:
        place = ACCESSES[call]
        wanted = arguments[place.path + 1] & 7
        if not wanted or not (t.ids.uids.real or t.ids.uids.effective):
            return None
        file = _locate(t, place, arguments)
        effective = place.flags >= 0 and arguments[place.flags] & _EFFECTIVE_ACCESS
        return None if self._allows(t, str(file), wanted, effective=bool(effective)) else -errno.EACCES

    def _create(self, t: Thread, call: str, arguments: Sequence[int]) -> Answer:
        flags = arguments[OPENS[call]] if call in OPENS else os.O_CREAT | os.O_WRONLY
        if (
            call == 'openat2'
            and not (flags := struct.unpack('Q', kernel.read_memory(t.tid, arguments[2], 8))[0]) & CREATING
        ):
            return None
        file = _locate(t, CREATIONS[call], arguments)
        opens = call.startswith(('open', 'creat'))
        path = str(file)
        uid = t.ids.uids.effective
        gid = t.ids.gids.effective
        parent = path if flags & _TEMPORARY else os.path.dirname(path.rstrip('/'))
        has_parent = os.path.isdir(parent)
        if has_parent and os.stat(parent).st_mode & stat.S_ISGID:
            gid = self._owner(parent)[1]
        if (uid, gid) == ROOT or path.startswith(f'/proc/{t.tid}/root/proc/'):
            return None
        if flags & _TEMPORARY or not os.access(path, os.F_OK, follow_symlinks=opens):
            if has_parent and not self._allows(t, parent, os.W_OK | os.X_OK):
                return -errno.EACCES
        elif opens and not flags & os.O_EXCL:
            return -errno.EACCES if flags & os.O_ACCMODE and not self._allows(t, path, os.W_OK) else None
        # The call may succeed although it would fail now, since renames and removals are not traced.
        if opens:
            return lambda fd: self._set_owner(File(f'/proc/{t.tid}/fd/{fd}', '', follow=True), (uid, gid))
        return lambda _: self._set_owner(file._replace(follow=False), (uid, gid))

    def _set_attribute(self, t: Thread, call: str, arguments: Sequence[int]) -> Answer:
        """A program that copies attributes must not copy the owner with them."""
        return 0 if t.text(arguments[1]) == OWNER else None

    # --- calls for ids

    def _get_ids(self, t: Thread, call: str, arguments: Sequence[int]) -> Answer:
        if call == 'getgroups':
            room = arguments[0] & UNCHANGED
            if room:
                if room < len(t.groups):
                    return -errno.EINVAL
                if t.groups:
                    kernel.write_memory(t.tid, arguments[1], struct.pack(f'{len(t.groups)}I', *t.groups))
            return len(t.groups)
        ids = t.ids.uids if call.endswith('uid') else t.ids.gids
        if not call.startswith('getres'):
            return (ids.effective if call.startswith('gete') else ids.real) or None
        for address, number in zip(arguments, ids, strict=False):
            kernel.write_memory(t.tid, address, struct.pack('I', number))
        return 0

    def _set_ids(self, t: Thread, call: str, arguments: Sequence[int]) -> Answer:
        if call == 'capset':
            return partial(self._raise, t, arguments[1])
        if call != 'setgroups':
            new = t.ids.after(call, arguments, -1 if t.privileged else 0)
            t.ids, t.raised = new, t.raised and new.uids == t.ids.uids
            return 0
        if not t.privileged or (count := arguments[0] & UNCHANGED) > _GROUPS_MAX:
            return -errno.EPERM
        listed = kernel.read_memory(t.tid, arguments[1], 4 * count) if count else b''
        t.groups = tuple(sorted(struct.unpack(f'{count}I', listed)))
        return 0

    def _raise(self, t: Thread, address: int, _result: int) -> None:
        [effective] = struct.unpack('I', kernel.read_memory(t.tid, address, 4))
        t.raised = bool(effective >> credentials.CAP_SETGID & 1)

    def _peer(self, t: Thread, call: str, arguments: Sequence[int]) -> Answer:
        def correct(_result: int) -> None:
            [pid] = struct.unpack('i', kernel.read_memory(t.tid, arguments[3], 4))
            [length] = struct.unpack('i', kernel.read_memory(t.tid, arguments[4], 4))
            if length == 12 and (peer := self.threads.get(pid)):
                kernel.write_memory(t.tid, arguments[3] + 4, struct.pack('II', *(ids.effective for ids in peer.ids)))

        return correct
