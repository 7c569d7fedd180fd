"""`python -m bench.api.against CHECKOUT`: the API server's CPU time in this tree and in another checkout.

Both servers run side by side, with their storage in memory, and get the same requests in alternating rounds. Each ratio
is the median of the rounds' ratios, this tree over the other. Both use this tree's interpreter and client.
"""

from __future__ import annotations

import argparse
import itertools
import statistics
import tempfile
from collections import defaultdict
from pathlib import Path

import uvloop

from bench.api import ACCOUNTS, watches
from bench.api.harness import PODS, Server, create_all, load, pod, request, serving

CLIENTS, WATCHERS = 8, 100
STARTS = 3
"""Fresh pairs of servers: two processes of the same code can differ by a percent or two."""


async def one_round(server: Server, prefix: str, count: int) -> dict[str, float]:
    """Microseconds for each request or event. A watch event includes its share of the patch that caused it."""
    names, change = [f'{prefix}-{n}' for n in range(count)], b'{"metadata":{"annotations":{"turn":"%d"}}}'

    def patches(turn: int) -> list[bytes]:
        return [request('PATCH', f'{PODS}/{name}', change % turn, 'application/merge-patch+json') for name in names]

    requests = {
        'create': [request('POST', PODS, pod(name)) for name in names],
        'get': [request('GET', f'{PODS}/{name}') for name in names] * 4,
        'patch': patches(1),
    }
    found = {verb: (await load(server, CLIENTS, iter(sent))).median('cpu_us') for verb, sent in requests.items()}
    from_now = f'{PODS}?watch=true&resourceVersionMatch=NotOlderThan&sendInitialEvents=false'
    async with watches.watching(server, [from_now] * WATCHERS) as opened:
        before, written = server.cpu_s(), patches(2)[: count // 4]
        await load(server, 1, iter(written))
        await watches.delivered(opened, len(written))
        found['watch event'] = (server.cpu_s() - before) / len(written) / WATCHERS * 1e6
    return found


async def rounds(servers: tuple[Server, Server], number: int, count: int) -> list[list[dict[str, float]]]:
    for server in servers:
        await create_all(server, ACCOUNTS, [b'{"metadata":{"name":"default"}}'])
        await one_round(server, 'warm', count)
    orders = itertools.islice(itertools.cycle((1, -1)), number)
    return [[await one_round(s, f'r{n}', count) for s in servers[::order]][::order] for n, order in enumerate(orders)]


def main() -> None:
    parser = argparse.ArgumentParser(prog='bench.api.against', description=__doc__)
    parser.add_argument('checkout', type=Path, help='the root of another checkout')
    parser.add_argument('--rounds', type=int, default=8, help=f'rounds of each of the {STARTS} pairs of servers')
    parser.add_argument('--requests', type=int, default=200, help='creates in one round')
    args = parser.parse_args()
    if not (args.checkout / 'kapi').is_dir():
        parser.error(f'{args.checkout} is no checkout of Kubeling')
    if args.rounds < 1 or args.requests < 4:
        parser.error('--rounds must be at least 1, and --requests at least 4')
    pairs = defaultdict(list)
    for _ in range(STARTS):
        with (
            tempfile.TemporaryDirectory(prefix='bench-api-') as directory,
            serving('memory://', Path(directory)) as (ours, _),
            serving('memory://', Path(directory), checkout=args.checkout) as (theirs, _),
        ):
            for mine, its in uvloop.run(rounds((ours, theirs), args.rounds, args.requests)):
                for case in mine:
                    pairs[case].append((mine[case], its[case]))
    for case, measured in pairs.items():
        mine_us, its_us = map(statistics.median, zip(*measured, strict=True))
        low, median, high = statistics.quantiles(a / b for a, b in measured)
        print(f'{case:12} {mine_us:6.1f} µs against {its_us:6.1f}  ×{median:.3f}  (quartiles {low:.3f} to {high:.3f})')


if __name__ == '__main__':
    main()
