"""The API server over real TLS: request rates, large lists, watches, handshakes, cold start.

`cpu_us` is the server process's own time for one request or event, and `per_core_per_s` is its inverse. With
`--vs etcd`, creates, gets and patches are also measured on etcd.
"""

import itertools
import os
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from unittest import mock

import uvloop

from bench.api import handshakes, lists, rates, watches
from bench.api.harness import PODS, Cases, create_all, load, pod
from bench.common import Settings, Side, Target
from bench.figures import Figures, emit, reporting
from tests.lab import progress
from tests.lab.apiserver import Connection, Server, connected, request, serving
from tests.lab.usage import rss_mb

__all__ = ['PODS', 'Connection', 'Server', 'connected', 'pod', 'request', 'run', 'serving']

CLIENTS = 100
COMPARED = ('create', 'get', 'patch')
ACCOUNTS = '/api/v1/namespaces/default/serviceaccounts'


@dataclass(frozen=True)
class Group:
    """Cases that are measured together. `measure` gets the server and its directory."""

    cases: Sequence[str]
    measure: Callable[[Server, Path], Cases]


def _groups(settings: Settings, *, ours: bool) -> list[list[Group]]:
    """The groups of cases to measure. Each inner list gets a fresh store and server."""
    seconds = settings.seconds
    watchers, pods, nodes = (20, 200, 100) if settings.smoke else (1_000, 10_000, 5_000)

    def requests(clients: int, verbs: Sequence[str]) -> Group:
        return Group([f'{v}/{clients}' for v in verbs], lambda s, d: rates.rates(s, d, seconds, clients, verbs))

    if not ours:
        return [[requests(1, COMPARED), requests(CLIENTS, COMPARED)]]
    fanned = [f'watch-{watchers}/{writers}-writers' for writers in watches.WRITERS]
    beside = [f'create-beside-{count}-watchers' for count in (1, watchers)]
    listed = [*(f'list-{name}' for name in lists.LISTS), 'cache-memory']
    return [
        [
            requests(1, COMPARED),
            requests(CLIENTS, rates.VERBS),
            Group(['handshakes'], lambda s, d: handshakes.handshakes(s, d, seconds)),
            Group(fanned, lambda s, _: watches.fanout(s, seconds, watchers)),
            Group(beside, lambda s, _: watches.bystanders(s, seconds, watchers)),
        ],
        [Group(listed, lambda s, _: lists.lists(s, pods, nodes))],
    ]


def _wanted(settings: Settings, side: Side) -> Iterator[list[Group]]:
    """Yield each list of `_groups`, reduced to the groups that have a selected case."""
    for groups in _groups(settings, ours=side not in settings.peers):
        wanted = [g for g in groups if any(settings.wants('api', f'kstore/{case}') for case in g.cases)]
        if wanted:
            yield wanted


def _on_store(settings: Settings, side: Side) -> Iterator[tuple[str, Figures]]:
    for groups in _wanted(settings, side):
        with side.start() as target, serving(_url(target), target.data) as (server, _):
            # Every namespace of a cluster has it; a create that does not find it asks the store once more.
            uvloop.run(create_all(server, ACCOUNTS, [b'{"metadata":{"name":"default"}}']))
            for group in groups:
                progress.step(f'{group.cases[0]} and others, {side.name}')
                yield from uvloop.run(_measure(server, target, group))


async def _measure(server: Server, target: Target, group: Group) -> list[tuple[str, Figures]]:
    """Measure a group of cases. `store_cpu_us` is the time of all members for one request."""
    server = replace(server, store_pids=target.pids)
    return [(f'kstore/{case}', found) async for case, found in group.measure(server, target.data)]


def _url(target: Target) -> str:
    return ('etcd://' if target.kind == 'etcd' else 'kstore://') + ','.join(f'{h}:{p}' for h, p in target.endpoints)


def _without_store(settings: Settings, directory: Path) -> Iterator[tuple[str, Figures]]:
    case = f'bare-aiohttp/get/{CLIENTS}'
    if settings.wants('api', case):
        with serving('memory://', directory, module='bench.api.floor') as (server, _):
            gets = itertools.cycle([request('GET', f'{PODS}/pod-{i}') for i in range(2_000)])
            yield case, uvloop.run(load(server, CLIENTS, gets, settings.seconds))
    if settings.wants('api', 'cold-start'):
        # As where the package is installed, the second start finds its modules compiled.
        with mock.patch.dict(os.environ, PYTHONDONTWRITEBYTECODE=''):
            for _ in range(1 if settings.smoke else 2):
                with serving('memory://', directory) as (server, took):
                    figures = Figures()
                    figures.add(ready_ms=took * 1000, cpu_ms=server.cpu_s() * 1000, rss_mb=rss_mb(server.pid))
        yield 'cold-start', figures


def run(settings: Settings) -> None:
    found: dict[str, dict[str, Figures]] = {}
    ours = settings.sides[0].name

    def keep(side: str, measured: Iterable[tuple[str, Figures]]) -> None:
        for case, figures in measured:
            if settings.wants('api', case):
                kept = found.setdefault(case, {}).setdefault(side, Figures())
                kept.add(**{name: value for name, (value,) in figures.values.items() if name != 'count'})

    def report() -> None:
        for case, sides in found.items():
            figures = sides.pop(ours)
            emit('api', case, figures, max(sides.items(), key=lambda peer: peer[1].median('ops_per_s'), default=None))

    for _ in range(settings.runs):
        progress.plan(1, settings.seconds + 4)
        for side in settings.sides:
            for group in itertools.chain.from_iterable(_wanted(settings, side)):
                progress.plan(1, len(group.cases) * (settings.seconds + 1))
    with reporting(report):
        for _ in settings.runs_of('without a store'):
            with tempfile.TemporaryDirectory(prefix='bench-api-') as directory:
                keep(ours, _without_store(settings, Path(directory)))
            for side in settings.sides:
                keep(side.name, _on_store(settings, side))
