"""Runs a scenario, and at each of its changes forks the process once for every fault.

So a trial pays only for what follows its fault, and needs no clean-up. Its name is `SCENARIO/CHANGE/FAULT`.
"""

import asyncio
import gc
import logging
import os
import pickle
import random
import shutil
import traceback
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from contextvars import copy_context
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

import structlog

from kapi.storage.memory import Saved
from kclient.errors import ApiError
from kcore import routine, tasks
from kcore.meta.objects import Obj, key_of
from kcore.sim import World
from knode.images.door.directories import remove_tree
from kubeling.testing.shape import Shape
from kubeling.testing.site import Site
from tests.support.sim.search.cluster import Cluster
from tests.support.sim.search.convergence import unfinished
from tests.support.sim.search.faults import Injection, Moment, Planner
from tests.support.sim.search.history import Change
from tests.support.sim.search.scenarios import Scenario
from tests.support.sim.search.user import Step, User

SHAPE = Shape(nodes=2)
START_S = 3.0
AFTERMATH_S = 8.0
"""How long a trial goes on at least, after its last step and its fault."""
CONVERGENCE_S = 400.0
"""The time for all work. It covers the longest back-off of a controller or a container."""
UNDISTURBED = '0/none'
"""The change and the fault in the name of the run without a fault."""


class Selection(NamedTuple):
    """Which trials run."""

    pattern: str = '*'
    share: float = 1.0
    seed: int = 0

    def has(self, name: str) -> bool:
        return fnmatchcase(name, self.pattern) and random.Random(f'{self.seed}/{name}').random() < self.share


class Outcome(NamedTuple):
    name: str
    violations: list[str]
    story: str


def search(scenario: Scenario, selection: Selection) -> list[Outcome]:
    """Run the selected trials of a scenario. The first outcome is that of the run without a fault.

    It changes how the process logs and collects garbage, so the process should do nothing else.
    """
    gc.collect()  # a fork's cost grows with the memory
    gc.disable()  # in a trial, a collection would run the `finally` blocks of killed components
    _log_errors_to(print)
    if selection.share == 1:
        _Search(scenario, None).run()  # fills the process's caches, which each fork would otherwise fill for itself
    return _Search(scenario, selection).run()


@cache
def _built_in_objects() -> Saved:
    async def main() -> Saved:
        cluster = Cluster(world, Site(SHAPE, cleanup), None)
        await cluster.start()
        await asyncio.sleep(START_S)
        return cluster.store.save()

    world = World(0)
    with ExitStack() as cleanup:
        return world.run(main())


class _Search:
    """One run of a scenario without a fault. In a forked process, the same object goes on as a trial."""

    def __init__(self, scenario: Scenario, selection: Selection | None) -> None:
        self._scenario = scenario
        self._selection = selection
        self._name = f'{scenario.name}/{UNDISTURBED}'
        self._outcomes: list[Outcome] = []
        self._changes = 0
        self._manifests: dict[tuple[str, str], Obj] = {}
        self._undo: Step | None = None
        self._fault: asyncio.Task[None] | None = None
        self._pipe = -1

    def run(self) -> list[Outcome]:
        saved = _built_in_objects()
        world = World(1)
        with ExitStack() as cleanup:
            return [world.run(self._guarded(world, saved, cleanup)), *self._outcomes]

    async def _guarded(self, world: World, saved: Saved, cleanup: ExitStack) -> Outcome:
        try:
            return await self._main(world, Site(SHAPE, cleanup), saved)
        except BaseException:
            if self._fault is not None:  # a fork must never return to its parent's callers
                self._end_trial(Outcome(self._name, ['search: the trial has failed'], traceback.format_exc()))
            raise

    async def _main(self, world: World, site: Site, saved: Saved) -> Outcome:
        scenario = self._scenario
        self._activity = routine.Activity()
        routine.ACTIVITY.set(self._activity)
        self._context = copy_context()
        self._cluster = cluster = Cluster(world, site, saved)
        _log_errors_to(cluster.report)
        await cluster.start(scenario.controllers, SHAPE.node_names[: scenario.nodes], scenario.devices)
        cluster.before_change = self._before_change
        await asyncio.sleep(START_S)
        self._user = User(cluster, cluster.servers[1])
        self._planner = Planner(cluster, self._user)
        for step in scenario.given:
            await self._perform(step)
        self._began = cluster.now()
        for step in scenario.steps:
            self._undo = self._user.opposite(step)
            await self._perform(step)
        await self._settle()
        outcome = Outcome(self._name, cluster.violations, self._story())
        if self._fault is not None:
            self._end_trial(outcome)
        await self._user.client.close()
        return outcome

    async def _perform(self, step: Step) -> None:
        if step.verb == 'apply':
            self._manifests[self._user.resource(step.obj).plural, key_of(step.obj)] = step.obj
        try:
            await self._user.perform(step)
        except ApiError as e:
            if self._fault is None:
                raise
            self._cluster.tell(f'USER: refused: {e}')
        await asyncio.sleep(step.pause_s)

    async def _settle(self) -> None:
        cluster = self._cluster
        self._undo = None  # which ends the forking
        if self._fault is not None:
            await self._fault
        await asyncio.sleep(AFTERMATH_S)
        deadline = cluster.now() + CONVERGENCE_S
        while not cluster.violations and (left := unfinished(cluster.history)):
            if cluster.now() > deadline:
                cluster.report(f'convergence: {left[0]}')
            self._activity.note_change()  # periodic repairs run only in a cluster that is not idle
            await asyncio.sleep(AFTERMATH_S)
        cluster.report(*(f'crash: {error!r}' for error in asyncio.get_running_loop().errors))

    def _before_change(self, change: Change) -> None:
        self._activity.note_change()
        selection = self._selection
        if selection is None or self._undo is None or self._fault is not None:
            return
        self._changes += 1
        moment = Moment(change, self._undo, self._manifests)
        for fault in self._planner.faults_at(moment):
            name = f'{self._scenario.name}/{self._changes}/{fault}'
            if selection.has(name) and self._fork(name):
                injection = Injection(self._cluster, fault, moment)
                injection.begin()
                self._fault = self._context.run(tasks.start_detached, 'fault', injection.run())
                return

    def _fork(self, name: str) -> bool:
        """Returns True in the trial's process, and False in this one when the trial has ended."""
        loop = asyncio.get_running_loop()
        task = asyncio.current_task()
        reading, self._pipe = os.pipe()
        with _copied(self._cluster.folder):
            pid = os.fork()
            if not pid:
                asyncio._set_running_loop(loop)  # a fork forgets both
                asyncio._enter_task(loop, task)
                self._name = name
                return True
            os.close(self._pipe)
            with open(reading, 'rb') as pipe:
                data = pipe.read()
            status = os.waitpid(pid, 0)[1]
        self._outcomes.append(pickle.loads(data) if data else Outcome(name, [f'search: wait status {status}'], ''))
        return False

    def _end_trial(self, outcome: Outcome) -> NoReturn:
        with open(self._pipe, 'wb') as pipe:
            pickle.dump(outcome, pipe)
        os._exit(0)

    def _story(self) -> str:
        is_wanted = self._fault is None or self._cluster.violations or self._name == self._selection.pattern
        lines = (f'{at - self._began:7.2f} {what}' for at, what in self._cluster.history.story if at >= self._began)
        return '\n'.join(lines) if is_wanted else ''


@contextmanager
def _copied(folder: Path) -> Iterator[None]:
    """During the block, a fork can change the nodes' files. This process gets its own back at the end."""
    pid = os.getpid()
    kept = folder.rename(folder.with_suffix('.kept'))
    shutil.copytree(kept, folder, symlinks=True)
    yield
    if os.getpid() == pid:
        remove_tree(folder)
        kept.rename(folder)


def _log_errors_to(report: Callable[[str], None]) -> None:
    """Pass on what components log as an error, as they do with each crash, and drop the other entries."""

    def process(_logger: object, _level: str, entry: dict[str, Any]) -> NoReturn:
        report(f'crash: {entry["event"]}: {entry.get("err")}')
        raise structlog.DropEvent

    structlog.configure(processors=[process], wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
