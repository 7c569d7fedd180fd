"""`kctl chaos etcd`: runs a program for etcd against a local store, under one case of faults after another."""

import asyncio
import os
import random
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from kcore import tasks
from kcore.env import Env
from kcore.ip import join_address
from kstore.errors import StoreError
from kubeling.chaos.cases import DELAY_S, DURATIONS_S, cases_of_store, title_of
from kubeling.chaos.deck import deal
from kubeling.chaos.program import Program
from kubeling.chaos.report import Report
from kubeling.cluster.directory.faults import CLIENTS, Fault
from kubeling.localstore.linear import NotLinearizable
from kubeling.localstore.ports import HOST
from kubeling.localstore.store import LocalStore, NoCalls

MEMBERS = ('store-1', 'store-2', 'store-3')
CALM_S = (1.0, 3.0)
"""The least and the most time between two faults, in which the program can recover."""
OUTAGES = ('cut program from all', 'kill all')
"""The cases in which the program reaches no member. It does not start under them."""
NO_CALLS = 'the command has read and written no key; does it use $ETCD_ENDPOINTS?'


@dataclass(frozen=True, slots=True, kw_only=True)
class TrialOptions:
    seed: int
    seconds: float | None
    """The time after which no further fault begins; None for as long as the command runs."""
    only: str
    command: Sequence[str]
    picture: Path | None


def draw_cases(members: Sequence[str], rng: random.Random, *, hits_leader: bool) -> dict[str, list[Fault]]:
    """The cases of a cluster's store, and those that only its clients can suffer. members: the leader first."""
    victim = members[0] if hits_leader else members[-1]
    return cases_of_store(members, rng, hits_leader=hits_leader) | {
        'cut program from one': [Fault('cut', victim, CLIENTS)],
        'cut program from all': [Fault('cut', member, CLIENTS) for member in members],
        'cut responses': [Fault('cut', victim, CLIENTS, 'out')],
        'slow program': [Fault('slow', member, CLIENTS, delay_s=DELAY_S) for member in members],
        'kill all': [Fault('kill', member) for member in members],
    }


def environment_of(endpoints: Sequence[tuple[str, int]], given: Mapping[str, str]) -> dict[str, str]:
    """The variables of the command. Those that lead etcdctl to the user's own store, or via a proxy, are undone."""
    hosts = [join_address(*endpoint) for endpoint in endpoints]
    urls = ','.join(f'http://{host}' for host in hosts)
    direct = ','.join(filter(None, (given.get('no_proxy') or given.get('NO_PROXY'), HOST)))
    kept = {name: value for name, value in given.items() if not name.startswith('ETCDCTL_') or name == 'ETCDCTL_API'}
    own = {'ETCD_ENDPOINTS': urls, 'ETCDCTL_ENDPOINTS': urls, 'ETCD_HOSTS': ','.join(hosts)}
    return kept | own | ({} if direct == f'*,{HOST}' else {'no_proxy': direct, 'NO_PROXY': direct})


class Trial:
    """One run of a program."""

    def __init__(self, options: TrialOptions, env: Env) -> None:
        self._options = options
        self._env = env
        self._rng = Env.real(options.seed).rng
        self._struck = Counter[str]()
        self._circumstances = 'before the first fault'
        self._problems: list[str] = []
        self.program = Program(options.command, env)

    async def judged(self) -> Report:
        """Run the command under the faults, and check its calls. Raises NoSuchFault, MemberDied, OSError."""
        cases = draw_cases(MEMBERS, self._rng, hits_leader=True)
        deck = deal(cases, self._options.only, self._rng)
        async with LocalStore(len(MEMBERS)) as store:
            self.program.heed_signals()
            print(f'Breaking a store at {",".join(store.etcd_endpoints)} (seed {self._options.seed}).', flush=True)
            running = tasks.start_detached('command', self._run_command(store))
            try:
                await tasks.first(self._inflict(store, deck), self.program.is_over.wait(), tasks.shielded(running))
                await store.heal()
                await running
            finally:
                await tasks.stop(running)
            return await self._report(store, [case for case in cases if self._options.only in case])

    async def _run_command(self, store: LocalStore) -> None:
        if await self.program.run(environment_of(store.endpoints, os.environ)):
            self._problems.append(f'the command failed with exit code {self.program.code} {self._circumstances}')

    async def _inflict(self, store: LocalStore, deck: Iterator[str]) -> None:
        now = self._env.clock.monotonic
        began = now()
        for case in deck:
            calm_s = self._rng.uniform(*CALM_S)
            duration_s = self._rng.choice(DURATIONS_S)
            if case in OUTAGES:
                self.program.may_start.set()
            if self.program.may_start.is_set():
                await asyncio.sleep(calm_s)
            if self._struck and self._options.seconds is not None and now() - began >= self._options.seconds:
                return
            title = await self._strike(store, case)
            print(f'{now() - began:6.1f}s  for {duration_s:2g}s  {title}', flush=True)
            self._circumstances = f'during "{title}"'
            self.program.may_start.set()  # under the first fault, so that even a short command meets one
            await asyncio.sleep(duration_s)
            self._circumstances = f'after "{title}"'
            await store.heal()

    async def _strike(self, store: LocalStore, case: str) -> str:
        """Inject the faults of a case, and return its title. The first of each case hits the leader."""
        leader = MEMBERS[await store.leader() - 1]
        members = sorted(MEMBERS, key=lambda name: name != leader)
        faults = draw_cases(members, self._rng, hits_leader=self._struck[case] % 3 != 1)[case]
        for fault in faults:
            if fault.kind == 'cut':
                await store.cut(fault.victim, peer=fault.peer, direction=fault.direction)
            elif fault.kind == 'slow':
                await store.slow(
                    fault.victim,
                    peer=fault.peer,
                    direction=fault.direction,
                    sync_s=fault.sync_s,
                    delay_s=fault.delay_s,
                    bits_per_s=fault.bits_per_s,
                )
            else:
                await (store.kill if fault.kind == 'kill' else store.freeze)(fault.victim)
        self._struck[case] += 1
        return title_of(case, faults, [leader])

    async def _report(self, store: LocalStore, cases: Sequence[str]) -> Report:
        notes: dict[str, object] = {}
        if untried := sorted(set(cases) - self._struck.keys()):
            notes['not tried'] = ', '.join(untried)
        if picture := self._options.picture:
            await store.plot(picture)
            notes['picture'] = picture.absolute()
        work = {}
        violations = {'unexplained': 0}
        try:
            work['calls checked'] = await store.check()
        except NotLinearizable as e:
            violations['unexplained'] = 1
            self._problems.append(f'the store is at fault, not the command: {e}')
        except NoCalls:
            self._problems.append(NO_CALLS)
        except StoreError as e:
            self._problems.append(str(e))
        return Report(work, violations, self._struck, notes, self._problems)
