"""The store's world, in which an operator adds, promotes, removes and replaces members while the faults go on.

The operator uses the client's calls, as `kctl` does, and repeats each until it is confirmed. A new member has a new id
and an empty disk, at an address that a removed member may have had. At the end every address gets a voter.
"""

import asyncio
import errno
import os
import random
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from kcore import tasks
from kstore.client import StoreClient
from kstore.engine.memory import SimulatedDisk
from kstore.errors import Refused, StoreError, Timeout
from kstore.replication import wal
from tests.support.sim.kstore.raft_world import Violation
from tests.support.sim.kstore.store_world import Machine, StoreWorld

RETRY_S = 0.1
FINISH_S = 120.0
"""Longest time for the remaining changes once everything is healed."""


class MembersWorld(StoreWorld):
    def __init__(self, seed: int) -> None:
        self._choices = rng = random.Random(f'members {seed}')
        super().__init__(seed, members=rng.choice([3, 3, 4, 5]))
        self.faults = [fault for fault in self.faults if fault != 'membership']  # that one keeps ids and disks
        self.stretch = max(self.stretch, 1.5)
        founders = self.machines[: rng.randint(1, len(self.machines))]
        self._founders = len(founders)
        self._peers = {founder.id: {m.id: m.address for m in founders} for founder in founders}
        """The `--peers` of each member that is to run."""
        self._last_id = len(self.machines)
        self._operator: asyncio.Task[None] | None = None
        self._step = ''
        self._timed_out = set[str]()
        """The steps with a try whose outcome is unknown."""
        self.confirmed: list[str] = []
        """The changes of membership."""

    def start(self, machine: Machine) -> None:
        if machine.id in self._peers:
            super().start(machine)

    def place(self, machine: Machine) -> dict[str, Any]:
        peers = self._peers[machine.id]
        joins = machine.id > self._founders
        return {'data_dir': Path(f'/data-{machine.id}'), 'peers': peers, 'join': joins}

    def may_die_of(self, machine: Machine, reason: str) -> bool:
        """Whether a member may exit for this reason.

        A new one cannot create its log on a full disk; it has promised nothing, and is started again.
        """
        if os.strerror(errno.ENOSPC) in reason:
            return not wal.has_log(Path(f'/data-{machine.id}/wal'), machine.host.disk)
        return super().may_die_of(machine, reason)

    async def torment(self, until: float) -> None:
        self._operator = tasks.start_detached('operator', self._operate())
        await super().torment(until)

    async def restore_voters(self) -> None:
        assert self._operator is not None
        if not (await asyncio.wait([self._operator], timeout=FINISH_S))[0]:
            raise Violation(f'liveness: {self._step} is never confirmed: {self._states()}')
        self._operator.result()

    async def _operate(self) -> None:
        rng = self._choices
        async with self.client() as client:
            while not self.healed:
                await asyncio.sleep(rng.expovariate(2.0))
                machine = rng.choice(self.machines)
                if machine.id not in self._peers:
                    await self._add(client, machine)
                elif len(self._peers) > 1:
                    await self._remove(client, machine)
            for machine in self.machines:
                if machine.id not in self._peers:
                    await self._add(client, machine)

    async def _add(self, client: StoreClient, machine: Machine) -> None:
        self._last_id = member = self._last_id + 1
        await self._confirm(f'add {member}', lambda: self._try_add(client, member, machine), 'a member already')
        await self.kill(machine)
        machine.id, machine.image = member, SimulatedDisk()
        self._peers[member] = {m.id: m.address for m in self.machines if m.id in self._peers or m is machine}
        self.start(machine)
        await self._confirm(f'promote {member}', lambda: client.member_promote(member), 'is no learner')

    async def _try_add(self, client: StoreClient, member: int, machine: Machine) -> None:
        """Ask once to add a member at a machine's address.

        An `add` that timed out may take effect even after its member was removed. Only such a learner is removed again.
        """
        try:
            await client.member_add(member, machine.address)
        except Refused as e:
            if 'has the address' in str(e) and f'add {machine.id}' in self._timed_out:
                await client.member_remove(machine.id)
            raise

    async def _remove(self, client: StoreClient, machine: Machine) -> None:
        """Remove a member. Half of the removed members run on until their address is needed."""
        await self._confirm(f'remove {machine.id}', lambda: client.member_remove(machine.id), 'is no member')
        del self._peers[machine.id]
        if self._choices.random() < 0.5:
            await self.kill(machine)

    async def _confirm(self, step: str, change: Callable[[], Awaitable[None]], done_before: str) -> None:
        """Repeat a change until it is confirmed.

        `done_before` is the refusal which means that an earlier try had its effect.
        """
        self._step = step
        while True:
            try:
                await change()
                break
            except StoreError as e:
                if isinstance(e, Refused) and done_before in str(e):
                    break
                if isinstance(e, Timeout):
                    self._timed_out.add(step)
                self._step = f'{step} ({e})'
            await asyncio.sleep(RETRY_S)
        self.confirmed.append(step)


def simulate(seed: int, seconds: float = 8.0) -> MembersWorld:
    """One seeded run. Raises Violation, also if the membership never changed."""
    world = MembersWorld(seed)
    world.run(seconds)
    if not world.confirmed:
        raise Violation('the membership never changed')
    return world
