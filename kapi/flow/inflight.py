"""Counts the requests in flight, and limits those of a user whom priority and fairness does not: an administrator.

Watches, streams and requests that wait for another server do not count. Neither do the requests by which the cluster
stays alive (leases, node status, health), so that a flood of ordinary requests never looks like dead nodes or lost
leaders.
"""

from kapi.authn.user import MASTERS_GROUP, User
from kapi.flow.levels import FlowControlRefusal
from kapi.requestinfo import RequestInfo
from kcore.contracts.users import NODES_GROUP

_READS = frozenset({'get', 'list', 'watch', 'head'})
EXEMPT_PATHS = ('/healthz', '/livez', '/readyz')
EXEMPT_RESOURCES = frozenset({'leases'})
UNLIMITED_SEATS = 1_000_000
"""The seats that priority and fairness shares out if neither reads nor writes have a limit."""
SYSTEM_USERS = ('system:kube-controller-manager', 'system:kube-scheduler', 'system:apiserver')


def is_system(user: User) -> bool:
    return user.name in SYSTEM_USERS or NODES_GROUP in user.groups


def exempt(info: RequestInfo, user: User) -> bool:
    """Whether the request passes however busy the server is."""
    if not info.is_resource:
        return info.path.startswith(EXEMPT_PATHS)
    if (info.plural in EXEMPT_RESOURCES or (info.plural, info.subresource) == ('nodes', 'status')) and is_system(user):
        return True
    return MASTERS_GROUP in user.groups and user.name in SYSTEM_USERS


class InFlight:
    """Counts the reads and the writes in flight. A limit of 0 is none."""

    def __init__(self, reads_max: int, writes_max: int) -> None:
        self.limits = {'readOnly': reads_max, 'mutating': writes_max}
        self.counts = {'readOnly': 0, 'mutating': 0}
        self._by_user: dict[tuple[str, str], int] = {}

    def enter(self, info: RequestInfo, user: str, *, is_limited: bool) -> tuple[str, str]:
        """Admit a request, and return the key for `leave`. Raises FlowControlRefusal."""
        kind = 'readOnly' if info.verb in _READS else 'mutating'
        key = kind, user
        held = self._by_user.get(key, 0)
        if is_limited and 0 < self.limits[kind] <= held:
            limit = f'the limit is {self.limits[kind]} {kind} requests of one user at once'
            raise FlowControlRefusal('concurrency-limit', limit)
        self._by_user[key] = held + 1
        self.counts[kind] += 1
        return key

    def leave(self, key: tuple[str, str]) -> None:
        self.counts[key[0]] -= 1
        if held := self._by_user.pop(key) - 1:
            self._by_user[key] = held
