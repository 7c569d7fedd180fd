"""The base of the worlds that follow a script, whose details a seed draws."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable

from kstore.client import StoreClient
from kstore.errors import StoreError
from kstore.model import prefix_end
from tests.support.sim.kstore.raft_world import Violation
from tests.support.sim.kstore.store_world import PORT, Machine, StoreWorld


class ScriptedWorld(StoreWorld):
    """A store with the default settings, and without random faults."""

    def __init__(self, seed: int, *, members: int) -> None:
        super().__init__(seed, members=members, faults=())
        self.options = {}
        self.deadline_s = 3.0
        self.acknowledged: set[bytes] = set()

    def start_all(self, machines: Iterable[Machine]) -> None:
        for machine in machines:
            self.start(machine)

    async def kill_all(self, machines: Iterable[Machine]) -> None:
        await self.bury()
        for machine in machines:
            await self.kill(machine)

    def client_of(self, *machines: Machine, deadline_s: float = 60.0) -> StoreClient:
        endpoints = [(machine.host.name, PORT) for machine in machines]
        return StoreClient(endpoints, self.world.host('judge').env, deadline_s=deadline_s, follow_leader=False)

    async def write(self, client: StoreClient, count: int = 1, size: int = 0) -> None:
        """Write new keys, one after the other. Raises StoreError."""
        for _ in range(count):
            key = b'/%x' % self.rng.getrandbits(64)
            await client.put(key, b'x' * size)
            self.acknowledged.add(key)

    async def keys_at(self, machine: Machine) -> frozenset[bytes] | None:
        """What a linearizable read at one member finds, or None if that member does not serve."""
        async with self.client_of(machine, deadline_s=2) as client:
            try:
                return frozenset(kv.key for kv in (await client.range(b'/', prefix_end(b'/'))).kvs)
            except StoreError:
                return None

    async def until(self, holds: Callable[[], object]) -> None:
        while not holds():
            await asyncio.sleep(0.02)

    async def caught_up(self, machines: Iterable[Machine]) -> None:
        """Wait until these members have applied what is committed now."""
        index = max(self.ledger.entries)
        await self.until(lambda: all(m.member is not None and m.member.fsm.applied_index >= index for m in machines))

    @contextlib.asynccontextmanager
    async def within(self, limit_s: float, what: str) -> AsyncIterator[None]:
        """Demand that the block ends in time."""
        try:
            async with asyncio.timeout(limit_s):
                yield
        except (TimeoutError, StoreError) as e:
            await self.bury()
            raise Violation(f'liveness: no end of {what} in {limit_s:.1f} s ({e!r})') from e
