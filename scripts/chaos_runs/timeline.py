"""The course of a run of `scripts/chaos`: its writes, its faults, and the role that each member claimed.

All times are those of the event loop.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_left
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import pairwise
from typing import NamedTuple, NoReturn

from kstore.errors import StoreError
from scripts.chaos_runs.store import POLL_S, Cluster, Member

SILENT_S = 0.3
"""The time after which a member counts as not answering."""


class Role(StrEnum):
    LEADER = 'leads'
    FOLLOWER = 'follows'
    LEADERLESS = 'knows no leader'
    SILENT = 'does not answer'


class Write(NamedTuple):
    began: float
    ended: float
    is_acknowledged: bool


class Election(NamedTuple):
    """The moment at which a member was first seen to lead in a term."""

    moment: float
    place: int


@dataclass
class Strike:
    """One fault, from its start until it is repaired."""

    kind: str
    place: int | None
    """The place of the member that it hit; None if it hit all."""
    hit_leader: bool
    began: float
    ended: float

    @property
    def case(self) -> str:
        if self.place is None:
            return self.kind
        return f'{self.kind}, {"leader" if self.hit_leader else "follower"}'


@dataclass
class Timeline:
    writes: list[Write] = field(default_factory=list)
    """The puts of all writers, in the order of their ends."""
    strikes: list[Strike] = field(default_factory=list)
    roles: dict[int, list[tuple[float, Role]]] = field(default_factory=dict)
    """For the place of each member, the changes of its role."""
    elections: dict[int, Election] = field(default_factory=dict)
    """The winner of each term."""

    @property
    def began(self) -> float:
        return self.writes[0].began

    @property
    def ended(self) -> float:
        """The end of the last write that was begun. An earlier one may wait for its timeout much longer."""
        return max(self.writes).ended

    async def follow_role(self, cluster: Cluster, member: Member) -> NoReturn:
        """Keep asking a member for its role."""
        loop = asyncio.get_running_loop()
        changes = self.roles[member.place] = [(loop.time(), Role.SILENT)]

        def note(moment: float, role: Role) -> None:
            if role is not self.role_of(member):
                changes.append((moment, role))

        while True:
            asked = loop.time()
            try:
                async with cluster.client_of(member, SILENT_S) as client:
                    while True:
                        status = await client.status()
                        by_leader = {status['member']: Role.LEADER, 0: Role.LEADERLESS}
                        note(loop.time(), by_leader.get(status['leader'] or 0, Role.FOLLOWER))
                        if self.role_of(member) is Role.LEADER:
                            self.elections.setdefault(status['term'], Election(loop.time(), member.place))
                        await asyncio.sleep(POLL_S)
                        asked = loop.time()
            except StoreError:
                note(asked, Role.SILENT)
                await asyncio.sleep(POLL_S)

    def role_of(self, member: Member) -> Role:
        _, role = self.roles[member.place][-1]
        return role

    def pauses(self) -> list[float]:
        """For each fault, the longest time without an acknowledged write that ended before the next fault began."""
        starts = [strike.began for strike in self.strikes]
        longest = [0.0] * len(starts)
        for before, after in pairwise(write.ended for write in self.writes if write.is_acknowledged):
            latest = bisect_left(starts, after) - 1
            if latest >= 0:
                longest[latest] = max(longest[latest], after - before)
        return longest
