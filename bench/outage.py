"""The longest pause of a client's writes when one of three servers fails. A lost write fails the run.

Machines are network namespaces. The client runs on an agent and writes through that machine's balancer.
"""

import itertools
import sys
import tempfile
from pathlib import Path

from bench.common import BenchError, Settings
from bench.figures import Figures, emit_each, reporting
from scripts.chaos_runs.machines import FAULTS, Writer, failed, meanwhile
from tests.lab import progress
from tests.lab.cluster import LabCluster
from tests.lab.machines import Lab, unavailable


def run(settings: Settings) -> None:
    if unavailable():
        print(f'bench outage: skipped: {unavailable()}', file=sys.stderr)
        return
    cases = {fault: Figures() for fault in FAULTS[: 1 if settings.smoke else None] if settings.wants('outage', fault)}
    progress.plan(1, 15)
    settings.plan(2 * len(cases), 6)
    progress.step('starting four machines')
    report = reporting(lambda: emit_each('outage', cases))
    with report, tempfile.TemporaryDirectory() as folder, Lab(Path(folder)) as lab:
        cluster = LabCluster(lab)
        *servers, agent = cluster.form(3, 1)
        writer = Writer(cluster, agent, servers[0])
        with meanwhile(writer.run):
            for run, fault, role in itertools.product(range(settings.runs), cases, ('leader', 'follower')):
                settings.step(f'{fault}, {role}', run)
                leader = cluster.leader(servers[0])
                victim = leader if role == 'leader' else next(server for server in servers if server is not leader)
                writer.progress()
                writer.longest_gap_s = 0.0
                with failed(cluster, victim, fault):
                    writer.progress()
                    cases[fault].add(**{f'{role}_s': writer.longest_gap_s})
        lost = set().union(*map(writer.lost, servers))
        if lost:
            raise BenchError(f'acknowledged writes are lost: {sorted(lost)}')
