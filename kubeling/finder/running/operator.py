"""An operator in a cluster: starts and restarts it, performs the steps, and waits until they have settled."""

import math
import zlib
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from typing import NamedTuple

from kclient.errors import NotFound, ServerFailed
from kcore.contracts.simulation import SCRIPT_PREFIX
from kcore.meta.objects import Obj, name_of, namespace_of
from knode.runtime import scripts
from kubeling.finder.judging.panics import exit_of
from kubeling.finder.judging.records import IN_USE, UNDONE, Effect, Record, State
from kubeling.finder.model import Setup, Step, target_of
from kubeling.finder.results import Severity
from kubeling.finder.running.actions import StepRefused, attempt, unmet
from kubeling.finder.running.cluster import FinderCluster
from kubeling.finder.running.recorder import Recorder
from kubeling.finder.running.stalls import stalls_of
from kubeling.testing import Process

BATCH_S = 10
"""The least time for which a pod runs that is meant to finish, unless its script says so."""
START_S = 200.0
"""The longest wait for a started operator to watch and to win its election. Leases of 137 s are common."""
PRECONDITION_S = 120.0
SETTLE_S = 1_800.0
"""A step in which objects change for longer than this does not settle."""
EXITS_MAX = 3
BACKOFF_S = 10.0
SLACK_S = 60.0
"""How late the operator's timers may fire in a quiet cluster."""


class Quiet(NamedTuple):
    """How long nothing must change: `most_s`, or only `least_s` if the operator has woken up so many times."""

    least_s: float
    most_s: float
    wakeups: int = 0


BRIEF = Quiet(3, 3)
AS_EXPECTED = Quiet(8, 65, 1)
SETTLED = Quiet(30, 130, 4)
PATIENT = Quiet(120, 1_100, 12)
"""controller-runtime backs off for up to 1,000 s."""


class OperatorRun:
    """A running operator, with the record of its present step."""

    def __init__(self, cluster: FinderCluster, setup: Setup, process: Process, recorder: Recorder) -> None:
        self.cluster = cluster
        self.process = process
        self.recorder = recorder
        self.start_marks = frozenset({'watch'})
        """The recorder's marks that this operator shows once it has started."""
        self.is_disturbed: Callable[[], bool] = lambda: False
        """Called as time passes. No quiet time counts while it returns true."""
        self.holds_pods = False
        """Whether the pods that are meant to finish keep running, unless their script says when they end."""
        self._setup = setup
        self._started_s = recorder.now_s
        self._restart_s = math.inf
        self._exits = 0
        self._known_flaws: set[str] = set()
        """The ids of the flaws that an earlier step has waited for in vain."""
        self._pod_s = _longest_s(*setup.pods.values())

    @property
    def is_cut(self) -> bool:
        return self.recorder.is_cut.is_set()

    @property
    def is_up(self) -> bool:
        is_late = self.recorder.now_s > self._started_s + START_S
        return self.process.running and (self.start_marks <= self.recorder.start_marks or is_late)

    def crash(self, down_s: float) -> None:
        self.process.kill()
        self._restart_s = self.recorder.now_s + down_s

    async def retime_pods(self, timing: Mapping[str, str]) -> None:
        self.cluster.script_pods(self._setup, timing)
        self._pod_s = max(self._pod_s, _longest_s(timing))
        for pod in await self.cluster.list('pods', namespace='*'):
            await self._script(pod, 'stop-for', timing['stop-for'])

    async def perform(self, step: Step) -> None:
        """Carry out the actions of a step, each as soon as it is possible. Raises StepRefused."""
        for action in step.actions:
            until_s = self.recorder.now_s + (action.body if action.verb == 'wait' else PRECONDITION_S)
            hindrance = ''
            while self.recorder.now_s < until_s and not self.is_cut:
                if action.verb != 'wait':
                    hindrance = await attempt(self.cluster, action)
                    if not hindrance:
                        break
                await self._tick()
            if hindrance and not self.is_cut:
                raise StepRefused(hindrance)
        self.recorder.note_news()

    async def settle(self, quiet: Quiet, is_done: Callable[[], Awaitable[bool]] | None = None) -> None:
        """Let time pass until nothing has changed for long enough, or until a change has made `is_done` true."""
        recorder = self.recorder
        began_s = recorder.now_s
        judged_s = recorder.news_s
        while not self.is_cut and not self._is_quiet(quiet):
            await self._tick()
            if recorder.news_s > began_s + SETTLE_S:
                recorder.cut(Effect(Severity.HOT_LOOP, 'unsettled', f'objects still change after {SETTLE_S:g}s'))
            elif is_done and judged_s < recorder.news_s and self._is_quiet(AS_EXPECTED):
                judged_s = recorder.news_s
                if await is_done():
                    return

    async def record(self, step: Step | None = None) -> Record:
        """The record so far, with the step's unmet assertions among its problems, and with the stalls of its pods."""
        failures = await unmet(self.cluster, step.assertions) if step and not self.is_cut else ()
        record = self.recorder.record(self.process)
        stalls = () if record.is_cut else await stalls_of(self.cluster, self._setup, record)
        return replace(record, problems=(*record.problems, *failures), stalls=stalls)

    async def run_step(self, step: Step, quiet: Quiet = SETTLED) -> Record:
        """Run a step without a fault, and return its own record. Raises StepRefused."""

        async def is_sound() -> bool:
            record = await self.record(step)
            undone = {flaw.id for flaw in record.flaws if flaw.kind in {*UNDONE, IN_USE}} - self._known_flaws
            return not (undone or any(problem.kind in {'held', 'unmet'} for problem in record.problems))

        self.begin_anew()
        await self.perform(step)
        await self.settle(quiet)
        if not await is_sound():
            await self.settle(PATIENT, is_sound)
        record = await self.record(step)
        self._known_flaws |= {flaw.id for flaw in record.flaws}
        return record

    def begin_anew(self) -> None:
        self.recorder.begin_anew(self.process)
        self._exits = 0

    def _is_quiet(self, quiet: Quiet) -> bool:
        recorder = self.recorder
        quiet_s = recorder.now_s - recorder.news_s - (0 if quiet is BRIEF else self._pod_s)
        has_woken = recorder.wakeups >= quiet.wakeups or not self.process.virtual
        return quiet_s >= (quiet.least_s if has_woken else quiet.most_s)

    async def _tick(self) -> None:
        """Let a little time pass, and do what a kubelet would."""
        recorder = self.recorder
        quiet_s = recorder.now_s - recorder.news_s
        await self.cluster.clock.wait(recorder.is_cut.wait(), min(1 + quiet_s // 10, BATCH_S))
        recorder.read()
        recorder.read_dials(self.process)
        if self.is_cut:
            return
        if not self.process.running:
            await self._restart_if_due()
        for pod in list(recorder.batch_pods.values()):
            if not (self.holds_pods or self._is_scripted_to_end(pod)):
                await self._script(pod, 'run-for', str(_batch_s(pod)))
        if self.is_disturbed() or not self.is_up:
            recorder.note_news()

    async def _restart_if_due(self) -> None:
        recorder = self.recorder
        if self._restart_s == math.inf:
            self._exits += 1
            self._restart_s = recorder.now_s + BACKOFF_S * (self._exits - 1)
            code = await self.process.wait()  # its last output arrives before its end
            problem = exit_of(code, recorder.output(self.process))
            if self._exits >= EXITS_MAX:
                recorder.cut(
                    replace(
                        problem,
                        text=problem.text.replace(f'code {code}', f'code {code} again and again', 1),
                        mark='always',
                    )
                )
                return
            recorder.problems.append(problem)
        if recorder.now_s >= self._restart_s:
            self._restart_s = math.inf
            self._started_s = recorder.now_s
            recorder.start_marks.clear()
            recorder.note_fault('the operator starts again')
            await self.process.restart()
            recorder.note_news()

    def _is_scripted_to_end(self, pod: Obj) -> bool:
        ending = {
            image: scripts.SimulatedProgram(script) for image, script in self._setup.pods.items() if 'run-for' in script
        }
        return any(scripts.program_of(ending, container['image']).script for container in pod['spec']['containers'])

    async def _script(self, pod: Obj, key: str, value: str) -> None:
        patch = {'metadata': {'annotations': {SCRIPT_PREFIX + key: value}}}
        with suppress(NotFound, ServerFailed):  # the pod is gone, or its webhook is down until a later tick
            await self.cluster.patch(f'pod/{name_of(pod)}', patch, namespace=namespace_of(pod), subresource='status')


def _batch_s(pod: Obj) -> float:
    """A running time that depends on the pod's name, so that pods end one by one, and in the same order in each run."""
    name = pod['metadata'].get('generateName') or name_of(pod)
    return BATCH_S + zlib.crc32(name.encode()) % 500 / 100


def _longest_s(*pod_scripts: Mapping[str, str]) -> float:
    """The longest time for which a pod may be silent on its way. One that runs for longer counts as endless."""
    times = (value for script in pod_scripts for value in scripts.parse(script).values() if isinstance(value, float))
    return max((time_s for time_s in times if time_s < SETTLE_S / 2), default=0.0)


@asynccontextmanager
async def run_operator(cluster: FinderCluster, setup: Setup, state: State) -> AsyncIterator[OperatorRun]:
    """Run the operator during the block. Raises UsageError."""
    recorder = Recorder(cluster, state)
    installation = setup.installation
    workload = installation.workload
    async with cluster.run(
        list(setup.command),
        as_pod=target_of(workload) if workload else '',
        namespace=installation.namespace,
        pod_args=workload is not None and len(setup.command) == 1,
        time='virtual',
        timer_slack=SLACK_S,
        check=False,
        echo=False,
    ) as process:
        try:
            yield OperatorRun(cluster, setup, process, recorder)
        finally:
            process.kill()
