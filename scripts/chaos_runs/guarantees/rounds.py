"""A round: all the work runs while one fault strikes, then it ends, and the checkers judge it."""

import asyncio
import contextlib
import random
import time
from collections.abc import AsyncIterator, Coroutine
from pathlib import Path

from kclient.api import Client
from kclient.errors import ClientError
from kclient.kubeconfig import load
from kcore import tasks
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, NAMESPACES
from kubeling.chaos.churn import HEAL_S, Churn
from kubeling.cluster.settings.layout import Layout
from scripts.chaos_runs.guarantees import managers, operations
from scripts.chaos_runs.guarantees.faults import Fault, Scene
from scripts.chaos_runs.guarantees.journal import Journal
from scripts.chaos_runs.guarantees.patience import Patient, until
from scripts.chaos_runs.guarantees.pods import Pods
from scripts.chaos_runs.guarantees.processes import Victims
from scripts.chaos_runs.guarantees.tally import Tally
from scripts.chaos_runs.guarantees.truth import NAMESPACE, Truth
from scripts.chaos_runs.guarantees.volumes import Volumes
from scripts.chaos_runs.site import Site
from tests.lab.machines import LabError

CLIENTS = 3
"""Each has a connection of its own, which Linux gives to any API process."""
AFTERMATH_S = 3.0
"""For how long the work goes on after the fault, so that a woken or restarted process has something to do wrong."""


class Rounds:
    """The rounds of one run. Each method raises LabError."""

    def __init__(self, site: Site, directory: Path, rng: random.Random) -> None:
        """directory: holds the journal and the audit logs, out of the reach of power cuts and flipped bits."""
        self._site = site
        self._rng = rng
        self._env = Env.real()
        self._audit = managers.AuditLogs(directory)
        self._played = 0
        self.tally = Tally()
        self.journal = Journal(directory / 'witness', self.tally)

    def install(self) -> None:
        """Create what all rounds need. The StatefulSet then runs, and is judged, under the other faults too."""
        self._run(self._install())

    def play(self, fault: Fault) -> None:
        self._played += 1
        self._run(self._play(fault))

    def _run(self, work: Coroutine[None, None, None]) -> None:
        failure = None
        try:
            with self._site.machine.network():
                asyncio.run(work)
        except* (LabError, ClientError, TimeoutError) as e:
            failure = tasks.leaves(e)[0]
        if failure:
            self.journal.read()  # a violation may be the reason why the work got stuck
            raise LabError('\n'.join([f'{type(failure).__name__}: {failure}', *self.tally.problems])) from failure

    @contextlib.asynccontextmanager
    async def _client(self) -> AsyncIterator[Client]:
        async with Client(load(self._site.data / 'kubeconfig', self._env), self._env, user_agent='chaos') as client:
            yield client

    async def _install(self) -> None:
        async with self._client() as client:
            api = Patient(client)
            await api.create(NAMESPACES, {'metadata': {'name': NAMESPACE}})
            await Pods(api, self.journal, self._rng).install()
            await Volumes(api, self._site.outside, self._rng, self.tally).install()

    async def _play(self, fault: Fault) -> None:
        site = self._site
        layout = Layout.load_or_default(site.data, self._env)
        async with contextlib.AsyncExitStack() as stack:
            victims = Victims(layout, site.outside('/proc'), stack.enter_context(contextlib.ExitStack()))
            truth = await stack.enter_async_context(Truth.opened(layout, self._env))
            began = time.time()
            clients = [await stack.enter_async_context(self._client()) for _ in range(CLIENTS)]
            api = Patient(clients[0])
            scene = Scene(site, layout, api, Pods(api, self.journal, self._rng), victims, self._rng, self.tally)
            churns = [Churn(client, NAMESPACE, lambda _: None, operations.PAUSE_S) for client in clients]
            group = await stack.enter_async_context(asyncio.TaskGroup())
            followers = [tasks.start(group, 'truth', truth.follow())]
            followers += [tasks.start(group, 'watch', churn.watch()) for churn in churns]
            await self._work_under(fault, scene, churns)
            await self._judge_operations(churns, truth)
            # The record of the Leases says nothing about the work of earlier rounds.
            writes = [write for write in self._audit.new_writes() if began <= write.caused_at]
            await truth.catch_up()
            managers.judge_writes(writes, managers.terms_in(truth.leases), scene.freezes, self.tally)
            await tasks.stop(*followers)
            await until('the removal of the ConfigMaps', lambda: api.client.delete_collection(CONFIGMAPS, NAMESPACE))

    async def _work_under(self, fault: Fault, scene: Scene, churns: list[Churn]) -> None:
        done = asyncio.Event()
        prefix = f'round-{self._played}'
        volumes = Volumes(scene.api, self._site.outside, self._rng, self.tally)
        async with asyncio.TaskGroup() as group:
            writers = [tasks.start(group, 'writer', churn.write(f'{prefix}-{n}')) for n, churn in enumerate(churns)]
            deletions = operations.delete_successors([churn.client for churn in churns], f'{prefix}-held', self.tally)
            writers.append(tasks.start(group, 'deletions', deletions))
            tasks.start(group, 'deployments', managers.make_work(scene.api, done))
            tasks.start(group, 'members', scene.pods.replace_members(done))
            tasks.start(group, 'singles', scene.pods.run_singles(done))
            tasks.start(group, 'volumes', volumes.run(done))
            await fault(scene)
            await asyncio.sleep(AFTERMATH_S)
            done.set()
            await tasks.stop(*writers)
        await scene.pods.remove_singles()

    async def _judge_operations(self, churns: list[Churn], truth: Truth) -> None:
        last = await churns[0].finish()
        for churn in churns:
            await churn.watch_through(last, HEAL_S)
        # This blocks the event loop, as it must: `each_api` takes any new connection of this process for its own.
        with self._site.each_api() as servers:
            lists = {name: operations.Listed.of(api.get(CONFIGMAPS.path(NAMESPACE))) for name, api in servers.items()}
        await truth.catch_up()
        operations.judge_lists(truth.changes, lists, self.tally)
        for churn in churns:
            operations.judge_churn(churn, truth.changes, lists, self.tally)
