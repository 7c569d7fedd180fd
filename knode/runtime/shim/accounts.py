"""Resolves `USER[:GROUP]` by the /etc/passwd and /etc/group of the caller's root.

Source: OCI image-spec config.md (`User`), passwd(5), group(5).
"""

import os
from collections.abc import Callable
from typing import NamedTuple

FILE_BYTES_MAX = 1 << 20
"""How much of each file is read."""


class Account(NamedTuple):
    uid: int
    gid: int
    groups: list[int]
    """Groups that list the user as a member."""
    home: str


def resolve(text: str, locate: Callable[[str], str] = str) -> Account:
    """Resolve `USER[:GROUP]`. A numeric user without an entry gets group 0. Raises LookupError for an unknown name.

    locate:  returns the real path of an account file, for a caller whose root is not the image.
    """
    user, _, group = text.partition(':')
    user = user or '0'
    users = (row for row in _rows(locate('/etc/passwd'), 6) if row[3].isdecimal())
    entry = next((row for row in users if row[2 if user.isdecimal() else 0] == user), None)
    if entry is None and not user.isdecimal():
        raise LookupError(f'unable to find user {user}: no matching entries in passwd file')
    name, _, uid, gid, _, home = entry or ('', '', user, '0', '', '/')
    groups = _rows(locate('/etc/group'), 4)
    if group:
        gid = group if group.isdecimal() else next((row[2] for row in groups if row[0] == group), '')
        if not gid:
            raise LookupError(f'unable to find group {group}: no matching entries in group file')
    return Account(int(uid), int(gid), [int(row[2]) for row in groups if name and name in row[3].split(',')], home)


def _rows(path: str, columns: int) -> list[list[str]]:
    """The well-formed lines of an account file. An image may lack the file, or have a FIFO in its place."""
    if not os.path.isfile(path):
        return []
    fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    text = os.read(fd, min(os.fstat(fd).st_size, FILE_BYTES_MAX)).decode(errors='replace')
    os.close(fd)
    rows = (line.strip().split(':')[:columns] for line in text.splitlines())
    return [row for row in rows if len(row) == columns and row[2].isdecimal()]
