"""Members return to a store whose clients go on writing, and each must catch up with one snapshot.

During the transfer, the clients write several times as much as the leader keeps of its log in memory. The returning
members are slow, and some are paused or lose their connections meanwhile. All sizes are a thousandth of the real ones.
"""

import asyncio
from collections import Counter
from dataclasses import replace
from pathlib import Path

from kcore import tasks
from kstore.client import StoreClient
from kstore.member.member import Member
from tests.support.sim.kstore.raft_world import Violation
from tests.support.sim.kstore.scripted_world import ScriptedWorld
from tests.support.sim.kstore.store_world import Machine

KEEP_BYTES = 32 << 10
VALUE_BYTES = 5_000


class SnapshotWorld(ScriptedWorld):
    def __init__(self, seed: int) -> None:
        super().__init__(seed, members=5 if seed % 3 == 2 else 3)
        self.chunk_bytes = 10_000
        self.snapshots: Counter[int] = Counter()
        """How many snapshots each member has installed."""

    def tune(self, machine: Machine, member: Member) -> None:
        member.node.config = replace(member.node.config, log_keep_bytes=KEEP_BYTES)
        restored = member.fsm.on_restore

        def count() -> None:
            self.snapshots[machine.id] += 1
            restored()

        member.fsm.on_restore = count

    async def main(self, seconds: float) -> None:
        absent = self.rng.sample(self.machines, len(self.machines) // 2)
        present = [machine for machine in self.machines if machine not in absent]
        self.start_all(present)
        async with self.client_of(*present) as client:
            await self.write(client, self.rng.choice([50, 100]), VALUE_BYTES)
            await asyncio.sleep(1)  # the log is cut after the next flush
            writer = tasks.start_detached('writer', self._write_steadily(client))
            try:
                async with self.within(seconds, 'catching up under writes'):
                    await asyncio.gather(*map(self._bring_back, absent))
            finally:
                await tasks.stop(writer)
        await asyncio.sleep(1)
        await self.bury()
        if self.snapshots != {machine.id: 1 for machine in absent}:
            raise Violation(f'the members installed these numbers of snapshots: {dict(self.snapshots)}')
        if self.leader().host.disk.listdir(Path('/data/backlog')):
            raise Violation('the leader keeps a backlog that no member needs')

    async def _write_steadily(self, client: StoreClient) -> None:
        while True:
            await self.write(client, size=VALUE_BYTES)
            await asyncio.sleep(0.08)
            if self.leader().member.node.log.bytes > 3 * KEEP_BYTES:
                raise Violation("the leader's log outgrows its memory")

    async def _bring_back(self, machine: Machine) -> None:
        await asyncio.sleep(self.rng.random())
        machine.host.disk.latency_s = self.rng.choice([0.03, 0.06])
        self.start(machine)
        await self.until(lambda: machine.member is not None and not machine.member.store.whole)
        mishap = self.rng.choice(['none', 'pause', 'reset'])
        if mishap == 'pause':  # as on a machine that the installation keeps busy
            machine.host.pause()
            await asyncio.sleep(2)
            machine.host.resume()
        await self.until(lambda: self.snapshots[machine.id])
        if mishap == 'reset':
            await asyncio.sleep(self.rng.uniform(0, 0.3))
            self.world.net.break_connections(machine.host.name)
        await self.caught_up([machine])
        await self.caught_up([machine])


def simulate(seed: int) -> SnapshotWorld:
    """One seeded run. Raises Violation."""
    world = SnapshotWorld(seed)
    world.run(20.0)
    return world
