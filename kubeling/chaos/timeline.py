"""The course of a run: its writes, its faults, and the role that each member claimed.

All times are those of the event loop.
"""

import asyncio
from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from itertools import pairwise
from typing import NamedTuple, NoReturn

from kstore.client import StoreClient
from kstore.errors import StoreError

POLL_S = 0.05
NO_MEMBER = 0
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
    """The place of the member that it hit; None if it hit all, and NO_MEMBER if it hit another component."""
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
    span: tuple[float, float] | None = None
    """The run's beginning and end, if they are not those of its writes."""

    @property
    def began(self) -> float:
        return self.span[0] if self.span else self.writes[0].began

    @property
    def ended(self) -> float:
        """The end of the last write that was begun. An earlier one may wait for its timeout much longer."""
        return self.span[1] if self.span else max(self.writes).ended

    def between(self, began: float, ended: float) -> Timeline:
        """A copy of a run that goes on. Its faults end with it at the latest."""
        strikes = [replace(strike, ended=min(strike.ended, ended)) for strike in self.strikes]
        roles = {place: list(changes) for place, changes in self.roles.items()}
        return Timeline(list(self.writes), strikes, roles, dict(self.elections), (began, ended))

    async def follow_role(self, place: int, connect: Callable[[], StoreClient]) -> NoReturn:
        """Keep asking a member for its role. connect: makes a client of it alone, with the deadline SILENT_S."""
        loop = asyncio.get_running_loop()
        changes = self.roles[place] = [(loop.time(), Role.SILENT)]

        def note(moment: float, role: Role) -> None:
            if role is not self.role_at(place):
                changes.append((moment, role))

        while True:
            asked = loop.time()
            try:
                async with connect() as client:
                    while True:
                        status = await client.status()
                        by_leader = {status['member']: Role.LEADER, 0: Role.LEADERLESS}
                        note(loop.time(), by_leader.get(status['leader'] or 0, Role.FOLLOWER))
                        if self.role_at(place) is Role.LEADER:
                            self.elections.setdefault(status['term'], Election(loop.time(), place))
                        await asyncio.sleep(POLL_S)
                        asked = loop.time()
            except StoreError:
                note(asked, Role.SILENT)
                await asyncio.sleep(POLL_S)

    def role_at(self, place: int) -> Role:
        _, role = self.roles[place][-1]
        return role

    def is_whole(self) -> bool:
        """Whether one member leads and all others follow, or there are no members."""
        others = [role for role in map(self.role_at, self.roles) if role is not Role.FOLLOWER]
        return others == [Role.LEADER] or not self.roles

    def pauses(self) -> list[float]:
        """For each fault, the longest time without an acknowledged write that ended before the next fault began."""
        starts = [strike.began for strike in self.strikes]
        longest = [0.0] * len(starts)
        acknowledged = [write.ended for write in self.writes if write.is_acknowledged]
        # A pause that no write has ended lasts at least as long as the last fault.
        for before, after in pairwise([*acknowledged, *(strike.ended for strike in self.strikes[-1:])]):
            latest = bisect_left(starts, after) - 1
            if latest >= 0:
                longest[latest] = max(longest[latest], after - before)
        return longest

    def long_pauses(self, limit_s: float | None) -> list[str]:
        """A sentence for each fault whose pause was over the limit, if there is one."""
        return [
            f'writes paused for {pause_s:.2f} s during "{strike.case}"'
            for strike, pause_s in zip(self.strikes, self.pauses(), strict=True)
            if limit_s is not None and pause_s > limit_s
        ]


def longest_gap(moments: Sequence[float], began: float, now: float) -> float:
    """The longest time since `began` without one of the sorted moments."""
    return max(after - before for before, after in pairwise([began, *moments[bisect_left(moments, began) :], now]))
