"""The calls that read and change a thread's ids and capabilities. The kernel sees none of them.

Source: the manual pages of the calls.
"""

import errno
import struct

from kcore.tracing.answers import PROCEED, Answer
from kcore.tracing.system import failure
from knode.node.linux import credentials, host
from knode.node.linux.credentials import UNCHANGED_ID
from knode.runtime.tracer.processes import programs
from knode.runtime.tracer.threads import Handler, PodThread
from knode.runtime.tracer.user import ALL, CAP_SETGID, CAP_SETPCAP, CAPABILITIES_V3, KEEP_CAPABILITIES, User

_GROUPS_MAX = 65536
_CAPABILITIES_V1 = 0x19980330
_CAPABILITIES_V2 = 0x20071026
_CAPABILITY_BYTES = {_CAPABILITIES_V1: 12, _CAPABILITIES_V2: 24, CAPABILITIES_V3: 24}
"""The size of the sets in each version of capget."""
_PR_GET_DUMPABLE = 3
_PR_GET_KEEPCAPS = 7
_PR_GET_SECUREBITS = 27
_PR_SET_SECUREBITS = 28
_PR_GET_NO_NEW_PRIVS = 39
_PR_CAP_AMBIENT = 47
_PR_CAP_AMBIENT_IS_SET = 1
_PR_CAP_AMBIENT_RAISE = 2
_PR_CAP_AMBIENT_LOWER = 3
_PR_CAP_AMBIENT_CLEAR_ALL = 4


def _become(t: PodThread, user: User, needed: int = 0) -> int:
    if needed & ~t.user.effective:
        return -errno.EPERM
    t.user = user
    return 0


def get_three(t: PodThread) -> int:
    ids = t.user.ids.uids if t.call == 'getresuid' else t.user.ids.gids
    for address, number in zip(t.arguments, ids, strict=False):
        t.write(address, struct.pack('I', number))
    return 0


def set_for_files(t: PodThread) -> int:
    """Set the id that counts for files. These calls return the former id even if they are refused."""
    old = t.user
    wanted = t.arguments[0] & UNCHANGED_ID
    if t.call == 'setfsuid':
        if wanted != UNCHANGED_ID:
            _become(t, old.with_user_for_files(wanted), 0 if wanted in old.ids.uids else 1 << credentials.CAP_SETUID)
        return old.uid
    if wanted != UNCHANGED_ID:
        _become(t, old._replace(gid=wanted), 0 if wanted in old.ids.gids else CAP_SETGID)
    return old.gid


def getgroups(t: PodThread) -> int:
    groups = t.user.groups
    if t.integer(0):
        if t.integer(0) < len(groups):
            return -errno.EINVAL
        t.write(t.arguments[1], struct.pack(f'{len(groups)}I', *groups))
    return len(groups)


def setgroups(t: PodThread) -> int:
    count = t.integer(0)
    if not 0 <= count <= _GROUPS_MAX:
        return -errno.EINVAL
    groups = struct.unpack(f'{count}I', t.read(t.arguments[1], 4 * count))
    return _become(t, t.user._replace(groups=tuple(sorted(groups))), CAP_SETGID)


def capget(t: PodThread) -> Answer:
    version, pid = struct.unpack('Ii', t.read(t.arguments[0], 8))
    asked = t.container.pod.threads.get(t.container.pids.real(pid) or t.tid)
    if version not in _CAPABILITY_BYTES or not t.arguments[1] or not asked:
        return PROCEED
    sets = (asked.user.effective, asked.user.permitted, asked.user.inheritable)
    halves = (part >> shift & 0xFFFFFFFF for shift in (0, 32) for part in sets)
    t.write(t.arguments[1], struct.pack('6I', *halves)[: _CAPABILITY_BYTES[version]])
    return 0


def capset(t: PodThread) -> Answer:
    version, pid = struct.unpack('Ii', t.read(t.arguments[0], 8))
    if version not in _CAPABILITY_BYTES:
        return PROCEED
    if t.container.pids.real(pid) not in {0, t.tid}:
        return -errno.EPERM
    halves = struct.unpack('6I', t.read(t.arguments[1], _CAPABILITY_BYTES[version]).ljust(24, b'\0'))
    effective, permitted, inheritable = ((halves[at] | halves[at + 3] << 32) & ALL for at in range(3))
    old = t.user
    addable = old.bounding if old.effective & CAP_SETPCAP else old.bounding & old.permitted
    if permitted & ~old.permitted or effective & ~permitted or inheritable & ~(old.inheritable | addable):
        return -errno.EPERM
    ambient = old.ambient & permitted & inheritable
    return _become(t, old._replace(effective=effective, permitted=permitted, inheritable=inheritable, ambient=ambient))


def _capability(t: PodThread, at: int) -> int:
    if t.arguments[at] not in host.CAPABILITIES:
        raise failure(errno.EINVAL)
    return 1 << t.arguments[at]


def _ambient(t: PodThread) -> int:
    user = t.user
    action = t.arguments[1]
    bit = _capability(t, 2)
    if action == _PR_CAP_AMBIENT_IS_SET:
        return int(bool(user.ambient & bit))
    if action == _PR_CAP_AMBIENT_RAISE and not bit & user.permitted & user.inheritable:
        return -errno.EPERM
    results = {
        _PR_CAP_AMBIENT_RAISE: user.ambient | bit,
        _PR_CAP_AMBIENT_LOWER: user.ambient & ~bit,
        _PR_CAP_AMBIENT_CLEAR_ALL: 0,
    }
    return _become(t, user._replace(ambient=results[action])) if action in results else -errno.EINVAL


def _drop_bound(t: PodThread) -> int:
    return _become(t, t.user._replace(bounding=t.user.bounding & ~_capability(t, 1)), CAP_SETPCAP)


def _keep_capabilities(t: PodThread) -> int:
    bits = t.user.secure_bits & ~KEEP_CAPABILITIES | (KEEP_CAPABILITIES if t.arguments[1] else 0)
    return _become(t, t.user._replace(secure_bits=bits))


def _set_dumpable(t: PodThread) -> int:
    """The process only seems to clear its flag. The kernel would then keep the tracer out of its memory."""
    if t.arguments[1] not in {0, 1}:
        return -errno.EINVAL
    t.process.dumpable = t.arguments[1]
    return 0


OPTIONS: dict[int, Handler] = {
    _PR_GET_DUMPABLE: lambda t: t.process.dumpable,
    host.PR_SET_DUMPABLE: _set_dumpable,
    _PR_GET_KEEPCAPS: lambda t: int(bool(t.user.secure_bits & KEEP_CAPABILITIES)),
    host.PR_SET_KEEPCAPS: _keep_capabilities,
    host.PR_CAPBSET_READ: lambda t: int(bool(t.user.bounding & _capability(t, 1))),
    host.PR_CAPBSET_DROP: _drop_bound,
    _PR_GET_SECUREBITS: lambda t: t.user.secure_bits,
    _PR_SET_SECUREBITS: lambda t: _become(t, t.user._replace(secure_bits=t.arguments[1] & 0xFFF), CAP_SETPCAP),
    _PR_GET_NO_NEW_PRIVS: lambda t: int(t.user.no_new_privileges),
    host.PR_SET_NO_NEW_PRIVS: lambda t: _become(t, t.user._replace(no_new_privileges=True)),
    _PR_CAP_AMBIENT: _ambient,
    programs.PR_GET_AUXV: programs.get_vector,
}
"""The options of prctl that stop."""


def prctl(t: PodThread) -> Answer:
    return OPTIONS[t.integer(0)](t)


def getuid(t: PodThread) -> Answer:
    return t.user.ids.uids.real


def geteuid(t: PodThread) -> Answer:
    return t.user.ids.uids.effective


def getgid(t: PodThread) -> Answer:
    return t.user.ids.gids.real


def getegid(t: PodThread) -> Answer:
    return t.user.ids.gids.effective


def set_ids(t: PodThread) -> Answer:
    return _become(t, t.user.after(t.call, t.arguments))
