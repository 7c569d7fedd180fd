"""Links to the other members: each member dials every other one, and sends on the connection it dialled.

Raft messages may be lost, so a link that is down or full drops them. Forwarded requests are answered or counted as lost
(`on_down`), and the router retries them.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, NoReturn, cast

import structlog

from kcore.backoff import Backoff
from kcore.env import Env
from kcore.network.tls import BadCertificate, ClientTls, lost, trouble
from kcore.tasks import start_essential
from kstore.errors import ProtocolError
from kstore.raft.marks import LogMark
from kstore.raft.messages import Message
from kstore.wire import HELLO_BYTES_MAX, LEVEL, FrameReader, Hello, Peer, Role, frame, pack

log = structlog.get_logger('kstore.peers')

PEER_BUFFER_BYTES_MAX = 32 * 1024 * 1024
"""Unsent bytes to one peer at which the link accepts no more. Raft and clients send again."""
GATHER_BYTES = 4 * 1024 * 1024
"""Forwarded commands and answers at which a frame is sent early, so that it stays below `wire.FRAME_BYTES_MAX`."""
DIAL_TIMEOUT_S = 2.0
REDIAL_S_MAX = 0.5
"""Longest pause between two attempts to reach a peer."""

_RAFT = int(Peer.RAFT)
_FORWARD = int(Peer.FORWARD)
_ANSWER = int(Peer.ANSWER)


class PeerLink(asyncio.Protocol):
    """The dialling end of one connection to one peer. Nothing but the hello comes back on it."""

    def __init__(self, ours: Hello, member: int, vet: Callable[[Hello], None] = lambda theirs: None) -> None:
        """`vet` raises ProtocolError for an answer after which the link must not be used."""
        self._vet = vet
        self._loop = asyncio.get_running_loop()
        self._ours = ours
        self._member = member
        self._reader = FrameReader(HELLO_BYTES_MAX)
        self._transport: asyncio.Transport | None = None
        self._messages: list[Message] = []
        self._forwards: list[Any] = []
        self._answers: list[Any] = []
        self._scheduled = False
        self._gathered_bytes = 0
        self.sent_bytes = 0
        self.theirs: Hello | None = None
        self.ready: asyncio.Future[None] = self._loop.create_future()
        """Done once the peer has sent a valid hello."""
        self.lost: asyncio.Future[None] = self._loop.create_future()
        self.error: Exception | None = None
        """Why the connection broke, if we refused the peer, or the kernel or TLS reported a reason."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=0)  # uvloop then writes at once, not after another poll
        self._transport.write(self._ours.encode())

    def data_received(self, data: bytes) -> None:
        try:
            for payload in self._reader.feed(data):
                theirs = Hello.decode(payload)
                if theirs.cluster != self._ours.cluster:
                    raise ProtocolError('the peer belongs to another cluster')
                if theirs.member != self._member:
                    raise ProtocolError(f'the peer calls itself member {theirs.member}, not {self._member}')
                self._vet(theirs)
                self.theirs = theirs
                if not self.ready.done():
                    self.ready.set_result(None)
        except ProtocolError as e:
            self.error = e
            self.close()

    def connection_lost(self, exc: Exception | None) -> None:
        self.error = self.error or (exc if self.ready.done() else lost(self._transport, exc))
        self._transport = None
        for future in (self.ready, self.lost):
            if not future.done():
                future.set_result(None)

    @property
    def up(self) -> bool:
        return self._transport is not None and self.ready.done()

    @property
    def full(self) -> bool:
        return self._transport is None or self._transport.get_write_buffer_size() > PEER_BUFFER_BYTES_MAX

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()

    def post(self, message: Message) -> None:
        """Queue a message for the next `flush`."""
        if not self.full:
            self._messages.append(message)

    def send_mark(self, mark: LogMark) -> None:
        if self.theirs is not None and self._transport is not None and not self.full:
            data = frame(pack((int(Peer.MARK), mark)))
            self.sent_bytes += len(data)
            self._transport.write(data)

    def forward(self, item: Any) -> None:
        self._forwards.append(item)
        self._gather(item)

    def answer(self, item: Any) -> None:
        self._answers.append(item)
        self._gather(item)

    def _gather(self, item: Sequence[Any]) -> None:
        for part in item:
            if type(part) is bytes:
                self._gathered_bytes += len(part)
        if self._gathered_bytes >= GATHER_BYTES:
            self.flush()
        else:
            self._schedule()

    def _schedule(self) -> None:
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._scheduled = False
        self.flush()

    def flush(self) -> None:
        """Send the queued messages to the peer."""
        data = b''
        self._gathered_bytes = 0
        if self._messages:
            data = frame(pack((_RAFT, self._messages)))
            self._messages = []
        if self._forwards:
            data += frame(pack((_FORWARD, self._forwards)))
            self._forwards = []
        if self._answers:
            data += frame(pack((_ANSWER, self._answers)))
            self._answers = []
        if data and self._transport is not None:
            self.sent_bytes += len(data)
            self._transport.write(data)


class Peers:
    """All links of a member: the `Transport` of `kstore.replication.node`, and the way of forwarded requests."""

    def __init__(self, hello: Hello, addresses: Mapping[int, tuple[str, int]], env: Env) -> None:
        self._hello = Hello(Role.PEER, hello.cluster, hello.member, level=LEVEL)
        self.addresses = dict(addresses)
        """The addresses of the other members; see `update`."""
        self.levels: dict[int, int] = {}
        """The feature level (`kstore.wire.LEVEL`) that each peer has last announced."""
        self.secret_for: Callable[[int], bytes] = lambda peer: b''
        """Returns the secret by which this member proves its identity to a peer that it dials."""
        self.own_mark: Callable[[], LogMark] = LogMark
        self.own_log_end: Callable[[], tuple[int, int] | None] = lambda: None
        self.vet: Callable[[Hello], None] = lambda theirs: None
        """These three compare the histories of both ends of a new link: see `kstore.member.histories`."""
        self._env = env
        self._new_link: Callable[[int], PeerLink] = lambda peer: self._link(peer, self.own_log_end())
        self._links: dict[int, PeerLink] = {}
        self._sent_bytes: dict[int, int] = {}
        """The bytes sent to each peer over links that have closed."""
        self._changed = asyncio.Event()
        self.on_up: Callable[[], None] = lambda: None
        self.on_down: Callable[[int], None] = lambda peer: None
        """Called when the link to a peer breaks."""

    def second_links(self) -> Peers:
        """Another set of links, at first to no peer, which greet and vet their peers as these do."""
        second = Peers(self._hello, {}, self._env)
        second._new_link = self._link  # without the log's end, which a mark on the first link could overtake
        return second

    def send(self, messages: Sequence[Message]) -> None:
        """Queue each message for its peer, or drop it if that link is down or full."""
        links = self._links
        used: dict[PeerLink, None] = {}
        for message in messages:
            link = links.get(message.to)
            if link is not None:
                link.post(message)
                used[link] = None
        for link in used:
            link.flush()

    def send_mark(self, mark: LogMark) -> None:
        for link in self._links.values():
            link.send_mark(mark)

    def redial(self, peer: int) -> None:
        """Close the link to a peer, so that a new one is dialled and vetted."""
        if peer in self._links:
            self._links[peer].close()

    def up(self, peer: int) -> bool:
        link = self._links.get(peer)
        return link is not None and link.up

    def sent_bytes(self, peer: int) -> int:
        """The bytes sent to `peer` since the start, apart from the hellos."""
        link = self._links.get(peer)
        return self._sent_bytes.get(peer, 0) + (link.sent_bytes if link is not None else 0)

    def forward(self, peer: int, item: Any) -> bool:
        """Send `[id, op, body, guard]`; False when the link is down or full."""
        if not self.up(peer) or self._links[peer].full:
            return False
        self._links[peer].forward(item)
        return True

    def answer(self, peer: int, item: Any) -> None:
        """Send `[id, result]`; dropped when the link is down or full."""
        if self.up(peer) and not self._links[peer].full:
            self._links[peer].answer(item)

    def announce(self, address: str) -> None:
        """Set this member's address for the hello of links that are dialled from now on."""
        self._hello = replace(self._hello, address=address)

    def update(self, addresses: Mapping[int, tuple[str, int]]) -> None:
        """Replace the set of peers: dial new ones, and close the links to those that are gone."""
        if addresses != self.addresses:
            self.levels = {m: level for m, level in self.levels.items() if addresses.get(m) == self.addresses.get(m)}
            self.addresses = dict(addresses)
            self._changed.set()

    async def run(self, tls: ClientTls) -> NoReturn:
        """Keep links to all current members up."""
        tasks: dict[int, tuple[tuple[str, int], asyncio.Task[NoReturn]]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                self._changed.clear()
                for peer, (address, task) in tuple(tasks.items()):
                    if self.addresses.get(peer) != address:
                        task.cancel()
                        del tasks[peer]
                for peer, address in self.addresses.items():
                    if peer not in tasks:
                        tasks[peer] = address, start_essential(group, f'peer {peer}', self._keep(peer, address, tls))
                await self._changed.wait()
        raise AssertionError('the group never ends by itself')

    def _link(self, peer: int, log_end: tuple[int, int] | None = None) -> PeerLink:
        hello = replace(self._hello, proof=self.secret_for(peer), mark=self.own_mark(), log_end=log_end)
        return PeerLink(hello, peer, self.vet)

    async def _keep(self, peer: int, address: tuple[str, int], tls: ClientTls) -> NoReturn:
        """Keep the link to one peer up until cancelled."""
        backoff = Backoff(0.02, REDIAL_S_MAX, self._env.rng)
        host, port = address
        logged = ''
        while True:
            link: PeerLink | None = None
            try:
                async with asyncio.timeout(DIAL_TIMEOUT_S):
                    _, protocol = await self._env.net.connect(
                        lambda: self._new_link(peer), host, port, tls=tls and tls()
                    )
                    link = cast(PeerLink, protocol)
                    await link.ready
                self._links[peer] = link
                if link.theirs is not None:
                    self.levels[peer] = link.theirs.level
                if link.up:
                    logged = ''
                    backoff.reset()
                    self.on_up()
                elif link.error is not None:
                    logged = _log_failure(peer, link.error, logged)
                await link.lost
            except (OSError, TimeoutError, BadCertificate) as e:
                logged = _log_failure(peer, e, logged)
            finally:
                if link is not None:
                    link.close()
                if link is not None and self._links.pop(peer, None) is not None:
                    self._sent_bytes[peer] = self._sent_bytes.get(peer, 0) + link.sent_bytes
                    self.on_down(peer)
            await asyncio.sleep(backoff.next())


def _log_failure(peer: int, e: Exception, logged: str) -> str:
    """Log a failure to connect. A refusal or a certificate problem is a warning only once. Returns the last warning."""
    text = str(e) if isinstance(e, ProtocolError) else trouble(e)
    if text and text != logged:
        log.warning('peer refused', peer=peer, err=text)
    else:
        log.debug('peer unreachable', peer=peer, err=str(e))
    return text or logged
