"""The store of a test cluster with several members: the real Raft store on simulated disks."""

from contextlib import closing
from copy import deepcopy
from dataclasses import replace
from pathlib import Path

from kapi.storage.base import Storage
from kapi.storage.urls import open_storage
from kcore.env import Env
from kcore.env.simulated.disk import SimDisk
from kstore.config import StoreConfig
from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend, SimulatedDisk
from kstore.member.member import Member
from kubeling.testing.stores import Store, address_of
from kubeling.testing.world import World

PORT = 2390
TICK_MS = 200
"""The Raft tick: slower than in production, since ticks are most of the work in virtual time.
An election takes 2 to 5 s."""


class RaftStore(Store):
    def __init__(self, world: World, number: int, saved: tuple[SimDisk, SimulatedDisk] | None) -> None:
        super().__init__(world, number)
        peers = {n: f'{address_of(n)}:{PORT}' for n in range(1, world.shape.stores + 1)}
        self._config = StoreConfig.model_construct(
            id=number, data_dir=Path('/store'), listen=peers[number], peers=peers, tick_ms=TICK_MS, heartbeat_ticks=4
        )
        self._disk, self._image = self._copy(*saved or (SimDisk(self.env.rng), SimulatedDisk()))
        self._leader = 0

    def _copy(self, disk: SimDisk, image: SimulatedDisk) -> tuple[SimDisk, SimulatedDisk]:
        copy = SimDisk(self.env.rng)
        copy.copy_from(disk)
        copy.latency_s = 0.0
        copy.prompt = True
        return copy, deepcopy(image)

    @property
    def is_leader(self) -> bool:
        return self.ready.is_set() and self._leader == self._config.id

    def save(self) -> tuple[SimDisk, SimulatedDisk]:
        return self._copy(self._disk, self._image)

    def connect(self, env: Env) -> Storage:
        return open_storage(f'kstore://{",".join(self._config.peers.values())}', env)

    async def _serve(self) -> None:
        self._disk.mkdir(self._config.data_dir)
        member = Member(self._config, replace(self.env, disk=self._disk), Engine(MemoryBackend(self._image)))
        member.node.on_leader_change(self._note_leader)
        try:
            with closing(await self.env.net.listen(member.connection, self.address, PORT)):
                await member.run()
        finally:
            await member.close()

    def _note_leader(self, leader: int, term: int) -> None:
        self._leader = leader
        if leader:
            self.ready.set()

    def _power_off(self) -> None:
        """Crash the member. The old one keeps the old disk, so that what it writes while it ends is lost."""
        self._disk, self._image = self.save()
        self._disk.crash()

    def _set_disk(self, *, full: bool) -> None:
        self._disk.capacity = self._disk.used if full else None
