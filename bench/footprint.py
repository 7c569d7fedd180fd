"""`python -m bench footprint`: start time, and idle memory, CPU and writes of a local cluster."""

import os
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import psutil

from bench import idle_writes
from bench.common import Settings, now
from bench.figures import Figures, emit, reporting
from kcore.env import Env
from kubeling.cluster.directory import supervisors
from kubeling.cluster.settings.layout import Layout
from tests.lab.live_files import open_files
from tests.lab.localcluster import down, kctl, up
from tests.lab.usage import cpu_s

SHAPES = {
    '3 stores, 2 nodes': ('--stores=3', '--nodes=2'),
    '3 stores, 2 nodes, single process': ('--stores=3', '--nodes=2', '--single-process'),
    '1 store, 1 node, single process': ('--stores=1', '--nodes=1', '--single-process'),
    '1 store, 1 node': ('--stores=1', '--nodes=1'),
}
SETTLE_S = IDLE_S = 15.0
"""The period of the samples of usage. Heartbeats and most other periodic work have a shorter one."""


def processes(data: Path) -> Iterator[tuple[str, psutil.Process]]:
    """The cluster's processes with their roles.

    The holder of pod networks is no descendant, and is found by its namespace.
    """
    supervisor = supervisors.of(Layout(data), Env.real())[supervisors.SUPERVISOR]
    yield 'supervisor', supervisor
    opened = set()
    for child in supervisor.children():
        yield child.name().partition('-')[0], child
        yield from (('helper', helper) for helper in child.children(recursive=True))
        opened |= set(open_files(child.pid))
    opened.discard(os.readlink('/proc/self/ns/net'))
    for other in psutil.process_iter():
        with suppress(OSError):
            if os.readlink(f'/proc/{other.pid}/ns/net') in opened:
                yield 'helper', other


def idle(data: Path, seconds: float) -> dict[str, float]:
    """Measure the idle cluster's usage: the totals, and the share of each role."""
    found = [(role, process, cpu_s(process.pid)) for role, process in processes(data)]
    began = now()
    time.sleep(seconds)
    figures: dict[str, float] = defaultdict(float, processes=len(found))
    for role, process, before in found:
        percent = 100 * (cpu_s(process.pid) - before) / (now() - began)
        pss_mb = process.memory_full_info().pss / 2**20
        figures['start_cpu_s'] += before
        for prefix in ('', f'{role}_'):
            figures[f'{prefix}pss_mb'] += pss_mb
            figures[f'{prefix}idle_cpu_percent'] += percent
    return figures


def measure(flags: tuple[str, ...], figures: Figures, settings: Settings) -> None:
    """Measure a cold start with a new data directory, and a warm one with the same directory after `down`."""
    with tempfile.TemporaryDirectory(prefix='bench-') as folder:
        data = Path(folder).resolve()
        try:
            figures.add(cold_up_s=up(data, '--with-parent', *flags, quiet=True))
            if not settings.smoke:
                down(data)
                figures.add(warm_up_s=up(data, '--with-parent', quiet=True))
                time.sleep(SETTLE_S)
            figures.add(**idle(data, settings.seconds if settings.smoke else max(settings.seconds, IDLE_S)))
        finally:
            figures.add(down_s=down(data))


def run(settings: Settings) -> None:
    cases = [case for case in SHAPES if settings.wants('footprint', case)]
    if settings.smoke:
        cases = cases[-1:]
    kinds = ('process', 'simulated') if settings.wants('footprint', 'run') and not settings.smoke else ()
    settings.plan(len(cases), SETTLE_S + max(settings.seconds, IDLE_S) + 8)
    settings.plan(len(kinds), 4)
    for case in cases:
        figures = Figures()
        with reporting(partial(emit, 'footprint', case, figures)):
            for _ in settings.runs_of(case):
                measure(SHAPES[case], figures, settings)
    for pods in kinds:
        case = f'run, {pods} pods'
        times = [kctl('cluster', 'run', f'--pods={pods}', '--', 'true') for _ in settings.runs_of(case)]
        emit('footprint', case, Figures({'whole_s': times}))
    idle_writes.run(settings, processes)
