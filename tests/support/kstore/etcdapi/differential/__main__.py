"""Send one seeded stream of requests to etcd and to our store, and compare every answer and every watch event.

    python -m tests.support.kstore.etcdapi.differential --operations 100000 --seed 1 [--etcd PROGRAM]...

Large transactions follow, then leases over kill -9, then users and roles, also over kill -9.
The exit code is 1 at the first difference, because the states may differ from there on.
"""

import argparse
import asyncio
import contextlib
import shutil
import sys
import tempfile
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from kcore.etcd import messages as pb
from kcore.etcd.methods import METHODS
from kubeling.cluster.errors import ClusterError
from tests.lab.genuine import require_real_program
from tests.support import loops
from tests.support.kstore.etcdapi.differential import large
from tests.support.kstore.etcdapi.differential.accounts import ROOT, USERS, Accounts
from tests.support.kstore.etcdapi.differential.requests import LEASES, LONG_S, Requests
from tests.support.kstore.etcdapi.differential.sides import Side

WATCHES_MAX = 12
SHOWN_MAX = 20_000
"""The characters of a message that a difference shows."""


class Difference(Exception):
    pass


class Comparison:
    def __init__(self, ours: Side, etcds: Sequence[Side], seed: int) -> None:
        self._ours = ours
        self._etcds = etcds
        self._requests = Requests(seed)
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
            # A contender that finds its key in place writes it again here, and in etcd only with a new value.
            if name == 'Lock/Lock':
                await self._ask('Lock/Unlock', key=b'%b/%x' % (fields['name'], fields['lease']))
            if name == 'Election/Campaign':
                fields['value'] += b'#%d' % self.asked
            await self._ask(name, **fields)
        await self._let_a_lease_expire()
        await self._keep_leases_over_restarts(rounds=1 + operations // 20_000)
        for fields in large.transactions(self._requests.rng, 10 + operations // 1_000):
            await self._ask('KV/Txn', **fields)
            self.counts['large transactions'] += 1
        await self._use_accounts(operations // 6)

    async def _restart(self) -> None:
        sides = (self._ours, *self._etcds)
        for side in sides:
            side.kill()
        await asyncio.gather(*(side.start() for side in sides))
        self._watches.clear()
        self.counts['restarts'] += 1

    async def _keep_leases_over_restarts(self, rounds: int) -> None:
        """Long leases keep their keys. A short one ends after the restart, and takes its keys along."""
        rng = self._requests.rng
        for _ in range(rounds):
            for lease in LEASES:
                await self._ask('Lease/LeaseGrant', ID=lease, TTL=LONG_S)
            for _ in range(30):
                await self._ask('KV/Put', key=b'leased/%d' % rng.randrange(20), lease=rng.choice([0, *LEASES]))
            await self._ask('Lease/LeaseRevoke', ID=rng.choice(LEASES))
            await self._ask('Lease/LeaseGrant', ID=98, TTL=3)
            await self._ask('KV/Put', key=b'leased/short', lease=98)
            await self._restart()
            for side in (self._ours, *self._etcds):
                await side.wait_until_deleted(b'leased/short')
            await self._ask('Lease/LeaseLeases')
            for lease in (98, *LEASES):
                await self._ask('Lease/LeaseTimeToLive', ID=lease, keys=True)
                await self._ask('Lease/LeaseKeepAlive', ID=lease)
            await self._ask('Lease/LeaseRevoke', ID=rng.choice(LEASES))
            await self._ask('KV/Range', key=b'\0', range_end=b'\0')

    async def _use_accounts(self, operations: int) -> None:
        accounts = Accounts(self._requests.rng)
        for user, name, fields in accounts.setup():
            await self._ask(name, user, **fields)
        for restarts in (False, True):
            if restarts:
                await self._restart()
            for side in (self._ours, *self._etcds):
                for user in (ROOT, *USERS):
                    await side.log_in(user)
            for _ in range(operations // 2):
                user, name, fields = accounts.next()
                answer = await self._ask(name, user, **fields)
                self.counts['served for a user'] += user in USERS and not isinstance(answer, tuple)

    async def _ask(self, name: str, user: str = '', /, **fields: Any) -> Any:
        request = METHODS[name].request(**fields)
        self.asked += 1
        ours, *others = await asyncio.gather(*(side.ask(name, request, user) for side in (self._ours, *self._etcds)))
        self.counts[name] += 1
        for side, theirs in zip(self._etcds, others, strict=True):
            if theirs != ours:
                asked, answered, expected = (str(part)[:SHOWN_MAX] for part in (request, ours, theirs))
                answers = f'--- {side.name} answers\n{expected}\n--- we answer\n{answered}'
                raise Difference(f'{user} {name}\n{asked}\n{answers}')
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


async def compare(etcds: Sequence[str], operations: int, seed: int) -> Counter[str]:
    """Returns how often each method was called, and each error came. Raises Difference."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix='differential-')))
        ours, *others = sides = [Side(folder, program) for program in (None, *etcds)]
        for side in sides:
            stack.callback(side.kill)
            await side.start()
        comparison = Comparison(ours, others, seed)
        try:
            await comparison.run(operations)
        except Difference as e:
            raise Difference(f'seed {seed}, request {comparison.asked}: {e}') from None
        return comparison.counts


def main() -> int:
    parser = argparse.ArgumentParser(prog='python -m tests.support.kstore.etcdapi.differential', description=__doc__)
    parser.add_argument('--operations', type=int, default=100_000, help='how many requests (100,000)')
    parser.add_argument('--seed', type=int, default=1)
    parser.add_argument('--etcd', action='append', metavar='PROGRAM', help='may be repeated; default: etcd on the PATH')
    args = parser.parse_args()
    etcds = args.etcd or ['etcd']
    missing = [program for program in etcds if not shutil.which(program)]
    if missing:
        parser.error(f'there is no program {missing[0]}')
    try:
        for program in etcds:
            require_real_program(program)
    except ClusterError as error:
        parser.error(str(error))
    try:
        counts = loops.run(compare(etcds, args.operations, args.seed))
    except Difference as e:
        print(e)
        return 1
    print(*(f'{n:8} {what}' for what, n in sorted(counts.items())), f'no difference (seed {args.seed})', sep='\n')
    return 0


if __name__ == '__main__':
    sys.exit(main())
