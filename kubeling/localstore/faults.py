"""The faults of a local store that are in force.

Its invariant: the state of a member follows from all its faults together. So they may overlap, and end in any order.
"""

import asyncio
import contextlib
import math
from dataclasses import dataclass, field

from kubeling.chaos.timeline import Role, Strike, Timeline
from kubeling.cluster.directory.faults import CLIENTS, Fault, Kind
from kubeling.cluster.supervisor.member_faults import quality_of
from kubeling.localstore.faulty import FaultyMembers, controls_of, delay_syncs
from kubeling.localstore.member import CLIENTS_CHANGED
from kubeling.localstore.members import HEAL_S, Member, kill

CONFIRM_POLL_S = 0.005


@dataclass(eq=False)
class _Injected:
    fault: Fault
    member: Member
    strike: Strike
    is_timed: bool
    undo: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)


class StoreFaults:
    """Applies the faults to the members, and notes them in the timeline. Its methods raise MemberDied."""

    def __init__(self, store: FaultyMembers, timeline: Timeline) -> None:
        self._store = store
        self._timeline = timeline
        self._injected: list[_Injected] = []

    def of(self, member: Member | None) -> list[Fault]:
        """The faults of a member, or of all."""
        return [one.fault for one in self._select(member, None)]

    async def inject(self, fault: Fault, member: Member, seconds: float | None) -> None:
        """Return once the fault holds."""
        self._store.raise_deaths()
        if fault.kind == 'kill':
            if any(not one.is_timed for one in self._select(member, 'kill')):
                return
            self._note_end(self._end(self._select(member, 'freeze')))
        leads = self._timeline.role_at(member.place) is Role.LEADER
        name = f'{fault.kind} {CLIENTS}' if fault.peer == CLIENTS else fault.kind
        strike = Strike(name, member.place, leads, self._store.env.clock.monotonic(), math.inf)
        self._timeline.strikes.append(strike)
        injected = _Injected(fault, member, strike, is_timed=seconds is not None)
        self._injected.append(injected)
        if fault.is_of_links:
            injected.undo.enter_context(self._store.links.suffering(fault))
        self._apply(injected)
        if seconds is not None:
            timer = asyncio.get_running_loop().call_later(seconds, lambda: self._note_end(self._end([injected])))
            injected.undo.callback(timer.cancel)
        await self._until_applied(injected)

    async def heal(self, member: Member | None, kind: Kind | None) -> None:
        """End the faults of a member, or of all, that have this kind, or any. Killed members then answer again."""
        self._store.raise_deaths()
        ended = self._end(self._select(member, kind))
        self._note_end([one for one in ended if one.fault.kind != 'kill'])
        killed = [one for one in ended if one.fault.kind == 'kill']
        try:
            for one in ended:
                await self._until_applied(one)
            for one in killed:
                await self._store.serves(one.member, alone=True)
        finally:
            self._note_end(killed)

    def close(self) -> None:
        """Let no fault end by its time any more, which could start a member."""
        for one in self._injected:
            one.undo.close()

    def _select(self, member: Member | None, kind: Kind | None) -> list[_Injected]:
        return [one for one in self._injected if member in (None, one.member) and kind in (None, one.fault.kind)]

    def _end(self, ended: list[_Injected]) -> list[_Injected]:
        self._injected = [one for one in self._injected if one not in ended]
        for one in ended:
            one.undo.close()
            self._apply(one)
        return ended

    def _note_end(self, ended: list[_Injected]) -> None:
        for one in ended:
            one.strike.ended = self._store.env.clock.monotonic()

    def _apply(self, changed: _Injected) -> None:
        """Bring the member of a fault that has begun or ended into the state that all its faults demand."""
        member = changed.member
        faults = self.of(member)
        is_in_force = any(fault.kind == changed.fault.kind for fault in faults)
        if changed.fault.kind == 'kill':
            (kill if is_in_force else self._store.start)(member)
        elif changed.fault.kind == 'freeze':
            (member.freeze if is_in_force else member.thaw)()
        if changed.fault.sync_s:
            delay_syncs(member, max((fault.sync_s for fault in faults), default=0.0))
        if changed.fault.peer == CLIENTS:
            theirs = [fault for fault in faults if fault.peer == CLIENTS]
            outgoing = quality_of(member.name, CLIENTS, theirs)
            controls_of(member).set_clients(outgoing, quality_of(CLIENTS, member.name, theirs))
            member.signal(CLIENTS_CHANGED)

    async def _until_applied(self, changed: _Injected) -> None:
        """Wait until the member has changed the link to its clients. One that does not run does so when it goes on."""
        member = changed.member
        async with asyncio.timeout(HEAL_S):
            while changed.fault.peer == CLIENTS and not controls_of(member).has_applied_clients():
                if not member.is_running() or self._select(member, 'freeze'):
                    break
                await asyncio.sleep(CONFIRM_POLL_S)
        self._store.raise_deaths()
