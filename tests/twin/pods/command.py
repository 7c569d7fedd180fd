"""`scripts/twin pods`: compares our pods with those of a real cluster, or with its recorded answers."""

import argparse
import contextlib
import sys
from collections.abc import Sequence
from pathlib import Path

import yaml

from tests.lab import guard
from tests.lab.systems import require_linux
from tests.lab.upstream import SetupError
from tests.support.registry.server import RegistryServer
from tests.twin.arguments import as_pattern, as_seeds
from tests.twin.clients import real_version
from tests.twin.pods import images, report
from tests.twin.pods.answers import RECORDED, Answers
from tests.twin.pods.generator import generated
from tests.twin.pods.scenario import Scenario, written
from tests.twin.pods.stage import AT_ONCE, KINDS_OF_PODS, Stage, our_cluster
from tests.twin.pods.verdicts import Verdict, judge

RECORDED_SEEDS = range(60)
REAL_RUNS = 2
BATCH = 200
"""The real answers are saved after so many scenarios, so that an interrupted recording can go on."""


def _parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser('scripts/twin pods', description=__doc__)
    add = parser.add_argument
    add('patterns', nargs='*', type=as_pattern, metavar='REGEX', help='play only scenarios whose name matches')
    add('--pods', action='append', choices=KINDS_OF_PODS, help='our kind of pods; may be repeated (namespaces)')
    add('--seeds', type=as_seeds, default=RECORDED_SEEDS, metavar='A-B', help='generated pods, named "seed N" (0-59)')
    add('--real', type=Path, metavar='KUBECONFIG', help='a throwaway cluster; default: the recorded answers')
    add('--registry', metavar='HOST:PORT', help='push the images there, if the real node is not this machine')
    add('--answers', type=Path, metavar='FILE', help='other recorded answers; --real adds the missing ones')
    add('--record', action='store_true', help='only add the missing answers of --real to the recorded ones')
    add('--show', action='store_true', help='only print the manifests, the steps and the recorded answers')
    add('--known', action='store_true', help='print the known differences too')
    add('--at-once', type=int, default=AT_ONCE, metavar='N', help=f'scenarios that run together ({AT_ONCE})')
    args = parser.parse_args(arguments)
    if (args.record or args.registry) and not args.real:
        parser.error('--record and --registry need --real')
    if args.at_once < 1:
        parser.error('--at-once must be at least 1')
    if args.record or args.show or not args.real:
        args.answers = args.answers or RECORDED
    return args


def main(arguments: list[str]) -> int:
    args = _parse(arguments)
    chosen = [*written(), *map(generated, args.seeds)]
    if args.patterns:
        chosen = [s for s in chosen if any(pattern.search(s.name) for pattern in args.patterns)]
    if not chosen:
        raise SetupError('no scenario matches')
    if args.show:
        _show(chosen, Answers.load(args.answers))
        return 0
    require_linux('twin pods', 'for real pods')
    guard.begin('twin')
    if args.real:
        print(f'the real cluster has Kubernetes {real_version(args.real)}', file=sys.stderr)
    with contextlib.ExitStack() as stack:
        registry = stack.enter_context(RegistryServer(images.content()))
        if args.registry:
            images.push(registry.content, args.registry)
        real = None
        if args.real:
            real = Stage(args.real, args.registry or registry.address, at_once=args.at_once)
            stack.callback(real.clear)
        reference = Reference(real, args.answers)
        reference.ensure(chosen, REAL_RUNS if args.record else 1)
        if args.record:
            return 0
        kinds = args.pods or ['namespaces']
        rows = {kind: _compare(kind, chosen, reference, registry.address, args.at_once) for kind in kinds}
    differences = [difference for row in rows.values() for verdict in row for difference in verdict.differences]
    report.print_differences(differences, with_known=args.known)
    report.print_table(rows)
    print(f'\nThe real node had kubelet {reference.answers.kubelet} and {reference.answers.runtime}.')
    return int(not all(difference.known for difference in differences))


class Reference:
    """The real side: the answers in a file, a cluster, or both."""

    def __init__(self, real: Stage | None, file: Path | None) -> None:
        self._real = real
        self._file = file
        if real is None:
            self.answers = Answers.load(file)
            return
        about = real.node['status']['nodeInfo']
        versions = about['kubeletVersion'], about['containerRuntimeVersion']
        self.answers = Answers.load(file) if file and file.exists() else Answers(*versions)
        if (self.answers.kubelet, self.answers.runtime) != versions:
            recorded = f'{self.answers.kubelet} with {self.answers.runtime}'
            raise SetupError(f'{file} has the answers of {recorded}; delete it, or name another with --answers')

    def ensure(self, scenarios: Sequence[Scenario], runs: int) -> None:
        """Play the scenarios on the real cluster until each has so many runs."""
        while missing := [scenario for scenario in scenarios if len(self.answers.runs(scenario)) < runs]:
            if self._real is None:
                raise SetupError(f'answers are missing, as for "{missing[0].name}"; pass --real KUBECONFIG')
            batch = missing[:BATCH]
            print(f'playing {len(batch)} of {len(missing)} on the real cluster', file=sys.stderr)
            observed = self._real.observe(batch)
            for scenario in batch:
                self.answers.add(scenario, observed[scenario.name])
            if self._file:
                self.answers.save(self._file)


def _compare(kind: str, chosen: Sequence[Scenario], reference: Reference, registry: str, at_once: int) -> list[Verdict]:
    simulated = kind == 'simulated'
    scenarios = [scenario for scenario in chosen if scenario.simulated or not simulated]
    print(f'playing {len(scenarios)} here ({kind})', file=sys.stderr)
    with our_cluster(kind, reference.answers.release) as kubeconfig:
        ours = Stage(kubeconfig, registry, at_once=at_once, simulated=simulated).observe(scenarios)

    def verdict(scenario: Scenario) -> Verdict:
        return judge(kind, scenario.name, reference.answers.runs(scenario), ours[scenario.name])

    # Real pods are expensive, so only a difference asks for the second real run.
    reference.ensure([scenario for scenario in scenarios if verdict(scenario).differences], REAL_RUNS)
    return [verdict(scenario) for scenario in scenarios]


def _show(scenarios: Sequence[Scenario], answers: Answers) -> None:
    for scenario in scenarios:
        runs = answers.runs(scenario)
        shown = {
            'scenario': scenario.name,
            'objects': [*scenario.objects, scenario.pod],
            'steps': [{verb: argument} for verb, argument in scenario.steps],
            'real runs': [run for number, run in enumerate(runs) if run not in runs[:number]],
        }
        print(yaml.safe_dump(shown, explicit_start=True, sort_keys=False, allow_unicode=True, width=200), end='')
