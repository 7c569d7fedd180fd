"""Send one seeded stream of requests to etcd and to our store, and compare every answer and every watch event.

    python -m tests.kstore.door.differential --operations 100000 --seed 1 [--etcd PROGRAM]...

The exit code is 1 at the first difference, because the states may differ from there on.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from kcore.env import Env
from kcore.etcd import messages as pb
from kcore.etcd.client import Client
from kcore.etcd.methods import METHODS
from kcore.network.grpc.status import GrpcError
from tests.kstore.door.differential.requests import Requests
from tests.kstore.door.differential.sides import PATIENCE_S, Side
from tests.support.ports import free_ports

WATCHES_MAX = 12


class Difference(Exception):
    pass


class Comparison:
    def __init__(self, ours: Side, etcds: Sequence[Side], seed: int) -> None:
        self._ours, self._etcds, self._requests = ours, etcds, Requests(seed)
        self._watches: dict[int, int] = {}
        """The open watches, each with its first revision."""
        self.counts: Counter[str] = Counter()
        self.asked = 0

    async def run(self, operations: int) -> None:
        """Raises Difference."""
        for _ in range(operations):
            name, fields = self._requests.next()
            if name == 'Watch/Watch':
                await self._create_watch(fields)
                continue
            if name == 'KV/Compact':
                await self._catch_up()
            await self._ask(name, **fields)
        await self._let_a_lease_expire()

    async def _ask(self, name: str, /, **fields: Any) -> Any:
        request = METHODS[name].request(**fields)
        self.asked += 1
        ours, *others = await asyncio.gather(*(side.ask(name, request) for side in (self._ours, *self._etcds)))
        self.counts[name] += 1
        for side, theirs in zip(self._etcds, others, strict=True):
            if theirs != ours:
                raise Difference(f'{name}\n{request}\n--- {side.name} answers\n{theirs}\n--- we answer\n{ours}')
        if isinstance(ours, tuple):
            self.counts[f'refused: {ours[1]}'] += 1
        else:
            self._requests.learn(name, request, ours)
        return ours

    async def _create_watch(self, fields: dict[str, Any]) -> None:
        response = await self._ask('Watch/Watch', **fields)
        if not response.canceled:
            start = self._watches[response.watch_id] = fields['create_request'].get('start_revision', 0)
            if 0 < start < self._requests.compacted:  # we free its id at once
                await self._compare_events()
        if len(self._watches) > WATCHES_MAX:
            await self._compare_events()
            for watch_id in self._requests.rng.sample(sorted(self._watches), WATCHES_MAX // 2):
                del self._watches[watch_id]
                await self._ask('Watch/Watch', cancel_request={'watch_id': watch_id})

    async def _catch_up(self) -> None:
        """Wait until no watch of etcd lags, so that a compaction ends none. It serves all that lag in one pass."""
        revision = (await self._ask('KV/Put', key=b'mark')).header.revision
        created = await self._ask('Watch/Watch', create_request={'key': b'mark', 'start_revision': revision})
        await self._compare_events()
        await self._ask('Watch/Watch', cancel_request={'watch_id': created.watch_id})

    async def _compare_events(self) -> None:
        """Our progress notification says that we have sent all. etcd's can overtake events, so they are counted."""
        while max(self._watches.values(), default=0) > self._requests.revision:
            await self._ask('KV/Put', key=b'a')
        await self._ours.ask('Watch/Watch', pb.WatchRequest(progress_request={}))
        ours = self._ours.events
        for side in self._etcds:
            theirs = side.events
            await side.read_events(lambda theirs=theirs: all(len(theirs[n]) >= len(ours[n]) for n in ours))
            for n in sorted({*ours, *theirs}):
                if theirs[n] != ours[n]:
                    raise Difference(f'watch {n}\n--- {side.name} sends\n{theirs[n]}\n--- we send\n{ours[n]}')
            theirs.clear()
        self.counts['watch events'] += sum(map(len, ours.values()))
        for watch_id in [n for n in ours if ours[n] and isinstance(ours[n][-1], pb.WatchResponse)]:
            del self._watches[watch_id]
            self.counts['watches ended by compaction'] += 1
            for side in self._etcds:  # etcd keeps the id until it is cancelled
                await side.ask('Watch/Watch', pb.WatchRequest(cancel_request={'watch_id': watch_id}))
        ours.clear()

    async def _let_a_lease_expire(self) -> None:
        await self._compare_events()
        watch_id = (await self._ask('Watch/Watch', create_request={'key': b'x', 'range_end': b'y'})).watch_id
        await self._ask('Lease/LeaseGrant', ID=99, TTL=3)
        await self._ask('KV/Txn', success=[{'request_put': {'key': key, 'lease': 99}} for key in (b'x2', b'x1')])
        await self._ours.read_events(lambda: len(self._ours.events[watch_id]) == 4)
        await self._compare_events()
        await self._ask('KV/Range', key=b'\0', range_end=b'\0')


def _start(stack: contextlib.ExitStack, folder: Path, etcd: str | None) -> int:
    """Start etcd, or without its program our store. Returns the port."""
    port, peer_port = free_ports(2)
    data, clients, peers = folder / str(port), f'http://127.0.0.1:{port}', f'http://127.0.0.1:{peer_port}'
    command = [sys.executable, '-m', 'kstore', '--listen', f'127.0.0.1:{port}', '--compact-age-s=0']
    if etcd is not None:
        command = [
            etcd, '--unsafe-no-fsync', '--heartbeat-interval=20', '--election-timeout=200',
            '--listen-client-urls', clients, '--advertise-client-urls', clients, '--listen-peer-urls', peers,
            '--initial-advertise-peer-urls', peers, '--initial-cluster', f'default={peers}',
        ]  # fmt: skip
    log = stack.enter_context(data.with_suffix('.log').open('wb'))
    process = stack.enter_context(subprocess.Popen([*command, '--data-dir', data], stdout=log, stderr=log))
    stack.callback(process.kill)
    return port


async def _connect(stack: contextlib.ExitStack, port: int, name: str) -> Side:
    async with asyncio.timeout(PATIENCE_S):
        while True:
            with contextlib.suppress(OSError, GrpcError):
                client = await Client.connect(Env.real(), '127.0.0.1', port)
                stack.callback(client.close)
                await client.call('KV/Range', key=b'a')
                return Side(name, client)
            await asyncio.sleep(0.05)


async def compare(etcds: Sequence[str], operations: int, seed: int) -> Counter[str]:
    """Returns how often each method was called, and each error came. Raises Difference."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix='differential-')))
        started = [(_start(stack, folder, program), program or 'kstore') for program in (None, *etcds)]
        ours, *others = [await _connect(stack, port, name) for port, name in started]
        comparison = Comparison(ours, others, seed)
        try:
            await comparison.run(operations)
        except Difference as e:
            raise Difference(f'seed {seed}, request {comparison.asked}: {e}') from None
        return comparison.counts


def main() -> int:
    parser = argparse.ArgumentParser(prog='python -m tests.kstore.door.differential', description=__doc__)
    parser.add_argument('--operations', type=int, default=100_000, help='how many requests (100,000)')
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument('--etcd', action='append', metavar='PROGRAM', help='may be repeated; default: etcd on the PATH')
    args = parser.parse_args()
    etcds = args.etcd or ['etcd']
    if missing := [program for program in etcds if not shutil.which(program)]:
        parser.error(f'there is no program {missing[0]}')
    try:
        counts = asyncio.run(compare(etcds, args.operations, args.seed))
    except Difference as e:
        print(e)
        return 1
    print(*(f'{n:8} {what}' for what, n in sorted(counts.items())), f'no difference (seed {args.seed})', sep='\n')
    return 0


if __name__ == '__main__':
    sys.exit(main())
