"""The simulation's clients and checkers against real processes.

Outside there is no ledger of what members did, so a watch of everything from the first revision on takes its place:
that watch, the answers of all clients and the other watches must fit each other.
"""

import asyncio
import random
from collections.abc import Callable

from kcore import tasks
from kstore.client import StoreClient
from kstore.errors import LeaseNotFound, StoreError
from kstore.model import Event
from scripts.chaos_runs.journal import Journal
from tests.support.sim.kstore import judges
from tests.support.sim.kstore.history import History, plain
from tests.support.sim.kstore.ledger import Ended, Ledger
from tests.support.sim.kstore.raft_world import Violation
from tests.support.sim.kstore.workload import Workload

OURS = (b'/k/', b'/l/')
"""The key prefixes that only the witnesses write."""
PACE_S = 0.25
"""Mean pause between two requests of one of the witnesses: the order of all of them has to be found afterwards."""
CLIENTS = 6
DEADLINE_S = 5.0
FINISH_S = 30.0
"""Longest wait at the end for clients and watches."""


class Witness:
    """Clients whose every request and answer is written down."""

    def __init__(self, client: Callable[[float], StoreClient], rng: random.Random) -> None:
        """client: makes a client with a deadline in seconds."""
        self.history = History()
        self._rng = rng
        self._clients = [client(DEADLINE_S) for _ in range(CLIENTS)]
        self._workers: list[asyncio.Task[None]] = []
        self._watchers: list[asyncio.Task[None]] = []
        self._ledger = Ledger(self.history.now, asyncio.get_running_loop().time)
        self._journal = Journal()
        self._leased: dict[bytes, int] = {}

    async def start(self, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        for client in self._clients:
            await client.start()
        work = self._work = Workload(self.history, self._rng, loop.time() + seconds, PACE_S)
        c = self._clients
        self._workers = [tasks.start_detached(f'keys {n}', work.keys(f'c{n}', c[n])) for n in range(3)]
        self._workers.append(tasks.start_detached('leases', work.leases('l', c[3], (2, 5, 15))))
        self._watchers = [tasks.start_detached('witness', work.watcher('w', c[4]))]
        self._watchers.append(tasks.start_detached('ledger', self._journal.follow(c[5], self._write_down)))

    def _write_down(self, e: Event) -> None:
        """Record every event in the ledger, including those of other clients, since revisions are shared."""
        ledger = self._ledger
        key = e.kv.key
        revision = e.kv.mod_revision
        event = (e.type == 'put', key, plain(e.kv) if e.type == 'put' else None)
        ledger.events[revision] = (*ledger.events.get(revision, ()), event)
        ledger.revision = max(ledger.revision, revision)
        lease = self._leased.pop(key, 0)
        if e.type == 'put' and e.kv.lease:
            self._leased[key] = e.kv.lease
        elif e.type == 'delete' and lease:
            ledger.ended.setdefault(lease, Ended(revision, self.history.now(), ledger.clock()))

    async def judge(self) -> str:
        """Check the recorded history, and return what is wrong; empty if nothing is."""
        self._work.until = asyncio.get_running_loop().time()  # a signal may have cut the run short
        async with asyncio.timeout(FINISH_S):
            await asyncio.gather(*self._workers)
            last = await self._clients[0].put(b'/end', b'')
            await self._journal.reach(last.revision)
        for run in self.history.watches:
            run.closed = True  # how far the last one came is compared up to there
        await tasks.stop(*self._watchers)
        try:
            self._check()
        except Violation as e:
            return str(e)
        return ''

    def _check(self) -> None:
        history = self.history
        ledger = self._ledger
        # A lease without keys ends unseen, so its refusals and revocations cannot be judged from here.
        calls = [op for op in history.operations if op.kind != 'lease_revoke' and type(op.result) is not LeaseNotFound]
        judges.watch_guarantees(history, ledger)
        judges.previous_values(history, ledger, ledger.revision)
        for lease in history.leases.values():
            ended = ledger.ended.get(lease.id)
            if ended is not None and not lease.revoked:
                judges.not_early(lease, ended)
        ours = {r for r, events in ledger.events.items() if any(key.startswith(OURS) for _, key, _ in events)}
        judges.linearizability(History(calls), ledger, lambda revision: revision not in ours)

    async def close(self) -> None:
        await tasks.stop(*(t for t in (*self._workers, *self._watchers) if not t.done()))
        for client in self._clients:
            try:
                await client.close()
            except StoreError:
                continue
