"""`python -m bench control-plane`: the whole control plane under load, alone or against Kubernetes.

A row is measured on each of its wires, as the case ROW/WIRE. The case ROW has each side's best figures. `cpu_us` is
the time of all processes for one operation, and `writes` counts the store's revisions for one. `--case` takes
patterns, such as `get-pods`, `*-custom` or `*/json-http1`. `--cores` and `--api-processes` take several numbers, which
are measured in turn.
"""

import contextlib
import functools
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from http.client import HTTPException
from typing import NamedTuple

from bench.common import CannotRun, Settings
from bench.control_plane import planes
from bench.control_plane.objects import CUSTOM, PODS
from bench.control_plane.setups import Setup, combinations
from bench.control_plane.wires import JSON_1, JSON_2, PROTOBUF_1, PROTOBUF_2, WrongAnswer
from bench.control_plane.work import Measured, Sizes, Work
from bench.figures import Figures, emit
from kcore.features.gates import DEFAULT
from tests.lab import guard, progress
from tests.lab.upstream import SetupError

NAME = 'control-plane'
OURS = 'Kubeling'
WIRES = {PODS: (JSON_1, PROTOBUF_1, PROTOBUF_2), CUSTOM: (JSON_1, JSON_2)}
"""The encodings and HTTP versions that are measured for each kind. client-go uses the last of each.

Custom resources have no protobuf.
"""
ROWS = {
    'get-pods': (Work.get, PODS),
    'list-pods': (Work.list, PODS),
    'patch-pods': (Work.patch, PODS),
    'watch-pods': (Work.watch, PODS),
    'get-custom': (Work.get, CUSTOM),
    'list-custom': (Work.list, CUSTOM),
    'patch-custom': (Work.patch, CUSTOM),
    'watch-custom': (Work.watch, CUSTOM),
    'create-custom': (Work.create, CUSTOM),
    'create-pods-alone': (functools.partial(Work.create, clients=1), PODS),
    'create-pods': (Work.create, PODS),
}
"""The operation and the kind of each row, in the order of measurement.

The creates come last, since they leave more objects on the faster side.
"""
CASES: dict[str, Callable[[Work], Measured]] = {
    'deployments': Work.deploy,
    **{
        f'{row}/{wire.name}': functools.partial(measure, kind=kind, wire=wire)
        for row, (measure, kind) in ROWS.items()
        for wire in WIRES[kind]
    },
    'webhook': Work.inject,
    'get-converted': Work.get_converted,
    'list-converted': Work.list_converted,
}
Start = Callable[[], contextlib.AbstractContextManager[planes.Plane]]


class Side(NamedTuple):
    """A control plane in one setup."""

    name: str
    setup: Setup

    def __str__(self) -> str:
        return self.setup.name(self.name)


def chosen(patterns: Sequence[str]) -> list[str]:
    """The cases that match, in the order of their measurement. Raises CannotRun."""

    def matches(case: str, pattern: str) -> bool:
        return fnmatchcase(case, pattern) or fnmatchcase(case.partition('/')[0], pattern)

    known = ['start', *CASES]
    for pattern in patterns:
        if not any(matches(case, pattern) for case in known):
            wires = dict.fromkeys(wire.name for wires in WIRES.values() for wire in wires)
            raise CannotRun(
                f'no case matches {pattern!r}. The cases are start, deployments, webhook, get-converted, '
                'list-converted, and ROW or ROW/WIRE '
                f'with the rows {", ".join(ROWS)} and the wires {", ".join(wires)}'
            )
    return [case for case in known if any(matches(case, pattern) for pattern in patterns)]


def best(wires: Sequence[Figures]) -> Figures:
    """The figures of the fastest wire, with the lowest CPU time and the lowest p99 of any wire."""
    values = dict(max(wires, key=lambda figures: figures.median('ops_per_s')).values)
    for metric in ('cpu_us', 'p99_ms'):
        values[metric] = min(wires, key=lambda figures: figures.median(metric)).values[metric]
    return Figures(values)


def _sides(settings: Settings) -> tuple[dict[Side, Start], dict[Side, Side]]:
    """How each side is started, and the peer of each of our sides. Raises CannotRun, SetupError."""
    upstream = planes.Upstream.find(settings.programs) if settings.kubernetes else None
    gates = upstream.gates if upstream else DEFAULT
    starts: dict[Side, Start] = {}
    peers: dict[Side, Side] = {}
    for setup in combinations(settings.cores, settings.api_processes):
        ours = Side(OURS, setup)
        starts[ours] = functools.partial(planes.kubeling, gates, api_processes=setup.api_processes)
        if upstream:
            peers[ours] = Side(upstream.name, Setup(setup.cores))  # its one process uses all cores
            starts[peers[ours]] = upstream.start
        elif settings.against:
            peers[ours] = Side(str(settings.against), setup)
            starts[peers[ours]] = functools.partial(starts[ours], checkout=settings.against.resolve())
    return starts, peers


def _measure(side: Side, start: Start, cases: Sequence[str], settings: Settings) -> Iterator[tuple[str, Measured]]:
    """Measure the cases once on a fresh control plane, and yield each with its figures."""
    sizes = Sizes(objects=60, watchers=5, replicas=1, idle_s=0) if settings.smoke else Sizes()
    if settings.objects:
        sizes = replace(sizes, objects=settings.objects)
    progress.step(f'starting {side}')
    with side.setup.pinned(), start() as plane:
        work = Work(plane, sizes, settings.seconds)
        if 'start' in cases:
            yield 'start', {'start_s': work.start_s, 'idle_mb': work.idle_mb()}
        work.prepare()
        for case in filter(CASES.__contains__, cases):
            progress.step(f'{case}, {side}')
            yield case, CASES[case](work)


def run(settings: Settings) -> None:
    cases = chosen([case for _, case in settings.cases] if settings.cases else ['*'])
    found: dict[str, dict[Side, Figures]] = {case: defaultdict(Figures) for case in cases}
    side = None
    try:
        sides, peers = _sides(settings)
        for _ in range(settings.runs * len(sides)):
            progress.plan(1, 25)
            progress.plan(len(CASES.keys() & cases), settings.seconds + 1)
        with guard.on_stop(lambda: _emit(found, peers)):
            for _ in range(settings.runs):
                for side, start in sides.items():
                    for case, measured in _measure(side, start, cases, settings):
                        found[case][side].add(**measured)
    except (SetupError, WrongAnswer, OSError, HTTPException) as error:
        raise CannotRun(f'{side}: {error}' if side else str(error)) from error
    for row, (_, kind) in ROWS.items():
        wires = [found[case] for case in cases if case.startswith(f'{row}/')]
        if len(wires) > 1:
            found[row] = {side: best([wire[side] for wire in wires]) for side in sides}
            as_client_go = found.get(f'{row}/{WIRES[kind][-1].name}')
            if as_client_go:
                for side, figures in found[row].items():
                    figures.values['client_go_per_s'] = as_client_go[side].values['ops_per_s']
    _emit(found, peers)


def _emit(found: Mapping[str, Mapping[Side, Figures]], peers: Mapping[Side, Side]) -> None:
    for case, measured in found.items():
        for side, figures in measured.items():
            if side.name == OURS:
                peer = peers.get(side)
                emit(NAME, side.setup.name(case), figures, (peer.name, measured[peer]) if peer in measured else None)
