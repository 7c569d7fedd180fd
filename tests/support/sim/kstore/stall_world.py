"""A follower's disk stalls together with a second fault. As soon as a healthy quorum is connected, it must write.

Even seeds have three members: the leader dies during the stall, and then the disk recovers. Odd seeds have five: the
stall lasts, and a partition leaves the leader only a quorum that includes the stalled follower.
"""

import asyncio

from kcore.env.simulated.disk import LATENCY_S
from tests.support.sim.kstore.liveness_world import FAILOVER_S, HUNG_DISK_S, NEVER_S
from tests.support.sim.kstore.scripted_world import ScriptedWorld
from tests.support.sim.kstore.store_world import Machine


class StallWorld(ScriptedWorld):
    async def main(self, seconds: float) -> None:
        self.start_all(self.machines)
        async with self.client() as client:
            await self.write(client, 5)
        await asyncio.sleep(seconds)
        leader = self.leader()
        followers = [machine for machine in self.machines if machine is not leader]
        self.rng.shuffle(followers)
        if len(self.machines) == 3:
            await self._elect_after_a_stall(leader, *followers)
        else:
            await self._replace_a_leader_that_cannot_commit(leader, *followers)

    async def _elect_after_a_stall(self, leader: Machine, stalled: Machine, third: Machine) -> None:
        writer = stalled.member.node.writer
        stalled.host.disk.latency_s = self.rng.choice([12, 20])
        if self.rng.random() < 0.3:  # the fsync of an entry stalls, and otherwise that of a vote
            async with self.client_of(leader) as client:
                await self.write(client)
        await self.kill(leader)
        await self.until(lambda: writer.waited_s > 3)
        stalled.host.disk.latency_s = LATENCY_S  # the fsync under way keeps its length
        if self.rng.random() < 0.6:
            await self.kill(third)
            self.start(third)
        else:
            self.world.net.break_connections(third.host.name)
        await self.until(lambda: writer.waited_s < 3)
        async with self.within(FAILOVER_S, 'the election after a stall'), self.client_of(third) as client:
            await self.write(client)
            await self.caught_up([stalled, third])

    async def _replace_a_leader_that_cannot_commit(
        self, leader: Machine, stalled: Machine, near: Machine, *far: Machine
    ) -> None:
        disk = stalled.host.disk
        needs_snapshot = self.rng.random() < 0.4
        async with self.client_of(near) as client:
            if needs_snapshot:
                await self.kill(stalled)
                await self.write(client, 100)
                await asyncio.sleep(1)  # the log is cut after the next flush
                self.start(stalled)
                while stalled.member is None or not stalled.member.node.running:
                    await asyncio.sleep(LATENCY_S)
            fault = self.rng.choice(['hung', 'full'])
            if fault == 'hung':
                disk.latency_s = NEVER_S
            else:
                disk.capacity = disk.used
            await asyncio.sleep(self.rng.choice([0, 1, 1]))
            for machine in far:
                self.world.net.cut(leader.host.name, machine.host.name)
            async with self.within(HUNG_DISK_S + FAILOVER_S, f'a write beside a {fault} disk ({needs_snapshot=})'):
                await self.write(client)
                await self.caught_up([near, *far])


def simulate(seed: int) -> StallWorld:
    """One seeded run. Raises Violation."""
    world = StallWorld(seed, members=5 if seed % 2 else 3)
    world.run(1.0)
    return world
