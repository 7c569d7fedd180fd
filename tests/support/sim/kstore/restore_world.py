"""A majority founds the store anew, and the other members return with their old directories.

The majority is restored from a backup, by this release or as 0.5.0 did it, or it is emptied. It must go on with all
its writes, also when its members restart beside the old ones. No old member may serve its own history.
"""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

from kcore.env.simulated.disk import SimDisk
from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend, SimulatedDisk
from kstore.ops import backup
from kstore.raft.messages import ConfState, SnapshotMeta
from kstore.state import origin
from kstore.state.fsm import StoreFsm, load_snapshot
from tests.support.sim.kstore.amnesia_world import DIVERGED, FORGOTTEN, Unjudged
from tests.support.sim.kstore.raft_world import Violation
from tests.support.sim.kstore.scripted_world import ScriptedWorld
from tests.support.sim.kstore.store_world import Machine

FOUNDINGS = ('restored', 'restored by 0.5.0', 'emptied')


class RestoreWorld(ScriptedWorld):
    def __init__(self, seed: int) -> None:
        super().__init__(seed, members=5 if seed % 4 == 3 else 3)
        self.ledger = Unjudged(self.history.now, self.world.clock.monotonic)
        self.founding = FOUNDINGS[seed % len(FOUNDINGS)]
        self.strays = self.rng.sample(self.machines, len(self.machines) // 2)
        self.majority = [machine for machine in self.machines if machine not in self.strays]

    def may_die_of(self, machine: Machine, reason: str) -> bool:
        return machine in self.strays and any(text in reason for text in DIVERGED + FORGOTTEN)

    async def main(self, seconds: float) -> None:
        await self._found_anew()
        # Only a restore of this release tells the two stores apart before the new one has a history.
        strays_first = self.founding == 'restored' and self.rng.random() < 0.6
        self.start_all(self.machines if strays_first else self.majority)
        await self._serve(self.rng.choice([1, 30]))
        if not strays_first:
            self.start_all(self.strays)
        for _ in range(2):
            await asyncio.sleep(seconds)
            await self._serve(3)
            await self.kill_all(self.rng.sample(self.machines, self.rng.randint(1, len(self.machines))))
            for machine in self.rng.sample(self.machines, len(self.machines)):
                if machine.task is None and (machine in self.majority or self.rng.random() < 0.7):
                    self.start(machine)
                    await asyncio.sleep(self.rng.choice([0, 0.7]))
        await self._serve(3)
        for machine in self.strays:
            if machine.task is not None and await self.keys_at(machine) not in (None, self.acknowledged):
                raise Violation(f'member {machine.id} serves its old history in a store that was {self.founding}')
        await self.bury()

    async def _found_anew(self) -> None:
        self.start_all(self.machines)
        async with self.client() as client:
            await self.write(client, 5)
            fsm = self.leader().member.fsm
            index = fsm.applied_index
            chunks = [chunk async for chunk in fsm.snapshot()]
            saved = set(self.acknowledged)
            for _ in range(self.rng.choice([0, 1, 2])):
                await asyncio.sleep(0.5)
                await client.move_leader(self.rng.choice([m.id for m in self.machines if m is not self.leader()]))
            await self.write(client, self.rng.choice([5, 120]))
        await asyncio.sleep(self.rng.choice([0.5, 7]))  # with or without the time to save the last marks
        await self.kill_all(self.machines)
        self.acknowledged = set() if self.founding == 'emptied' else saved
        for machine in self.majority:
            machine.host.disk.copy_from(SimDisk(self.rng))
            machine.image = SimulatedDisk()
            if self.founding != 'emptied':
                await self._restore(machine, chunks, index)

    async def _restore(self, machine: Machine, chunks: list[bytes], index: int) -> None:
        """Do what `backup.restore` does, on a simulated disk."""

        async def stream() -> AsyncIterator[bytes]:
            for chunk in chunks:
                yield chunk

        engine = Engine(MemoryBackend(machine.image))
        await load_snapshot(engine, stream(), index)
        fsm = StoreFsm(engine)
        if self.founding == 'restored':
            origin.record(fsm)
        await fsm.flush()
        begin = SnapshotMeta(index, backup.RESTORED_TERM, ConfState(tuple(m.id for m in self.machines)))
        backup._create_log(Path('/data/wal'), machine.host.env, begin)

    async def _serve(self, writes: int) -> None:
        what = f'writes to a store that was {self.founding}'
        async with self.within(4 + 0.2 * writes, what), self.client_of(*self.majority) as client:
            await self.write(client, writes)
        for machine in self.majority:
            if await self.keys_at(machine) != self.acknowledged:
                await self.bury()
                raise Violation(f'member {machine.id} does not serve exactly the {what}')


def simulate(seed: int) -> RestoreWorld:
    """One seeded run. Raises Violation."""
    world = RestoreWorld(seed)
    world.run(1.5)
    return world
