"""The faults that `scripts/chaos` inflicts on a store. Each strikes, lasts a while, and is repaired."""

import asyncio
import contextlib
import random
import resource
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from kstore import datadir
from kstore.config import ADVICE
from kstore.errors import StoreError
from kubeling.chaos.cases import BITS_PER_S, DELAY_S, LARGE_BYTES, SLOW_ELECTION, SYNC_S
from kubeling.chaos.deck import deal
from kubeling.chaos.timeline import Strike
from kubeling.cluster.directory.faults import Direction, Fault
from kubeling.localstore.faulty import controls_of, delay_syncs, limit_files
from kubeling.localstore.member import POWER_FAILS
from kubeling.localstore.members import HEAL_S, POLL_S, Member, kill
from scripts.chaos_runs import bits
from scripts.chaos_runs.record import Record
from scripts.chaos_runs.store import Cluster
from tests.lab.live_files import paths_matching

FILES = {'log': r'/wal/', 'tables': r'/data\.mdb$', 'snapshot': r'\.(chunk|meta)$'}
YEAR_S = 365 * 86400.0
OUTAGE = 'power cut of all'
KILL_OF_ALL = 'kill -9 of all'
NARROW = 'narrow links'
LONG_S = 12.0
"""The time of the faults that outlast the timeouts of both stores and of their clients."""
LEADER_SHARE = 2 / 3
"""The share of the faults that hit the leader."""
DYING_S = 0.05
"""Time for a member to reach its next sync once the power fails."""

Inflict = Callable[[Member, float], Awaitable[None]]


class Torment:
    """Inflicts the faults. At most a minority suffers at once, unless a fault is one of all members."""

    def __init__(
        self, cluster: Cluster, record: Record, rng: random.Random, only: str, max_pause_s: float | None
    ) -> None:
        self._max_pause_s = max_pause_s
        self._cluster = cluster
        self._record = record
        self._rng = rng
        self.struck: Counter[str] = Counter()
        self.unsynced_bytes = 0
        self._faults: dict[str, Inflict] = {
            'kill -9': self._kill,
            'SIGSTOP': self._stop,
            'long freeze': lambda member, _: self._stop(member, LONG_S),
            'cut': self._cut,
            'cut one way': partial(self._cut, direction='out'),
            'cut in': partial(self._cut, direction='in'),
            'cut one link': self._cut_link,
            'long partition': lambda member, _: self._cut(member, LONG_S),
            'slow link': self._delay,
            NARROW: self._narrow,
        }
        self._faults |= {KILL_OF_ALL: self._kill_all} if cluster.is_compared else self._faults_with_hooks()
        # A fault draws more or fewer numbers as it goes. The schedule must not depend on that.
        self._schedule = random.Random(rng.random())
        self._deck = deal(self._faults, only, self._schedule)

    def _faults_with_hooks(self) -> dict[str, Inflict]:
        """The faults that need the hooks of `kubeling.localstore.member`, or know our files."""
        members = self._cluster.members
        faults: dict[str, Inflict] = {
            'full disk': partial(self._fill, tables=False),
            'full tables': partial(self._fill, tables=True),
            'slow disk': self._slow_disk,
            SLOW_ELECTION: self._kill_on_slow_disks,
            'clock jump': self._jump,
            'power cut': lambda member, pause_s: self._cut_power([member], pause_s),
            OUTAGE: lambda _, __: self._cut_power(members, 0.0),
        }
        if len(members) >= 3:  # else no member could replace the damaged one
            faults |= {f'flipped bit ({kind})': partial(self._flip, kind=kind) for kind in (*FILES, 'other')}
        return faults

    async def run(
        self,
        leads: Callable[[Member], bool],
        until: asyncio.Event,
        *,
        between: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Inflict faults until the event is set. With `between` they come singly, and it is awaited around each."""
        members = self._cluster.members
        under_way: dict[int, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            for kind in self._deck:
                await asyncio.sleep(self._schedule.uniform(0.3, 2.0))
                hits_all = kind in {OUTAGE, KILL_OF_ALL, NARROW}
                faults_max = 1 if hits_all or between else max(1, (len(members) - 1) // 2)
                while len(under_way := {p: t for p, t in under_way.items() if not t.done()}) >= faults_max:
                    await asyncio.wait(under_way.values(), return_when=asyncio.FIRST_COMPLETED)
                if between:
                    await between()
                if until.is_set():
                    break
                victim = self._choose([m for m in members if m.place not in under_way], leads)
                role = ' (leader)' if leads(victim) else ''
                self._record.say(kind if hits_all else f'{kind}: member {victim.id}{role}')
                now = asyncio.get_running_loop().time()
                strike = Strike(kind, None if hits_all else victim.place, hits_all or leads(victim), now, now)
                pause_s = self._schedule.uniform(0.3, 4.0)
                under_way[victim.place] = group.create_task(self._strike(strike, victim, pause_s))
                if hits_all:
                    await under_way[victim.place]

    def _choose(self, healthy: Sequence[Member], leads: Callable[[Member], bool]) -> Member:
        """Choose a victim. This always draws two numbers, so that a seed gives the same roles in every store."""
        wants_leader = self._schedule.random() < LEADER_SHARE
        candidates = [member for member in healthy if leads(member) == wants_leader] or healthy
        return candidates[int(self._schedule.random() * len(candidates))]

    async def _strike(self, strike: Strike, member: Member, pause_s: float) -> None:
        self.struck[strike.kind] += 1
        self._record.timeline.strikes.append(strike)
        await self._faults[strike.kind](member, pause_s)
        strike.ended = asyncio.get_running_loop().time()

    async def _last(self, seconds: float) -> None:
        """Let a fault last. With a limit for pauses it stays until a write succeeds, so that no repair hides one."""
        await asyncio.sleep(seconds)
        if self._max_pause_s:
            now = asyncio.get_running_loop().time
            last_ack = self._record.last_ack
            while self._record.last_ack == last_ack and now() - last_ack <= self._max_pause_s:  # noqa: ASYNC110
                await asyncio.sleep(POLL_S)

    async def _kill_all(self, _: Member, __: float) -> None:
        kill(*self._cluster.members)
        await self._cluster.run(*self._cluster.members)

    async def _kill(self, member: Member, pause_s: float) -> None:
        kill(member)
        await self._last(pause_s)
        await self._cluster.run(member)

    async def _stop(self, member: Member, pause_s: float) -> None:
        member.freeze()
        await self._last(pause_s)
        member.thaw()

    async def _cut(self, member: Member, pause_s: float, *, direction: Direction = 'both', peer: str = '') -> None:
        with self._cluster.links.suffering(Fault('cut', member.name, peer, direction)):
            await self._last(pause_s)

    async def _cut_link(self, member: Member, pause_s: float) -> None:
        members = self._cluster.members
        await self._cut(member, pause_s, peer=members[member.place % len(members)].name)

    async def _delay(self, member: Member, pause_s: float) -> None:
        with self._cluster.links.suffering(Fault('slow', member.name, delay_s=DELAY_S)):
            await self._last(pause_s)

    async def _narrow(self, _: Member, pause_s: float) -> None:
        """Limit the bandwidth of all links, and send a large value over them."""
        faults = [Fault('slow', member.name, bits_per_s=BITS_PER_S) for member in self._cluster.members]
        with self._cluster.links.suffering(*faults):
            try:
                async with self._cluster.client(LONG_S) as client:
                    await client.put(b'/chaos-large', self._rng.randbytes(LARGE_BYTES))
            except StoreError as e:
                self._record.say(f'  the large value was not acknowledged: {e}')
            await self._last(pause_s)

    async def _slow_disk(self, member: Member, pause_s: float) -> None:
        with _slow_disks([member]):
            await self._last(pause_s)

    async def _kill_on_slow_disks(self, member: Member, pause_s: float) -> None:
        with _slow_disks(self._cluster.members):
            kill(member)
            await self._last(pause_s)
        await self._cluster.run(member)

    async def _fill(self, member: Member, pause_s: float, *, tables: bool) -> None:
        """Simulate a full disk: neither the log nor the tables can grow, or with `tables` only the larger one."""
        segments = [size for p in sorted(member.data.glob('wal/*.wal')) if (size := _size(p))]
        limit_files(member, max([*segments[-1:], _size(member.data / 'state' / 'data.mdb') * tables]))
        await self._last(pause_s)
        limit_files(member, resource.RLIM_INFINITY)

    async def _jump(self, member: Member, _: float) -> None:
        """Make a member's clock jump. It stays wrong, through restarts, until its next jump."""
        controls_of(member).set_clock(self._rng.choice([-YEAR_S, -3600.0, 3600.0, YEAR_S]))

    async def _cut_power(self, members: Sequence[Member], pause_s: float) -> None:
        for member in members:
            member.signal(POWER_FAILS)
        await asyncio.sleep(DYING_S)
        kill(*members)
        self.unsynced_bytes += sum(controls_of(member).lose_unsynced(self._rng) for member in members)
        await asyncio.sleep(pause_s)
        await self._cluster.run(*members)

    async def _flip(self, member: Member, _: float, *, kind: str) -> None:
        """Flip a bit. The member must go on serving the right values, or exit with the remedy. Then it is replaced."""
        cluster = self._cluster
        rng = self._rng
        if kind == 'snapshot':
            await cluster.renew(member)
            await self._stop_in_a_snapshot(member)
        else:
            member.freeze()
        files = bits.by_kind(member.data, FILES).get(kind)
        if files:
            file = rng.choice(files)
            member.damaged = True
            offset = bits.flip(file, rng, self._record.some_bytes(rng) if rng.random() < 0.5 else b'')
            self._record.say(f'  byte {offset} of {file.relative_to(member.root)}')
        else:
            self.struck[f'flipped bit ({kind})'] -= 1
        if rng.random() < 0.5:  # the damage happens under a running member
            member.thaw()
            await self._examine(member)
        kill(member)
        cluster.start(member)
        if not await self._examine(member):
            self._record.say(f'  member {member.id} refuses to serve and is replaced')
            if ADVICE not in datadir.damage_note(member.data, cluster.env.disk):
                member.deaths.append(f'damaged member {member.id} named no remedy: {member.last_words}')
            await cluster.renew(member)
        member.damaged = False
        await cluster.promote(member)

    async def _stop_in_a_snapshot(self, member: Member) -> None:
        """Stop a new member once it has stored part of a snapshot. A young cluster sends it the log instead."""
        caught_up = asyncio.ensure_future(self._cluster.serves(member))
        while not caught_up.done() and not paths_matching(member.data, '*/*.chunk'):
            await asyncio.wait([caught_up], timeout=0.002)
        member.freeze()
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


@contextlib.contextmanager
def _slow_disks(members: Sequence[Member]) -> Iterator[None]:
    for member in members:
        delay_syncs(member, SYNC_S)
    yield
    for member in members:
        delay_syncs(member, 0.0)


def _size(file: Path) -> int:
    """A file's size; 0 if the member has just removed it."""
    try:
        return file.stat().st_size
    except FileNotFoundError:
        return 0
