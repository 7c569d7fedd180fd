"""The kernel's rules for changing the user and group ids of a thread, as pure functions.

Source: setuid(2), setreuid(2), setresuid(2). The calls for groups follow the same rules.
"""

import errno
from collections.abc import Sequence
from typing import NamedTuple

UNCHANGED_ID = 0xFFFFFFFF
CAP_SETGID = 6
CAP_SETUID = 7
CALLS = {'setuid': 1, 'setreuid': 2, 'setresuid': 3, 'setgid': 1, 'setregid': 2, 'setresgid': 3}
"""The calls that change ids, each with the number of its arguments."""


class Triple(NamedTuple):
    real: int
    effective: int
    saved: int


class Credentials(NamedTuple):
    uids: Triple
    gids: Triple

    @classmethod
    def of(cls, uid: int, gid: int) -> Credentials:
        return cls(Triple(uid, uid, uid), Triple(gid, gid, gid))

    def after(self, call: str, arguments: Sequence[int], capabilities: int) -> Credentials:
        """The result of one of `CALLS`. capabilities: the effective set, as a mask. Raises OSError as the call does."""
        wanted = [argument & UNCHANGED_ID for argument in arguments[: CALLS[call]]]
        if call.endswith('uid'):
            return self._replace(uids=_changed(self.uids, wanted, privileged=bool(capabilities >> CAP_SETUID & 1)))
        return self._replace(gids=_changed(self.gids, wanted, privileged=bool(capabilities >> CAP_SETGID & 1)))

    def after_exec(self) -> Credentials:
        return Credentials(*(ids._replace(saved=ids.effective) for ids in self))


def _changed(old: Triple, wanted: Sequence[int], *, privileged: bool) -> Triple:
    new = [kept if number == UNCHANGED_ID else number for number, kept in zip(wanted, old, strict=False)]
    if len(wanted) == 1:
        if wanted[0] == UNCHANGED_ID:
            raise OSError(errno.EINVAL, 'no id')
        allowed = new[0] in (old.real, old.saved)
        new = new * 3 if privileged else [old.real, new[0], old.saved]
    elif len(wanted) == 2:
        allowed = new[0] in (old.real, old.effective) and new[1] in old
        saves = wanted[0] != UNCHANGED_ID or wanted[1] not in (UNCHANGED_ID, old.real)
        new.append(new[1] if saves else old.saved)
    else:
        allowed = set(new) <= set(old)
    if not (allowed or privileged):
        raise OSError(errno.EPERM, 'not permitted')
    return Triple(*new)
