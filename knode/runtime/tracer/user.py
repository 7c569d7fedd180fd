"""The user that a traced thread believes it is: its ids, groups and capabilities, and the kernel's rules for them.

Source: capabilities(7), credentials(7).
"""

import errno
import struct
from collections.abc import Sequence
from typing import NamedTuple

from kcore.tracing.system import failure
from knode.node.linux import host
from knode.node.linux.credentials import Credentials

CAP_CHOWN = 1 << 0
CAP_DAC_OVERRIDE = 1 << 1
CAP_DAC_READ_SEARCH = 1 << 2
CAP_FOWNER = 1 << 3
CAP_FSETID = 1 << 4
CAP_KILL = 1 << 5
CAP_SETGID = 1 << 6
CAP_SETPCAP = 1 << 8
CAP_NET_BIND_SERVICE = 1 << 10
CAP_NET_RAW = 1 << 13
CAP_IPC_OWNER = 1 << 15
CAP_SYS_CHROOT = 1 << 18
CAP_SYS_PTRACE = 1 << 19
CAP_SYS_ADMIN = 1 << 21
CAP_MKNOD = 1 << 27
CAP_AUDIT_WRITE = 1 << 29
CAP_SETFCAP = 1 << 31
CAPABILITIES_V3 = 0x20080522
ALL = sum(1 << number for number in host.CAPABILITIES)
NO_ROOT = 1 << 0
NO_FIXUP = 1 << 2
KEEP_CAPABILITIES = 1 << 4
_FOR_FILES = CAP_CHOWN | CAP_DAC_OVERRIDE | CAP_DAC_READ_SEARCH | CAP_FOWNER | CAP_FSETID | CAP_MKNOD
"""The capabilities that come and go with a user id of 0 for files."""
_FILE_SETS = struct.Struct('<5I')
"""struct vfs_cap_data: a version with flags, the lower halves of the two sets, and then their upper halves."""
_VFS_CAP_FLAGS_EFFECTIVE = 1


class FileCapabilities(NamedTuple):
    """The capabilities that a program's file gives."""

    permitted: int
    inheritable: int
    is_effective: bool

    @classmethod
    def parse(cls, value: bytes) -> FileCapabilities | None:
        """Read the attribute `security.capability`, which is empty for a file without it."""
        if not value:
            return None
        flags, *halves = _FILE_SETS.unpack_from(value.ljust(_FILE_SETS.size, b'\0'))
        permitted, inheritable = ((halves[at] | halves[at + 2] << 32) & ALL for at in range(2))
        return cls(permitted, inheritable, bool(flags & _VFS_CAP_FLAGS_EFFECTIVE))


class User(NamedTuple):
    """The credentials of a thread. The capability sets are masks."""

    ids: Credentials = Credentials.of(0, 0)
    uid: int = 0
    """With `gid`, the ids that count for files."""
    gid: int = 0
    groups: tuple[int, ...] = ()
    effective: int = ALL
    permitted: int = ALL
    inheritable: int = 0
    bounding: int = ALL
    ambient: int = 0
    secure_bits: int = 0
    no_new_privileges: bool = False
    is_secure: bool = False
    """Whether its last exec has raised its privileges, so that the C library must distrust the environment."""

    def _with(self, ids: Credentials) -> User:
        return self._replace(ids=ids, uid=ids.uids.effective, gid=ids.gids.effective)

    def is_in(self, group: int) -> bool:
        return group == self.gid or group in self.groups

    def may_inspect(self, other: User) -> bool:
        """Whether it may follow the links in /proc of another user's process. Source: ptrace(2), "access mode"."""
        if self.effective & CAP_SYS_PTRACE:
            return True
        has_same_ids = set(other.ids.uids) == {self.uid} and set(other.ids.gids) == {self.gid}
        return has_same_ids and not other.permitted & ~self.effective

    def after(self, call: str, arguments: Sequence[int]) -> User:
        """The result of a call that changes ids. Raises OSError as the call does."""
        new = self._with(self.ids.after(call, arguments, self.effective))
        if self.secure_bits & NO_FIXUP:
            return new
        if 0 in self.ids.uids and 0 not in new.ids.uids:
            kept = ALL if self.secure_bits & KEEP_CAPABILITIES else 0
            new = new._replace(permitted=self.permitted & kept, effective=self.effective & kept, ambient=0)
        if bool(self.ids.uids.effective) != bool(new.uid):
            new = new._replace(effective=0 if new.uid else new.permitted)
        return new

    def with_user_for_files(self, uid: int) -> User:
        """The result of setfsuid(2)."""
        effective = self.effective
        if bool(uid) != bool(self.uid) and not self.secure_bits & NO_FIXUP:
            effective = effective & ~_FOR_FILES if uid else effective | self.permitted & _FOR_FILES
        return self._replace(uid=uid, effective=effective)

    def as_real(self) -> User:
        """The user for whom access(2) answers."""
        uid = self.ids.uids.real
        gid = self.ids.gids.real
        if uid == self.uid and gid == self.gid:
            return self
        return self._replace(uid=uid, gid=gid, effective=0 if uid else self.permitted)

    def after_exec(self, set_uid: int | None, set_gid: int | None, file: FileCapabilities | None) -> User:
        """The result of an exec of a file with these set-id bits and capabilities. Raises OSError as the call does."""
        uids, gids = self.ids
        if set_uid is not None and not self.no_new_privileges:
            uids = uids._replace(effective=set_uid)
        if set_gid is not None and not self.no_new_privileges:
            gids = gids._replace(effective=set_gid)
        permitted = 0
        is_effective = False
        if file:
            permitted = file.permitted & self.bounding | file.inheritable & self.inheritable
            is_effective = file.is_effective
            if is_effective and file.permitted & ~permitted:  # such a program does not check what it has got
                raise failure(errno.EPERM)
        is_root = uids.real == 0 or (uids.effective == 0 and not file)
        if is_root and not self.secure_bits & NO_ROOT:
            permitted = self.bounding | self.inheritable
            is_effective |= uids.effective == 0
        if self.no_new_privileges:
            permitted &= self.permitted
        is_set_id = uids.effective != uids.real or gids.effective != gids.real
        ambient = 0 if file or is_set_id else self.ambient
        return self._with(Credentials(uids, gids).after_exec())._replace(
            permitted=permitted | ambient,
            effective=permitted | ambient if is_effective else ambient,
            ambient=ambient,
            secure_bits=self.secure_bits & ~KEEP_CAPABILITIES,
            is_secure=is_set_id or (uids.real != 0 and (is_effective or permitted != 0)),
        )
