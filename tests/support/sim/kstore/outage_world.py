"""One fault strikes a store with the default settings, and stays. The result is the longest pause of a writer."""

import asyncio
from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Any

from kcore import tasks
from kstore.client import StoreClient
from tests.support.sim.kstore.store_world import PORT, Machine, StoreWorld

LINK_FAULTS = ('cut', 'deaf', 'mute', 'one link', 'one link in', 'one link out', 'unplugged', 'minority')
"""A deaf member receives nothing from its peers, and a mute one reaches none. An unplugged one loses its clients too.

The one link lies between the leader and a follower. A minority is the leader with one follower, of five members.
The world also knows the faults `killed` and `frozen`, and `clients`, which cuts only the clients off from the victim.
"""
WRITERS = 2
WRITE_PAUSE_S = 0.05
REST_S = 3.0
"""The time without writes after which a store on one machine rests."""


def stated_timeout_s(load: float) -> float:
    """The election timeout in docs/operate/operations.md: 0.5 s, 1 s at half load, and 2 s at full load."""
    return max(0.5 + load, 2 * load)


class OutageWorld(StoreWorld):
    """Two clients write at the victim, which is the leader or a follower. They may move to any member."""

    def __init__(
        self,
        seed: int,
        fault: str,
        *,
        victim: str = 'leader',
        members: int = 3,
        load: float = 0.0,
        store: str = 'remote',
    ) -> None:
        """Set up a run.

        store: `remote` for several machines, `local` for one, `resting` for one on which nobody has written lately,
        or `read` for one on which the clients have only read.
        """
        super().__init__(seed, members=members, faults=(), local=store != 'remote')
        self.options = {}
        self.deadline_s = 30.0
        self.world.net.delay_s = (0.0001, 0.001)
        self.set_load(load)
        self.fault = fault
        self.hits_leader = victim == 'leader'
        self.store = store
        self.pause_s = 0.0
        self.elections = 0
        """The leaders that were elected after the fault."""

    async def main(self, seconds: float) -> None:
        for machine in self.machines:
            machine.keep_entries = 1000
            self.start(machine)
        async with self.client() as first:
            await first.put(b'/first', b'')
        await asyncio.sleep(0.5)  # the members measure the load
        leader = self.leader()
        followers = self.rng.sample([m for m in self.machines if m is not leader], len(self.machines) - 1)
        victim = leader if self.hits_leader else followers[0]
        clients = [await self._client_at(victim) for _ in range(WRITERS)]
        if self.store in ('resting', 'read'):
            await asyncio.sleep(REST_S * (1 + self.rng.random()))
            for _ in range(self.rng.randrange(5, 15) if self.store == 'read' else 0):
                await asyncio.sleep(0.02)
                await asyncio.gather(*(client.get(b'/key') for client in clients))
        else:
            warm_until = self.world.clock.monotonic() + self.rng.uniform(0.2, 0.45)
            writers = [self._start_writer(client, lambda now: now > warm_until) for client in clients]
            await asyncio.gather(*writers)
        assert {client.endpoint for client in clients} == {(victim.host.name, PORT)}
        await self._strike_once(victim, leader, followers)
        began = self.world.clock.monotonic()
        writers = [self._start_writer(client, lambda now: now > began + seconds) for client in clients]
        for moments in await asyncio.gather(*writers):
            self.pause_s = max(self.pause_s, *(after - before for before, after in pairwise([began, *moments])))
        self.elections = sum(moment > began for moment in self.changes)
        for client in clients:
            await client.close()

    async def _client_at(self, machine: Machine) -> StoreClient:
        """A client that sits on this member until the fault, as it does for a while after a change of leader."""
        client = self.client()
        connector = client._connector
        connector._turn = self.machines.index(machine)
        reach_leader = connector._reach_leader

        async def reach_leader_after_the_fault(*arguments: object) -> None:
            if self.done:
                await reach_leader(*arguments)

        connector._reach_leader = reach_leader_after_the_fault
        await client.start()
        await client.put(b'/key', b'')
        return client

    def _start_writer(self, client: StoreClient, is_over: Callable[[float], bool]) -> asyncio.Task[list[float]]:
        async def write() -> list[float]:
            moments = []
            while not moments or not is_over(moments[-1]):
                await client.put(b'/key', b'')
                moments.append(self.world.clock.monotonic())
                await asyncio.sleep(WRITE_PAUSE_S)
            return moments

        return tasks.start_detached('writer', write())

    async def _strike_once(self, victim: Machine, leader: Machine, followers: Sequence[Machine]) -> None:
        self.done[self.fault] = 1
        near = [victim]
        if self.fault == 'killed':
            await self.kill(victim)
        elif self.fault == 'frozen':
            victim.host.pause()
        elif self.fault == 'unplugged':
            self.world.net.isolate(victim.host.name)
        elif self.fault == 'clients':
            for n in range(self.clients):
                self.world.net.cut(victim.host.name, f'client {n}')
        elif self.fault.startswith('one link'):
            self._cut(near, [followers[0] if victim is leader else leader])
        else:
            if self.fault == 'minority':
                near = [leader, followers[0]]
            self._cut(near, [m for m in self.machines if all(m is not other for other in near)])

    def _cut(self, near: Sequence[Machine], far: Sequence[Machine]) -> None:
        for ours in near:
            for theirs in far:
                if self.fault not in ('deaf', 'one link in'):
                    self.world.net.cut(ours.host.name, theirs.host.name, both=False)
                if self.fault not in ('mute', 'one link out'):
                    self.world.net.cut(theirs.host.name, ours.host.name, both=False)


def simulate(seed: int, fault: str, *, load: float = 0.0, **options: Any) -> OutageWorld:
    """One seeded run. It lasts until a leader without a quorum has stepped down, which must cause no second pause."""
    world = OutageWorld(seed, fault, load=load, **options)
    world.run(2 * stated_timeout_s(load) + 0.3)
    return world
