"""The faults that `scripts/chaos` inflicts on a store. Each strikes, lasts a while, and is repaired."""

from __future__ import annotations

import asyncio
import contextlib
import random
import resource
import signal
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path

from kstore import datadir
from kstore.config import ADVICE
from kstore.errors import StoreError
from scripts.chaos_runs import bits
from scripts.chaos_runs.deck import deal
from scripts.chaos_runs.member import POWER_FAILS
from scripts.chaos_runs.record import Record
from scripts.chaos_runs.store import HEAL_S, Cluster, Member

FILES = {'log': r'/wal/', 'tables': r'/data\.mdb$', 'snapshot': r'\.(chunk|meta)$'}
YEAR_S = 365 * 86400.0
OUTAGE = 'power cut of all'
DYING_S = 0.05
"""Time for a member to reach its next sync once the power fails."""

Fault = Callable[[Member, float], Awaitable[None]]


class Torment:
    """Inflicts the faults.

    At most a minority suffers at once, except in a power cut of all. Half of them hit the leader.
    """

    def __init__(self, cluster: Cluster, record: Record, rng: random.Random, only: str) -> None:
        self._cluster = cluster
        self._record = record
        self._rng = rng
        self.struck: Counter[str] = Counter()
        self.unsynced_bytes = 0
        self._faults: dict[str, Fault] = {
            'kill -9': self._kill,
            'SIGSTOP': self._stop,
            'cut': partial(self._cut, both=True),
            'cut one way': partial(self._cut, both=False),
            'full disk': partial(self._fill, tables=False),
            'full tables': partial(self._fill, tables=True),
            'clock jump': self._jump,
            'power cut': lambda member, pause_s: self._cut_power([member], pause_s),
            OUTAGE: lambda _, __: self._cut_power(cluster.members, 0.0),
        }
        if len(cluster.members) >= 3:  # else no member could replace the damaged one
            self._faults |= {f'flipped bit ({kind})': partial(self._flip, kind=kind) for kind in (*FILES, 'other')}
        self._deck = deal(self._faults, only, rng)

    async def run(self, leader: Callable[[], tuple[str, int] | None], until: asyncio.Event) -> None:
        members = self._cluster.members
        rng = self._rng
        under_way: dict[int, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            for kind in self._deck:
                await asyncio.sleep(rng.uniform(0.3, 2.0))
                faults_max = 1 if kind == OUTAGE else max(1, (len(members) - 1) // 2)
                while len(under_way := {p: t for p, t in under_way.items() if not t.done()}) >= faults_max:
                    await asyncio.wait(under_way.values(), return_when=asyncio.FIRST_COMPLETED)
                if until.is_set():
                    break
                healthy = [m for m in members if m.place not in under_way]
                leading = [m for m in healthy if m.address == leader()]
                victim = rng.choice(leading if leading and rng.random() < 0.5 else healthy)
                role = ' (leader)' if victim in leading else ''
                self._record.say(kind if kind == OUTAGE else f'{kind}: member {victim.id}{role}')
                under_way[victim.place] = group.create_task(self._strike(kind, victim, rng.uniform(0.3, 4.0)))
                if kind == OUTAGE:
                    await under_way[victim.place]

    async def _strike(self, kind: str, member: Member, pause_s: float) -> None:
        self.struck[kind] += 1
        await self._faults[kind](member, pause_s)

    async def _kill(self, member: Member, pause_s: float) -> None:
        await member.kill()
        await asyncio.sleep(pause_s)
        await self._restart([member])

    async def _restart(self, members: Sequence[Member]) -> None:
        for member in members:
            await self._cluster.start(member)
        for member in members:
            await self._cluster.serves(member)

    async def _stop(self, member: Member, pause_s: float) -> None:
        member.signal(signal.SIGSTOP)
        await asyncio.sleep(pause_s)
        member.signal(signal.SIGCONT)

    async def _cut(self, member: Member, pause_s: float, *, both: bool) -> None:
        self._cluster.links.cut(member.place, both=both)
        await asyncio.sleep(pause_s)
        self._cluster.links.heal(member.place)

    async def _fill(self, member: Member, pause_s: float, *, tables: bool) -> None:
        """Simulate a full disk: neither the log nor the tables can grow, or with `tables` only the larger one."""
        segments = [size for p in sorted(member.data.glob('wal/*.wal')) if (size := _size(p))]
        member.limit_files(max([*segments[-1:], _size(member.data / 'state' / 'data.mdb') * tables]))
        await asyncio.sleep(pause_s)
        member.limit_files(resource.RLIM_INFINITY)

    async def _jump(self, member: Member, _: float) -> None:
        """Make a member's clock jump. It stays wrong, through restarts, until its next jump."""
        member.controls.set_clock(self._rng.choice([-YEAR_S, -3600.0, 3600.0, YEAR_S]))

    async def _cut_power(self, members: Sequence[Member], pause_s: float) -> None:
        for member in members:
            member.signal(POWER_FAILS)
        await asyncio.sleep(DYING_S)
        await asyncio.gather(*(member.kill() for member in members))
        self.unsynced_bytes += sum(member.controls.lose_unsynced(self._rng) for member in members)
        await asyncio.sleep(pause_s)
        await self._restart(members)

    async def _flip(self, member: Member, _: float, *, kind: str) -> None:
        """Flip a bit. The member must go on serving the right values, or exit with the remedy. Then it is replaced."""
        cluster = self._cluster
        rng = self._rng
        if kind == 'snapshot':
            await cluster.renew(member)
            await self._stop_in_a_snapshot(member)
        else:
            member.signal(signal.SIGSTOP)
        files = bits.by_kind(member.data.rglob('*'), FILES).get(kind)
        if files:
            file = rng.choice(files)
            member.damaged = True
            offset = bits.flip(file, rng, self._record.some_bytes(rng) if rng.random() < 0.5 else b'')
            self._record.say(f'  byte {offset} of {file.relative_to(member.root)}')
        else:
            self.struck[f'flipped bit ({kind})'] -= 1
        if rng.random() < 0.5:  # the damage happens under a running member
            member.signal(signal.SIGCONT)
            await self._examine(member)
        await member.kill()
        await cluster.start(member)
        if not await self._examine(member):
            self._record.say(f'  member {member.id} refuses to serve and is replaced')
            if ADVICE not in datadir.damage(member.data, cluster.env.disk):
                cluster.deaths.append(f'damaged member {member.id} named no remedy: {member.last_words}')
            await cluster.renew(member)
        member.damaged = False
        await cluster.promote(member)

    async def _stop_in_a_snapshot(self, member: Member) -> None:
        """Stop a new member once it has stored part of a snapshot. A young cluster sends it the log instead."""
        caught_up = asyncio.ensure_future(self._cluster.serves(member))
        while not caught_up.done() and not any(member.data.glob('*/*.chunk')):
            await asyncio.wait([caught_up], timeout=0.002)
        member.signal(signal.SIGSTOP)
        caught_up.cancel()

    async def _examine(self, member: Member) -> bool:
        """Compare all that a suspect member answers with what was acknowledged. False if it has ended."""
        async with asyncio.timeout(HEAL_S):
            while await self._cluster.serves(member):
                with contextlib.suppress(StoreError):  # it may notice the damage only now
                    async with self._cluster.client_of(member, 5.0) as client:
                        await self._record.compare(client)
                    return True
        return False


def _size(file: Path) -> int:
    """A file's size; 0 if the member has just removed it."""
    try:
        return file.stat().st_size
    except FileNotFoundError:
        return 0
