"""Scheduling throughput: upstream's scheduler_perf workloads without the API, and one case through API and store."""

from functools import partial

from bench.common import Settings
from bench.figures import Figures, emit, reporting
from bench.schedule import alone, served
from bench.schedule.workloads import WORKLOADS

SIZES = (500, 1_000, 5_000)


def run(settings: Settings) -> None:
    cases = {
        f'{name}, {nodes} nodes': partial(alone.measure, workload, nodes, settings.seconds)
        for name, workload in WORKLOADS.items()
        for nodes in ((20,) if settings.smoke else SIZES)
    }
    nodes, pods = (10, 30) if settings.smoke else (1_000, 2_000)
    cases[f'through the API, {nodes} nodes'] = partial(served.measure, nodes, pods)
    wanted = [case for case in cases if settings.wants('schedule', case)]
    settings.plan(len(wanted), settings.seconds + 2)
    for case in wanted:
        figures = Figures()
        with reporting(partial(emit, 'schedule', case, figures)):
            for _ in settings.runs_of(case):
                figures.add(**cases[case]())
