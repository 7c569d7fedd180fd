"""Run a cluster of simulated nodes under churn, then judge it.

    ./scripts/soak [--minutes 30] [--nodes 1000] [--seed S] [--rate 1]

Workloads are created, scaled, rolled out and deleted all the time, and nodes fail and recover. During the first third,
the leaders of the store, the controllers and the scheduler, and a simulator, get kill -9 in turn. Memory must be
level in the last third (see level.py). At the end the cluster must converge, and a restarted API server must
find every acknowledged write in the store. Exit code 0 if all is well, 1 if not, 2 if the cluster did not come up.
"""

import argparse
import asyncio
import contextlib
import itertools
import random
import shutil
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable
from pathlib import Path

import psutil

from kclient.api import Client
from kclient.errors import ClientError
from kclient.kubeconfig import load
from kcore import log, tasks
from kcore.env import Env
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.reports.status import kill_component
from kubeling.cluster.settings.layout import Layout
from tests.endurance.level import Series, growing
from tests.endurance.soak.churn import Churn, Ledger
from tests.lab import guard, localcluster, progress
from tests.lab.systems import require_linux
from tests.lab.verdicts import verdict

VICTIMS = ('store-leader', 'manager-leader', 'store-leader', 'simulator-1', 'scheduler-leader')
KILLS_UNTIL = 1 / 3
"""The fraction of the run at which the kills stop, so that no restart can hide a leak."""
JUDGED_MINUTES_MIN = 20
"""The shortest run whose memory is judged. In a shorter one the bounded windows are still filling."""
SHORT_WINDOWS = {'KAPI_EVENT_TTL_S': '60', 'KAPI_WATCH_HISTORY_MIB': '8', 'KSTORE_COMPACT_AGE_S': '60'}
"""Settings with which Events, watch history and old revisions reach their steady size before the last third."""
ALLOWED_MB = {'store': 10, 'api': 10, 'simulator': 5, 'manager': 5}
"""The rise in the last third that each role is allowed for fragmentation and small caches."""
KILL_S = 45.0
FLAP_S = 5.0
LEDGER_S = 0.25
SAMPLE_S = 2.0
SHOW_S = 30.0
CONVERGE_S = 300.0


class Soak:
    def __init__(self, layout: Layout, client: Client, args: argparse.Namespace) -> None:
        self._layout = layout
        self._env = client.env
        self._seconds = args.minutes * 60
        self._rate = args.rate
        self._churn = Churn(client, args.nodes, args.seed)
        self._ledger = Ledger(client)
        self._began = self._env.clock.monotonic()
        self._victims = itertools.cycle(VICTIMS)
        self._kills = Counter[str]()
        self._spared = set[str]()
        """The victims at whose turn the kill failed, at least once."""
        self._hit = set[str]()
        self._cpu_s: dict[tuple[str, int], float] = {}
        """The CPU seconds of every process that was seen, by component and pid."""
        self._memory_mb: dict[str, float] = {}
        self._judged_mb: dict[str, list[float]] = defaultdict(list)

    @property
    def _elapsed_s(self) -> float:
        return self._env.clock.monotonic() - self._began

    def _say(self, text: str) -> None:
        print(f'{self._elapsed_s:6.0f} s  {text}', flush=True)

    async def run(self) -> bool:
        await self._sample()
        await self._churn.begin()
        progress.restart(steady=True)
        progress.plan(1, self._seconds - self._elapsed_s)
        progress.step('churn')
        kills_s = self._seconds * KILLS_UNTIL
        async with asyncio.TaskGroup() as group:
            for step, period_s, until_s in (
                (self._churn.change_workload, 1 / self._rate, self._seconds),
                (self._churn.flap_node, FLAP_S, self._seconds),
                (self._ledger.write, LEDGER_S, self._seconds),
                (self._sample, SAMPLE_S, self._seconds),
                (self._show, min(SHOW_S, self._seconds / 10), self._seconds),
                (self._kill, min(KILL_S, kills_s / len(VICTIMS)), kills_s),
            ):
                group.create_task(self._repeat(step, period_s, until_s))
        progress.step('judging')
        self._show_changes()
        return all([self._judge_memory(), await self._converge(), await self._judge_ends(), await self._judge_writes()])

    def show_so_far(self) -> None:
        """Print what is known of a run that ends before its time."""
        self._show_changes()
        self._say(f'{self._kills.total()} kills, {self._ledger.writes} acknowledged writes')
        verdict('partial: no write was found lost so far', self._ledger.lost)
        print('SKIP  flat memory, convergence and the ends of processes: the run is partial')

    def _show_changes(self) -> None:
        self._say(', '.join(f'{count} × {what}' for what, count in self._churn.done.items()) or 'no changes')

    async def _repeat(self, step: Callable[[], Awaitable[None]], period_s: float, until_s: float) -> None:
        while self._elapsed_s + period_s < until_s:
            await asyncio.sleep(period_s)
            await step()

    async def _kill(self) -> None:
        victim = next(self._victims)
        await self._sample()
        try:
            outcome = await kill_component(self._layout, victim, 'KILL', self._env)
        except ClusterError as e:  # an election or a restart is under way
            outcome = f'not killed: {e}'
            self._spared.add(victim)
        else:
            self._hit.add(victim)
            self._kills[outcome.split()[0]] += 1
        self._say(f'{victim}: {outcome}')

    async def _sample(self) -> None:
        """Sample each process's anonymous memory.

        Pages of the store's files are the kernel's cache, and do not count.
        """
        for name, process in localcluster.components(self._layout.data, self._env).items():
            with contextlib.suppress(psutil.NoSuchProcess):
                memory = process.memory_info()
                self._cpu_s[name, process.pid] = sum(process.cpu_times()[:2])
                self._memory_mb[name] = (memory.rss - memory.shared) / 2**20
        for name, mb in self._memory_mb.items():
            self._judged_mb[name].append(mb)

    async def _show(self) -> None:
        sizes = '  '.join(f'{name} {mb:.0f}' for name, mb in self._memory_mb.items())
        self._say(f'{self._churn.done.total()} changes  CPU {sum(self._cpu_s.values()):.0f} s  MB: {sizes}')

    def _judge_memory(self) -> bool:
        series = [
            Series.of('memory MB', name, samples, ALLOWED_MB[name.partition('-')[0]])
            for name, samples in self._judged_mb.items()
        ]
        print('The peaks of each third:', *series, sep='\n')
        if self._seconds < JUDGED_MINUTES_MIN * 60:
            print(f'SKIP  flat memory: it needs a run of at least {JUDGED_MINUTES_MIN} minutes')
            return True
        return verdict('flat memory', growing(series))

    async def _converge(self) -> bool:
        await self._churn.recover_nodes()
        began = self._elapsed_s
        while (problems := await self._churn.differences()) and self._elapsed_s < began + CONVERGE_S:
            self._say(f'differences: {len(problems)}; the first: {problems[0]}')
            await asyncio.sleep(2 * SAMPLE_S)
        return verdict(f'convergence ({self._elapsed_s - began:.0f} s after the churn)', problems)

    async def _judge_ends(self) -> bool:
        await self._sample()
        ends = Counter(name for name, pid in self._cpu_s if not psutil.pid_exists(pid)) - self._kills
        problems = [f'{name} ended by itself, {count} ×' for name, count in ends.items()]
        problems += [f'{victim} was never killed' for victim in sorted(self._spared - self._hit)]
        return verdict(f'no process ended except by the {self._kills.total()} kills', problems)

    async def _judge_writes(self) -> bool:
        await kill_component(self._layout, 'api-1', 'KILL', self._env)  # its cache could hide a loss in the store
        await self._ledger.verify()
        return verdict(f'acknowledged writes ({self._ledger.writes} checked)', self._ledger.lost)


async def soak(data: Path, args: argparse.Namespace) -> bool:
    env = Env.real()
    layout = Layout.load(data, env)
    assert layout is not None
    async with Client(load(layout.kubeconfig, env), env, user_agent='soak') as client:
        run = Soak(layout, client, args)
        try:
            with guard.on_stop(run.show_so_far):
                passed = await run.run()
        except* (ClientError, ClusterError, TimeoutError) as errors:
            passed = verdict('every request was served', [repr(e) for e in tasks.leaves(errors)])
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(prog='soak', description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument('--minutes', type=float, default=30.0)
    parser.add_argument('--nodes', type=int, default=1000)
    parser.add_argument('--seed', type=int, default=random.randrange(10**6))
    parser.add_argument('--rate', type=float, default=1.0, help='changes of workloads a second')
    args = parser.parse_args()
    require_linux('soak', "for each process's private memory")
    if not (args.minutes > 0 and args.rate > 0 and args.nodes >= 5):
        parser.error('--minutes and --rate must be positive, and --nodes at least 5')
    lasting = guard.begin('soak')
    log.setup('soak', level='error')
    print(f'soak: {args.minutes:g} minutes, {args.nodes} simulated nodes, seed {args.seed}', flush=True)
    with progress.shown(), localcluster.directory() as data:
        try:
            localcluster.up(data, '--with-parent', '--nodes=0', f'--simulated-nodes={args.nodes}', **SHORT_WINDOWS)
        except subprocess.CalledProcessError:
            return 2
        if asyncio.run(soak(data, args)):
            return 0
        kept = Path(tempfile.mkdtemp(prefix='soak-', dir=lasting), 'logs')
        print(f'The logs are in {shutil.copytree(data / "logs", kept)}.')
        return 1


if __name__ == '__main__':
    sys.exit(main())
