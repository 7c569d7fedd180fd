"""Locks and leases as their users see them, with clients that time out and then go on.

A seed plays one of four acts, by its remainder.
"""

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable
from typing import Any

from kcore import tasks
from kcore.env.simulated.uplink import Uplink
from kcore.etcd.client import Client
from kcore.network.grpc.status import GrpcError
from kstore.client import StoreClient
from kstore.errors import StoreError
from kstore.recipes import Lock, Session
from tests.support.kstore.etcdapi.simulated import Simulated
from tests.support.sim.kstore.etcdapi_world import EtcdClient
from tests.support.sim.kstore.raft_world import Violation
from tests.support.sim.kstore.store_world import PORT, Machine

LONG_S = 3600
ACT_S_MAX = 120
RENEWAL_S = 0.5
"""The longest wait for a renewal: a few turns on a busy link."""
NAME = b'lock'
FAILURES = (TimeoutError, StoreError, GrpcError)


class ServedLock:
    """A lock of etcd's Lock or Election service. As with clientv3's balancer, any member may get the next call."""

    def __init__(self, choose: Callable[[], Client], lease: int, *, is_election: bool) -> None:
        self._choose = choose
        self._lease = lease
        self._is_election = is_election
        self._leader: Any = None
        self.key = b'%b/%x' % (NAME, lease)

    async def acquire(self) -> None:
        if self._is_election:
            self._leader = (await self._choose().call('Election/Campaign', name=NAME, lease=self._lease)).leader
        else:
            await self._choose().call('Lock/Lock', name=NAME, lease=self._lease)

    async def release(self) -> None:
        if self._is_election:
            await self._choose().call('Election/Resign', leader=self._leader)
        else:
            await self._choose().call('Lock/Unlock', key=self.key)


async def succeeds(call: Awaitable[Any], within_s: float) -> bool:
    try:
        async with asyncio.timeout(within_s):
            await call
    except FAILURES:
        return False
    return True


class LocksWorld(Simulated):
    def __init__(self, seed: int) -> None:
        super().__init__(seed, members=random.Random(f'locks {seed}').choice([3, 3, 5]), faults=())
        self.options = {}
        self.deadline_s = 1.0
        self.world.net.delay_s = (0.0001, 0.002)
        self.now = self.world.clock.monotonic
        self._act = (self._give_up_writes, self._contend, self._renew_beside_bulk, self._change_leaders)[seed % 4]
        self._stack = contextlib.AsyncExitStack()
        self._holder = b''
        for machine in self.machines:
            self.world.net.uplinks[machine.host.name] = Uplink(self.world.rng)

    async def main(self, seconds: float) -> None:
        await self.boot()
        async with self._stack, asyncio.timeout(ACT_S_MAX):
            await self._act()
        await self.bury()

    async def _clients_of(self, machine: Machine, deadline_s: float) -> list[Any]:
        """A client of each protocol, both with the verbs of `StoreClient`."""
        self.clients += 1
        env = self.world.host(f'client {self.clients}').env
        native = StoreClient([(machine.host.name, PORT)], env, deadline_s=deadline_s)
        etcd = EtcdClient([machine.host.name], env, deadline_s)
        return [await self._stack.enter_async_context(client) for client in (native, etcd)]

    # --- writes that are given up -----------------------------------------------------------------------------------

    async def _give_up_writes(self) -> None:
        """Give up writes at a member without a leader, by a deadline, by cancelling and by leaving."""
        victim = self.rng.choice(self.machines)
        clients = await self._clients_of(victim, 0.3)
        leaver, _ = await self._clients_of(victim, LONG_S)
        for client in (*clients[: self.rng.choice([1, 2])], leaver):  # the member's own session is open, or not yet
            await client.put(b'first', b'')
        self.isolate(victim)
        await asyncio.sleep(self.rng.uniform(1.0, 2.0))
        for client in clients:
            await succeeds(client.put(b'late', b''), self.rng.choice([0.1, LONG_S]))
        leaving = tasks.start_detached('leaver', succeeds(leaver.put(b'late', b''), LONG_S))
        await asyncio.sleep(0.1)
        await leaver.close()
        await leaving
        await asyncio.sleep(self.rng.uniform(0.01, 1.0))
        self.world.net.heal()
        await asyncio.sleep(3.0)
        if self.member.store.place(b'late') is not None:
            raise Violation(f'member {victim.id} has sent a write after its client had given up')
        await self._check_headers()

    async def _check_headers(self) -> None:
        members = [await self.etcd(machine) for machine in self.machines]
        for _ in range(10):
            put = await self.rng.choice(members).call('KV/Put', key=b'key')
            grant = await self.rng.choice(members).call('Lease/LeaseGrant', TTL=LONG_S)
            if grant.header.revision < put.header.revision:
                raise Violation(f'a grant names revision {grant.header.revision} after a put at {put.header.revision}')

    # --- locks ------------------------------------------------------------------------------------------------------

    async def _contend(self) -> None:
        """Contend for one lock under partitions. All leases outlast the act, so only its holder may release it."""
        members = [await self.etcd(machine) for machine in self.machines]
        locks: list[Any] = []
        for kind in self.rng.choices(['native', 'lock', 'election'], k=3):
            client = await self._stack.enter_async_context(self.client(follow=self.rng.random() < 0.5))
            session = await self._stack.enter_async_context(Session(client, LONG_S))
            served = ServedLock(lambda: self.rng.choice(members), session.lease, is_election=kind == 'election')
            locks.append(Lock(session, NAME) if kind == 'native' else served)
        until = self.now() + 15.0
        *excused, _ = await asyncio.gather(*(self._use(lock, until) for lock in locks), self._partition(until))
        await asyncio.sleep(7.0)
        for lock, may_stay in zip(locks, excused, strict=True):
            if not may_stay and self.member.store.place(lock.key) is not None:
                raise Violation(f'lock: a failed call of {type(lock).__name__} has left its key')

    async def _use(self, lock: Lock | ServedLock, until: float) -> bool:
        """Use a lock again and again. Returns whether a failed Unlock or Resign may have left its key."""
        may_stay = False
        while self.now() < until:
            if not await succeeds(lock.acquire(), self.rng.choice([0.3, 1.0])):
                await asyncio.sleep(self.rng.uniform(0.0, 0.2))
                continue
            if self._holder:
                raise Violation(f'lock: {lock.key!r} and {self._holder!r} both hold it')
            self._holder = lock.key
            await asyncio.sleep(self.rng.uniform(0.0, 0.8))
            newest = max((machine.member.store for machine in self.machines), key=lambda store: store.revision)
            if newest.place(lock.key) is None:
                raise Violation(f'lock: the holder {lock.key!r} has lost its key')
            self._holder = b''
            may_stay = not await succeeds(lock.release(), 0.2) and isinstance(lock, ServedLock)
        return may_stay

    async def _partition(self, until: float) -> None:
        """Partition one member after another. One that still hears its leader forwards writes, which arrive late."""
        while self.now() < until:
            victim = self.rng.choice(self.machines)
            both = self.rng.random() < 0.5
            for other in self.machines:
                self.world.net.cut(victim.host.name, other.host.name, both=both)
            await asyncio.sleep(self.rng.uniform(0.3, 2.0))
            self.world.net.heal()
            await asyncio.sleep(self.rng.uniform(0.1, 0.6))

    # --- leases -----------------------------------------------------------------------------------------------------

    async def _renew_beside_bulk(self) -> None:
        """Renew a lease at each member, while large values fill slow links, or wait for slow disks."""
        ttl_s = self.rng.choice([2, 5, 18])
        holders = [self.rng.choice(await self._clients_of(machine, LONG_S)) for machine in self.machines]
        leases = [await holder.lease_grant(ttl_s) for holder in holders]
        sync_s = self.rng.choice([0.001, 0.001, 0.8])
        for machine in self.machines:
            self.world.net.uplinks[machine.host.name].bits_per_s = 8e6
            machine.host.disk.latency_s = sync_s
        writers = [(await self._clients_of(self.rng.choice(self.machines), LONG_S))[0] for _ in range(6)]
        until = self.now() + 8.0
        await asyncio.gather(
            *(succeeds(writer.put(b'bulk', bytes(1_000_000)), until - self.now()) for writer in writers),
            *(self._keep(holder, lease, ttl_s, until) for holder, lease in zip(holders, leases, strict=True)),
        )

    async def _keep(self, holder: Any, lease: int, ttl_s: int, until: float) -> None:
        while self.now() < until:
            await asyncio.sleep(ttl_s / 3 + self.rng.uniform(0.0, 0.5))  # the pace of clientv3
            asked = self.now()
            if not await holder.lease_keepalive(lease):
                raise Violation(f'a lease of {ttl_s} s has ended although it was renewed on time')
            if lease in self.ledger.checkpoints:
                raise Violation(f'a lease of {ttl_s} s has cost a log entry although it was renewed on time')
            if self.now() > asked + RENEWAL_S:
                raise Violation(f'a renewal has waited for {self.now() - asked:.1f} s')

    async def _change_leaders(self) -> None:
        """Move or kill the leader every few seconds, while one lease is renewed and another is not."""
        ttl_s = self.rng.choice([5, 12, 20])
        term_s = self.rng.choice([2.0, 3.0, 4.5])
        self.deadline_s = LONG_S
        client = await self._stack.enter_async_context(self.client())
        session = await self._stack.enter_async_context(Session(client, ttl_s))
        began = self.now()
        lease = await client.lease_grant(ttl_s)
        while lease not in self.ledger.ended:
            # The manual's bound: two terms may count for nothing, and a third of each later one counts.
            if self.now() > began + 2 * term_s + 3 * ttl_s:
                raise Violation(f'a lease of {ttl_s} s lives after {self.now() - began:.0f} s without a renewal')
            await asyncio.sleep(term_s)
            leader = self.leader()
            if self.rng.random() < 0.5:
                leader.member.node.transfer_leader(self.follower.id)
            else:
                await self.kill(leader)
                self.start(leader)
        if self.ledger.ended[lease].at_s < began + ttl_s or session.lease in self.ledger.ended:
            raise Violation(f'a lease of {ttl_s} s has ended early')


def simulate(seed: int) -> LocksWorld:
    """One seeded run. Raises Violation."""
    world = LocksWorld(seed)
    world.run(0.0)
    return world
