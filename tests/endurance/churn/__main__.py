"""Run a default cluster with real agents and pods under steady churn, and judge whether it stays level.

Each round deploys an application with kubectl, uses its Service, exec, logs, proxy and port-forward, rolls it out, and
deletes it. It also defines, uses and deletes a custom resource of a new name. After each round, the memory,
descriptors, threads, disk space and files of each component are measured. None may grow in the last third of the run.
The exit code is 1 if a verdict fails, and 2 if the run could not begin.
"""

import argparse
import itertools
import json
import math
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.settings.layout import Layout
from tests.endurance.churn import load, samples
from tests.endurance.churn.verdict import JUDGED_MINUTES_MIN, SHORT_WINDOWS, all_series, restarted
from tests.endurance.everyday.shell import BrokenExpectation, Clients, Shell
from tests.endurance.level import growing
from tests.lab import guard, localcluster, progress
from tests.lab.systems import require_linux
from tests.lab.verdicts import verdict
from tests.support.paths import ROOT

COMMAND_S = 180.0
"""The time after which a command counts as hung."""


class Run:
    """The rounds of one run, and the samples between them."""

    def __init__(self, data: Path, clients: Clients, output: Path) -> None:
        self._data = data
        self._clients = clients
        self._output = output
        self._samples: list[samples.Sample] = []
        self._broken: list[str] = []

    def play(self, seconds: float, round_s: float) -> None:
        progress.restart(steady=True)
        progress.only_step('churn', seconds)
        began = time.monotonic()
        for number in itertools.count(1):
            next_round = time.monotonic() + round_s
            shell = Shell(self._clients, f'round-{number}')
            try:
                load.play_round(shell, number)
            except BrokenExpectation as e:
                self._broken.append(f'round {number}: {e}')
                print(self._broken[-1], *shell.transcript, sep='\n    ', flush=True)
            time.sleep(max(0, next_round - time.monotonic()))
            self._record(samples.take(self._data, time.monotonic() - began))
            if time.monotonic() - began >= seconds:
                return

    def _record(self, sample: samples.Sample) -> None:
        self._samples.append(sample)
        with (self._output / 'samples.jsonl').open('a') as file:
            print(json.dumps(vars(sample)), file=file)
        totals = ', '.join(f'{measure} {sum(amounts.values()):.0f}' for measure, amounts in sample.figures.items())
        print(f'{sample.seconds:6.0f} s  {totals}', flush=True)

    def show(self) -> None:
        rounds = len(self._samples)
        print(f'{rounds} rounds with {rounds * load.PODS_PER_ROUND} pods. The peaks of each third:')
        print(*all_series(self._samples), sep='\n')

    def judge(self) -> bool:
        verdicts = [
            verdict('every round was served', self._broken),
            verdict('no component was restarted', restarted(self._samples)),
        ]
        if self._samples[-1].seconds < JUDGED_MINUTES_MIN * 60:
            print(f'SKIP  level in the last third: it needs a run of at least {JUDGED_MINUTES_MIN} minutes')
        else:
            verdicts.append(verdict('level in the last third', growing(all_series(self._samples))))
        return all(verdicts)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog='churn', description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument('--minutes', type=float, default=60, help='default: %(default)s')
    parser.add_argument('--round-s', type=float, default=20, help='the least seconds of a round (default: %(default)s)')
    parser.add_argument('--output', type=Path, metavar='DIR', help='a new directory for the samples and the logs')
    parser.add_argument('--kubectl', default='kubectl', metavar='PATH', help='default: the one on the PATH')
    parser.add_argument('flags', nargs='*', metavar='FLAG', help='after --, flags of `kctl cluster up`')
    args = parser.parse_args()
    require_linux('churn', 'for real pods')
    if not (0 < args.minutes < math.inf and 0 < args.round_s < math.inf):
        parser.error('--minutes and --round-s must be positive numbers')
    if shutil.which(args.kubectl) is None:
        parser.error(f'{args.kubectl} was not found; give its path with --kubectl')
    if args.output is not None:
        try:
            args.output.mkdir(parents=True)
        except OSError as e:
            parser.error(f'cannot create {args.output}: {e.strerror}')
    return args


def main() -> int:
    args = parse_arguments()
    lasting = guard.begin('churn')
    with progress.shown(), localcluster.directory() as data:
        try:
            localcluster.up(data, '--with-parent', *args.flags, checkout=ROOT, **SHORT_WINDOWS)
        except subprocess.CalledProcessError:
            return 2
        layout = Layout.load(data, Env.real())
        assert layout is not None
        home = Path(tempfile.mkdtemp(prefix='home-'))
        clients = Clients({'kubectl': args.kubectl}, layout.kubeconfig, home, COMMAND_S)
        shell = Shell(clients, 'default')
        try:
            load.begin(shell)
        except BrokenExpectation as e:
            print(f'The lasting pods did not start: {e}', *shell.transcript, sep='\n    ', file=sys.stderr)
            return 2
        output = args.output or Path(tempfile.mkdtemp(prefix='churn-', dir=lasting))
        print(f'churn: {args.minutes:g} minutes. The samples, and at the end the logs, go to {output}.', flush=True)
        run = Run(data, clients, output)
        with guard.on_stop(run.show):
            run.play(args.minutes * 60, args.round_s)
        shutil.copytree(data / 'logs', output / 'logs')
        run.show()
        return 0 if run.judge() else 1


if __name__ == '__main__':
    sys.exit(main())
