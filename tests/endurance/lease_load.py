"""Renew many leases on three real members beside bulk writes: `python -m tests.endurance.lease_load`.

Each member has one stream of renewals and one writer, both in etcd's protocol. A lease is renewed after each third of
its time to live, as by etcd's clients. The exit code is 1 if a lease is lost.
"""

import argparse
import asyncio
import itertools
import sys
import tempfile
import time
from collections import Counter, deque
from pathlib import Path

from kcore import tasks
from kcore.env import Env
from kcore.etcd.client import Client, StreamingCall
from kcore.network.grpc.status import GrpcError
from tests.lab import guard
from tests.outside.etcd_clients.store import Store

TTL_S = 30
VALUE = bytes(1_000_000)
COMPACT_EVERY = 100
"""The revisions between two compactions, which keep the store below its quota."""
RETRY_S = 0.5
"""The pause after a failed call or stream, as in etcd's Go client."""


class LeaseLoad:
    """The clients of one run, and what they have seen."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.lost: set[int] = set()
        self.terms: set[int] = set()
        self.longest_wait_s = 0.0

    async def run(self, ports: list[int], leases: range, seconds: float) -> None:
        holders = [await Client.connect(Env.real(), '127.0.0.1', port) for port in ports]
        writers = [await Client.connect(Env.real(), '127.0.0.1', port) for port in ports]
        for at in range(0, len(leases), 100):
            await asyncio.gather(*(holders[0].call('Lease/LeaseGrant', ID=n, TTL=TTL_S) for n in leases[at : at + 100]))
        keeping = [self._keep(holder, leases[n :: len(holders)]) for n, holder in enumerate(holders)]
        await tasks.first(asyncio.sleep(seconds), *keeping, *map(self._write, writers))
        alive = await holders[0].call('Lease/LeaseLeases')
        self.lost |= set(leases) - {lease.ID for lease in alive.leases}
        for client in (*holders, *writers):
            client.close()

    async def _keep(self, client: Client, leases: range) -> None:
        while True:
            stream = client.stream('Lease/LeaseKeepAlive')
            sent_at: deque[float] = deque()
            await tasks.first(self._send(stream, leases, sent_at), self._receive(stream, sent_at))
            await asyncio.sleep(RETRY_S)

    async def _send(self, stream: StreamingCall, leases: range, sent_at: deque[float]) -> None:
        began = time.monotonic()
        for turn, lease in enumerate(itertools.cycle(leases)):
            pause_s = began + turn * TTL_S / 3 / len(leases) - time.monotonic()
            if pause_s > 0:
                await asyncio.sleep(pause_s)
            sent_at.append(time.monotonic())
            stream.send(ID=lease)

    async def _receive(self, stream: StreamingCall, sent_at: deque[float]) -> None:
        try:
            async for response in stream:
                self.counts['renewals'] += 1
                self.terms.add(response.header.raft_term)
                self.longest_wait_s = max(self.longest_wait_s, time.monotonic() - sent_at.popleft())
                if response.TTL <= 0:
                    self.lost.add(response.ID)
        except GrpcError as e:
            self.counts[f'failed streams ({e})'] += 1

    async def _write(self, client: Client) -> None:
        while True:
            try:
                revision = (await client.call('KV/Put', key=b'bulk', value=VALUE)).header.revision
                self.counts['puts of 1 MB'] += 1
                if revision % COMPACT_EVERY == 0:
                    await client.call('KV/Compact', revision=revision)
            except GrpcError as e:
                self.counts[f'failed writes ({e})'] += 1
                await asyncio.sleep(RETRY_S)


def main() -> int:
    parser = argparse.ArgumentParser(prog='python -m tests.endurance.lease_load', description=__doc__)
    parser.add_argument('--leases', type=int, default=5_000)
    parser.add_argument('--seconds', type=float, default=300.0)
    parser.add_argument('--etcd', metavar='PROGRAM', help='run this etcd in place of our store')
    args = parser.parse_args()
    guard.begin('lease_load')
    command = [args.etcd] if args.etcd else [sys.executable, '-m', 'kstore']
    load = LeaseLoad()
    with tempfile.TemporaryDirectory(prefix='leases-') as folder, Store(command, Path(folder)) as store:
        store.leader()
        asyncio.run(load.run(store.ports, range(1, args.leases + 1), args.seconds))
    print(*(f'{count} {what}' for what, count in load.counts.items()), sep='\n')
    print(f'terms: {len(load.terms)}; longest wait for a renewal: {load.longest_wait_s:.2f} s')
    print(f'{len(load.lost)} of {args.leases} leases lost')
    return 1 if load.lost else 0


if __name__ == '__main__':
    sys.exit(main())
