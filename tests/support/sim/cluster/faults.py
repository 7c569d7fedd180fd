"""The faults of a simulated cluster, and how a seed draws them."""

import asyncio
import random
from dataclasses import dataclass

from kcore.env.simulated.disk import LATENCY_S
from kcore.sim import World
from tests.support.sim.cluster.parts import NUMBERS, Part

KINDS = ('freeze', 'freeze', 'isolate', 'cut', 'cut', 'slow', 'crash', 'crash', 'skew')
SERVED_BY = {'store': 'store', 'api': 'store', 'manager': 'api', 'node': 'api'}
DELAYS_S = (0.02, 0.1, 0.3)
SKEWS_S = (-86_400, -90, 90, 86_400)
LENGTHS_S = (0.5, 3, 8, 14, 25)
STORM_S = 25.0
"""All faults begin within this time."""


@dataclass(frozen=True, eq=False)
class Fault:
    kind: str
    part: Part
    seconds: float = 0.0
    """The delay of a slow part's network and disk, or the skew of its clock."""
    links: tuple[tuple[Part, Part], ...] = ()
    """The directions that are cut."""

    def __str__(self) -> str:
        return f'{self.kind} {self.part} {self.links or self.seconds or ""}'.strip()


class Faults:
    def __init__(self, world: World, parts: list[Part]) -> None:
        self._world = world
        self._parts = parts
        # With a generator of its own, a seed keeps its faults when the product draws one more number.
        self._rng = random.Random(f'{world.seed}/faults')
        self.active: list[Fault] = []
        self.story: list[str] = []

    def begin(self, fault: Fault) -> None:
        self.story.append(f'{self._world.clock.monotonic():.1f} {fault}')
        self.active.append(fault)
        if fault.kind == 'crash':
            fault.part.crash()
        self._apply()

    def end(self, fault: Fault) -> None:
        self.story.append(f'{self._world.clock.monotonic():.1f} end of {fault.kind} {fault.part}')
        self.active.remove(fault)
        self._apply()

    def _apply(self) -> None:
        """Give every part exactly its active faults, which may overlap."""
        net = self._world.net
        net.heal()
        for fault in self.active:
            for source, target in fault.links:
                net.cut(source.address, target.address, both=False)
        for part in self._parts:
            own = {fault.kind: fault.seconds for fault in self.active if fault.part is part}
            part.env.clock.skew_s = own.get('skew', 0)
            net.lag_s[part.address] = own.get('slow', 0)
            if part.role == 'store':
                part.disk.latency_s = own.get('slow', LATENCY_S)
            if 'isolate' in own:
                net.isolate(part.address)
            if 'crash' not in own:
                part.boot()
                (part.host.pause if 'freeze' in own else part.host.resume)()

    async def storm(self) -> None:
        """Inflict a seed's faults. Those that pass may hit a majority; those that stay hit one part of a role."""
        rng = self._rng
        plan = [(self._draw(self._targets()), rng.choice(LENGTHS_S)) for _ in range(rng.randint(2, 5))]
        staying = {part.role: part for _ in range(rng.randint(1, 2)) for part in self._targets()}
        plan += [(self._draw([part]), None) for part in staying.values()]
        await asyncio.gather(*(self._inflict(faults, rng.uniform(0, STORM_S), length_s) for faults, length_s in plan))

    async def _inflict(self, faults: list[Fault], after_s: float, length_s: float | None) -> None:
        await asyncio.sleep(after_s)
        for fault in faults:
            self.begin(fault)
        if length_s is not None:
            await asyncio.sleep(length_s)
            for fault in faults:
                self.end(fault)

    def _targets(self) -> list[Part]:
        """One part, or all of one server. The first is hit more often, since all clients begin there."""
        number = self._rng.choice((1, *NUMBERS))
        role = self._rng.choice(('store', 'store', 'api', 'api', 'api', 'manager', 'manager', 'node', 'all'))
        return [part for part in self._parts if part.number == number and role in (part.role, 'all')]

    def _draw(self, parts: list[Part]) -> list[Fault]:
        kind = self._rng.choice(KINDS)
        seconds = self._rng.choice({'slow': DELAYS_S, 'skew': SKEWS_S}.get(kind, (0,)))
        return [Fault(kind, part, seconds, self._links(part) if kind == 'cut' else ()) for part in parts]

    def _links(self, part: Part) -> tuple[tuple[Part, Part], ...]:
        """The links between a part and one or all of its servers, in one direction or in both."""
        servers = [other for other in self._parts if other.role == SERVED_BY[part.role] and other is not part]
        servers = self._rng.choice((servers, [self._rng.choice(servers)]))
        outward = tuple((part, server) for server in servers)
        inward = tuple((server, part) for server in servers)
        return self._rng.choice((outward, inward, outward + inward))
