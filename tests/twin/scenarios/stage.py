"""Plays scenarios on several control planes at once, and records each of them at every `look`."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field

from kclient.api import Client
from kclient.errors import ApiError, NotFound
from kcore.meta.objects import get_path, name_of
from tests.lab.upstream import START_S, SetupError
from tests.lab.waiting import until
from tests.twin.scenarios import (  # noqa: F401
    autoscalers,
    batch,
    cluster,
    deployments,
    devices,
    network,
    ordered,
    orphans,
    restores,
    scheduling,
    storage,
)
from tests.twin.scenarios.play import SCENARIOS, Play, Scenario, Side, Stalled
from tests.twin.scenarios.record import Record

AT_ONCE = 24
STEP_S = 0.4
QUIET_S = 1.2
"""Sides that agree are recorded after this long without a change. Upstream batches some work for a second."""
DISAGREEING_S = 6.0
"""Sides that disagree get this long, since one of them may only be late."""
SHARED = 'shared'


@dataclass(slots=True)
class Outcome:
    scenario: str
    looks: list[list[Record]] = field(default_factory=list)
    """For each look, the record of each side."""
    failures: list[str] = field(default_factory=list)


async def perform(
    clients: Sequence[Client], scenarios: Sequence[Scenario], finished: list[Outcome] | None = None
) -> list[Outcome]:
    """Play the scenarios on these control planes, which must be new and without nodes.

    finished: gets each outcome as soon as it is known.
    """
    sides = [Side(client) for client in clients]
    turns = asyncio.Semaphore(AT_ONCE)

    async def in_turn(scenario: Scenario) -> Outcome:
        async with turns:
            outcome = await _Performance(sides, scenario).run()
        if finished is not None:
            finished.append(outcome)
        return outcome

    async with running(sides):
        outcomes = [await in_turn(scenario) for scenario in scenarios if scenario.alone]
        await asyncio.gather(*(add_nodes(side, SHARED) for side in sides))
        together = sorted((s for s in scenarios if not s.alone), key=lambda s: not s.slow)
        return outcomes + await asyncio.gather(*map(in_turn, together))


@contextlib.asynccontextmanager
async def running(sides: Sequence[Side]) -> AsyncIterator[None]:
    informers = [informer for side in sides for informer in side.informers.values()]
    async with asyncio.TaskGroup() as group:
        work = [informer.run() for informer in informers]
        work += [job for side in sides for job in (side.kubelet.beat(), side.kubelet.serve(side.informers['Pod']))]
        tasks = [group.create_task(job) for job in work]
        for informer in informers:
            await informer.synced()
        yield
        for task in tasks:
            task.cancel()


def node_names(prefix: str) -> list[str]:
    return [f'{prefix}-{number}' for number in (1, 2, 3)]


async def add_nodes(side: Side, prefix: str) -> None:
    """Add two nodes in one zone and a third in another."""
    names = node_names(prefix)
    nodes = side.informers['Node'].store
    for name, zone in zip(names, 'aab', strict=True):
        await side.kubelet.register(name, f'{prefix}-{zone}')
    await until(
        lambda: all(node and not get_path(node, 'spec.taints') for node in map(nodes.get, names)),
        within_s=START_S,
        every_s=0.1,
        what='untainted nodes',
        failure=SetupError,
    )


class _Performance:
    def __init__(self, sides: Sequence[Side], scenario: Scenario) -> None:
        self._sides = sides
        self._scenario = scenario
        self._outcome = Outcome(scenario.name)
        namespace = f'twin-{SCENARIOS.index(scenario):03}'
        nodes = node_names(namespace if scenario.alone else SHARED)
        self._plays = [Play(side, namespace, nodes, self._look) for side in sides]
        self._meeting = asyncio.Barrier(len(sides))

    async def run(self) -> Outcome:
        await asyncio.gather(*map(self._play, range(len(self._sides))))
        await self._record()
        if self._scenario.alone:
            await asyncio.gather(*map(_clear, self._plays))
        return self._outcome

    async def _play(self, number: int) -> None:
        play = self._plays[number]
        try:
            await play.create(f'Namespace/{play.namespace}')
            await play.count('ServiceAccount', 1)
            if self._scenario.alone:
                await add_nodes(self._sides[number], play.namespace)
                await play.until('registered nodes', lambda: len(play.all('Event')) >= len(play.nodes))
            await self._scenario.steps(play)
        except asyncio.BrokenBarrierError:
            return  # another side has failed
        except (Stalled, ApiError) as e:
            self._outcome.failures.append(f'side {number + 1}: {type(e).__name__}: {e}')
            await self._meeting.abort()

    async def _look(self) -> None:
        if await self._meeting.wait() == 0:
            await self._record()
        await self._meeting.wait()

    async def _record(self) -> None:
        records: list[Record] = []
        quiet_s = 0.0
        while quiet_s < (QUIET_S if all(one == records[0] for one in records) else DISAGREEING_S):
            await asyncio.sleep(STEP_S)
            before = records
            records = [play.record() for play in self._plays]
            quiet_s = quiet_s + STEP_S if records == before else 0.0
        self._outcome.looks.append(records)


async def _clear(play: Play) -> None:
    """Delete what a scenario that ran alone has left, so that it takes no part in the next one."""
    play.kubelet.alive.clear()
    for kind in ('DaemonSet', 'ReplicaSet', 'Node', 'Pod'):
        for obj in play.all(kind):
            with contextlib.suppress(NotFound):
                await play.delete(f'{kind}/{name_of(obj)}', grace_s=0)
