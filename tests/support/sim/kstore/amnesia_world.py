"""One member's directory is emptied, or replaced by an old copy, and the members start again in a random order.

The last writes are only on a bare majority, which includes that member. If the others have witnessed its past, no write
may be lost. If they cannot have, Raft cannot save the writes. But then no two members may serve different histories,
and one that holds the writes must keep them.
"""

import asyncio
import contextlib
import copy
import random

from kcore.env.simulated.disk import SimDisk
from kstore.engine.memory import SimulatedDisk
from kstore.errors import StoreError
from kstore.member.histories import ANNOUNCE_ENTRIES, ANNOUNCE_S, SAVE_S
from kstore.state.fsm import StoreFsm
from tests.support.sim.kstore.ledger import Ledger
from tests.support.sim.kstore.raft_world import Violation
from tests.support.sim.kstore.scripted_world import ScriptedWorld
from tests.support.sim.kstore.store_world import Machine

FORGOTTEN = ('is an old copy', 'lost acknowledged entries')
DIVERGED = ('different histories', 'conflicts with a committed one')


class Unjudged(Ledger):
    """The ledger of a world in which Raft's own guarantees cannot hold."""

    def attach(self, member: int, fsm: StoreFsm) -> None: ...

    def led(self, member: int, leader: int, term: int) -> None: ...

    def stands(self, member: int, fsm: StoreFsm) -> None: ...


class AmnesiaWorld(ScriptedWorld):
    def __init__(self, seed: int) -> None:
        rng = random.Random(f'amnesia {seed}')
        super().__init__(seed, members=rng.choice([3, 3, 5]))
        self.emptied = rng.random() < 0.5
        self.witnessed = rng.random() < 0.6
        self.victim, *others = rng.sample(self.machines, len(self.machines))
        self.absent = others[: len(self.machines) // 2]
        """The members that miss the last writes."""
        for machine in self.machines:
            machine.keep_entries = machine.keep_entries if self.witnessed else 1000
        if not self.witnessed:
            self.ledger = Unjudged(self.history.now, self.world.clock.monotonic)

    def may_die_of(self, machine: Machine, reason: str) -> bool:
        if machine is self.victim and any(text in reason for text in FORGOTTEN):
            return True
        return not self.witnessed and any(text in reason for text in DIVERGED)

    async def main(self, seconds: float) -> None:
        await self._lose_a_directory()
        for machine in self.rng.sample(self.machines, len(self.machines)):
            self.start(machine)
            await asyncio.sleep(self.rng.choice([0, 0.1, 1]))
            if self.rng.random() < 0.6:
                await self._write(self.rng.choice([1, 40]))
            await self.bury()
        await asyncio.sleep(seconds)
        await self.bury()
        await self._judge()

    async def _lose_a_directory(self) -> None:
        never_met = self.absent if self.emptied and not self.witnessed else []
        for machine in self.machines:
            if machine not in never_met:
                self.start(machine)
        await self._write(5)
        await asyncio.sleep(0.5)
        disk = SimDisk(self.rng)
        image = SimulatedDisk()
        if not self.emptied:
            disk.copy_from(self.victim.host.disk)
            image = copy.deepcopy(self.victim.image)
        if self.witnessed and not self.emptied:
            await self._write(ANNOUNCE_ENTRIES)
            await asyncio.sleep(ANNOUNCE_S + SAVE_S + 0.5)
        await self.kill_all(self.absent)
        await self._write(self.rng.choice([3, 20]))
        await asyncio.sleep(0.5)
        await self.kill_all(self.machines)
        self.victim.host.disk.copy_from(disk)
        self.victim.image = image

    async def _write(self, count: int) -> None:
        """Write new keys, as far as there is a majority."""
        async with self.client() as client:
            with contextlib.suppress(StoreError):
                await self.write(client, count)

    async def _judge(self) -> None:
        found = {machine.id: await self.keys_at(machine) for machine in self.machines if machine.task is not None}
        served = {member: keys for member, keys in found.items() if keys is not None}
        if len(set(served.values())) > 1:
            raise Violation(f'members serve different histories: { {m: len(keys) for m, keys in served.items()} }')
        lost = [sorted(self.acknowledged - keys) for keys in served.values() if self.acknowledged - keys]
        if lost and (self.witnessed or not any(text in death for death in self.deaths for text in DIVERGED)):
            raise Violation(f'{len(lost[0])} acknowledged keys are lost; members stopped with {self.deaths}')
        if self.witnessed and set(served) != {machine.id for machine in self.machines if machine is not self.victim}:
            raise Violation(f'member {self.victim.id} has forgotten, and {sorted(served)} serve')


def simulate(seed: int, seconds: float = 3.0) -> AmnesiaWorld:
    """One seeded run, which ends `seconds` after the last start. Raises Violation."""
    world = AmnesiaWorld(seed)
    world.run(seconds)
    return world
