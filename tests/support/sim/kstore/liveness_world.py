"""The store must make progress while faults last, on disks, links and machines as slow as the manual allows.

After a random history, a majority is repaired, and each other member gets a fault that stays. Then every client must
write, read, renew its lease and see its event, within a time that follows from the hardware of this seed. Next the
other members return, and must catch up without an election. At last a minority with the leader in it fails.

Source: TigerBeetle's article "Simulation Testing For Liveness", as to the method.
"""

import asyncio
import contextlib
import itertools
import random
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass

from kcore import tasks
from kcore.env.simulated.disk import LATENCY_S
from kcore.env.simulated.uplink import Uplink
from kstore.client import StoreClient
from kstore.client.watchstream import WatchStream
from kstore.errors import StoreError
from kstore.member.member import Member
from tests.support.sim.kstore.outage_world import stated_timeout_s
from tests.support.sim.kstore.raft_world import Violation
from tests.support.sim.kstore.store_world import Machine, StoreWorld

HISTORY_FAULTS = ('kill', 'pause', 'cut', 'transfer', 'reset')
LASTING_FAULTS = ('killed', 'frozen', 'unplugged', 'cut', 'deaf', 'mute', 'one link', 'hung disk', 'full disk')
"""An unplugged member loses its clients too. One that is cut, deaf or mute keeps them, and loses only its peers."""
LARGE_BYTES = 900_000
"""The size of a large Helm release."""
FAILOVER_S = 1.5
"""The time to leave a failed member and to elect another, on quick hardware."""
HUNG_DISK_S = 3.5
"""What a disk that hangs adds to that, because for so long it may be merely slow."""
CHATTER_BYTES_PER_S = 40_000
"""More than heartbeats and small writes take."""
LOADS = (0.0, 0.0, 0.0, 0.5, 0.9, 1.0)
"""The shares of their time for which members wait for a processor. A stretched timeout hides needless elections."""
NEVER_S = 1e6
USERS = 3


@dataclass(frozen=True)
class Hardware:
    """The disks, links and load of one seed, and the times that they explain."""

    sync_s: float
    """The mean time of a sync. Each takes from half of it to one and a half."""
    bits_per_s: float
    round_trip_s: float
    loss: float
    mixed: bool
    """Whether some disks are quick."""
    load: float

    @staticmethod
    def draw(rng: random.Random) -> Hardware:
        return Hardware(
            sync_s=rng.choice([LATENCY_S, LATENCY_S, 0.05, 0.25, 1.0]),
            bits_per_s=rng.choice([5e6, 20e6, 100e6, 10e9]),
            round_trip_s=rng.choice([0.0002, 0.0002, 0.03, 0.3]),
            loss=rng.choice([0, 0.01]),
            mixed=rng.random() < 0.25,
            load=rng.choice(LOADS),
        )

    def time_s(self, *, syncs: float = 0, round_trips: float = 0, size: float = 0) -> float:
        resent = 6 if self.loss and round_trips else 0
        return 1.5 * syncs * self.sync_s + (round_trips + resent) * self.round_trip_s + 8 * size / self.bits_per_s

    @property
    def request_s(self) -> float:
        """A request through a follower: it waits for the sync under way and its own, there and at the quorum."""
        return 0.15 + self.time_s(syncs=4, round_trips=5)

    @property
    def election_s(self) -> float:
        """Silence, a pre-vote, two votes and the first entry, and a client's connections to two members."""
        return max(FAILOVER_S, 1.3 * stated_timeout_s(self.load)) + self.time_s(syncs=5, round_trips=20)


@dataclass
class User:
    """A client with a key, a lease and a watch of its own."""

    client: StoreClient
    key: bytes
    lease: int
    watch: WatchStream


class LivenessWorld(StoreWorld):
    def __init__(self, seed: int) -> None:
        rng = random.Random(f'liveness {seed}')
        super().__init__(seed, members=rng.choice([3, 3, 3, 5]), faults=HISTORY_FAULTS, local=rng.random() < 0.2)
        self.options = {}  # nothing is tuned
        self.deadline_s = NEVER_S
        self.fault_every_s = 0.4
        self.hardware = Hardware.draw(rng)
        self.set_load(self.hardware.load)
        self.broken: dict[int, str] = {}
        """The fault of each member of the minority."""
        self.users: list[User] = []
        self.written_bytes = 0
        net = self.world.net
        net.delay_s = (0.0001, 0.0001)
        for name in [m.host.name for m in self.machines] + [f'client {n}' for n in range(USERS + 1)]:
            net.uplinks[name] = Uplink(self.world.rng)

    @property
    def healthy(self) -> list[Machine]:
        return [m for m in self.machines if m.id not in self.broken]

    @property
    def term(self) -> int:
        return max(m.member.node.term for m in self.healthy if m.member is not None)

    async def main(self, seconds: float) -> None:
        for machine in self.machines:
            self.start(machine)
        async with contextlib.AsyncExitStack() as stack:
            for n in range(USERS):
                client = await stack.enter_async_context(self.client())
                key = b'/user/%d' % n
                watch = await stack.enter_async_context(client.watch(key, None))
                self.users.append(User(client, key, await client.lease_grant(3600), watch))
            await self._make_history(seconds)
            await self._outlast_a_minority()
            await self._take_large_values()
            await self._let_the_minority_catch_up()
            await self._outlast_the_leader()

    # --- the acts ---------------------------------------------------------------------------------------------------

    async def _make_history(self, seconds: float) -> None:
        async with self.client() as client, self._writing(client, sizes=(100, 100, 2_000, 30_000)):
            await self.torment(asyncio.get_running_loop().time() + seconds)
        self._repair_all()
        await asyncio.sleep(0.01)  # a member that starts must exist before it gets its fault
        self._slow_down()

    async def _outlast_a_minority(self) -> None:
        await self._break(self.rng.sample(self.machines, len(self.machines) // 2))
        # The hardware has just changed, the history may have left an election half done, and logs differ.
        backlog_s = self.hardware.time_s(syncs=10, size=2 * len(self.machines) * self.written_bytes)
        async with self._demand('recovery', 3 * self._failover_s() + backlog_s, terms=4):
            for _ in range(3):
                await self._serve_all()
            await self._caught_up()
        for _ in range(2):
            async with self._demand('service', self.hardware.request_s, terms=0):
                await self._serve_all()

    async def _take_large_values(self) -> None:
        # The bytes go to a member, perhaps on to the leader, and from there to each follower.
        size = (len(self.machines) + 1) * LARGE_BYTES
        limit_s = 2 * self.hardware.request_s + self.hardware.time_s(size=size)
        users = self.rng.sample(self.users, self.rng.choice([1, 3]))
        # The bytes count together, because a broken standby may get its copy while the next value is written.
        async with self._demand('the large values', NEVER_S, terms=0, size=len(users) * size):
            for user in users:
                async with self._demand('a large value', limit_s, terms=0):
                    await self._put(user.client, b'/large' + user.key, LARGE_BYTES)
                    await self._caught_up()

    async def _let_the_minority_catch_up(self) -> None:
        """Bring the minority back under writes. A member that lags behind the leader's log needs a snapshot."""
        for _ in range(self.rng.choice([0, 1])):
            await asyncio.gather(*(self._put(self.users[0].client, b'/small', 10) for _ in range(100)))
            await asyncio.sleep(1)  # the log is cut after the next flush
        # What waited behind a cut arrives first, and a snapshot may repeat it.
        size = 2 * len(self.broken) * self.written_bytes
        before = max(self.ledger.leaders)
        for machine in self.machines:
            if self.broken.get(machine.id) == 'hung disk':
                await self.kill(machine)
        self._repair_all()
        self._slow_down()
        limit_s = 3 + 2 * self.hardware.request_s + self.hardware.time_s(syncs=30, round_trips=20, size=size)
        async with self._writing(self.users[0].client, sizes=(100,)):
            async with self._demand('a restart', 1 + self.hardware.time_s(syncs=5), terms=2):
                await self._until(lambda member: member.node.running)
            # Raft needs an election if a member returns with a later term, which it began before its fault.
            async with self._demand('catching up', limit_s, terms=int(self.term > before), size=size):
                await self._until(lambda member: all(map(member.peers.up, member.peers.addresses)))
                await self._caught_up()
                await self._caught_up()
            async with self._demand('keeping up', self.hardware.request_s, terms=0):
                await self._caught_up()

    async def _outlast_the_leader(self) -> None:
        await self._serve_all()
        leader = self.leader()
        assert leader is not None
        others = [m for m in self.machines if m is not leader]
        await self._break([leader, *self.rng.sample(others, len(self.machines) // 2 - 1)])
        limit_s = self._failover_s() + self.hardware.time_s(syncs=2)
        async with self._demand('failover', limit_s, terms=2):
            await self._serve_all()

    # --- faults -----------------------------------------------------------------------------------------------------

    def _repair_all(self) -> None:
        self.broken = {}
        self.world.net.heal()
        for machine in self.machines:
            machine.host.resume()
            machine.host.disk.capacity = None
            machine.host.disk.latency_s = LATENCY_S
            if machine.task is None:
                self.start(machine)

    def _slow_down(self) -> None:
        hardware = self.hardware
        for uplink in self.world.net.uplinks.values():
            uplink.bits_per_s = hardware.bits_per_s
            uplink.latency_s = hardware.round_trip_s / 2
            uplink.loss = hardware.loss
        for machine in self.machines:
            machine.host.disk.latency_s = LATENCY_S if hardware.mixed and machine.id % 2 else hardware.sync_s

    async def _break(self, minority: list[Machine]) -> None:
        net = self.world.net
        for machine in minority:
            fault = self.broken[machine.id] = self.rng.choice(LASTING_FAULTS)
            name = machine.host.name
            peers = [m.host.name for m in self.machines if m is not machine]
            if fault == 'killed':
                await self.kill(machine)
            elif fault == 'frozen':
                machine.host.pause()
            elif fault == 'unplugged':
                net.isolate(name)
            elif fault == 'one link':
                net.cut(name, self.rng.choice(peers))
            elif fault == 'hung disk':
                machine.host.disk.latency_s = NEVER_S
            elif fault == 'full disk':
                machine.host.disk.capacity = machine.host.disk.used
            for peer in peers:
                if fault in ('cut', 'deaf'):
                    net.cut(peer, name, both=False)
                if fault in ('cut', 'mute'):
                    net.cut(name, peer, both=False)

    # --- demands ----------------------------------------------------------------------------------------------------

    def _failover_s(self) -> float:
        return self.hardware.election_s + (HUNG_DISK_S if 'hung disk' in self.broken.values() else 0)

    @contextlib.asynccontextmanager
    async def _demand(self, what: str, limit_s: float, *, terms: int, size: int | None = None) -> AsyncIterator[None]:
        """Demand that the block ends in time, within so many new terms, and sends little more than `size` bytes."""
        if self.hardware.mixed and self._may_lead_on_slow_disk():
            # It may hand over to a member with a quick disk, and requests are then sent again.
            terms += 1
            limit_s = 2 * limit_s + self.hardware.election_s
            size = None
        term = self.term
        began = self.world.clock.monotonic()
        sent = self._sent_bytes()
        try:
            async with asyncio.timeout(limit_s):
                yield
        except (TimeoutError, StoreError) as e:
            await self.bury()
            raise Violation(f'liveness: no end of {what} in {limit_s:.1f} s ({e!r}): {self._describe()}') from e
        if self.term > term + terms:
            raise Violation(f'liveness: {what} took {self.term - term} terms: {self._describe()}')
        sent = self._sent_bytes() - sent
        if size is not None and sent > 1.1 * size + CHATTER_BYTES_PER_S * (self.world.clock.monotonic() - began):
            raise Violation(f'liveness: {what} took {sent} bytes, and needs {size}: {self._describe()}')

    def _may_lead_on_slow_disk(self) -> bool:
        leader = self.leader()
        return leader is None or leader.id in self.broken or leader.host.disk.latency_s > LATENCY_S

    def _sent_bytes(self) -> int:
        return sum(uplink.sent_bytes for uplink in self.world.net.uplinks.values())

    def _describe(self) -> str:
        states = [m.member.node.status() for m in self.machines if m.member is not None and m.member.node.running]
        members = [f'{s.id} {s.role} in {s.term}, applied {s.applied} of {s.last}' for s in states]
        return f'{self.hardware}, {self.broken}, {members}, clients at {[u.client.endpoint for u in self.users]}'

    async def _serve_all(self) -> None:
        """Have each user read, renew its lease, and see the event of a write that the next user makes."""

        async def write_and_see(writer: User, watcher: User) -> None:
            revision = (await writer.client.put(watcher.key, b'')).revision
            while (await anext(watcher.watch)).revision < revision:
                pass

        async def renew(user: User) -> None:
            if not await user.client.lease_keepalive(user.lease):
                raise Violation(f'the lease of {user.key!r} has ended')

        await asyncio.gather(
            *itertools.starmap(write_and_see, itertools.pairwise([*self.users, self.users[0]])),
            *map(renew, self.users),
            *(user.client.get(user.key) for user in self.users),
        )

    async def _caught_up(self) -> None:
        """Wait until each healthy member that the leader reaches has applied what is committed now."""
        index = max(self.ledger.entries)

        def is_done(member: Member) -> bool:
            leader = self.leader()
            host = self.machines[member.config.id - 1].host
            out_of_reach = leader is not None and self.world.net.is_cut(leader.host.name, host.name)
            return out_of_reach or member.fsm.applied_index >= index

        await self._until(is_done)

    async def _until(self, holds: Callable[[Member], bool]) -> None:
        while not all(m.member is not None and holds(m.member) for m in self.healthy):
            await asyncio.sleep(0.02)

    async def _put(self, client: StoreClient, key: bytes, size: int) -> None:
        self.written_bytes += size
        await client.put(key, bytes(size))

    @contextlib.asynccontextmanager
    async def _writing(self, client: StoreClient, sizes: tuple[int, ...]) -> AsyncIterator[None]:
        async def write() -> None:
            while True:
                await self._put(client, b'/small', self.rng.choice(sizes))
                await asyncio.sleep(0.05)

        writer = tasks.start_detached('writer', write())
        try:
            yield
        finally:
            await tasks.stop(writer)


def simulate(seed: int, seconds: float = 2.0) -> LivenessWorld:
    """One seeded run, whose random history lasts `seconds`. Raises Violation."""
    world = LivenessWorld(seed)
    world.run(seconds)
    return world
