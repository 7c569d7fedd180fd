"""`kctl chaos run`: one case of faults after another, in each of which the cluster must make progress.

A fault lasts for a drawn time, and beyond it until the cluster has done its work or has run out of time. Otherwise
the healing would hide that the cluster cannot go on by itself.
"""

import asyncio
import contextlib
from collections import Counter
from collections.abc import Awaitable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from kcore import filelocks, tasks
from kcore.env import Env
from kstore.client import StoreClient
from kubeling.chaos.cases import DURATIONS_S, draw_cases, spared, title_of
from kubeling.chaos.churn import HEAL_S, Churn
from kubeling.chaos.deck import deal
from kubeling.chaos.injector import FaultInjector
from kubeling.chaos.program import Program
from kubeling.chaos.report import Report
from kubeling.chaos.timeline import NO_MEMBER, POLL_S, SILENT_S, Role, Strike, Timeline, longest_gap
from kubeling.chaos.workload import Workload, workload
from kubeling.cluster.access.environment import child_environment
from kubeling.cluster.directory.faults import Fault, InjectedFault
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.components import all_components

REPLICAS = 4
"""The size to which the Deployment grows from 1 under each fault. Each of three nodes can get a new pod."""
CONVERGE_S = 30.0
"""The time that a Deployment has under a fault. It is twice the time after which a lost manager's Lease ends."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOptions:
    seed: int
    seconds: float | None
    """The time after which no further fault begins; None for as long as the command runs."""
    max_pause_s: float
    only: str
    command: Sequence[str]


class ChaosRun:
    """One run on a cluster."""

    def __init__(self, injector: FaultInjector, options: RunOptions) -> None:
        self._injector = injector
        self._layout = injector.layout
        self._env = injector.env
        self._options = options
        self._rng = Env.real(options.seed).rng  # the clients draw from the other as they go
        self._timeline = Timeline()
        self._circumstances = 'before the first fault'
        self._began = 0.0
        self._longest_pause = (0.0, '')
        """Its seconds, and the title of its fault."""
        self._violations = Counter({'long pauses': 0, 'did not converge': 0})
        self._problems: list[str] = []
        self.program = Program(options.command, self._env)

    async def judged(self) -> Report:
        """Inflict the faults, and judge the cluster. Raises ClusterError, ClientError, NoSuchFault."""
        async with contextlib.AsyncExitStack() as stack:
            stack.enter_context(_only_run(self._injector))
            _require_whole(self._injector)
            cases = draw_cases(self._layout, self._injector.members, self._rng)
            if not cases:
                raise ClusterError(
                    'this cluster has no part that another could replace, so a run has no fault to draw.'
                )
            deck = deal(cases, self._options.only, self._rng)
            self.program.heed_signals()
            work = await stack.enter_async_context(workload(self._layout, self._env, self._timeline))
            for follower in self._follow_roles():
                stack.push_async_callback(tasks.stop, follower)
            writers = [tasks.start_detached(name, churn.write(name)) for name, churn in work.churns.items()]
            stack.push_async_callback(tasks.stop, *writers)
            async with asyncio.TaskGroup() as group:
                if self._options.command:
                    tasks.start(group, 'command', self._run_command())
                await tasks.first(self._inflict(deck, work), self.program.is_over.wait())
                self.program.is_over.set()
            await tasks.stop(*writers)
            return await self._report(work)

    def _follow_roles(self) -> Iterator[asyncio.Task[None]]:
        for place in range(1, len(self._injector.members) + 1):
            tls = ClusterPlan(self._layout, self._env).store_identity().client
            endpoints = [self._layout.address('store', place)]
            connect = partial(StoreClient, endpoints, self._env, tls=tls, deadline_s=SILENT_S, follow_leader=False)
            yield tasks.start_detached('role', self._timeline.follow_role(place, connect))

    async def _run_command(self) -> None:
        if await self.program.run(child_environment(self._layout.kubeconfig)):
            self._problems.append(f'the command failed with exit code {self.program.code} {self._circumstances}')

    async def _inflict(self, deck: Iterator[str], work: Workload) -> None:
        seconds = self._options.seconds
        if not await _within(HEAL_S, self._until_calm(work)):
            raise ClusterError(f'the cluster does not serve even without a fault{_last_error(work.churns)}.')
        self._began = _now()
        print(f'Breaking the cluster in {self._layout.data} (seed {self._options.seed}).', flush=True)
        if parts := spared(self._layout):
            print(f'Not stopped, for want of a spare: {", ".join(parts)}.', flush=True)
        _print_row(('AT', 'FOR', 'PAUSE', 'SCALE'), 'FAULT')
        for case in deck:
            has_recovered = await self._suffer(case, work)
            if not has_recovered or (seconds is not None and _now() - self._began >= seconds):
                return

    async def _suffer(self, case: str, work: Workload) -> bool:
        """Inflict a case, heal it, and print what it has cost. Returns whether the cluster is whole again."""
        places = {name: place for place, name in enumerate(self._injector.members, 1)}
        leaders = [name for name, place in places.items() if self._timeline.role_at(place) is Role.LEADER]
        members = sorted(places, key=lambda name: name not in leaders)
        earlier = sum(strike.kind == case for strike in self._timeline.strikes)
        # The first of each case hits the leader, or a short command might pass without meeting an election.
        faults = draw_cases(self._layout, members, self._rng, hits_leader=earlier % 3 != 1)[case]
        victim = faults[-1].victim
        healthy = {name: churn for name, churn in work.churns.items() if name != victim}
        place = None if len(faults) == len(places) > 1 else places.get(victim, NO_MEMBER)
        strike = Strike(case, place, place is None or victim in leaders, _now(), _now())
        injected: list[InjectedFault] = []
        title = ''
        scaled_s = None
        try:
            try:
                for fault in faults:
                    injected.append(await self._injector.inject(fault, ends_with_caller=True))  # noqa: PERF401 — to heal a part
                title = title_of(case, [one.fault for one in injected], leaders)
                self._circumstances = f'during "{title}"'
                self._timeline.strikes.append(strike)
                self.program.may_start.set()  # under the first fault, so that even a short command meets one
                scaled_s = await self._demand_progress(faults, work, healthy)
            finally:
                strike.ended = _now()
                self._circumstances = f'after "{title}"'
                await self._injector.heal(injected)
            has_recovered = await _within(HEAL_S, self._until_calm(work))
        finally:  # also for the fault under which the command or the run ends
            if title:
                self._note_pause(strike, title, healthy, scaled_s)
        if not has_recovered:
            self._violate('did not converge', f'the cluster was not whole {HEAL_S:g} s {self._circumstances}')
        return has_recovered

    async def _demand_progress(
        self, faults: Sequence[Fault], work: Workload, healthy: Mapping[str, Churn]
    ) -> float | None:
        """Wait for the fault's time, and until the Deployment has been scaled and each healthy server serves.

        Returns how long the Deployment took, if it got its pods.
        """
        until = _now() + self._rng.choice(DURATIONS_S)
        churn = next(iter(healthy.values()))
        limit_s = max(CONVERGE_S, self._options.max_pause_s)
        too_late = f'within {limit_s:g} s {self._circumstances}'
        if any(fault.bits_per_s for fault in faults) and not await _within(limit_s, work.write_large(churn)):
            self._violate('did not converge', f'a large ConfigMap was not written {too_late}')
            return None
        began = _now()
        if not await _within(limit_s, work.scale(churn, REPLICAS)):
            self._violate('did not converge', f'a Deployment did not get its pods {too_late}')
            return None
        scaled_s = _now() - began
        await asyncio.sleep(until - _now())
        await _within(self._options.max_pause_s, _until_served(healthy))  # if not, `_note_pause` finds a long pause
        return scaled_s

    async def _until_calm(self, work: Workload) -> None:
        """Wait until all API servers write and watch, the controllers work, and all members know one leader."""
        await _until_served(work.churns)
        await work.scale(next(iter(work.churns.values())), 1)
        while not self._timeline.is_whole():  # noqa: ASYNC110 — the roles are polled too
            await asyncio.sleep(POLL_S)

    def _note_pause(self, strike: Strike, title: str, healthy: Mapping[str, Churn], scaled_s: float | None) -> None:
        pauses = {}
        for name, churn in healthy.items():
            pauses[f'writes at {name}'] = longest_gap(churn.acknowledged_at, strike.began, _now())
            pauses[f'the watch at {name}'] = longest_gap(churn.watched_at, strike.began, _now())
        worst = max(pauses, key=pauses.__getitem__)
        pause_s = pauses[worst]
        self._longest_pause = max(self._longest_pause, (pause_s, title))
        times = (strike.began - self._began, strike.ended - strike.began, pause_s, scaled_s)
        _print_row(['-' if seconds is None else f'{seconds:.1f}s' for seconds in times], title)
        if pause_s > self._options.max_pause_s:
            self._violate('long pauses', f'{worst} paused for {pause_s:.2f} s during "{title}"')

    def _violate(self, check: str, problem: str) -> None:
        self._violations[check] += 1
        self._problems.append(problem)

    async def _report(self, work: Workload) -> Report:
        try:
            figures = await work.judge(CONVERGE_S)
        except TimeoutError:
            figures = {}
            self._problems.append(f'the writes could not be read back{_last_error(work.churns)}')
        done = {'acknowledged': sum(len(churn.acknowledged_at) for churn in work.churns.values())}
        struck = Counter(strike.kind for strike in self._timeline.strikes)
        pause_s, title = self._longest_pause
        notes = {'longest pause': f'{pause_s:.2f} s during "{title}"'} if title else {}
        return Report(done, {**figures, **self._violations}, struck, notes, self._problems, self._timeline)


@contextlib.contextmanager
def _only_run(injector: FaultInjector) -> Iterator[None]:
    """Keep other runs out. Their faults together could take the store's majority."""
    with contextlib.ExitStack() as held:
        try:
            held.enter_context(filelocks.locked(injector.files.folder / 'run.lock', wait=False))
        except BlockingIOError:
            raise ClusterError('another `kctl chaos run` is breaking this cluster.') from None
        yield


def _require_whole(injector: FaultInjector) -> None:
    if {'controllers', 'scheduler'} & set(injector.layout.settings.without):
        raise ClusterError('a run needs the controllers and the scheduler.')
    if faults := injector.files.sentences():
        raise ClusterError(f'{faults[0]}; run `kctl chaos heal` first.')
    for component in all_components(injector.layout):
        state = injector.state_of(component.name)
        if state != 'running':
            raise ClusterError(f'{component.name} is {state}, and a run needs a whole cluster.')


def _print_row(times: Sequence[str], fault: str) -> None:
    print(*(cell.rjust(6) for cell in times), fault, sep='  ', flush=True)


async def _until_served(churns: Mapping[str, Churn]) -> None:
    """Wait until each server has acknowledged a further write, and has sent a further event."""
    counted = [(times, len(times)) for churn in churns.values() for times in (churn.acknowledged_at, churn.watched_at)]
    while any(len(times) == count for times, count in counted):  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)


async def _within(seconds: float, work: Awaitable[None]) -> bool:
    """Await the work, and return whether it has ended in time."""
    try:
        await asyncio.wait_for(work, seconds)
    except TimeoutError:
        return False
    return True


def _last_error(churns: Mapping[str, Churn]) -> str:
    return next((f': {churn.errors[-1]}' for churn in churns.values() if churn.errors), '')


def _now() -> float:
    return asyncio.get_running_loop().time()
