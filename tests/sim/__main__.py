"""Run many simulation seeds: `python -m tests.sim --seeds 1000 --start 0 --jobs 2 [--only WORLD]`.

Without `--only` the seeds are divided: of ten, four go to bare Raft cores, one to nodes, two to the whole store, one to
a store with etcd's clients too, and two to a store whose members come and go.
Prints each failing seed with its reason, and exits non-zero if there was one. A seed replays by itself:
`python -m tests.sim --only node --start 77 --seeds 1`.

The store has these worlds. Those after `members` run only with `--only`.

- `raft`. Runs: bare `RaftCore`s and model disks, stepped by plain calls. Faults: loss, duplicates, reordering,
  partitions (also one way), crashes that lose unconfirmed writes, membership churn, compaction. Checkers: one leader
  and one vote a term, log matching, leader completeness, commit rule and durability on a majority, order of
  application, read index, acknowledgements only after a sync and kept for the term, agreement after healing, no
  election when a cut-off member returns.
- `node`. Runs: `Node` with log, snapshots and reads; datagrams between them. Faults: the same on the wire; lost and
  torn writes, slow disks, sync errors. Checkers: one sequence of commands, nothing acknowledged lost or doubled,
  fresh reads, votes remembered.
- `store`. Runs: whole members and real clients on simulated TCP. Faults: kill with lost writes, SIGSTOP, cuts of any
  set of hosts (clients too, also one way), split brain, zombie leader, resets, slow disk, sync error, full disk (log,
  tables), hand-over, membership changes, wall clock jumps, compaction and small logs. Checkers: linearizability of
  gets, puts, deletes, swaps, transactions and ends of leases (Wing & Gong, after Lowe); each revision's events follow
  from its operation; equal results, events and state on all members; reads of the past; watches ordered, unique,
  atomic, complete, with true previous values and bookmarks; leases expire, never early, and no later than their
  checkpoint at the last leader change allows; every value applied once.
- `etcdapi`. Runs: `store`, in which every second client speaks etcd's protocol, never repeats a write, and resumes
  watches as clientv3 does. Faults: the same. Checkers: the same, on one history of both protocols; a write that got
  `no leader` or `too many requests` was not applied.
- `members`. Runs: `store`, and an operator who adds, promotes and removes members through the client. A new member
  has a new id and an empty disk. Faults: the same; removed members run on. Checkers: the same; every change is
  confirmed in the end, and a seed without one fails.
- `liveness`. Runs: `store` without tuning, on links with a bandwidth and a latency, with values of 900 kB. Faults: slow
  disks and links and a busy machine for all, and a minority that stays dead, frozen, cut in some way, or with a full or
  hung disk. Checkers: writes, reads, watches, renewals and catching up within times that follow from the hardware; the
  number of terms; the bytes sent.
- `stall`. Runs: `store`. Faults: a follower's disk hangs or is full, beside a dead or partly partitioned leader.
  Checkers: a healthy, connected quorum writes and catches up in time.
- `snapshot`. Runs: `store`, with a small log in memory. Faults: slow members return under steady writes, and are paused
  or disconnected. Checkers: each catches up with one snapshot; the leader's memory is bounded, and its backlog ends.
- `restore`. Runs: `store`. Faults: a majority is restored or emptied, old directories return, and members restart.
  Checkers: the majority goes on with exactly its own writes, and no member serves the old history.
- `amnesia`. Runs: `store`. Faults: one directory is emptied or replaced by an old copy; starts in any order. Checkers:
  no write is lost if a peer knew that member's past; otherwise never two histories, and no loss in silence.
- `locks`. Runs: clients of both protocols that time out and go on, contend for a lock, and renew leases beside bulk
  writers. Faults: partitions of followers and leaders, slow links and disks, leaders that keep changing. Checkers: no
  write that was given up is sent; a lock has one holder, and no key of a failed call stays; a lease that is renewed on
  time lives, and costs no wait and no entry; one that is not renewed ends; no response names a past revision.
- `recipes`. Runs: three processes that work under `Lock`, `Election` or etcd's services for them, also in tasks that
  share a lock or a session; or that wait at a `Barrier`. Faults: cuts, freezes and kills of processes and members,
  cancellations, compactions. Checkers: no two work at the same moment; a holder that wakes runs no further step; a
  guarded write is that of the holder; nobody passes a closed barrier; all get a turn, and observers follow, after the
  heal.

Odd `store` seeds add split brains, paused leaders, full tables, small history slices and quick disks. Three in ten of
them use long leases, and three in ten make all clients swap one key. Even `raft` seeds add late duplicates and small
appends. Two of seven `store` seeds use long keys and nested transactions, which must wait until the store has raised
its level. In three of eleven the members rest whenever nothing is in flight. In four of thirteen, ends of leases and
transactions that delete are long writes, which pause.

A checker sees only the clients' history (`history.py`) and the members' record (`ledger.py`). The checkers are tested
on histories that are known to be wrong, and the linearizability search is compared with brute force.

The world `electors` runs only with `--only`. Runs: three candidates of `LeaderElector` with different timings, and a
model of the API server. Faults: late requests and responses, freezes, kills, cancellations, outages, jumps of the wall
clock. Checkers: no two work at the same moment; a leader that wakes runs no further step, and `check` refuses its
writes; one works after the heal.

The world `cluster` runs only with `--only`, since a seed takes seconds. Runs: three each of members, API servers,
managers and agents with simulated pods, under a Deployment, a StatefulSet and Jobs. Faults: SIGSTOP, isolation, cuts
from one or all servers (also one way), slow links and disks, power cuts and wrong clocks; of one part or of a whole
server; some stay. Checkers: no acknowledged write is lost or missed by a read; watches are complete, and never stale
while open; informers converge; one leader a Lease; Jobs count each pod once; no eviction from a healthy node; no part
dies; a new Deployment gets a pod and all work ends, while faults stay.
"""

import argparse
import gc
import importlib
import logging
import multiprocessing
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from itertools import islice

import structlog

_OF_THE_STORE = (
    'raft',
    'node',
    'store',
    'etcdapi',
    'members',
    'liveness',
    'stall',
    'snapshot',
    'restore',
    'amnesia',
    'locks',
    'recipes',
)
WORLDS = {
    **{name: f'tests.support.sim.kstore.{name}_world' for name in _OF_THE_STORE},
    'electors': 'tests.support.sim.electors_world',
    'cluster': 'tests.support.sim.cluster.world',
}
"""The module of each world. Only those that run are imported, because importing all takes longer than most seeds."""
SHARES = ('raft', 'store', 'raft', 'node', 'members', 'raft', 'store', 'members', 'etcdapi', 'raft')
"""Which world gets seed n, by n modulo ten."""
REPORT_S = 10.0


def one(case: tuple[str, int]) -> tuple[str, int, str]:
    """Run one seed, and return its world, its number and the reason of the failure, which is empty for a success."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    gc.set_threshold(50_000)  # with the default, collections take a seventh of the time of a cluster
    world, seed = case
    simulate = importlib.import_module(WORLDS[world]).simulate
    try:
        simulate(seed)
    except Exception as e:
        return world, seed, f'{type(e).__name__}: {e}'
    return world, seed, ''


def cases(start: int, seeds: int, only: str | None) -> Iterator[tuple[str, int]]:
    for seed in range(start, start + seeds):
        yield only or SHARES[seed % len(SHARES)], seed


def main() -> int:
    parser = argparse.ArgumentParser(
        prog='python -m tests.sim', description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument('--seeds', type=int, default=100, help='how many')
    parser.add_argument('--start', type=int, default=0, help='the first one')
    parser.add_argument('--jobs', type=int, default=1, help='processes')
    parser.add_argument('--only', choices=sorted(WORLDS), help='one world instead of all')
    parser.add_argument('--stop-at', type=int, default=0, help='give up after so many failures; 0: never')
    args = parser.parse_args()
    began = reported = time.monotonic()
    failed = done = 0
    counts: dict[str, int] = {}
    # A worker that is not forked does not import a package's `__main__`, so it would lack `one`.
    with ProcessPoolExecutor(args.jobs, multiprocessing.get_context('fork')) as pool:
        todo = cases(args.start, args.seeds, args.only)
        size = 2 if args.stop_at else 40  # seeds behind the one that ends it would be for nothing
        while batch := list(islice(todo, size * args.jobs)):
            for world, seed, reason in pool.map(one, batch, chunksize=min(size, 4)):
                done += 1
                counts[world] = counts.get(world, 0) + 1
                if reason:
                    failed += 1
                    print(f'{world} seed {seed}: {reason[:2000]}', flush=True)
            if time.monotonic() - reported > REPORT_S:
                reported = time.monotonic()
                print(f'{done} of {args.seeds} seeds, {failed} failed', file=sys.stderr, flush=True)
            if args.stop_at and failed >= args.stop_at:
                break
    split = ', '.join(f'{world} {count}' for world, count in sorted(counts.items()))
    print(f'{done} seeds ({split}) in {time.monotonic() - began:.0f} s, {failed} failed', file=sys.stderr)
    return 1 if failed else 0


if __name__ == '__main__':
    sys.exit(main())
