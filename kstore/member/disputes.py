"""Why a member and a peer refuse each other, for reports. `kstore.member.histories` decides, and never reads this."""

from enum import StrEnum
from typing import Any

from kcore.ip import join_address
from kstore.replication.peers import Peers

LogEnd = tuple[int, int]
"""The term and the index of a log's last entry. By Raft's rule, the greater pair is the more complete log."""


class Dispute(StrEnum):
    """A reason, as the member's status names it."""

    OWN_LOG_OLD = 'own-log-old'
    PEER_LOG_OLD = 'peer-log-old'
    DIVERGED = 'diverged'
    OTHER_STORE = 'other-store'


_TEXTS = {
    Dispute.OWN_LOG_OLD: "is refused, because this member's own directory is an old copy or was emptied",
    Dispute.PEER_LOG_OLD: 'takes no part, because its directory is an old copy or was emptied',
    Dispute.DIVERGED: 'is refused, because it has committed a different history',
    Dispute.OTHER_STORE: 'is refused, because it belongs to another store',
}


class Disputes:
    """The disputes of one member."""

    def __init__(self, peers: Peers) -> None:
        self._peers = peers
        self.refused: dict[int, Dispute] = {}
        """Why this member has refused each peer's last answer."""
        self.shown: dict[int, Dispute] = {}
        """What each peer's last hello has shown. A peer that stops at once is seen only by that."""
        self.log_ends: dict[int, LogEnd] = {}
        """The end of each peer's log, by its last hello."""

    def text(self, peer: int) -> str:
        """What keeps a peer apart, as the rest of a sentence that begins with it; empty without a dispute."""
        dispute = self.shown.get(peer) or self.refused.get(peer)
        return _TEXTS[dispute] if dispute else ''

    def rows(self) -> list[dict[str, Any]]:
        """The disputes with the present peers, for the member's status."""
        addresses = self._peers.addresses
        return [
            {
                'peer': peer,
                'address': join_address(*addresses[peer]),
                'kind': dispute.value,
                'log_end': self.log_ends.get(peer),
            }
            for peer, dispute in sorted({*self.refused.items(), *self.shown.items()})
            if peer in addresses
        ]
