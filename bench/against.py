"""`python -m bench.against CHECKOUT`: puts of new keys in this tree and in another checkout, as ratios.

Both stores run side by side and are loaded in alternating rounds, so that a drift of the machine hits both. Each figure
is the median of the rounds' ratios, this tree over the other. Both use this tree's interpreter and client.
"""

import argparse
import asyncio
import statistics
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from bench import put
from bench.common import Target, kstore
from bench.figures import reporting
from bench.shapes import VALUE_BYTES
from bench.sizes import Size
from kcore import log
from tests.lab import guard, progress
from tests.lab.usage import cpu_s

CLIENTS = (1, 100, 1000)
STARTS = 3
"""Fresh pairs of stores for each case: two processes of the same code can differ by a percent or two."""
FLUSH_S = 0.3
"""Pause in which the members write their tables, which is part of a put's cost."""


def one_round(target: Target, clients: int, seconds: float, prefix: str) -> tuple[float, float]:
    """Run one round, and return the number of puts and the members' CPU time for each."""
    before = sum(map(cpu_s, target.pids))
    puts = len(put.measure(target, Size(clients, 0, VALUE_BYTES), seconds, prefix))
    asyncio.run(asyncio.sleep(FLUSH_S))
    return puts, (sum(map(cpu_s, target.pids)) - before) / puts


def ratios(other: Path, clients: int, rounds: int, seconds: float) -> Iterator[tuple[float, float]]:
    for start in range(STARTS):
        progress.step(f'{clients} clients')
        with kstore() as ours, kstore(checkout=other) as theirs:
            for n in range(rounds):
                order = 1 if (start + n) % 2 else -1
                measured = [one_round(target, clients, seconds, f'{n}.') for target in (ours, theirs)[::order]]
                mine, its = measured[::order]
                yield mine[0] / its[0], mine[1] / its[1]


def report(clients: int, rounds: Sequence[tuple[float, float]]) -> None:
    if guard.stopped():
        print(f'partial: {len(rounds)} rounds of {clients} clients')
    if len(rounds) < 2:
        return
    for name, values in zip(('puts/s', "members' CPU per put"), zip(*rounds, strict=True), strict=True):
        low, median, high = statistics.quantiles(values)
        print(f'{clients:4} clients  {name:20}  ×{median:.3f}  (quartiles {low:.3f} to {high:.3f})', flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog='bench.against', description=__doc__)
    parser.add_argument('checkout', type=Path, help='the root of another checkout')
    parser.add_argument('--clients', type=int, nargs='+', default=CLIENTS, help='the cases')
    parser.add_argument('--rounds', type=int, default=6, help=f'rounds of each of the {STARTS} pairs of stores')
    parser.add_argument('--seconds', type=float, default=0.7, help='length of one round')
    args = parser.parse_args()
    if not (args.checkout / 'kstore').is_dir():
        parser.error(f'{args.checkout} is no checkout of Kubeling')
    if min(*args.clients, args.rounds, args.seconds) <= 0:
        parser.error('--clients, --rounds and --seconds take positive numbers')
    guard.begin('bench')
    log.setup('bench', level='error')
    with progress.shown():
        progress.plan(STARTS * len(args.clients), 3 + 2 * args.rounds * (args.seconds + FLUSH_S))
        for clients in args.clients:
            rounds: list[tuple[float, float]] = []
            with reporting(partial(report, clients, rounds)):
                rounds += ratios(args.checkout, clients, args.rounds, args.seconds)


if __name__ == '__main__':
    main()
