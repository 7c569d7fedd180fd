"""What the benchmarks share: fresh stores of both kinds, load in processes of their own, and percentiles."""

import asyncio
import contextlib
import functools
import itertools
import multiprocessing.connection
import resource
import shutil
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import uvloop

from bench.drivers import OPEN, Driver, Endpoints, etcd_leader
from bench.figures import Figures, emit, reporting
from bench.shapes import Case
from bench.sizes import Size, Sizes, Work
from bench.tables import singular
from kcore import tasks
from kcore.env import Env
from kcore.network.grpc.status import GrpcError
from kcore.network.tls import ClientTls
from kstore.errors import StoreError
from kubeling.cluster.upstream.programs import version_of
from kubeling.localstore.members import Member, Members, kill
from tests.lab import guard, progress
from tests.lab.etcd import EtcdMembers
from tests.lab.genuine import require_real_program
from tests.lab.upstream import SetupError

VALUE = b'x' * 256
MEMBERS = 3
PROCESSES = 2
"""The processes that generate a load."""
CONNECTIONS_MAX = 100
"""Most connections of a run. At 1000 clients ten share one, as in etcd's own benchmark."""
FILLERS = 100
STORE_ERRORS = (StoreError, GrpcError, OSError)


class BenchError(Exception):
    """The operation that was to be measured failed."""


class CannotRun(Exception):
    """A benchmark cannot be measured. The message tells the user why."""


@dataclass(frozen=True)
class Side:
    """A store that can be measured."""

    name: str
    kind: str
    start: Callable[..., contextlib.AbstractContextManager[Target]]
    """Provides the store. Those that start a fresh one take its number of `members`."""


@dataclass(frozen=True)
class Settings:
    """How long and how often to measure."""

    seconds: float = 4.0
    runs: int = 1
    smoke: bool = False
    is_short: bool = False
    peers: tuple[Side, ...] = ()
    """The stores to compare with. Each is measured in turn with Kubeling, and the better one counts."""
    cases: frozenset[tuple[str, str]] | None = None
    """The names of the benchmarks and cases to measure, with `*` for any benchmark; None for all."""
    ours: Side = field(default_factory=lambda: Side('kubeling', 'kubeling', kstore))
    against: Path | None = None
    """Another checkout, whose clusters are the peer."""
    kubernetes: bool = False
    """Whether Kubernetes is the peer."""
    programs: Path | None = None
    """The folder of Kubernetes' programs; None for the PATH."""
    kubeconfig: Path | None = None
    """That of a real cluster on this machine, which is the peer of our nodes."""
    cores: Sequence[int] = ()
    """The numbers of cores on which `control-plane` measures; empty for the whole machine."""
    api_processes: Sequence[int] = (1,)
    """The numbers of API processes with which `control-plane` measures Kubeling."""
    objects: int | None = None
    """How many objects of each kind `control-plane` reads and changes; None for its default."""
    watches: Sequence[Case] = ()
    """The cases of `watch`, if the user has chosen them."""
    sizes: Sizes = field(default_factory=Sizes)
    """The numbers that the user has chosen for the store's other benchmarks."""
    rehearsal: bool = False
    """Whether `compare` only plans its steps, so that the time left is known from the start."""
    offered: list[str] = field(default_factory=list)
    """The names that `wants` was asked for, which are those that --case takes."""

    def plan(self, cases: int, each_s: float) -> None:
        """Tell the progress bar of the runs of so many cases, and about how long one run takes."""
        progress.plan(cases * self.runs, each_s)

    def step(self, case: str, run: int) -> None:
        """Tell the progress bar that a run begins."""
        label = singular(case)
        progress.step(f'{label}, run {run + 1} of {self.runs}' if self.runs > 1 else label)

    def runs_of(self, case: str) -> Iterator[int]:
        """Yield the number of each run of a case. Each is a step of the progress bar."""
        for run in range(self.runs):
            self.step(case, run)
            yield run

    def cases_of(self, work: Work) -> dict[str, Size]:
        return work.cases(self.sizes, smoke=self.smoke)

    def wants(self, bench: str, case: str) -> bool:
        self.offered.append(case)
        return self.cases is None or not self.cases.isdisjoint({(bench, case), ('*', case)})

    @property
    def sides(self) -> tuple[Side, ...]:
        return (self.ours, *self.peers)


@dataclass(frozen=True)
class Target:
    """A running store under test."""

    kind: str
    """Which driver loads the store: `kubeling` or `etcd`."""
    endpoints: Endpoints
    pids: list[int]
    data: Path
    tls: ClientTls = None
    restart: Callable[[], int] | None = None
    """Kills the last member, starts it again, and returns its new pid."""

    async def open(self) -> Driver:
        return await OPEN[self.kind](self.endpoints, self.tls)

    async def drivers(self, count: int) -> list[Driver]:
        return [await self.open() for _ in range(count)]


@contextlib.contextmanager
def kstore(members: int = MEMBERS, checkout: Path | None = None) -> Iterator[Target]:
    """A fresh store of `members` processes, with the code of this tree or of `checkout`."""
    with tempfile.TemporaryDirectory(prefix='bench-') as directory:
        store = Members(Env.real(), Path(directory), members, cwd=checkout)
        with _started('kubeling', store.members, store.start) as target:
            asyncio.run(store.run(*store.members))  # a member that knows no leader would begin its watches in the past
            yield target


@contextlib.contextmanager
def _started(kind: str, members: Sequence[Member], start: Callable[[Member], None]) -> Iterator[Target]:
    """Start the members of either store in the same way, so that both get the same share of the processors."""
    last = members[-1]

    def restart() -> int:
        kill(last)
        start(last)
        return last.pid

    try:
        for member in members:
            start(member)
        yield Target(kind, [m.address for m in members], [m.pid for m in members], last.root, restart=restart)
    finally:
        kill(*members)


@contextlib.contextmanager
def kstore_as_etcd(members: int = MEMBERS, checkout: Path | None = None) -> Iterator[Target]:
    """A fresh store that is loaded through etcd's protocol."""
    with kstore(members, checkout) as target:
        asyncio.run(_wait_for_etcd(target.endpoints))
        yield replace(target, kind='etcd')


@contextlib.contextmanager
def etcd(binary: str, members: int = MEMBERS) -> Iterator[Target]:
    """A fresh etcd of `members` processes, with its own defaults."""
    with tempfile.TemporaryDirectory(prefix='bench-') as directory:
        store = EtcdMembers([binary, '--log-level=error'], Path(directory), members)
        with _started('etcd', store.members, lambda member: member.start(store.argv(member.place))) as target:
            asyncio.run(_wait_for_etcd(target.endpoints))
            yield target


async def _wait_for_etcd(endpoints: Endpoints) -> None:
    await etcd_leader(endpoints)
    for endpoint in endpoints:
        driver = await OPEN['etcd']([endpoint], None)
        await driver.put(b'ready', b'')
        await driver.close()


def etcds(programs: Path | None = None) -> tuple[Side, ...]:
    """The etcd of the folder `programs`, or else that of the PATH if it has one. Raises CannotRun."""
    path = shutil.which('etcd', path=programs)
    if programs and not path:
        raise CannotRun(f'--bin: there is no etcd in {programs}')
    if not path:
        return ()
    try:
        require_real_program(path)
        return (Side(f'etcd {version_of(path)}', 'etcd', functools.partial(etcd, path)),)
    except SetupError as error:
        raise CannotRun(str(error)) from error


Worker = Callable[[Target, dict[str, Any], Any], Any]


def _entry(worker: Worker, target: Target, options: dict[str, Any], pipe: Any) -> None:
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        try:
            pipe.send(runner.run(worker(target, options, pipe)))
        except* (CannotRun, *STORE_ERRORS) as errors:
            error = tasks.leaves(errors)[0]
            pipe.send(CannotRun(f'the store failed under the load: {str(error) or type(error).__name__}'))


def _received(pipe: Any) -> Any:
    """The next message of a worker. Raises CannotRun."""
    try:
        message = pipe.recv()
    except EOFError:
        raise CannotRun('a process that generates the load has ended') from None
    if isinstance(message, CannotRun):
        raise message
    return message


def load(worker: Worker, target: Target, shares: Sequence[dict[str, Any]]) -> list[Any]:
    """Run `worker` in one process for each share, start all together, and return their results.

    A worker is a coroutine function of module level: `await worker(target, options, pipe)`; it sends `ready`,
    receives `go`, and returns what it measured. Raises CannotRun.
    """
    context = multiprocessing.get_context('fork')
    pipes = []
    with contextlib.ExitStack() as stack:
        for options in shares:
            ours, theirs = context.Pipe()
            child = context.Process(target=_entry, args=(worker, target, options, theirs), daemon=True)
            child.start()
            theirs.close()
            stack.callback(child.join)
            stack.callback(child.kill)
            stack.enter_context(guard.on_stop(child.kill))  # or it would complain when its key is removed
            pipes.append(ours)
        for pipe in pipes:
            assert _received(pipe) == 'ready'
        for pipe in pipes:
            pipe.send('go')
        results: dict[Any, Any] = {}
        while waiting := [pipe for pipe in pipes if pipe not in results]:  # a failed worker must not wait for others
            multiprocessing.connection.wait(waiting)
            results |= {pipe: _received(pipe) for pipe in waiting if pipe.poll()}
    return [results[pipe] for pipe in pipes]


async def go(pipe: Any) -> None:
    """In a worker: wait for the start signal without stopping the loop."""
    pipe.send('ready')
    await asyncio.get_running_loop().run_in_executor(None, pipe.recv)


def split(total: int, parts: int) -> list[int]:
    """`total` in `parts` nearly equal shares, none empty."""
    parts = min(total, parts)
    return [total // parts + (i < total % parts) for i in range(parts)]


def shares_of(size: Size, **options: Any) -> list[dict[str, Any]]:
    """The options of each loading process: its `clients` by their numbers, its `connections`, and the `size`."""
    connections = split(min(size.clients, CONNECTIONS_MAX), PROCESSES)
    return [
        {'clients': range(i, size.clients, len(connections)), 'connections': count, 'size': size, **options}
        for i, count in enumerate(connections)
    ]


async def clients_of(target: Target, options: dict[str, Any], stack: contextlib.AsyncExitStack) -> dict[int, Driver]:
    """In a worker: the connection of each of its clients. The stack closes them."""
    drivers = await target.drivers(options['connections'])
    for driver in drivers:
        stack.push_async_callback(driver.close)
    return dict(zip(options['clients'], itertools.cycle(drivers)))


async def put_all(driver: Driver, keys: Iterable[bytes], value: bytes, *, lease: int = 0) -> None:
    """Write the keys that a measurement begins with."""
    left = iter(keys)

    async def put_some(first: bytes) -> None:
        for key in itertools.chain([first], left):
            await driver.put(key, value, lease=lease)

    await asyncio.gather(*map(put_some, itertools.islice(left, FILLERS)))


def percentile(sorted_values: Sequence[float], p: float) -> float:
    return sorted_values[min(len(sorted_values) - 1, int(len(sorted_values) * p))] if sorted_values else 0.0


def latencies(seconds: float, times: list[float], rate: str = 'ops_per_s') -> Figures:
    """Rate and percentiles of latencies given in seconds, and `count` for `compare`."""
    times.sort()
    figures = Figures()
    figures.add(
        **{
            rate: len(times) / seconds,
            'p50_ms': percentile(times, 0.5) * 1000,
            'p99_ms': percentile(times, 0.99) * 1000,
            'count': len(times),
        }
    )
    return figures


Measure = Callable[[Target], Figures]


def reusing(run: Callable[[Settings], None]) -> Callable[[Settings], None]:
    """Let all cases of `run` share one store of each side. For cases that do not depend on its contents."""

    def with_shared_stores(settings: Settings) -> None:
        with contextlib.ExitStack() as stack:

            def shared(side: Side) -> Side:
                started = functools.cache(lambda: stack.enter_context(side.start()))
                return replace(side, start=lambda: contextlib.nullcontext(started()))

            run(replace(settings, ours=shared(settings.ours), peers=tuple(map(shared, settings.peers))))

    return with_shared_stores


def compare(
    settings: Settings, bench: str, case: str, measure: Measure, main: str = 'ops_per_s', *, each_s: float = 0.0
) -> None:
    """Run `measure` on a store of every side in turn, `settings.runs` times; print the medians.

    A figure's peer is the etcd that was better at `main` (the higher the better; `..._ms` and `..._mb`: the lower).
    Every figure also gets `generator_us`: CPU of the load generators for one operation, in microseconds.
    each_s: about how long one measurement takes, if that is not `settings.seconds`.
    """
    if not settings.wants(bench, case):
        return
    if settings.rehearsal:
        settings.plan(len(settings.sides), each_s or settings.seconds + 0.5)
        return
    ours, *others = figures = [Figures() for _ in settings.sides]

    def report() -> None:
        peers = [(side.name, theirs) for side, theirs in zip(settings.peers, others, strict=True) if theirs.values]
        better = min if main.endswith(('_ms', '_mb')) else max
        emit(bench, case, ours, better(peers, key=lambda peer: peer[1].median(main), default=None))

    with reporting(report):
        for run in range(settings.runs):
            for side, mine in zip(settings.sides, figures, strict=True):
                settings.step(f'{case}, {side.name}' if side in settings.peers else case, run)
                mine.add(**_once(side, measure))


def _once(side: Side, measure: Measure) -> dict[str, float]:
    with side.start() as target:
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        found = measure(target)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
    count = found.values.pop('count', [0.0])[0]
    if count:
        spent = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
        found.add(generator_us=spent / count * 1e6)
    return {name: values[0] for name, values in found.values.items()}


now = time.perf_counter
