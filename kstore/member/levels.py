"""Raises the store's level (see `kstore.wire.LEVEL`) as soon as all members know it.

Until then every member refuses a command that needs it. The leader holds that refusal back, tries to raise the level,
and then passes it on: `Outdated` tells the client to send the command again.

A member tells its level in its hello. That stays true while it is down, because no earlier program opens its data.
"""

import asyncio
from collections.abc import Callable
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
    """Raises the store's feature level at the leader, once all members support the new level."""

    def __init__(self, node: Node, fsm: StoreFsm, peers: Peers, tickets: Tickets) -> None:
        self._node = node
        self._fsm = fsm
        self._peers = peers
        self._tickets = tickets

    def raise_if_known(self) -> None:
        """Raise the store's level if all members support it.

        Call it after a change of leader, members or peer links.
        """
        if self._fsm.level < LEVEL and self._node.is_leader and not self._behind():
            self._raise(lambda raised: None)

    def outdated(self, ticket: Ticket, refusal: bytes, looks: int = LOOKS) -> None:
        """Answer a write with its `refusal` once the level is raised, or say why it cannot be."""
        if self._fsm.level == LEVEL:
            self._tickets.finish(ticket, refusal)
            return
        if not self._node.is_leader:
            self._tickets.retry(ticket, uncertain=False)
            return
        behind = self._behind()
        if not behind:
            self._raise(
                lambda raised: (
                    self._tickets.finish(ticket, refusal) if raised else self._tickets.retry(ticket, uncertain=False)
                )
            )
        elif looks and not any(behind.values()):
            asyncio.get_running_loop().call_later(2 * REDIAL_S_MAX / LOOKS, self.outdated, ticket, refusal, looks - 1)
        else:
            why = ', '.join(f'member {m} {"is older" if level else "has not answered"}' for m, level in behind.items())
            self._tickets.fail(ticket, Refused(f'this request needs level {LEVEL} on every member, but {why}'))

    def _members(self) -> list[int]:
        return sorted({*confchange.members(self._node.status().conf), *self._fsm.added_members()})

    def _behind(self) -> dict[int, int]:
        """The members that have not shown the newest level, each with its own; 0 for one that has not answered."""
        levels = {m: self._peers.levels.get(m, 0) for m in self._members() if m != self._node.config.id}
        return {m: level for m, level in levels.items() if level < LEVEL}

    def _raise(self, then: Callable[[bool], None]) -> None:
        def done(result: Any) -> None:
            raised = isinstance(result, bytes) and result[0] == OK
            if raised:
                log.info('level was raised', to=LEVEL)
            then(raised)

        self._node.propose(Command(Action.UPGRADE, [self._members()]).encode(), done)
