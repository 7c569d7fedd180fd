"""Raises the store's level (see `kstore.wire.LEVEL`) at the first command that needs it, once all members know it.

Until then every member refuses such a command, as those of 0.2.0 do. The leader holds that refusal back, raises the
level, and then passes it on: `Outdated` tells the client to send the command again. A store that uses nothing new
stays at level 1, and pays nothing.

A member tells its level in its hello. That stays true while it is down, because no earlier program opens its data.
"""

from __future__ import annotations

import asyncio
from typing import Any

import structlog

from kstore.command import Action, Command
from kstore.errors import OK, Refused
from kstore.member.tickets import Ticket, Tickets
from kstore.raft import confchange
from kstore.replication.node import Node
from kstore.replication.peers import REDIAL_S_MAX, Peers
from kstore.state.fsm import StoreFsm
from kstore.wire import LEVEL

log = structlog.get_logger('kstore.member')

LOOKS = 8
"""How often the leader looks for a member that it has not reached yet: for two of the longest pauses between dials."""


class Levels:
    """The leader's part in raising the level."""

    def __init__(self, node: Node, fsm: StoreFsm, peers: Peers, tickets: Tickets) -> None:
        self._node = node
        self._fsm = fsm
        self._peers = peers
        self._tickets = tickets

    def outdated(self, ticket: Ticket, refusal: bytes, looks: int = LOOKS) -> None:
        """Answer a write with its `refusal` once the level is raised, or say why it cannot be."""
        if self._fsm.level == LEVEL:
            self._tickets.finish(ticket, refusal)
            return
        if not self._node.is_leader:
            self._tickets.retry(ticket, uncertain=False)
            return
        members = sorted({*confchange.members(self._node.status().conf), *self._fsm.added_members()})
        levels = {m: self._peers.levels.get(m, 0) for m in members if m != self._node.config.id}
        behind = [m for m, level in levels.items() if level < LEVEL]
        if not behind:
            self._raise(ticket, refusal, members)
        elif looks and not any(levels[m] for m in behind):
            asyncio.get_running_loop().call_later(2 * REDIAL_S_MAX / LOOKS, self.outdated, ticket, refusal, looks - 1)
        else:
            why = ', '.join(f'member {m} {"is older" if levels[m] else "has not answered"}' for m in behind)
            self._tickets.fail(ticket, Refused(f'this request needs a release after 0.2.0 on every member, but {why}'))

    def _raise(self, ticket: Ticket, refusal: bytes, members: list[int]) -> None:
        def done(result: Any) -> None:
            if isinstance(result, bytes) and result[0] == OK:
                log.info('level was raised, members of 0.2.0 can no longer join', to=LEVEL)
                self._tickets.finish(ticket, refusal)
            else:
                self._tickets.retry(ticket, uncertain=False)

        self._node.propose(Command(Action.UPGRADE, [members]).encode(), done)
