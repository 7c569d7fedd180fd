"""Keeps a client's one connection open, to the leader if possible.

It moves to another endpoint when the connection breaks or falls silent, or when its member knows no leader.

A store on this machine rests while idle (see `kstore.raft.heartbeats`), and so does its client. If its member then
leaves a call unanswered, the client reads at another member, which makes the others notice a silent leader.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, NoReturn, cast

import structlog

from kcore.backoff import Backoff
from kcore.env import Env
from kcore.ip import is_loopback, join_address, split_address
from kcore.network.tls import BadCertificate, ClientTls, trouble
from kcore.tasks import set_within
from kstore.client.link import ClientLink
from kstore.errors import (
    StoreError,
    Unreachable,
)
from kstore.wire import Op, cluster_id

log = structlog.get_logger('kstore.client')

SILENCE_S = 0.75
"""How long a connection may at first stay silent after a request before it is given up.

The time doubles until a call is answered, because a member may be busy with the very request that is being resent.
"""
SILENCE_MAX_S = 12.0
"""The limit up to which the tolerated silence of a connection doubles."""
PING_S = 0.25
DIAL_TIMEOUT_S = 0.5
"""How long an attempt to connect may take at first. It is short, so that a frozen member is soon passed over."""
DIAL_TIMEOUT_MAX_S = 4.0
LEADER_CHECK_S = 3.0
"""The interval at which a client checks which member leads, to return to it. Also the longest idle pause."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Hooks:
    """The callbacks through which the connector calls its client."""

    message: Callable[[list[Any]], None]
    connected: Callable[[], None]
    disconnected: Callable[[], None]
    ping: Callable[[], None]
    ask: Callable[[ClientLink, Op, float], Awaitable[Any]]
    """Makes a request with a timeout, over a link that need not be the current one."""
    waiting: Callable[[], bool]
    """Whether a call is unanswered."""


class _Foreign(ConnectionError):
    """The member belongs to another cluster."""


def _dial_timeout_s(unconnected_s: float) -> float:
    """The timeout of an attempt to connect, for a client that has had no connection for so long.

    It grows, because on a starved machine or a long link every attempt can exceed the first timeout.
    """
    return min(max(DIAL_TIMEOUT_S, unconnected_s / 2), DIAL_TIMEOUT_MAX_S)


class Connector:
    """Chooses the endpoint, connects, and detects dead connections."""

    def __init__(
        self,
        endpoints: Sequence[tuple[str, int]],
        env: Env,
        hooks: Hooks,
        *,
        tls: ClientTls,
        follow_leader: bool,
        discover: bool = False,
        cluster: str = '',
    ) -> None:
        self.endpoints = list(endpoints)
        self._env = env
        self._hooks = hooks
        self._tls = tls
        self._follow = follow_leader
        self._discover = discover
        self._cluster = cluster
        self.link: ClientLink | None = None
        self.endpoint: tuple[str, int] | None = None
        self.silence_s = SILENCE_S
        self.resting = False
        """Whether the monitoring of the idle connection is paused, so that `wake` must be called before a request."""
        self._woken = asyncio.Event()
        self._look_around_at = 0.0
        self._hint: tuple[str, int] | None = None
        """The leader's endpoint, to connect to next."""
        self._avoided: tuple[str, int] | None = None
        """The endpoint that failed last."""
        self._leaderless = False
        """Whether the connected member knew no leader at the last check."""
        self._problem = ''
        """The certificate or the foreign cluster behind the last failure to connect, if any."""

    def unreachable(self) -> Unreachable:
        names = ', '.join(join_address(host, port) for host, port in self.endpoints)
        why = f': {self._problem}' if self._problem else ''
        return Unreachable(f'no member of the store answers at {names}{why}')

    def leave(self, *, avoid: bool) -> None:
        """Close the connection. avoid: try the other endpoints before this one."""
        if self.link is not None:
            if avoid:
                self._avoided = self.endpoint
            self.link.close()

    async def run(self) -> NoReturn:
        """Keep a connection up until cancelled."""
        backoff = Backoff(0.02, 0.5, self._env.rng)
        attempt = self._env.rng.randrange(len(self.endpoints)) if self._follow else 0
        skipped = False
        now = asyncio.get_running_loop().time
        unconnected_since = now()
        while True:
            target = self._hint
            self._hint = None
            if target is None:
                target = self.endpoints[attempt % len(self.endpoints)]
                attempt += 1
                if target == self._avoided and len(self.endpoints) > 1 and not skipped:
                    skipped = True  # try the other endpoints first
                    continue
            link = None
            timeout_s = _dial_timeout_s(now() - unconnected_since)
            try:
                link = await self._dial(target, timeout_s)
                self._hint = await self._leader_elsewhere(link, timeout_s)
            except (OSError, TimeoutError, StoreError, BadCertificate) as e:
                log.debug('endpoint unreachable', endpoint=join_address(*target), err=str(e))
                self._problem = str(e) if isinstance(e, _Foreign) else trouble(e) or trouble(e.__cause__)
                self._avoided = target  # its peers may still take it for the leader
                if link is not None:
                    link.close()
                if attempt % len(self.endpoints) == 0:
                    await asyncio.sleep(backoff.next())
                continue
            if self._hint is not None:
                link.close()
                continue
            self.link = link
            self.endpoint = target
            skipped = False
            backoff.reset()
            self._problem = ''
            try:
                self._hooks.connected()
                await link.lost
            finally:
                self.link = self.endpoint = None
                link.close()
                self._hooks.disconnected()
            unconnected_since = now()

    async def _dial(self, target: tuple[str, int], timeout_s: float = DIAL_TIMEOUT_S) -> ClientLink:
        """Connect to an endpoint, and return the connection once it is ready."""
        async with asyncio.timeout(timeout_s):
            _, protocol = await self._env.net.connect(
                lambda: ClientLink(self._hooks.message), target[0], target[1], tls=self._tls and self._tls()
            )
            link = cast(ClientLink, protocol)
            try:
                hello = await link.ready
                if self._cluster and hello.cluster != cluster_id(self._cluster):
                    raise _Foreign(f'{join_address(*target)} does not belong to the cluster {self._cluster}')
            except BaseException:
                link.close()
                raise
        return link

    async def _leader_elsewhere(self, link: ClientLink, timeout_s: float = DIAL_TIMEOUT_S) -> tuple[str, int] | None:
        """The leader's address, if that is another of our endpoints and not one that just failed us."""
        if not self._follow or (len(self.endpoints) == 1 and not self._discover):
            return None
        status = await self._hooks.ask(link, Op.STATUS, timeout_s)
        self._leaderless = not status['leader']
        if self._discover and status['leader'] in status['members']:
            self.endpoints = [split_address(address) for address in status['members'].values()]
        address = status['members'].get(status['leader'])
        if not address or status['leader'] == status['member']:
            return None
        found = split_address(address)
        return found if found in self.endpoints and found != self._avoided else None

    async def monitor(self) -> NoReturn:
        """Give up a connection that has fallen silent: its member may be stopped without having closed it."""
        loop = asyncio.get_running_loop()
        check_at = loop.time() + LEADER_CHECK_S
        while True:
            due = loop.time() + PING_S
            await asyncio.sleep(PING_S)
            link = self.link
            if link is None or not link.up:
                continue
            stalled_s = loop.time() - due
            if stalled_s > PING_S:
                # This process could neither ask nor listen for so long, so that time is not the member's silence.
                link.received_at = min(link.received_at + stalled_s, loop.time())
            local = all(is_loopback(host) for host, _ in self.endpoints)
            if not (local and link.answered and not self._hooks.waiting()):
                await self._check_silence(link, local=local)
            if link.up and loop.time() >= check_at:
                check_at = loop.time() + LEADER_CHECK_S
                self._avoided = None
                if await self._moved(link):
                    link.close()
            if local and link.up and link.answered and not self._hooks.waiting():
                await self._rest()

    async def _rest(self) -> None:
        self.resting = True
        self._woken.clear()
        if not await set_within(self._woken, LEADER_CHECK_S):
            self.wake()
            self._hooks.ping()

    def wake(self) -> None:
        """Resume monitoring the connection after an idle pause. The member's silence counts from now."""
        self.resting = False
        self._woken.set()
        if self.link is not None:
            self.link.received_at = asyncio.get_running_loop().time()
            self.link.answered = False

    async def _check_silence(self, link: ClientLink, *, local: bool) -> None:
        now = asyncio.get_running_loop().time
        if link.answered and now() - link.received_at <= PING_S:
            return
        successor = None
        if now() - link.received_at <= self.silence_s:
            link.answered = False
            self._hooks.ping()
            if local and self._hooks.waiting() and self.silence_s == SILENCE_S and now() >= self._look_around_at:
                self._look_around_at = now() + LEADER_CHECK_S
                successor = await self._look_around()
        if link.up and ((successor and not link.answered) or now() - link.received_at > self.silence_s):
            self.silence_s = min(2 * self.silence_s, SILENCE_MAX_S)
            log.info('connection given up', endpoint=str(self.endpoint), err='no answer')
            self._avoided = self.endpoint
            self._hint = successor
            link.close()

    async def _look_around(self) -> tuple[str, int] | None:
        """Read at another member. Returns the leader's endpoint, if the client should move there."""
        ours = self.endpoint
        for other in [endpoint for endpoint in self.endpoints if endpoint != ours]:
            try:
                with contextlib.closing(await self._dial(other)) as link:
                    await self._hooks.ask(link, Op.REVISION, SILENCE_S)
                    status = await self._hooks.ask(link, Op.STATUS, DIAL_TIMEOUT_S)
            except TimeoutError:
                break
            except (OSError, StoreError, BadCertificate) as e:
                log.debug('endpoint unreachable', endpoint=join_address(*other), err=str(e))
            else:
                address = status['members'].get(status['leader'])
                found = split_address(address) if address else None
                return found if self._follow and found != ours and found in self.endpoints else None
        return None

    async def _moved(self, link: ClientLink) -> bool:
        """Whether to look elsewhere: another member leads, or ours has known no leader twice in a row.

        A member without a leader is cut off from the others, and its watches would stay silent.
        """
        alone = self._leaderless
        self._leaderless = False
        try:
            self._hint = await self._leader_elsewhere(link)
        except (OSError, TimeoutError, StoreError):
            self._hint = None  # the next round detects a silent connection
        if alone and self._leaderless:
            log.info('connection given up', endpoint=str(self.endpoint), err='it knows no leader')
            self._avoided = self.endpoint
            return True
        return self._hint is not None
