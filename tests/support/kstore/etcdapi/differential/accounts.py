"""Seeded changes of users and roles, and requests of those users.

It leaves out what etcd has made stricter since 3.4.23: nested transactions, previous values in transactions, and
leases. test_auth_script.py has those.
"""

import random

from tests.support.kstore.etcdapi.differential.requests import Fields

ROOT = 'root'
USERS = ('ann', 'bob', 'cy')
ROLES = ('one', 'two', 'three')
KEYS = [b'p', b'q', b'q/1', b'q/2', b'r', b's', b't']
PERMISSIONS_MAX = 12
"""Go's sort is stable up to this length. The order in a larger role is a listed divergence."""

Request = tuple[str, str, Fields]
"""Who asks, the method, and the request."""


class Accounts:
    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._granted: dict[str, list[Fields]] = {role: [] for role in ROLES}
        """The ranges that each role may have. A range can occur several times, as in etcd."""

    def setup(self) -> list[Request]:
        """The requests that end with auth enabled. Each user's password is its name."""
        steps: list[tuple[str, Fields]] = [('UserAdd', {'name': name, 'password': name}) for name in (ROOT, *USERS)]
        steps += [('RoleAdd', {'name': name}) for name in (ROOT, *ROLES)]
        steps += [('UserGrantRole', {'user': user, 'role': role}) for user, role in zip(USERS, ROLES, strict=True)]
        steps += [self._grant(self._permission()) for _ in range(9)]
        steps += [('UserGrantRole', {'user': ROOT, 'role': ROOT}), ('AuthEnable', {})]
        return [('', f'Auth/{method}', fields) for method, fields in steps]

    def next(self) -> Request:
        rng = self._rng
        if rng.random() < 0.2:
            method, fields = self._administration()
            if method == 'RoleGrantPermission':
                method, fields = self._grant(fields)
                if method == 'RoleRevokePermission':
                    return ROOT, f'Auth/{method}', fields  # it must succeed, or the role would stay full
            return ROOT if rng.random() < 0.9 else rng.choice(USERS), f'Auth/{method}', fields
        choices = [
            ('KV/Range', self._span()),
            ('KV/Put', {'key': rng.choice(KEYS), 'prev_kv': rng.random() < 0.3}),
            ('KV/DeleteRange', self._span() | {'prev_kv': rng.random() < 0.3}),
            ('KV/Txn', self._transaction()),
        ]
        method, fields = rng.choice(choices)
        return rng.choice([*USERS, *USERS, ROOT, '']), method, fields

    def _span(self) -> Fields:
        key, end = sorted(self._rng.sample(KEYS, 2))
        return {'key': key, 'range_end': self._rng.choice([b'', end])}

    def _permission(self) -> Fields:
        return {'name': self._rng.choice(ROLES), 'perm': self._span() | {'permType': self._rng.choice([0, 1, 2, 2])}}

    def _grant(self, permission: Fields) -> tuple[str, Fields]:
        """The request that grants a permission. If the role may be full, the request that revokes its oldest range."""
        role = permission['name']
        granted = self._granted[role]
        if len(granted) < PERMISSIONS_MAX:
            granted.append({field: permission['perm'][field] for field in ('key', 'range_end')})
            return 'RoleGrantPermission', permission
        oldest = granted[0]
        self._granted[role] = [span for span in granted if span != oldest]
        return 'RoleRevokePermission', oldest | {'role': role}

    def _operation(self) -> Fields:
        put = {'key': self._rng.choice(KEYS)}
        return self._rng.choice([{'request_range': self._span()}, {'request_put': put}])

    def _transaction(self) -> Fields:
        compares = [self._span()] * self._rng.randrange(2)
        failure = [self._operation()] * self._rng.randrange(2)
        return {'compare': compares, 'success': [self._operation()], 'failure': failure}

    def _administration(self) -> tuple[str, Fields]:
        user = self._rng.choice(USERS)
        role = self._rng.choice(ROLES)
        choices = [
            ('RoleGrantPermission', self._permission()),
            ('RoleGrantPermission', self._permission()),
            ('RoleRevokePermission', self._span() | {'role': role}),
            ('UserGrantRole', {'user': user, 'role': role}),
            ('UserGrantRole', {'user': user, 'role': role}),
            ('UserRevokeRole', {'name': user, 'role': role}),
            ('UserGet', {'name': user}),
            ('RoleGet', {'role': role}),
            ('UserList', {}),
            ('RoleList', {}),
        ]
        return self._rng.choice(choices)
