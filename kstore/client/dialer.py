"""Opens a client's connections.

Attempts at several members overlap, as in "happy eyeballs" (RFC 8305). So a frozen member is soon passed over, and yet
each attempt has all the time that a long link or a starved machine needs.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from kcore import tasks
from kcore.backoff import Backoff
from kcore.env import Env
from kcore.ip import join_address, split_address
from kcore.loggers import LibraryLogger
from kcore.network.tls import BadCertificate, ClientTls, trouble
from kcore.tasks import set_within, start_detached, stop
from kstore.client.link import ClientLink
from kstore.errors import StoreError
from kstore.wire import Op, cluster_id

log = LibraryLogger('kstore.client')

HEAD_START_S = 0.25
"""How long an attempt to connect runs alone, before the next member is tried too. RFC 8305 recommends this."""
STEP_TIMEOUT_S = 4.0
"""The longest wait for a member's hello, and for each answer after it."""
WANTS_TLS = 'it closes the connection at once, as a store does that wants TLS, and this client has no certificate'

Endpoint = tuple[str, int]


class Reached(NamedTuple):
    """An open connection, and the status of its member. That is empty for a client which has no choice of members."""

    endpoint: Endpoint
    link: ClientLink
    status: dict[str, Any]

    @property
    def leader(self) -> Endpoint | None:
        """Where the member says that the leader is."""
        if not self.status:
            return None
        if self.status['leader'] == self.status['member']:
            return self.endpoint
        address = self.status['members'].get(self.status['leader'])
        return split_address(address) if address else None


class _Foreign(ConnectionError):
    """The member belongs to another cluster."""


class Dialer:
    """Connects to the members of one store."""

    def __init__(
        self, env: Env, on_message: Callable[[list[Any]], None], *, tls: ClientTls, cluster: str, asks_status: bool
    ) -> None:
        self._env = env
        self._on_message = on_message
        self._tls = tls
        self._cluster = cluster
        self._asks_status = asks_status
        self._problem = ''
        self._hung_up: set[Endpoint] = set()
        """The members that accepted the last attempt, in clear text, and closed it without a word."""

    @property
    def problem(self) -> str:
        """The certificate or the foreign cluster behind a failure since the last connection, if any."""
        return self._problem or (WANTS_TLS if self._hung_up else '')

    async def first(self, endpoints: Sequence[Endpoint], *, serving: bool = False) -> Reached:
        """Try the endpoints again and again, and return the first that answers.

        serving: it must answer a linearizable read, which proves that it has a majority. All are then tried at once.
        """
        reached: list[Reached] = []
        found = asyncio.Event()

        async def keep_trying(endpoint: Endpoint, tried: asyncio.Event) -> None:
            backoff = Backoff(0.02, 0.5, self._env.rng)
            try:
                while (one := await self.reach(endpoint, serving=serving)) is None:
                    tried.set()
                    await asyncio.sleep(backoff.next())
                reached.append(one)
            finally:
                found.set()  # also after an unexpected error, which `stop` then raises

        async def start_in_turn() -> None:
            for endpoint in endpoints:
                tried = asyncio.Event()
                attempts.append(start_detached('store dial', keep_trying(endpoint, tried)))
                if not serving:
                    await set_within(tried, HEAD_START_S)

        attempts = [start_detached('store dials', start_in_turn())]
        try:
            try:
                await found.wait()
            finally:
                await stop(*attempts)
            self._problem = ''
            self._hung_up.clear()
            return reached.pop(0)
        finally:
            for spare in reached:
                spare.link.close()

    async def reach(self, endpoint: Endpoint, *, serving: bool = False) -> Reached | None:
        """Make one attempt. serving: as for `first`."""
        link = ClientLink(self._on_message)
        reached = None
        try:
            async with asyncio.timeout(STEP_TIMEOUT_S):
                await self._env.net.connect(lambda: link, *endpoint, tls=self._tls and self._tls())
                hello = await tasks.shielded(link.ready)  # or the link would take a late hello for a reply
            if self._cluster and hello.cluster != cluster_id(self._cluster):
                raise _Foreign(f'{join_address(*endpoint)} does not belong to the cluster {self._cluster}')
            if serving:
                await link.ask(Op.REVISION, STEP_TIMEOUT_S)
            status = await link.ask(Op.STATUS, STEP_TIMEOUT_S) if self._asks_status else {}
            reached = Reached(endpoint, link, status)
        except (OSError, StoreError, BadCertificate) as e:
            log.debug('endpoint unreachable', endpoint=join_address(*endpoint), err=str(e))
            problem = str(e) if isinstance(e, _Foreign) else trouble(e) or trouble(e.__cause__)
            self._problem = problem or self._problem
            self._hung_up.discard(endpoint)
            if link.was_hung_up_on and not self._tls:
                self._hung_up.add(endpoint)
        finally:
            if reached is None:
                link.close()
        return reached
