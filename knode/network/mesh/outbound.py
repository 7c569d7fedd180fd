"""Keeps the link to one other agent, and listens at the ports that it offers."""

import asyncio
import ssl
from collections.abc import Callable
from typing import NoReturn

import structlog

from kcore.backoff import Backoff
from kcore.env import Env
from kcore.ip import join_address
from kcore.network.tls import trouble
from kcore.tasks import first
from knode.network.mesh import offers
from knode.network.mesh.frames import Kind
from knode.network.mesh.link import Link
from knode.network.mesh.peers import Peer
from knode.network.proxy.model import Backend, Frontend, Plan, Target, namespace_in
from knode.network.proxy.ports import Ports
from knode.network.proxy.remote import REMOTE_POD

log = structlog.get_logger('knode.mesh')

DIAL_S = 5.0
RETRY_BASE_S = 0.05
RETRY_CAP_S = 1.0
FAILURES_REPORTED = 8
"""Failed attempts until an event is emitted. A restart of the other agent causes fewer."""


class Outbound(Link):
    """A link that this agent has dialled."""

    def __init__(self, peer: Peer) -> None:
        super().__init__()
        self._peer = peer
        self.first_offers: dict[str, list[Frontend]] = {}
        self.on_offer: Callable[[str, list[Frontend]], None] = self.first_offers.__setitem__
        self.ready = asyncio.Event()
        self.leaving = asyncio.Event()

    def control(self, kind: int, stream: int, payload: bytes) -> None:
        if kind == Kind.READY:
            self.ready.set()
        elif kind == Kind.LEAVING:
            self.leaving.set()
        elif kind == Kind.OFFER and not self.leaving.is_set():
            self.on_offer(*offers.decode(payload, self._peer.pods))


class Dialler:
    """Dials one other agent, and dials again when the link ends."""

    def __init__(
        self,
        peer: Peer,
        env: Env,
        ports: Ports,
        *,
        tls: Callable[[], ssl.SSLContext | None],
        warn: Callable[[str, str], None],
    ) -> None:
        """warn: emits an event about this node."""
        self.peer = peer
        self._env = env
        self._ports = ports
        self._tls = tls
        self._warn = warn
        self.links: list[Outbound] = []
        """The open links. New streams use the last one; the others lead to agents that have handed over."""
        self.tried = asyncio.Event()
        """Set when the first attempt to dial has ended."""
        self._sources: set[str] = set()

    async def run(self) -> NoReturn:
        """Keep the link up. The listeners stay while it is down, so that no other program can take a pod's address."""
        backoff = Backoff(RETRY_BASE_S, RETRY_CAP_S, self._env.rng)
        try:
            while True:
                try:
                    link = await self._dial()
                except OSError as e:
                    if backoff.attempts == FAILURES_REPORTED:
                        self._report(trouble(e) or e.strerror or str(e) or 'no answer')
                    await asyncio.sleep(backoff.next())
                    continue
                backoff.reset()
                log.info('link to another node is up', node=self.peer.name)
                await first(link.leaving.wait(), link.lost.wait())
        finally:
            for link in self.links:
                link.abort()
            for source in [*self._sources]:
                self._listen(source, [])

    async def _dial(self) -> Outbound:
        """Open one link to the other agent. Raises OSError."""
        link = Outbound(self.peer)
        try:
            async with asyncio.timeout(DIAL_S):
                await self._env.net.connect(lambda: link, self.peer.address, self.peer.port, tls=self._tls())
                await first(link.ready.wait(), link.lost.wait())
            if not link.ready.is_set():
                raise ConnectionResetError('its agent does not accept this node')
        except BaseException:
            link.abort()
            raise
        finally:
            self.tried.set()
        for old in self.links:
            old.send(Kind.LEAVING)
        self.links = [*(old for old in self.links if old.connected), link]
        for source in [*link.first_offers, *self._sources - link.first_offers.keys()]:
            self._listen(source, link.first_offers.pop(source, []))
        link.on_offer = self._listen
        return link

    def _report(self, why: str) -> None:
        peer = self.peer
        log.warning('no link to another node', node=peer.name, err=why)
        self._warn(
            'NodeLinkDown',
            f'pods of node {peer.name} cannot be reached at {join_address(peer.address, peer.port)}: {why}',
        )

    def _listen(self, source: str, frontends: list[Frontend]) -> None:
        node = self.peer.name
        (self._sources.add if frontends else self._sources.discard)(source)
        targets = {f: Target(REMOTE_POD, str(f), (Backend(f.ip, f.port, node),)) for f in frontends}
        self._ports.set(f'{node} offers {source}', Plan(targets, {}, namespace_in(source)))
