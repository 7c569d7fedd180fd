"""Break a store on purpose while clients write and watch, then count what was lost or wrong.

    ./scripts/chaos --seconds 120 [--seed S] [--stores 3] [--data-dir DIR]
    ./scripts/chaos --plot [FILE]        # also draws the run
    ./scripts/chaos --vs etcd [--bin DIR]   # a real etcd then gets the same faults: see peer.py
    ./scripts/chaos --cluster            # breaks the files and processes of a whole cluster instead: see cluster.py
    ./scripts/chaos --machines 3         # pulls the cables of whole servers instead: see machines.py
    ./scripts/chaos --kubernetes [--bin DIR]   # the real kube-apiserver is the store's client: see kubernetes.py

It starts real members in a temporary directory, without root, and inflicts the faults of faults.py: kill -9,
SIGSTOP, cut and slow links, slow and full disks, power cuts, flipped bits and clock jumps.

Writers write values that occur only once, and a counter by compare-and-swap; a watcher follows everything from the
beginning. At the end each member must hold every acknowledged write exactly once, and the watcher must have seen
exactly what is there. Beside them run the clients of the simulation (gets, puts, transactions, leases, watches), and
its checkers judge their history. With --max-pause, the writes must also go on while each fault lasts.

The exit code is 0 if all is well, and 2 if the cluster did not come up or back. It is 1 if anything was lost, wrong,
duplicated, missed or has no explanation, or if a sound member ended by itself. A signal ends the faults early; the run
so far is judged, and the exit code is 128 plus the signal's number. What is found in etcd is only printed.
"""

import argparse
import asyncio
import math
import os
import random
import shutil
import sys
import tempfile
from collections.abc import Coroutine
from pathlib import Path

from kclient.blocking.errors import CommandError, Unreachable
from kclient.errors import ApiError
from kcore import log, tasks
from kcore.env import Env
from kstore.errors import StoreError
from kubeling.chaos.deck import NoSuchFault
from kubeling.chaos.report import Report, draw, mistake_of_picture
from kubeling.cluster.upstream.programs import version_of
from kubeling.localstore.members import MemberDied
from kubeling.localstore.store import MEMBERS_MAX
from kubeling.text import durations
from scripts.chaos_runs import cluster as chaos_cluster
from scripts.chaos_runs import comparison, kubernetes, machines, trial
from scripts.chaos_runs.peer import ComparedCluster, EtcdCluster
from scripts.chaos_runs.store import Cluster
from tests.lab import guard, progress
from tests.lab.genuine import require_real_program
from tests.lab.machines import LabError
from tests.lab.systems import require_linux
from tests.lab.upstream import SetupError
from tests.twin.sides import add_api_processes

WRITERS_MAX = 1000
OURS = 'Kubeling'
LEFT_OUT = 'left out, since they need Linux: power cuts of a real file system (--cluster), pulled cables (--machines)'


def break_store(run: Coroutine[None, None, Report], directory: Path) -> Report:
    """Run the faults against a store whose logs are in `directory`. Raises MemberDied, SetupError."""
    failure: BaseException
    try:
        return asyncio.run(run)
    except* (MemberDied, SetupError) as e:
        failure = tasks.leaves(e)[0]
    except* (StoreError, TimeoutError) as e:
        logs = [f'--- {path.name}\n{path.read_text()[-2000:]}' for path in sorted(directory.glob('*.log'))]
        failure = SetupError('\n'.join([f'the cluster did not answer: {tasks.leaves(e)[0]!r}', *logs]))
    raise failure


def break_ours(args: argparse.Namespace, directory: Path) -> Report:
    if args.machines:
        return machines.run(directory, args.machines, args.seconds, args.seed, args.max_pause)
    if args.cluster:
        return chaos_cluster.run(
            directory, args.stores, args.seconds, args.seed, args.only, api_processes=args.api_processes
        )
    env = Env.real(args.seed)
    if args.kubernetes:
        return break_store(kubernetes.drive(args, env, directory), directory)
    kind = ComparedCluster if args.vs else Cluster
    return break_store(trial.drive(args, kind(env, directory, args.stores, args.flag or ())), directory)


def break_things(args: argparse.Namespace) -> dict[str, Report]:
    """Break our store and then its peer, if one is wanted. Returns their reports by their names."""
    directory = (args.data_dir or Path(tempfile.mkdtemp(prefix='chaos-'))).resolve()
    peer = f'etcd {version_of(args.etcd)}' if args.vs else ''
    reports = {OURS: break_ours(args, directory)}
    if peer and not guard.stopped():
        print(f'chaos: the same faults for {peer}', file=sys.stderr)
        directory /= 'etcd'
        directory.mkdir()
        cluster = EtcdCluster(Env.real(args.seed), directory, args.stores, args.etcd)
        reports[peer] = break_store(trial.drive(args, cluster), directory)
    return reports


def duration(text: str) -> float:
    try:
        return durations.parse_seconds(text)
    except CommandError as e:
        raise argparse.ArgumentTypeError(str(e)) from None


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog='chaos', description=(__doc__ or '').splitlines()[0])
    add = parser.add_argument
    add('--seconds', type=float, default=120.0, help='how long things are broken (120)')
    add('--minutes', type=float, help='instead of --seconds')
    add('--seed', type=int, default=random.SystemRandom().randrange(1 << 31), help='repeat the faults of a run')
    add('--stores', type=int, default=3, help='members of the store (3)')
    whole = parser.add_mutually_exclusive_group()
    whole.add_argument('--machines', type=int, choices=(3, 5), help='servers in network namespaces; needs root')
    whole.add_argument('--cluster', action='store_true', help='a whole cluster on a file system of its own; needs root')
    whole.add_argument('--kubernetes', action='store_true', help='the real kube-apiserver and its controllers write')
    whole.add_argument('--vs', choices=('etcd',), help='then give a real etcd the same faults, and compare')
    add('--plot', nargs='?', type=Path, const=Path('chaos.svg'), metavar='FILE', help='draw the run (chaos.svg)')
    add_api_processes(parser)
    add('--bin', type=Path, metavar='DIR', help='where kube-apiserver or etcd is; default: the PATH')
    add('--only', default='', metavar='WORD', help='the faults whose name contains this')
    add('--max-pause', type=duration, metavar='DURATION', help='fail if a fault stops the writes for longer')
    add('--writers', type=int, default=4, help='clients that write all the time (4)')
    add('--data-dir', type=Path, metavar='DIR', help="keep the members' data and logs here (must be empty)")
    add('--flag', action='append', help='passed to every member, for example --flag=--tick-ms=10')
    args = parser.parse_args()
    if args.minutes is not None:
        args.seconds = args.minutes * 60
    if not 0 <= args.seconds < math.inf:
        parser.error('--seconds and --minutes take a number that is not negative')
    if not (1 <= args.stores <= MEMBERS_MAX and 0 <= args.writers <= WRITERS_MAX):
        parser.error(f'--stores takes 1 to {MEMBERS_MAX}, and --writers 0 to {WRITERS_MAX}')
    if args.machines and args.only:
        parser.error('--machines has no choice of faults')
    if args.max_pause is not None and (args.max_pause <= 0 or args.cluster or args.stores < 3 or not args.writers):
        parser.error('--max-pause takes a positive time, needs writers and three members, and excludes --cluster')
    args.etcd = shutil.which('etcd', path=args.bin)
    if mistake := _mistake_of_peer(args) or _mistake_of_plot(args):
        parser.error(mistake)
    if args.api_processes > 1 and not args.cluster:
        parser.error('--api-processes needs --cluster')
    if args.cluster:
        require_linux('chaos --cluster', 'for a file system whose power it can cut')
    if args.machines:
        require_linux('chaos --machines', 'for network namespaces')
    if args.data_dir:
        try:
            args.data_dir.mkdir(parents=True, exist_ok=True)
            if any(args.data_dir.iterdir()):
                parser.error(f'--data-dir: {args.data_dir} is not empty')
        except OSError as e:
            parser.error(f'--data-dir: {args.data_dir}: {e.strerror}')
    return args


def _mistake_of_peer(args: argparse.Namespace) -> str:
    if args.bin and not (args.kubernetes or args.vs):
        return '--bin needs --kubernetes or --vs'
    if args.vs and not args.etcd:
        return f'there is no etcd in {args.bin or "the PATH"}; try `apt-get install etcd-server` or `brew install etcd`'
    if args.vs and args.writers < args.stores:
        return '--vs needs at least as many --writers as --stores'
    if args.vs:
        try:
            require_real_program(args.etcd)
        except SetupError as error:
            return str(error)
    return ''


def _mistake_of_plot(args: argparse.Namespace) -> str:
    if not args.plot:
        return ''
    if args.machines or args.cluster or args.kubernetes or not args.writers:
        return '--plot draws the writers of a store, so it does not go with the other forms or with --writers 0'
    return mistake_of_picture(args.plot)


def main() -> int:
    args = parse()
    if args.vs and os.nice(0) == 0:
        os.nice(1)  # under root our members would raise their priority from 0, and etcd's would not
    guard.begin('chaos')
    log.setup('chaos', level='error')
    failed = f'FAILED; again with --seed {args.seed}'
    try:
        with guard.on_stop(lambda: print(f'partial: not judged to the end (seed {args.seed})')), progress.shown():
            reports = break_things(args)
    except NoSuchFault as e:
        print(f'chaos: {e}', file=sys.stderr)
        return 2
    except MemberDied as e:
        print(e, failed, sep='\n')
        return 1
    except (SetupError, LabError, ApiError, Unreachable) as e:
        print(f'chaos: {e}', file=sys.stderr)
        print(failed)
        return 2
    report = reports[OURS]
    if args.vs:
        comparison.show(reports)
    else:
        report.show()
    if args.plot:
        draw(reports, args.plot, args.seed)
    if sys.platform != 'linux':
        print(LEFT_OUT)
    print(report.verdict(args.seed, is_partial=bool(guard.stopped())))
    return int(not report.is_clean)


if __name__ == '__main__':
    sys.exit(main())
