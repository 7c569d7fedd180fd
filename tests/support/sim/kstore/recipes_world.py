"""Processes that work under a lock or an election, or wait at a barrier, while they and the store suffer faults.

`tests/support/sim/floor.py` judges the work. The ledger judges the guarded writes and the barrier.
"""

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from types import ModuleType
from typing import Any

from kcore import tasks
from kcore.etcd.client import Client
from kcore.network.grpc.status import GrpcError
from kcore.sim import Host
from kstore import recipes
from kstore.client import StoreClient
from kstore.errors import Compacted, StoreError
from kstore.model import Do
from tests.support.kstore.etcdapi.simulated import Simulated
from tests.support.sim.floor import Floor, Turn
from tests.support.sim.kstore.locks_world import NAME, ServedLock, succeeds
from tests.support.sim.kstore.store_world import PORT

KINDS = ('block', 'shared lock', 'shared session', 'acquire', 'election', 'lock service', 'election service')
FAULTS = ('cut holder', 'cut member', 'freeze holder', 'freeze member', 'kill holder', 'kill member', 'cancel')
FAULTS_S = 7.0
RECOVERY_S = 30.0
"""By then each contender has worked again. It covers a lease that starts anew, and a client's longest silence."""
DATA = b'data'
GATE = b'gate'
FAILURES = (StoreError, GrpcError, OSError)


@dataclass(eq=False)
class Process:
    kind: str
    host: Host
    client: StoreClient
    task: asyncio.Task[None] | None = None
    attempts: set[asyncio.Task[None]] = field(default_factory=set)
    """The tasks that the fault `cancel` may hit."""
    seen: Any = None
    """The last leader that its observer has got."""


class RecipesWorld(Simulated):
    """Three processes. One seed in five gives them a barrier, and the others one of `kinds` each."""

    def __init__(self, seed: int, *, module: ModuleType = recipes, kinds: tuple[str, ...] = ()) -> None:
        super().__init__(seed, members=3, faults=())
        self.rng = rng = random.Random(f'recipes {seed}')
        self.recipes = module
        self.options = {'tick_ms': 50}
        self.world.net.delay_s = (0.0001, rng.choice([0.001, 0.02]))
        self.now = self.world.clock.monotonic
        self.floor = Floor(self.world)
        self.ttl_s = rng.choice([0, 2, 2, 3])  # the store raises 0 to its minimum
        self.kinds = rng.choices(kinds or (KINDS if seed % 5 else ['barrier']), k=3)
        self.processes: list[Process] = []
        self.others: list[asyncio.Task[Any]] = []
        self._dead: list[Process] = []
        self._closed_since: float | None = None
        """Since when the barrier is known to be closed."""
        self._passed: set[str] = set()
        self.late_writes = 0
        """How many guarded writes were tried by holders that woke after their successors had begun."""

    async def main(self, seconds: float) -> None:
        for machine in self.machines:
            self.start(machine)
        await asyncio.sleep(1.0)
        self.processes = [self._spawn(kind) for kind in self.kinds]
        admin = await self.native()
        chores = [tasks.start_detached('compactor', self._compact(admin))]
        if 'barrier' in self.kinds:
            chores.append(tasks.start_detached('gatekeeper', self._keep_gate()))
        try:
            await self._torment(self.now() + seconds)
            await self._recover()
        finally:
            verdict = self.floor
            self.floor = Floor(self.world)  # the clean-up revives the dead
            await self._clean_up(chores)
            await admin.close()
            self.floor = verdict
        await self.bury()
        self._judge_guarded_writes()
        self.floor.check()

    # --- the contenders ---------------------------------------------------------------------------------------------

    def _new_client(self) -> tuple[Host, StoreClient]:
        """A client of all members, or now and then of one."""
        self.clients += 1
        host = self.world.host(f'process {self.clients}')
        endpoints = [(machine.host.name, PORT) for machine in self.machines]
        if self.rng.random() < 0.3:
            endpoints = [self.rng.choice(endpoints)]
        return host, StoreClient(endpoints, host.env, deadline_s=self.rng.choice([0.5, 5.0]))

    def _spawn(self, kind: str) -> Process:
        process = Process(kind, *self._new_client())
        process.task = process.host.start(self._live(process))
        return process

    async def _live(self, process: Process) -> None:
        async with process.client, asyncio.TaskGroup() as group:
            if process.kind == 'election':
                tasks.start(group, 'observer', self._observe(process))
            while True:
                await self._attempt(process, self._pass_gate if process.kind == 'barrier' else self._contend)

    async def _attempt(self, process: Process, run: Callable[..., Awaitable[None]], *arguments: Any) -> None:
        """Run something that may fail or be cancelled, as a program with a retry loop does."""

        async def attempt() -> None:
            with contextlib.suppress(*FAILURES):
                await run(process, *arguments)

        async with asyncio.TaskGroup() as group:
            task = tasks.start(group, 'attempt', attempt())
            process.attempts.add(task)
            task.add_done_callback(process.attempts.discard)
        await asyncio.sleep(self.rng.uniform(0.01, 0.3))

    async def _contend(self, process: Process) -> None:
        async with self.recipes.Session(process.client, self.ttl_s) as session:
            if process.kind.startswith('shared'):
                shared = self.recipes.Lock(session, NAME)
                async with asyncio.TaskGroup() as group:
                    for _ in range(2):
                        lock = shared if process.kind == 'shared lock' else self.recipes.Lock(session, NAME + b'/')
                        tasks.start(group, 'sharer', self._repeat(process, session, self._hold_block, lock))
            elif process.kind == 'block':
                await self._repeat(process, session, self._hold_block, self.recipes.Lock(session, NAME))
            elif process.kind == 'acquire':
                await self._repeat(process, session, self._hold_bare, self.recipes.Lock(session, NAME))
            elif process.kind == 'election':
                await self._repeat(process, session, self._lead, self.recipes.Election(session, NAME))
            else:
                await self._use_service(process, session)

    async def _repeat(self, process: Process, session: Any, hold: Callable[..., Awaitable[None]], lock: Any) -> None:
        while not session.lost.is_set():
            await self._attempt(process, hold, session, lock)

    async def _hold_block(self, process: Process, _: Any, lock: Any) -> None:
        async with lock as token:
            await self._work(process, lock, token)

    async def _hold_bare(self, process: Process, session: Any, lock: Any) -> None:
        try:
            token = await lock.acquire()
            await session.until_lost(self._work(process, lock, token))
        finally:
            await lock.release()

    async def _lead(self, process: Process, session: Any, election: Any) -> None:
        try:
            token = await election.campaign(process.host.name.encode())
            await session.until_lost(self._work(process, election, token))
        finally:
            await election.resign()

    async def _use_service(self, process: Process, session: Any) -> None:
        """Take one turn through etcd's service. The session stands in for the lease keeper of an etcd client."""
        async with asyncio.timeout(1.0):
            etcd = await Client.connect(process.host.env, self.rng.choice(self.machines).host.name, PORT)
        with contextlib.closing(etcd):
            lock = ServedLock(lambda: etcd, session.lease, is_election=process.kind == 'election service')
            await session.until_lost(lock.acquire())
            if not session.lost.is_set():  # the `until_lost` of 0.9.0 does not tell
                await session.until_lost(self._work(process, None, 0))
                await succeeds(lock.release(), 1.0)

    async def _work(self, process: Process, lock: Any, token: int) -> None:
        """Work for a short time or for several TTLs. Guarded writes are tried at the start and at a cancellation."""
        until = self.now() + self.rng.choice([0.0, 0.5, FAULTS_S])

        def write(turn: Turn | None = None) -> None:
            if hasattr(lock, 'guard'):
                self.late_writes += bool(turn and turn.successor)
                guarded = succeeds(lock.guard([(Do.PUT, DATA, b'%d' % token)]), RECOVERY_S)
                self.others.append(tasks.start_detached('guarded write', guarded))

        write()
        await self.floor.work(
            f'{process.host.name} ({process.kind})',
            process.host,
            goes_on=lambda: self.now() < until and not self.healed,
            stop_s=self.rng.choice([0.0, 0.09 * max(self.ttl_s, 1)]),
            on_stop=write,
        )

    async def _observe(self, process: Process) -> None:
        election = self.recipes.Election(self.recipes.Session(process.client), NAME)
        while True:
            try:
                async for leader in election.observe():
                    if process.seen is not None and leader.create_revision < process.seen.create_revision:
                        self.floor.fail(f'an observer gets {leader} after {process.seen}')
                    process.seen = leader
            except Compacted:
                self.floor.fail('an observer ends at a compaction')
            except StoreError:
                await asyncio.sleep(0.1)

    # --- the barrier ------------------------------------------------------------------------------------------------

    async def _keep_gate(self) -> None:
        """Close and open the barrier through changing clients, with calls that may be given up and arrive late."""
        async with contextlib.AsyncExitStack() as stack:
            clients = [await stack.enter_async_context(self._new_client()[1]) for _ in range(3)]
            barriers = [self.recipes.Barrier(client, GATE) for client in clients]
            while not self.healed:
                if await succeeds(self.rng.choice(barriers).hold(), 0.3):
                    self._closed_since = self.now()
                    await asyncio.sleep(self.rng.choice([0.1, 1.5]))
                self._closed_since = None
                await succeeds(self.rng.choice(barriers).release(), 0.3)
            for call in (*(client.settle for client in clients), barriers[0].release):
                while not await succeeds(call(), RECOVERY_S):
                    await asyncio.sleep(0.1)

    async def _pass_gate(self, process: Process) -> None:
        began = self.now()
        await self.recipes.Barrier(process.client, GATE).wait()
        if self._closed_since is not None and self._closed_since < began:
            self.floor.fail(f'{process.host.name} passes a barrier that was closed all the time')
        if self.healed:
            self._passed.add(process.host.name)

    # --- faults -----------------------------------------------------------------------------------------------------

    async def _compact(self, admin: StoreClient) -> None:
        while True:
            await asyncio.sleep(self.rng.uniform(0.2, 2.0))
            with contextlib.suppress(StoreError):
                await admin.put(b'other', b'')
                await admin.compact((await admin.put(b'other', b'')).revision)

    async def _torment(self, until: float) -> None:
        while self.now() < until:
            await asyncio.sleep(self.rng.uniform(0.05, 0.8))
            for fault in self.rng.choices(FAULTS, k=self.rng.choice([1, 1, 2])):
                await self._inject(fault)
            await asyncio.sleep(self.rng.choice([0.2, 1.0, 1.5]) * max(self.ttl_s, 1) * self.rng.uniform(0.7, 1.3))
            self._repair()
            self.floor.check()

    async def _inject(self, fault: str) -> None:
        """Hit the process at work or any other, and the member that it uses or any other."""
        rng = self.rng
        net = self.world.net
        working = [p for p in self.processes if any(turn.host is p.host for turn in self.floor.open)]
        process = rng.choice(working if working and rng.random() < 0.8 else self.processes)
        used = [m for m in self.machines if (m.host.name, PORT) == process.client.endpoint]
        machine = rng.choice([*used, *self.machines])
        both = rng.random() < 0.6
        self.done[fault] = self.done.get(fault, 0) + 1
        if fault == 'cut holder':
            for member in rng.choice([[machine], self.machines, self.machines]):
                net.cut(*rng.sample([process.host.name, member.host.name], 2), both=both)
        elif fault == 'cut member':
            for other in self.machines:
                net.cut(machine.host.name, other.host.name, both=both)
        elif fault == 'freeze holder':
            self.floor.freeze(process.host)
        elif fault == 'freeze member':
            machine.host.pause()
        elif fault == 'kill holder':
            self.floor.kill(process.host)
            net.kill(process.host.name)
            self._dead.append(process)
            self.processes[self.processes.index(process)] = self._spawn(process.kind)
        elif fault == 'kill member':
            await self.kill(machine)
        elif process.attempts:
            rng.choice(sorted(process.attempts, key=hash)).cancel()

    def _repair(self) -> None:
        self.world.net.heal()
        for process in self.processes:
            process.host.resume()
        for machine in self.machines:
            machine.host.resume()
            if machine.task is None:
                self.start(machine)

    # --- the end ----------------------------------------------------------------------------------------------------

    async def _recover(self) -> None:
        """Each process works or passes again, and each observer learns of a leader that came after the heal."""
        self.healed = True
        turns = len(self.floor.turns)
        revision = self.ledger.revision

        def missing() -> str:
            served = self._passed | {turn.host.name for turn in self.floor.turns[turns:]}
            for process in self.processes:
                if process.task.done():
                    process.task.result()
                if process.host.name not in served:
                    return f'{process.host.name} ({process.kind}) has not had a turn'
                if process.kind == 'election' and not (process.seen and process.seen.create_revision > revision):
                    return f'the observer of {process.host.name} is still at {process.seen}'
            return ''

        await self.floor.until(missing, RECOVERY_S)

    async def _clean_up(self, chores: list[asyncio.Task[None]]) -> None:
        for process in (*self.processes, *self._dead):
            process.host.resume()
        await tasks.stop(*(process.task for process in (*self.processes, *self._dead)), *chores)
        await tasks.stop(*self.others)

    def _judge_guarded_writes(self) -> None:
        """Each guarded write was applied while its token was that of the oldest key of the queue."""
        queue: dict[bytes, int] = {}
        for revision, events in sorted(self.ledger.events.items()):
            for is_put, key, version in events:
                if key == DATA and int(version[0]) != min(queue.values(), default=0):
                    self.floor.fail(f'revision {revision} is a guarded write of {version[0]}, but the queue is {queue}')
                elif key.startswith(NAME) and is_put:
                    queue[key] = version[1]
                elif key.startswith(NAME):
                    del queue[key]


def simulate(seed: int, **options: Any) -> RecipesWorld:
    """One seeded run. Raises Violation."""
    world = RecipesWorld(seed, **options)
    world.run(FAULTS_S)
    return world
