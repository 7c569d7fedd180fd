"""Repeat everyday sequences of kubectl and Helm on a new cluster, and report each broken expectation.

Clients rely on orders of events that only the slowness of a real cluster ensures. Most rounds miss such a race.
The exit code is 1 if an expectation broke, and 2 if the run could not begin.
"""

import argparse
import math
import shutil
import subprocess
import sys
import tempfile
from functools import partial
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.settings.layout import Layout
from tests.endurance.everyday.rounds import Rounds, show
from tests.endurance.everyday.sequences import SEQUENCES
from tests.endurance.everyday.shell import Clients
from tests.lab import guard, localcluster, progress
from tests.lab.systems import require_linux

ROUND_S = 1.0
"""About how long a round takes."""


def make_parser() -> argparse.ArgumentParser:
    listing = '\n'.join(f'  {name:14}{sequence.summary}' for name, sequence in SEQUENCES.items())
    parser = argparse.ArgumentParser(
        prog='everyday',
        description=__doc__,
        epilog=f'sequences:\n{listing}',
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument('sequences', nargs='*', default=list(SEQUENCES), metavar='SEQUENCE', help='default: all')
    parser.add_argument('--rounds', type=int, default=200, help='of each sequence (default: %(default)s)')
    parser.add_argument('--timeout', type=float, default=30, help='seconds for one command (default: %(default)s)')
    parser.add_argument('--kubectl', default='kubectl', metavar='PATH', help='default: the one on the PATH')
    parser.add_argument('--helm', default='helm', metavar='PATH', help='default: the one on the PATH')
    return parser


def find_programs(parser: argparse.ArgumentParser, args: argparse.Namespace) -> dict[str, str]:
    """The paths of the programs that the chosen sequences call. A missing one is a usage error."""
    paths = {}
    for name in args.sequences:
        for program in SEQUENCES[name].programs:
            given = getattr(args, program)
            path = shutil.which(given)
            if path is None:
                parser.error(f'{given} was not found, and the sequence {name} needs it; give its path with --{program}')
            paths[program] = path
    return paths


def main() -> int:
    parser = make_parser()
    args = parser.parse_args()
    if not (args.rounds > 0 and 0 < args.timeout < math.inf):
        parser.error('--rounds and --timeout must be positive numbers')
    for name in args.sequences:
        if name not in SEQUENCES:
            parser.error(f'there is no sequence {name}; choose from {", ".join(SEQUENCES)}')
    require_linux('everyday', 'for real pods')
    paths = find_programs(parser, args)
    results = [Rounds(name, SEQUENCES[name]) for name in dict.fromkeys(args.sequences)]
    lasting = guard.begin('everyday')
    print(f'everyday: each sequence {args.rounds} ×, with {" and ".join(paths.values())}', flush=True)
    with progress.shown(), localcluster.directory() as data:
        try:
            localcluster.up(data, '--with-parent')
        except subprocess.CalledProcessError:
            return 2
        layout = Layout.load(data, Env.real())
        assert layout is not None
        clients = Clients(paths, layout.kubeconfig, Path(tempfile.mkdtemp(prefix='home-')), args.timeout)
        progress.plan(len(results) * args.rounds, ROUND_S)
        with guard.on_stop(partial(show, results)):
            for rounds in results:
                rounds.play(clients, args.rounds)
        show(results)
        if not any(rounds.broken for rounds in results):
            return 0
        kept = Path(tempfile.mkdtemp(prefix='everyday-', dir=lasting), 'logs')
        print(f'The logs are in {shutil.copytree(data / "logs", kept)}.')
        return 1


if __name__ == '__main__':
    sys.exit(main())
