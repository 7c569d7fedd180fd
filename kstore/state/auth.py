"""Users, roles and their key ranges, as replicated state, and the checks of permissions.

Each user and each role is a row of `Table.META`. A store that never had one has no such row.
Source of the rules, the revision and the texts: etcd 3.5, server/auth/store.go and server/etcdserver/apply_auth.go.
"""

import zlib
from bisect import bisect_left
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from kstore.command import Action, Caller, Command
from kstore.engine.layers import Table
from kstore.errors import BadRequest, Denied
from kstore.model import NO_END, PutFlag, RangeQuery
from kstore.mvcc import operations
from kstore.mvcc.ranges import KeyRanges
from kstore.mvcc.store import Store
from kstore.wire import pack, unpack

ROOT = 'root'
"""The name of the user that auth needs, and of the role that may do everything."""
READ, WRITE, READ_WRITE = range(3)
PREFIX = b'auth/'
"""The key prefix of this module's rows in `Table.META`."""
END = b'auth0'
"""The first key after all keys that begin with PREFIX."""
FEW_KEYS = 16
"""Up to this many keys of a lease are checked one by one. Of more, one in each permitted range is checked."""
_SETTINGS = b'auth/settings'
_USER = b'auth/user/'
_ROLE = b'auth/role/'

USER_EMPTY = 'user name is empty'
USER_NOT_FOUND = 'user name not found'
ROLE_NOT_FOUND = 'role name not found'
PERMISSION_DENIED = 'permission denied'
INVALID_TOKEN = 'invalid auth token'  # noqa: S105 — a message
INVALID_MANAGEMENT = 'invalid auth management'


class User(NamedTuple):
    password: bytes | None
    """A bcrypt hash; None for a user who can only be named by a certificate."""
    roles: tuple[str, ...] = ()
    since: int = 1
    """The auth revision at which the password was set. Tokens of an earlier password are invalid."""


class Permission(NamedTuple):
    kind: int
    key: bytes
    end: bytes
    """Empty for one key."""


@dataclass(slots=True)
class Accounts:
    """The whole state of auth."""

    enabled: bool = False
    revision: int = 1
    users: dict[str, User] = field(default_factory=dict)
    roles: dict[str, tuple[Permission, ...]] = field(default_factory=dict)
    secret: bytes = b''
    """The key that signs tokens. The first login after auth was enabled makes it."""

    @classmethod
    def read(cls, rows: Iterable[tuple[bytes, bytes]]) -> Accounts:
        found = cls()
        for key, row in rows:
            if key == _SETTINGS:
                found.enabled, found.revision, found.secret = unpack(row)
            elif key.startswith(_USER):
                password, roles, since = unpack(row)
                found.users[key.removeprefix(_USER).decode()] = User(password, tuple(roles), since)
            else:
                found.roles[key.removeprefix(_ROLE).decode()] = tuple(Permission(*p) for p in unpack(row))
        return found


class Auth:
    """The accounts of one store. Every `check_` method passes while auth is off, and otherwise may raise Denied."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self.on_enabled: Callable[[], None] = lambda: None
        self.load()

    def load(self) -> None:
        self.accounts = Accounts.read(self._store.engine.scan(Table.META, PREFIX, END))
        self._ranges: dict[tuple[str, int], KeyRanges] = {}
        """What users may read and write, by name and kind; filled on demand."""

    @property
    def enabled(self) -> bool:
        return self.accounts.enabled

    def checksum(self, crc: int) -> int:
        """Continue a CRC-32 over all rows."""
        for key, row in self._store.engine.scan(Table.META, PREFIX, END):
            crc = zlib.crc32(key + row, crc)
        return crc

    # -- checks --------------------------------------------------------------------------------------------------

    def check_known(self, caller: Caller | None) -> None:
        """Check that the caller has a name, and that its token is still valid."""
        self._is_root(caller)

    def check_root(self, caller: Caller | None) -> None:
        if not self._is_root(caller):
            raise Denied(PERMISSION_DENIED if caller and caller.name in self.accounts.users else USER_NOT_FOUND)

    def check_read(self, caller: Caller | None, key: bytes, end: bytes | None) -> None:
        if not self._is_root(caller):
            self._check(caller, READ, key, end)

    def check_lease(self, caller: Caller | None, lease_id: int, *, write: bool) -> None:
        """Check that the caller may write, or read, every key of a lease."""
        lease = None if self._is_root(caller) else self._store.leases.get(lease_id)
        if lease is None:
            return
        kind = WRITE if write else READ
        if len(lease.keys) <= FEW_KEYS or not self._store.whole:
            for key in lease.keys:
                self._check(caller, kind, key, None)
            return
        start = b''
        while start != NO_END and (first := self._store.first_leased(lease_id, start)):
            self._check(caller, kind, first, None)
            start = self._permitted(caller, kind).end_around(first)

    def check_txn(self, caller: Caller | None, transaction: operations.Txn) -> None:
        """Check all compares and both branches, whichever will run."""
        if not self._is_root(caller):
            self._check_operations(caller, [transaction])

    def check_command(self, command: Command) -> None:
        """Check a client's write as it is applied. Raises what parsing its arguments raises, too."""
        caller = command.caller
        action = command.action
        arguments = command.arguments
        if action == Action.NOTHING or self._is_root(caller) or action == Action.GRANT:
            return
        if action == Action.PUT:
            self._check_operations(caller, [operations.parse_put(*arguments)])
        elif action == Action.DELETE:
            self._check_operations(caller, [operations.parse_delete(*arguments)])
        elif action == Action.TXN:
            self._check_operations(caller, [operations.parse(*arguments)])
        elif action == Action.REVOKE:
            self.check_lease(caller, operations.check_lease(*arguments), write=True)
        else:
            self.check_root(caller)

    def _is_root(self, caller: Caller | None) -> bool:
        """Whether the caller may do everything. Raises Denied if it has no name, or an invalid token."""
        if not self.accounts.enabled:
            return True
        if caller is None or not caller.name:
            raise Denied(USER_EMPTY)
        user = self.accounts.users.get(caller.name)
        if caller.since and (user is None or user.since != caller.since):
            raise Denied(INVALID_TOKEN)
        return user is not None and ROOT in user.roles

    def _check_operations(self, caller: Caller | None, pending: list[operations.Operation]) -> None:
        leases = set()
        while pending:
            op = pending.pop()
            if isinstance(op, operations.Txn):
                for compare in op.compares:
                    self._check(caller, READ, compare.key, compare.end)
                pending += op.success + op.failure
            elif isinstance(op, RangeQuery):
                self._check(caller, READ, op.key, op.end)
            else:
                end = op.end if isinstance(op, operations.Delete) else None
                self._check(caller, WRITE, op.key, end)
                if op.flags & PutFlag.PREV_KV:
                    self._check(caller, READ, op.key, end)
                if isinstance(op, operations.Put):
                    leases.add(op.lease)
        for lease_id in leases:
            self.check_lease(caller, lease_id, write=True)

    def _check(self, caller: Caller | None, kind: int, key: bytes, end: bytes | None) -> None:
        if not self._permitted(caller, kind).covers(key, end or None):
            raise Denied(PERMISSION_DENIED)

    def _permitted(self, caller: Caller | None, kind: int) -> KeyRanges:
        if caller is None or caller.name not in self.accounts.users:
            raise Denied(PERMISSION_DENIED)
        ranges = self._ranges.get((caller.name, kind))
        if ranges is None:
            ranges = self._ranges[caller.name, kind] = KeyRanges()
            for role in self.accounts.users[caller.name].roles:
                for permission in self.accounts.roles.get(role, ()):
                    if permission.kind in (kind, READ_WRITE):
                        ranges.add(permission.key, permission.end or None)
        return ranges

    # -- changes -------------------------------------------------------------------------------------------------

    def change(self, verb: Any, *arguments: Any) -> None:
        """Apply the arguments of `Action.AUTH`. Raises BadRequest, Denied."""
        method, *types = _CHANGES.get(verb, (None,)) if isinstance(verb, str) else (None,)
        if method is None or len(arguments) != len(types) or not all(map(isinstance, arguments, types, strict=False)):
            raise BadRequest('malformed change of auth')
        method(self, *arguments)

    def adopt(self, accounts: Accounts) -> None:
        """Take over the accounts of another store. This one must have none."""
        for name, user in accounts.users.items():
            self._put_user(name, user._replace(roles=tuple(sorted(user.roles))))
        for name, permissions in accounts.roles.items():
            self._put_role(name, tuple(permissions))
        self.accounts.enabled = accounts.enabled
        self._commit(max(accounts.revision, 1))

    def user(self, name: str) -> User:
        if name not in self.accounts.users:
            raise Denied(USER_NOT_FOUND)
        return self.accounts.users[name]

    def role(self, name: str) -> tuple[Permission, ...]:
        if name not in self.accounts.roles:
            raise Denied(ROLE_NOT_FOUND)
        return self.accounts.roles[name]

    def _enable(self) -> None:
        if self.enabled:
            return
        if ROOT not in self.accounts.users:
            raise Denied('root user does not exist')
        if ROOT not in self.user(ROOT).roles:
            raise Denied('root user does not have root role')
        self.accounts.enabled = True
        self._commit(self.accounts.revision)
        self.on_enabled()

    def _disable(self) -> None:
        if self.enabled:
            self.accounts.enabled = False
            self.accounts.secret = b''
            self._commit()

    def _offer_secret(self, secret: bytes) -> None:
        if self.enabled and not self.accounts.secret:
            self.accounts.secret = secret
            self._commit(self.accounts.revision)

    def _add_user(self, name: str, password: bytes | None) -> None:
        if not name:
            raise Denied(USER_EMPTY)
        if name in self.accounts.users:
            raise Denied('user name already exists')
        self._put_user(name, User(password, (), self.accounts.revision + 1))
        self._commit()

    def _delete_user(self, name: str) -> None:
        self._keep_root(name)
        self.user(name)
        del self.accounts.users[name]
        self._store.engine.delete(Table.META, _USER + name.encode())
        self._commit()

    def _set_password(self, name: str, password: bytes) -> None:
        user = self.user(name)
        self._put_user(name, User(None if user.password is None else password, user.roles, self.accounts.revision + 1))
        self._commit()

    def _grant_role(self, name: str, role: str) -> None:
        user = self.user(name)
        if role != ROOT:
            self.role(role)
        if role not in user.roles:
            self._put_user(name, user._replace(roles=tuple(sorted((*user.roles, role)))))
            self._commit()

    def _revoke_role(self, name: str, role: str) -> None:
        self._keep_root(name, role)
        if role not in self.user(name).roles:
            raise Denied('role is not granted to the user')
        self._take_role(name, role)
        self._commit()

    def _add_role(self, name: str) -> None:
        if not name:
            raise Denied('role name is empty')
        if name in self.accounts.roles:
            raise Denied('role name already exists')
        self._put_role(name, ())
        self._commit()

    def _delete_role(self, name: str) -> None:
        self._keep_root(name)
        self.role(name)
        del self.accounts.roles[name]
        self._store.engine.delete(Table.META, _ROLE + name.encode())
        for holder in [holder for holder, user in self.accounts.users.items() if name in user.roles]:
            self._take_role(holder, name)
        self._commit()

    def _grant_permission(self, role: str, kind: int, key: bytes, end: bytes) -> None:
        if not key or (end and end != NO_END and end <= key):
            raise Denied(INVALID_MANAGEMENT)
        permissions = list(self.role(role))
        at = bisect_left(permissions, key, key=lambda p: p.key)
        if at < len(permissions) and permissions[at][1:] == (key, end):  # etcd looks only at the key's first range
            permissions[at] = Permission(kind, key, end)
        else:
            permissions.append(Permission(kind, key, end))
        self._put_role(role, tuple(sorted(permissions, key=lambda p: p.key)))
        self._commit()

    def _revoke_permission(self, role: str, key: bytes, end: bytes) -> None:
        kept = tuple(p for p in self.role(role) if p[1:] != (key, end))
        if len(kept) == len(self.role(role)):
            raise Denied('permission is not granted to the role')
        self._put_role(role, kept)
        self._commit()

    def _keep_root(self, *names: str) -> None:
        if self.enabled and set(names) == {ROOT}:
            raise Denied(INVALID_MANAGEMENT)

    def _take_role(self, name: str, role: str) -> None:
        user = self.user(name)
        self._put_user(name, user._replace(roles=tuple(r for r in user.roles if r != role)))

    def _put_user(self, name: str, user: User) -> None:
        self.accounts.users[name] = user
        self._store.engine.put(Table.META, _USER + name.encode(), pack(user))

    def _put_role(self, name: str, permissions: tuple[Permission, ...]) -> None:
        self.accounts.roles[name] = permissions
        self._store.engine.put(Table.META, _ROLE + name.encode(), pack(permissions))

    def _commit(self, revision: int = 0) -> None:
        """End a change, at the next revision unless one is given."""
        accounts = self.accounts
        accounts.revision = revision or accounts.revision + 1
        self._store.engine.put(Table.META, _SETTINGS, pack((accounts.enabled, accounts.revision, accounts.secret)))
        self._ranges = {}


_CHANGES: dict[str, tuple[Any, ...]] = {
    'enable': (Auth._enable,),
    'offer secret': (Auth._offer_secret, bytes),
    'disable': (Auth._disable,),
    'add user': (Auth._add_user, str, bytes | None),
    'delete user': (Auth._delete_user, str),
    'set password': (Auth._set_password, str, bytes),
    'grant role': (Auth._grant_role, str, str),
    'revoke role': (Auth._revoke_role, str, str),
    'add role': (Auth._add_role, str),
    'delete role': (Auth._delete_role, str),
    'grant permission': (Auth._grant_permission, str, int, bytes, bytes),
    'revoke permission': (Auth._revoke_permission, str, bytes, bytes),
}
"""Each verb of `Action.AUTH`, with its method and the types of its arguments. The verbs are part of the log format."""
