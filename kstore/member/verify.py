"""Detects members whose contents differ: each follower periodically compares a checksum with the leader's.

Both sides hash all key-values at one revision, in slices, and the accounts. That finds what checksums cannot: a
diverged state machine, and damage from before the tables had checksums. A follower that differs cannot know which side
is wrong, so it stops serving clients and logs why. The operator then compares all members and replaces the odd one.

Source: etcd's corruption check (server/etcdserver/corrupt.go), which is off by default there.
"""

import asyncio
import zlib
from typing import Any, NoReturn

import structlog

from kcore.pacing import run_in_slices
from kcore.tasks import start_detached
from kstore.errors import Corrupt, Overloaded, StoreError
from kstore.member.router import Router
from kstore.member.tickets import Respond, Ticket, Tickets
from kstore.model import NO_END
from kstore.mvcc.store import Store
from kstore.replication.node import Node
from kstore.state.auth import Auth
from kstore.state.fsm import StoreFsm
from kstore.wire import Op, failure, pack, split_result, success

log = structlog.get_logger('kstore.verify')

HASHES_MAX = 4
"""Hashes under way at one member; one more is refused."""
SOON_S = 2.0
"""The pause between two attempts at an urgent comparison of checksums with the leader."""


async def content_hash(store: Store, revision: int) -> int:
    """CRC-32 of all packed key-values at `revision`. Raises Compacted, FutureRevision, Stopped."""
    crc = 0

    def add(kv: bytes) -> bool:
        nonlocal crc
        crc = zlib.crc32(kv, crc)
        return True

    with store.walking(b'\0', NO_END, revision) as walk:
        await run_in_slices(walk.each(add))
    return crc


async def _dated_hash(store: Store, auth: Auth, revision: int) -> list[int]:
    """The store's checksum as `[revision, hash]`, followed by the version of the auth state if that has changed."""
    found = [revision, auth.checksum(await content_hash(store, revision))]
    accounts = auth.accounts
    return found if accounts.revision == 1 else [*found, accounts.revision, accounts.enabled, bool(accounts.secret)]


class Hasher:
    """Computes checksums for operators and, at the leader, for followers."""

    def __init__(self, fsm: StoreFsm, tickets: Tickets) -> None:
        self._store = fsm.store
        self._auth = fsm.auth
        self._tickets = tickets
        self._running = 0

    def compute(self, revision: int, respond: Respond, *, dated: bool = False) -> None:
        """Answer with `[revision, hash]`; revision 0 means now. Raises Overloaded.

        The hash covers the present accounts. `dated` appends which those are, if there ever were any.
        """
        if self._running >= HASHES_MAX:
            raise Overloaded(f'more than {HASHES_MAX} hashes are under way')
        self._running += 1
        start_detached('hash', self._answer(revision or self._store.revision, respond, dated))

    def serve(self, ticket: Ticket) -> None:
        """Answer a follower's request for the checksum at a revision. Raises Overloaded."""
        self.compute(ticket.body, lambda result: self._tickets.finish(ticket, result), dated=True)

    async def _answer(self, revision: int, respond: Respond, dated: bool) -> None:
        try:
            found = await _dated_hash(self._store, self._auth, revision)
            respond(success(pack(found if dated else found[:2])))
        except StoreError as e:
            respond(failure(e))
        finally:
            self._running -= 1


class Verifier:
    """Compares a follower's checksum with the leader's."""

    def __init__(self, fsm: StoreFsm, node: Node, router: Router, interval_s: float, advice: str) -> None:
        """An `interval_s` of 0 turns comparisons off. `advice` says how to repair this member."""
        self._store = fsm.store
        self._auth = fsm.auth
        self._node = node
        self._router = router
        self._interval_s = interval_s
        self._advice = advice
        self.urgent = False
        """Whether the next comparison must not wait for the interval."""
        self.corrupt = ''
        """Why this member does not serve; empty while it does."""
        self.checks = 0
        """Comparisons that found no difference."""

    async def run(self) -> NoReturn:
        """Compare checksums with the leader at intervals, until cancelled."""
        while True:
            await asyncio.sleep(SOON_S if self.urgent else self._interval_s or 3_600.0)
            if self._interval_s and not self._node.is_leader and self._node.leader_id:
                try:
                    await self.check()
                    self.urgent = False
                except StoreError as e:
                    log.info('contents were not compared', err=str(e))

    async def check(self) -> None:
        """Compare checksums with the leader once. Raises StoreError when that is not possible now."""
        revision = self._store.revision
        _, mine, *accounts = await _dated_hash(self._store, self._auth, revision)
        answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

        def respond(result: bytes) -> None:
            if not answer.done():
                answer.set_result(result)

        leader = self._node.leader_id
        self._router.submit(Op.HASH, revision, respond)
        code, body = split_result(await answer)
        if code:
            raise StoreError(str(body[0]))
        if body[2:] != accounts:
            raise StoreError('the accounts changed meanwhile')
        if body[:2] == [revision, mine]:
            self.checks += 1
            return
        self.corrupt = (
            f'contents differ from leader {leader} at revision {revision}: {mine:08x} here, {body[1]:08x} there. '
            f'Either may be wrong: compare all with `python -m kstore hash`. If this one is the odd one: {self._advice}'
        )
        log.error('contents differ from the leader, this member stops serving', err=self.corrupt)

    def guard(self, op: Any) -> None:
        """Raise Corrupt for any operation but status and hash if this member's contents differ from the leader's."""
        if self.corrupt and op not in (Op.STATUS, Op.HASH):
            raise Corrupt(self.corrupt)
