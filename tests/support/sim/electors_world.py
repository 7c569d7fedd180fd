"""Candidates of `LeaderElector` that work under faults. `floor.py` judges the work.

The API server is a model with one Lease and its conditional writes. The world `cluster` has the real one.
"""

import asyncio
import copy
import random
from typing import Any

from kclient import election
from kclient.errors import Deposed, failure, from_status
from kcore import tasks
from kcore.meta.objects import Obj
from kcore.sim import Host, World
from tests.support.sim.floor import Floor, Turn

FAULTS = ('cut', 'lose responses', 'freeze', 'kill', 'cancel', 'step down', 'outage', 'wall clock')
FAULTS_S = 40.0
TIMINGS = ((3.0, 2.0, 0.4), (2.4, 2.2, 0.4), (1.4, 1.0, 0.2))
"""Lease duration, renew deadline and retry period. The candidates of one seed may differ, as during a rollout."""


class Link:
    """The part of `Client` that an elector uses. A request that was given up still arrives."""

    def __init__(self, world: ElectorsWorld) -> None:
        self._world = world
        self._deadline_s = 0.0
        self.requests_pass = asyncio.Event()
        self.responses_pass = asyncio.Event()
        self.heal()

    def heal(self) -> None:
        self.requests_pass.set()
        self.responses_pass.set()

    def lane(self, _: str) -> Link:
        return self

    def within(self, deadline_s: float) -> Link:
        self._deadline_s = deadline_s
        return self

    async def get(self, *_: Any) -> Obj:
        return await self._ask('get', {})

    async def create(self, _: Any, lease: Obj) -> Obj:
        return await self._ask('create', lease)

    async def update(self, _: Any, lease: Obj) -> Obj:
        return await self._ask('update', lease)

    async def _ask(self, verb: str, lease: Obj) -> Obj:
        request = self._world.server.start(self._travel(verb, copy.deepcopy(lease)))
        try:
            async with asyncio.timeout(self._deadline_s):
                return await tasks.shielded(request)
        except TimeoutError:
            raise from_status(failure(504, 'Timeout', 'no response')) from None

    async def _travel(self, verb: str, lease: Obj) -> Obj:
        await asyncio.sleep(self._world.rng.uniform(0.001, 0.05))
        await self.requests_pass.wait()
        try:
            return self._world.serve(verb, lease)
        finally:
            await asyncio.sleep(self._world.rng.uniform(0.001, 0.05))
            await self.responses_pass.wait()


class Candidate:
    """One process. Now and then two of its tasks run the same elector."""

    def __init__(self, world: ElectorsWorld, host: Host, identity: str) -> None:
        self._world = world
        self.host = host
        self.identity = identity
        self.link = Link(world)
        self.step_down_reason = ''
        timing = world.module.Timing(*world.rng.choice(TIMINGS))
        self.elector = world.module.LeaderElector(self.link, host.env, 'lock', 'default', identity, timing=timing)
        self.runs = [self._start() for _ in range(world.rng.choice([1, 1, 1, 2]))]

    def _start(self) -> asyncio.Task[None]:
        return self.host.start(self.elector.run(self._lead, step_down_reason=lambda: self.step_down_reason))

    def restart_cancelled(self) -> None:
        for index, run in enumerate(self.runs):
            if run.done():
                if not run.cancelled():
                    run.result()
                self.runs[index] = self._start()

    async def _lead(self) -> None:
        margin_s = self.elector.timing.lease_duration_s - self.elector.timing.renew_deadline_s
        stop_s = self._world.rng.choice([0.0, 0.9 * margin_s])
        await self._world.floor.work(
            self.host.name, self.host, goes_on=lambda: True, stop_s=stop_s, on_stop=self._write
        )

    def _write(self, turn: Turn) -> None:
        """Try the fence of writes when the work is cancelled."""
        self._world.late_writes += turn.successor is not None
        try:
            self.elector.check()
        except Deposed:
            return
        if turn.successor is not None:
            self._world.floor.fail(f'{turn.name} may write after {turn.successor.name} has begun')


class ElectorsWorld:
    def __init__(self, seed: int, module: Any = election) -> None:
        self.world = World(seed)
        self.module = module
        self.rng = random.Random(f'electors {seed}')
        self.floor = Floor(self.world)
        self.server = self.world.host('server')
        self.late_writes = 0
        """How many writes were tried by leaders that woke after their successors had begun."""
        self._lease: Obj | None = None
        self._version = 0
        self._is_down = False
        self._candidates: list[Candidate] = []

    def serve(self, verb: str, lease: Obj) -> Obj:
        if self._is_down:
            raise from_status(failure(503, 'ServiceUnavailable', 'the store has no leader'))
        if verb == 'create' and self._lease is not None:
            raise from_status(failure(409, 'AlreadyExists', 'the lease exists'))
        if verb != 'create' and self._lease is None:
            raise from_status(failure(404, 'NotFound', 'no lease'))
        if verb == 'update' and lease['metadata']['resourceVersion'] != str(self._version):
            raise from_status(failure(409, 'Conflict', 'the lease has changed'))
        if verb != 'get':
            self._version += 1
            self._lease = {**lease, 'metadata': {**lease['metadata'], 'resourceVersion': str(self._version)}}
        return copy.deepcopy(self._lease)

    def _spawn(self, identity: str) -> Candidate:
        return Candidate(self, self.world.host(f'process {len(self.world.hosts)}'), identity)

    async def main(self) -> None:
        self._candidates = [self._spawn(identity) for identity in 'abc']
        while self.world.clock.monotonic() < FAULTS_S:
            await asyncio.sleep(self.rng.uniform(0.0, 2.0))
            for fault in self.rng.choices(FAULTS, k=self.rng.choice([1, 1, 2])):
                self._inject(fault)
            await asyncio.sleep(self.rng.uniform(0.0, 5.0))
            self._repair()
            self.floor.check()
        await asyncio.sleep(1.0)
        self._repair()  # a cancelled run has ended by now
        await self.floor.until(self._missing, 3 * max(TIMINGS)[0])

    def _missing(self) -> str:
        is_led = any(not turn.is_stopping for turn in self.floor.open)
        return '' if is_led else 'nobody works'

    def _inject(self, fault: str) -> None:
        leading = [candidate for candidate in self._candidates if candidate.elector.leading]
        victim = self.rng.choice(leading if leading and self.rng.random() < 0.7 else self._candidates)
        if fault == 'cut':
            victim.link.requests_pass.clear()
        elif fault == 'lose responses':
            victim.link.responses_pass.clear()
        elif fault == 'freeze':
            self.floor.freeze(victim.host)
        elif fault == 'kill':
            self.floor.kill(victim.host)
            victim.link.heal()
            identity = self.rng.choice([victim.identity, f'{victim.identity}+'])
            self._candidates[self._candidates.index(victim)] = self._spawn(identity)
        elif fault == 'cancel':
            self.rng.choice(victim.runs).cancel()
        elif fault == 'step down':
            victim.step_down_reason = 'it is blind'
        elif fault == 'outage':
            self._is_down = True
        else:
            self.world.clock.jump_wall(self.rng.choice([-3600.0, 3600.0]))

    def _repair(self) -> None:
        self._is_down = False
        for candidate in self._candidates:
            candidate.link.heal()
            candidate.host.resume()
            candidate.step_down_reason = ''
            candidate.restart_cancelled()


def simulate(seed: int, **options: Any) -> ElectorsWorld:
    """One seeded run. Raises Violation."""
    world = ElectorsWorld(seed, **options)
    world.world.run(world.main())
    return world
