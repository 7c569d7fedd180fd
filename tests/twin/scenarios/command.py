"""`scripts/twin scenarios`: plays the scenarios on the real control plane and on ours, and reports what differs."""

import argparse
import asyncio
import json
import re
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.lab import guard
from tests.lab.upstream import SetupError, Side, program, signing_flags, start_manager, start_scheduler
from tests.twin.scenarios.answers import RECORDED, Answers
from tests.twin.scenarios.metrics import connected
from tests.twin.scenarios.play import SCENARIOS, Scenario
from tests.twin.scenarios.record import Pair, differences, pairs
from tests.twin.scenarios.stage import Outcome, perform
from tests.twin.sides import add_api_processes, both

NODE_PERIOD_S = 1
NODE_GRACE_S = 30
SHOWN_MAX = 400
"""Most characters of a value in the report."""


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser('scripts/twin scenarios', description=__doc__)
    parser.add_argument('patterns', nargs='*', metavar='REGEX', help='play only scenarios whose name matches')
    parser.add_argument('--bin', type=Path, metavar='DIR', help="where upstream's programs are; default: the PATH")
    parser.add_argument('--short', action='store_true', help='leave out those that run alone or wait for a timer')
    parser.add_argument('--calibrate', action='store_true', help='compare two real control planes')
    parser.add_argument('--at-least', type=float, default=99, metavar='PERCENT', help='needed for exit code 0 (99)')
    parser.add_argument('--save', type=Path, metavar='FILE', help='write the objects that differ as JSON')
    parser.add_argument('--feature-gates', default='', metavar='A=true,…', help='gates for both control planes')
    parser.add_argument('--record', action='store_true', help='keep the real objects, which the tests then expect')
    add_api_processes(parser)
    args = parser.parse_args(arguments)
    if args.record and (args.feature_gates or not args.patterns):
        parser.error('--record needs the names of scenarios, and the default gates')
    guard.begin('twin')
    answers = Answers.open(RECORDED, Path(program('kube-apiserver', args.bin)).parent) if args.record else None
    chosen = [s for s in SCENARIOS if re.search('|'.join(args.patterns), s.name)]
    chosen = [s for s in chosen if not (args.short and (s.alone or s.slow))]
    gates = args.feature_gates.split(',')
    with both(args.bin, calibrate=args.calibrate, gates=gates, api_processes=args.api_processes) as (real, ours):
        chosen = [s for s in chosen if s.runs_with(real.gates)]
        if not chosen:
            raise SetupError(f'no scenario matches on Kubernetes {real.gates.release}')
        _start_real(real)
        (_start_real if args.calibrate else _start_ours)(ours)
        finished: list[Outcome] = []
        with guard.on_stop(lambda: _report_so_far(finished, len(chosen))):
            outcomes = asyncio.run(_perform([real, ours], chosen, finished))
    if answers:
        answers.looks |= {one.scenario: [look[0] for look in one.looks] for one in outcomes if not one.failures}
        answers.save(RECORDED)
    compared = [*_distinct(outcomes)]
    if args.save:
        args.save.write_text(json.dumps([(name, *pair) for name, pair in compared if not pair.agrees], indent=1))
    percent = _report(outcomes, compared)
    return int(percent < args.at_least or any(outcome.failures for outcome in outcomes))


def _start_real(side: Side) -> None:
    common = ['--leader-elect=false', '--kube-api-qps=1000']
    common += [f'--feature-gates={setting}' for setting in side.gates.settings]
    start_scheduler(side, *common)
    start_manager(
        side,
        *common,
        *signing_flags(side),
        f'--node-monitor-period={NODE_PERIOD_S}s',
        f'--node-monitor-grace-period={NODE_GRACE_S}s',
    )


def _start_ours(side: Side) -> None:
    side.start(
        'manager',
        sys.executable,
        *('-m', 'kcontrol'),
        *('--kubeconfig', side.kubeconfig),
        *('--identity', 'twin'),
        *signing_flags(side),
        f'--node-monitor-period-s={NODE_PERIOD_S}',
        f'--node-monitor-grace-period-s={NODE_GRACE_S}',
    )


async def _perform(sides: Sequence[Side], scenarios: Sequence[Scenario], finished: list[Outcome]) -> list[Outcome]:
    async with connected(sides) as clients:
        performance = asyncio.ensure_future(perform(clients, scenarios, finished))
        try:
            while not performance.done():
                await asyncio.wait([performance], timeout=1)
                for side in sides:
                    side.check()
            return performance.result()
        finally:
            performance.cancel()


def _distinct(outcomes: Sequence[Outcome]) -> Iterator[tuple[str, Pair]]:
    """The distinct states of objects. Each counts once, however many looks and scenarios have seen it."""
    seen: set[str] = set()
    for outcome in outcomes:
        for expected, found in outcome.looks:
            for pair in pairs(expected, found):
                text = json.dumps(pair, sort_keys=True)
                if text not in seen:
                    seen.add(text)
                    yield outcome.scenario, pair


def _report_so_far(finished: Sequence[Outcome], planned: int) -> None:
    compared = [*_distinct(finished)]
    if compared:
        _report(finished, compared)
    print(f'partial: {len(finished)} of {planned} scenarios were played')


def _report(outcomes: Sequence[Outcome], compared: Sequence[tuple[str, Pair]]) -> float:
    """Print the differences by cause, the most frequent first. Returns the percentage that agrees."""
    causes: dict[tuple[str, str], list[tuple[str, str, str]]] = {}
    for name, pair in compared:
        for path, expected, found in differences(pair.expected, pair.found):
            cause = pair.title.rpartition(' ')[0], path
            causes.setdefault(cause, []).append((f'{name}: {pair.title}', expected, found))
    for (kind, path), cases in sorted(causes.items(), key=lambda item: -len(item[1])):
        where, expected, found = cases[0]
        print(f'{len(cases)} x {kind} {path}, as in {where}')
        print(f'    real: {expected[:SHOWN_MAX]}\n    ours: {found[:SHOWN_MAX]}')
    for outcome in outcomes:
        for failure in outcome.failures:
            print(f'{outcome.scenario} did not reach its end on {failure}')
    events = [pair.agrees for _, pair in compared if pair.title.startswith('Event ')]
    objects = [pair.agrees for _, pair in compared if not pair.title.startswith('Event ')]
    percent = 100 * (sum(events) + sum(objects)) / len(compared)
    print(
        f'{len(outcomes)} scenarios: {sum(objects)} of {len(objects)} objects and '
        f'{sum(events)} of {len(events)} Events agree, {percent:.1f} %'
    )
    return percent
