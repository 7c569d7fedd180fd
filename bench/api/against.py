"""`python -m bench.api.against CHECKOUT`: the API server's CPU time in this tree and in another checkout.

Both servers run on one core, with their storage in memory, and get the same requests at the same time. Each ratio
is the median of the rounds' ratios, this tree over the other. Both use this tree's interpreter and client.
"""

import argparse
import asyncio
import os
import statistics
import tempfile
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

import uvloop

from bench.api import ACCOUNTS, watches
from bench.api.harness import PODS, create_all, pod
from bench.figures import reporting
from tests.lab import guard, progress
from tests.lab.apiserver import Connection, Server, connected, request, serving
from tests.lab.systems import require_linux

WATCHERS = 100
STEP = 5
"""The number of requests after which each server waits for the other, so that both meet the same load."""
STARTS = 3
"""Fresh pairs of servers: two processes of the same code can differ by a percent or two."""


async def one_round(server: Server, prefix: str, count: int, together: asyncio.Barrier) -> dict[str, float]:
    """Measure the server's CPU microseconds per request or event, for each verb.

    A watch event includes its share of the patch that caused it.
    """
    names = [f'{prefix}-{n}' for n in range(count)]
    change = b'{"metadata":{"annotations":{"turn":"%d"}}}'

    def patches(turn: int) -> list[bytes]:
        return [request('PATCH', f'{PODS}/{name}', change % turn, 'application/merge-patch+json') for name in names]

    async def cpu_us(connection: Connection, requests: list[bytes], watching: Sequence[watches.Watching] = ()) -> float:
        before = server.cpu_s()
        for number, data in enumerate(requests):
            if number % STEP == 0:
                await together.wait()
            status, body = await connection.call(data)
            if status >= 300:
                raise RuntimeError(f'{status}: {body[:300]!r}')
        await watches.delivered(watching, len(requests))
        return (server.cpu_s() - before) / len(requests) / max(len(watching), 1) * 1e6

    from_now = f'{PODS}?watch=true&resourceVersionMatch=NotOlderThan&sendInitialEvents=false'
    async with connected(server, 1) as [client]:
        await client.call(request('GET', '/livez'))
        found = {
            'create': await cpu_us(client, [request('POST', PODS, pod(name)) for name in names]),
            'get': await cpu_us(client, [request('GET', f'{PODS}/{name}') for name in names] * 2),
            'patch': await cpu_us(client, patches(1)),
        }
        async with watches.watching(server, [from_now] * WATCHERS) as opened:
            return found | {'watch event': await cpu_us(client, patches(2)[: count // 4], opened)}


async def rounds(servers: Sequence[Server], number: int, count: int) -> list[list[dict[str, float]]]:
    """The figures of each round but the first, which warms the servers."""
    together = asyncio.Barrier(len(servers))
    core = max(os.sched_getaffinity(0))
    for server in servers:
        os.sched_setaffinity(server.pid, {core})
        await create_all(server, ACCOUNTS, [b'{"metadata":{"name":"default"}}'])
    return [
        await asyncio.gather(*(one_round(server, f'r{n}', count, together) for server in servers))
        for n in range(number + 1)
    ][1:]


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
    require_linux('bench.api.against', 'for tying both servers to one core')
    guard.begin('bench')
    pairs: dict[str, list[tuple[float, float]]] = defaultdict(list)
    with reporting(lambda: report(pairs)), progress.shown():
        for _ in progress.steps(range(1, STARTS + 1), 3 + args.rounds * args.requests / 150, 'pair {}'):
            with (
                tempfile.TemporaryDirectory(prefix='bench-api-') as directory,
                serving('memory://', Path(directory)) as (ours, _),
                serving('memory://', Path(directory), checkout=args.checkout) as (theirs, _),
            ):
                for mine, its in uvloop.run(rounds((ours, theirs), args.rounds, args.requests)):
                    for case in mine:
                        pairs[case].append((mine[case], its[case]))


def report(pairs: Mapping[str, Sequence[tuple[float, float]]]) -> None:
    if guard.stopped():
        print('partial: not all pairs of servers were measured')
    for case, measured in pairs.items():
        if len(measured) < 2:  # quartiles need two rounds
            continue
        mine_us, its_us = map(statistics.median, zip(*measured, strict=True))
        low, median, high = statistics.quantiles(a / b for a, b in measured)
        print(f'{case:12} {mine_us:6.1f} µs against {its_us:6.1f}  ×{median:.3f}  (quartiles {low:.3f} to {high:.3f})')


if __name__ == '__main__':
    main()
