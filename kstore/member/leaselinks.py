"""A second connection to each peer, so that lease renewals wait behind no entries and no snapshot.

It carries forwarded renewals, their answers, and the leader's question whether it still leads. None of that counts as a
heartbeat, which would hide a stalled main link. Nothing depends on a lease link: the main link can do the same, later.

The frames are those of forwarded requests, with a guard that marks them.
"""

from collections.abc import Callable
from typing import Any

from kstore.replication.peers import Peers
from kstore.wire import Op

MARKER = b'lease link'
"""The guard of each request on a lease link."""
NO_ID = 0
"""The id of a forwarded request whose answer is of no interest."""


class LeaseLinks:
    """The lease links of one member."""

    def __init__(self, main: Peers, term: Callable[[], int]) -> None:
        self._main = main
        self._term = term
        self.peers = main.second_links()
        self.on_confirmed: Callable[[int, int, int], None] = lambda peer, term, number: None
        """Called when a peer was still in the term that a question named."""

    def follow_main(self) -> None:
        """Dial the peers whose main link is up, and drop the others. An idle link would notice a restart too late."""
        self.peers.update({peer: address for peer, address in self._main.addresses.items() if self._main.up(peer)})

    def forward(self, peer: int, number: int, op: int, body: Any) -> bool:
        """Send a request; False if the link is down."""
        return self.peers.forward(peer, [number, op, body, MARKER])

    def answer(self, peer: int, item: Any) -> None:
        (self.peers if self.peers.up(peer) else self._main).answer(peer, item)

    def ask_term(self, term: int, number: int) -> None:
        """Ask all peers whether they are still in this term. `number` identifies the question."""
        for peer in self.peers.addresses:
            self.forward(peer, NO_ID, Op.ASK_TERM, [term, number])

    def take(self, peer: int, op: int, body: Any) -> bool:
        """Handle a question about the term, or its confirmation. Returns False for any other request."""
        if op not in (Op.ASK_TERM, Op.CONFIRM_TERM):
            return False
        term, number = body
        if op == Op.CONFIRM_TERM:
            self.on_confirmed(peer, term, number)
        elif term == self._term():
            self.forward(peer, NO_ID, Op.CONFIRM_TERM, body)
        return True
