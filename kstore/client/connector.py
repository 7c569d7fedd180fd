"""Keeps a client's one connection open, to the leader if possible.

It moves when the connection breaks or falls silent, when another member leads, and when its member says that it cannot
follow the store. In the last two cases it keeps the old connection until it has a better one.

If its member leaves a call unanswered, the client reads at the other members, and moves if they name another leader.
A store on this machine is quiescent while idle (see `kstore.raft.heartbeats`), and so is its client. That read then
also makes the others notice a silent leader.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NoReturn

from kcore import tasks
from kcore.env import Env
from kcore.ip import is_loopback, join_address, split_address
from kcore.loggers import LibraryLogger
from kcore.network.tls import ClientTls
from kstore.client.dialer import STEP_TIMEOUT_S, Dialer, Endpoint, Reached
from kstore.client.link import ClientLink
from kstore.errors import StoreError, Unreachable
from kstore.wire import Op

log = LibraryLogger('kstore.client')

SILENCE_S = 0.75
"""How long a connection may at first stay silent after a request before it is given up.

The time doubles until a call is answered, because a member may be busy with the very request that is being resent.
"""
SILENCE_MAX_S = 12.0
"""The limit up to which the tolerated silence of a connection doubles."""
ROUND_TRIPS = 5
"""The round trips that a long link adds to a wait. That is enough to connect, or for TCP to repeat a lost packet."""
PING_S = 0.25
LOCAL_DOUBT_S = 0.08
"""How long a member on this machine may be silent while a call waits, before the client reads at the other members.

The election timeout of a quiescent store begins only with that read.
"""
LOCAL_CHECK_S = 0.05
"""The interval at which a connection to a store on this machine is checked, unless it is idle."""
DETOUR_S = 0.5
"""How long a client that has reached a follower tries to reach the leader, before it uses the follower."""
LEADER_CHECK_S = 3.0
"""The interval at which a client checks which member leads, to return to it. Also the longest idle pause."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Hooks:
    """The callbacks through which the connector calls its client."""

    message: Callable[[list[Any]], None]
    connected: Callable[[], None]
    disconnected: Callable[[], None]
    ping: Callable[[], None]
    waiting: Callable[[], bool]
    """Whether a call is unanswered."""
    bound: Callable[[], bool]
    """Whether a call is unanswered that should not be sent twice: a large write, or a change of members."""


class Connector:
    """Chooses the endpoint, and detects dead connections."""

    def __init__(
        self,
        endpoints: Sequence[Endpoint],
        env: Env,
        hooks: Hooks,
        *,
        tls: ClientTls,
        follow_leader: bool,
        discover: bool = False,
        cluster: str = '',
    ) -> None:
        self.endpoints = list(endpoints)
        self._hooks = hooks
        self._discover = discover
        self._chooses = follow_leader and (len(endpoints) > 1 or discover)
        """Whether the client may leave a member that answers."""
        self._dialer = Dialer(env, hooks.message, tls=tls, cluster=cluster, asks_status=self._chooses)
        self._turn = env.rng.randrange(len(endpoints)) if follow_leader else 0
        """The position of the endpoint that is tried first."""
        self.link: ClientLink | None = None
        self.endpoint: Endpoint | None = None
        self.silence_s = SILENCE_S
        self.quiescent = False
        """Whether the monitoring of the idle connection is paused, so that `wake` must be called before a request."""
        self._woken = asyncio.Event()
        self._leader_check_at = 0.0
        self._leader_check_due = asyncio.Event()
        self._doubted = asyncio.Event()
        """Set when the member may be unable to serve."""
        self._may_doubt_at = 0.0
        self._pinged_at = 0.0
        self._reassured = asyncio.Event()
        self._next: Reached | None = None
        """The connection that is about to replace the present one."""
        self._avoided: Endpoint | None = None
        """The endpoint that failed last. Its peers may still take it for the leader."""

    def unreachable(self) -> Unreachable:
        names = ', '.join(join_address(host, port) for host, port in self.endpoints)
        why = f': {problem}' if (problem := self._dialer.problem) else ''
        return Unreachable(f'no member of the store answers at {names}{why}')

    @property
    def is_searching(self) -> bool:
        """Whether the member cannot follow the store, and a better one is being looked for."""
        return self._chooses and self.link is not None and bool(self.link.hindrance)

    def leave(self, *, avoid: bool) -> None:
        """Close the connection. avoid: try the other endpoints before this one."""
        if self.link is not None:
            if avoid:
                self._avoided = self.endpoint
            self.link.close()

    async def run(self) -> NoReturn:
        """Keep a connection up until cancelled."""
        try:
            while True:
                if self._next is None:
                    first = self._next = await self._dialer.first(self._in_turn())
                    await self._reach_leader(first, DETOUR_S + ROUND_TRIPS * first.link.round_trip_s)
                reached, self._next = self._next, None
                await self._use(reached)
        finally:
            if self._next is not None:
                self._next.link.close()

    def _in_turn(self) -> list[Endpoint]:
        at = self._turn % len(self.endpoints)
        self._turn += 1
        return sorted(self.endpoints[at:] + self.endpoints[:at], key=lambda endpoint: endpoint == self._avoided)

    async def _use(self, reached: Reached) -> None:
        """Serve the client over a connection until that ends."""
        link = self.link = reached.link
        self.endpoint = reached.endpoint
        link.on_hindrance = self._noted
        self._doubted.clear()
        searches = []
        if self._chooses:
            link.hindrance = link.hindrance or reached.status['hindrance']
            if link.hindrance:
                self._doubted.set()
            searches.append(tasks.start_detached('store leader check', self._follow_leader(reached)))
            searches.append(tasks.start_detached('store escape', self._escape(reached)))
        try:
            self._hooks.connected()
            await link.lost
        finally:
            self.link = self.endpoint = None
            link.close()
            self._hooks.disconnected()
            await tasks.stop(*searches)

    # -- better members ------------------------------------------------------------------------------------------

    def _noted(self, hindrance: str) -> None:
        if hindrance:
            self._doubted.set()
        else:
            self._reassured.set()
            self._leader_check_at = 0.0  # the member may have a new leader

    def _move_to(self, better: Reached) -> None:
        if self._next is not None:
            self._next.link.close()
        self._next = better
        self.leave(avoid=False)

    async def _reach_leader(self, here: Reached, timeout_s: float | None) -> None:
        """Move to the leader that a member has named, if it is another of our endpoints, and answers in time."""
        leader = here.leader
        if self._discover and leader is not None and here.status['leader'] in here.status['members']:
            self.endpoints = [split_address(address) for address in here.status['members'].values()]
        if leader is None or leader not in self.endpoints or leader in (here.endpoint, self._avoided):
            return
        there = None
        with contextlib.suppress(TimeoutError):  # the member at hand forwards requests, and the next check tries again
            async with asyncio.timeout(timeout_s):
                there = await self._dialer.reach(leader)
        if there is None:
            return
        is_costly = self.link is not None and self._hooks.bound()
        if is_costly or there.status['hindrance']:
            there.link.close()
        else:
            self._move_to(there)

    async def _follow_leader(self, here: Reached) -> NoReturn:
        while True:
            await self._leader_check_due.wait()
            self._leader_check_due.clear()
            if here.link.up:  # or it has just been given up, and its endpoint is to be avoided
                self._avoided = None
            status = await _status_of(here.link)
            if here.link.hindrance:
                self._doubted.set()
            elif status is not None:
                await self._reach_leader(here._replace(status=status), None)

    async def _escape(self, here: Reached) -> NoReturn:
        """After each doubt, move to a member that serves, unless ours serves again before one is found."""
        while True:
            await self._doubted.wait()
            self._doubted.clear()
            await tasks.first(self._find_serving(here), self._recovery(here.link))
            self._leader_check_due.set()  # a former leader hears its successor, but may be unable to reach it

    async def _find_serving(self, here: Reached) -> None:
        others = [endpoint for endpoint in self.endpoints if endpoint != here.endpoint]
        while True:
            found = await self._dialer.first(others, serving=True)
            is_lost = not here.link.answered and not self._hooks.bound()
            # A member that has just served this read as the leader has its quorum, and is only busy if it is silent.
            if (here.link.hindrance or is_lost) and found.leader != here.endpoint:
                why = here.link.hindrance or 'no answer'
                log.info('connection given up', endpoint=join_address(*here.endpoint), err=why)
                self._leader_check_at = 0.0
                self._move_to(found)
                return
            found.link.close()
            await tasks.set_within(self._doubted, PING_S)
            self._doubted.clear()

    async def _recovery(self, link: ClientLink) -> None:
        """Return once the member says that it follows the store. It sends no note if it has noticed no trouble."""
        self._reassured.clear()
        while True:
            status = await _status_of(link)
            if status is not None and not link.hindrance:
                if status.get('has_rested'):  # it cannot know yet whom it reaches, so the reads must wake the others
                    await asyncio.sleep(PING_S)
                return
            if await tasks.set_within(self._reassured, PING_S):
                return

    # -- silence -------------------------------------------------------------------------------------------------

    async def monitor(self) -> NoReturn:
        """Give up a connection that has fallen silent: its member may be stopped without having closed it."""
        loop = asyncio.get_running_loop()
        self._leader_check_at = loop.time() + LEADER_CHECK_S
        while True:
            local = all(is_loopback(host) for host, _ in self.endpoints)
            pause_s = LOCAL_CHECK_S if local and self.link is not None else PING_S
            due = loop.time() + pause_s
            await asyncio.sleep(pause_s)
            link = self.link
            if link is None or not link.up:
                continue
            stalled_s = loop.time() - due
            if stalled_s > PING_S:
                # This process could neither ask nor listen for so long, so that time is not the member's silence.
                link.received_at = min(link.received_at + stalled_s, loop.time())
            if loop.time() >= self._leader_check_at:
                self._leader_check_at = loop.time() + LEADER_CHECK_S
                self._leader_check_due.set()
            if local and link.answered and not self._hooks.waiting():
                await self._quiesce()
            else:
                self._check_silence(link, loop.time(), local=local)

    async def _quiesce(self) -> None:
        self.quiescent = True
        self._woken.clear()
        if not await tasks.set_within(self._woken, LEADER_CHECK_S):
            self.wake()
            self._hooks.ping()

    def wake(self) -> None:
        """Resume monitoring the connection after an idle pause. The member's silence counts from now."""
        self.quiescent = False
        self._woken.set()
        if self.link is not None:
            self.link.received_at = asyncio.get_running_loop().time()
            self.link.answered = False

    def _check_silence(self, link: ClientLink, now: float, *, local: bool) -> None:
        silent_s = now - link.received_at
        if silent_s > self.silence_s + ROUND_TRIPS * link.round_trip_s:
            self.silence_s = min(2 * self.silence_s, SILENCE_MAX_S)
            log.info('connection given up', endpoint=str(self.endpoint), err='no answer')
            self.leave(avoid=True)
            return
        if silent_s > PING_S and now > self._pinged_at + PING_S / 2:
            if not link.answered and link.round_trip_s < PING_S / 2:
                self._leader_check_due.set()  # the link may have become long, and that check measures it
            link.answered = False
            self._pinged_at = now
            self._hooks.ping()
        # The others may have elected a leader. Or they are quiescent, and would miss a silent one for seconds.
        is_overdue = silent_s > (LOCAL_DOUBT_S if local else PING_S) + ROUND_TRIPS * link.round_trip_s
        if is_overdue and self._hooks.waiting() and self.silence_s == SILENCE_S and now >= self._may_doubt_at:
            self._may_doubt_at = now + LEADER_CHECK_S
            link.answered = False
            self._doubted.set()


async def _status_of(link: ClientLink) -> dict[str, Any] | None:
    """Ask for the member's status, and note its hindrance. `Connector.monitor` sees to one that stays silent."""
    try:
        status: dict[str, Any] = await link.ask(Op.STATUS, STEP_TIMEOUT_S)
    except (OSError, StoreError) as e:
        log.debug('status was not read', err=str(e))
        return None
    link.hindrance = status['hindrance']
    return status
