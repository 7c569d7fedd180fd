"""The leases that the leader's log is about to revoke.

Another member may have applied such an entry already, so the leader must not confirm a renewal of that lease from its
own state. Only a lease renewal searches the log, so the search adds no cost to writes.
"""

import sys

from kstore.command import Action, Command
from kstore.errors import StoreError
from kstore.replication.node import Node


class Revocations:
    """The unapplied revocations of one leader during one term, in which its log only grows."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._searched = 0
        self._indices: dict[int, int] = {}
        """For each lease, the index of the last entry that revokes it."""

    def is_pending(self, lease_id: int) -> bool:
        log = self._node.log
        applied = self._node.applied_index
        first = max(self._searched, applied) + 1
        if first <= log.last:
            self._indices = {lease: index for lease, index in self._indices.items() if index > applied}
            for entry in log.slice(first, log.last, sys.maxsize):
                if not entry.kind:
                    self._indices.update(dict.fromkeys(_ended_by(entry.data), entry.index))
            self._searched = log.last
        return self._indices.get(lease_id, 0) > applied


def _ended_by(data: bytes) -> list[int]:
    """The leases that a command ends. A malformed one ends none, because the state machine refuses it."""
    try:
        command = Command.decode(data)
    except StoreError:
        return []
    match command.action, command.arguments:
        case (Action.REVOKE, leases) | (Action.EXPIRE, [list(leases)]):
            return [lease for lease in leases if type(lease) is int]
    return []
