"""Break a store on purpose while clients write and watch, then count what was lost or wrong.

    ./scripts/chaos --seconds 120 [--seed S] [--stores 3] [--data-dir DIR]
    ./scripts/chaos --cluster            # damages all files of a whole cluster instead: see cluster.py
    ./scripts/chaos --machines 3         # pulls the cables of whole servers instead: see machines.py
    ./scripts/chaos --kubernetes [--bin DIR]   # the real kube-apiserver is the store's client: see kubernetes.py

It starts real members in a temporary directory, without root, and inflicts the faults of faults.py: kill -9,
SIGSTOP, cut links, full disks, power cuts, flipped bits and clock jumps. Writers write values that occur only once, and
a counter by compare-and-swap; a watcher follows everything from the beginning. At the end each member must hold every
acknowledged write exactly once, and the watcher must have seen exactly what is there. Beside them run the clients of
the simulation (gets, puts, transactions, leases, watches), and its checkers judge their history.

The exit code is 0 if all is well, and 2 if the cluster did not come up or back. It is 1 if anything was lost, wrong,
duplicated, missed or has no explanation, or if a sound member ended by itself.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import random
import sys
import tempfile
from pathlib import Path

from kcore import log, tasks
from kcore.env import Env
from kstore.client import StoreClient
from kstore.errors import StoreError
from scripts.chaos_runs import cluster as chaos_cluster
from scripts.chaos_runs import kubernetes, machines
from scripts.chaos_runs.deck import NoSuchFault, summary
from scripts.chaos_runs.faults import Torment
from scripts.chaos_runs.history import Witness
from scripts.chaos_runs.record import COUNTER, Record, State, count, follow, judge, write
from scripts.chaos_runs.store import HEAL_S, POLL_S, Cluster, Died
from scripts.comparison.sides import SetupError


async def settle(cluster: Cluster, record: Record) -> list[State]:
    """Read the whole state from each member by itself."""
    await cluster.recover()
    states: list[State] = []
    for member in cluster.members:
        async with cluster.client_of(member, HEAL_S) as client:
            states.append({key: found async for page in record.pages(client) for key, found in page.items()})
            kv = (await client.get(COUNTER)).kv
            states[-1][COUNTER] = (kv.value, kv.mod_revision, kv.version) if kv else (b'0', 0, 0)
    return states


async def drive(args: argparse.Namespace, env: Env, directory: Path) -> bool:
    """Run the faults and print the figures. Returns whether all is well."""
    cluster, record, until = Cluster(env, directory, args.stores, args.flag or ()), Record(), asyncio.Event()
    clients = [StoreClient(cluster.endpoints, env, deadline_s=20.0) for _ in range(args.writers + 2)]
    witness = Witness(cluster.endpoints, env, random.Random(args.seed + 1))
    torment = Torment(cluster, record, random.Random(args.seed), args.only)
    workers: list[asyncio.Task[None]] = []
    try:
        await cluster.prepare()
        for member in cluster.members:
            await cluster.start(member)
        for client in clients:
            await client.start()
        await clients[0].put(b'/chaos-start', b'')
        record.started = record.last_ack = asyncio.get_running_loop().time()
        record.say(f'{args.stores} members serve; breaking things for {args.seconds} s')
        work = [write(clients[i], f'w{i}', record, until) for i in range(args.writers)]
        work += [count(clients[-2], record, until), torment.run(lambda: clients[0].endpoint, until)]
        workers = [tasks.start_detached('chaos', job) for job in (*work, follow(clients[-1], record))]
        await witness.start(args.seconds)
        await asyncio.wait(workers, timeout=args.seconds, return_when=asyncio.FIRST_EXCEPTION)
        until.set()
        await asyncio.gather(*workers[:-1])
        record.say('comparing all members')
        states, watcher = await settle(cluster, record), workers[-1]
        for _ in range(int(HEAL_S / POLL_S)):
            if len(record.seen) >= len(states[0]) - 1 or watcher.done():
                break
            await asyncio.sleep(POLL_S)
        record.say('looking for one order of all operations')
        violation = await witness.judge()
    finally:
        until.set()
        await tasks.stop(*(worker for worker in workers if not worker.done()))
        await witness.close()
        for client in clients:
            await client.close()
        await cluster.close()
    figures = judge(record, states) | {'unexplained': int(bool(violation)), 'died by itself': len(cluster.deaths)}
    print(*(f'{name} {figure}' for name, figure in figures.items()), sep='\n')
    print(summary(torment.struck))
    print(f'unsynced bytes at power cuts {torment.unsynced_bytes}\nmembers replaced {cluster.replaced}')
    print(f'operations in one order {len(witness.history.operations)}')
    print(
        f'longest write unavailability {record.longest_gap_s:.2f} s',
        *filter(None, (violation, *cluster.deaths)),
        sep='\n',
    )
    return bool(figures.pop('acknowledged')) and not any(figures.values())


def break_store(args: argparse.Namespace, directory: Path) -> int:
    code, run = 2, kubernetes.drive if args.kubernetes else drive
    try:
        code = int(not asyncio.run(run(args, Env.real(args.seed), directory)))
    except* Died as e:
        code = 1
        print(tasks.leaves(e)[0])
    except* SetupError as e:
        print(f'chaos: {tasks.leaves(e)[0]}', file=sys.stderr)
    except* (StoreError, TimeoutError) as e:
        print(f'chaos: the cluster did not answer: {tasks.leaves(e)[0]!r}', file=sys.stderr)
        for path in sorted(directory.glob('*.log')):
            print(f'--- {path.name}\n{path.read_text()[-2000:]}', file=sys.stderr)
    return code


def main() -> int:
    parser = argparse.ArgumentParser(prog='chaos', description=(__doc__ or '').splitlines()[0])
    parser.add_argument('--seconds', type=float, default=120.0)
    parser.add_argument('--minutes', type=float, help='instead of --seconds')
    parser.add_argument('--seed', type=int, default=random.SystemRandom().randrange(1 << 31))
    parser.add_argument('--stores', type=int, default=3)
    whole = parser.add_mutually_exclusive_group()
    whole.add_argument('--machines', type=int, choices=(3, 5), help='servers in network namespaces; needs root')
    whole.add_argument('--cluster', action='store_true', help='a whole cluster on a file system of its own; needs root')
    whole.add_argument('--kubernetes', action='store_true', help='the real kube-apiserver and its controllers write')
    parser.add_argument('--bin', type=Path, metavar='DIR', help='where kube-apiserver is; default: the PATH')
    parser.add_argument('--only', default='', metavar='WORD', help='the faults whose name contains this')
    parser.add_argument('--writers', type=int, default=4)
    parser.add_argument('--data-dir', type=Path, help="keep the members' data and logs here (must be empty)")
    parser.add_argument('--flag', action='append', help='passed to every member, for example --flag=--tick-ms=10')
    args = parser.parse_args()
    if args.minutes is not None:
        args.seconds = args.minutes * 60
    if args.machines and args.only:
        parser.error('--machines has no choice of faults')
    if args.bin and not args.kubernetes:
        parser.error('--bin needs --kubernetes')
    log.setup('chaos', level='error')
    with contextlib.ExitStack() as stack:
        directory = args.data_dir or Path(stack.enter_context(tempfile.TemporaryDirectory(prefix='chaos-')))
        directory.mkdir(parents=True, exist_ok=True)
        directory = directory.resolve()
        try:
            if args.machines:
                code = machines.run(directory, args.machines, args.seconds, args.seed)
            elif args.cluster:
                code = chaos_cluster.run(directory, args.stores, args.seconds, args.seed, args.only)
            else:
                code = break_store(args, directory)
        except NoSuchFault as e:
            parser.error(str(e))
        except KeyboardInterrupt:
            print('chaos: interrupted, so nothing was judged', file=sys.stderr)
            return 130
    print(f'FAILED; again with --seed {args.seed}' if code else f'clean (seed {args.seed})')
    return code


if __name__ == '__main__':
    sys.exit(main())
