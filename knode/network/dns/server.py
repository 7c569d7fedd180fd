"""The name server of one agent: UDP and TCP at an address of the node, behind the Service `kube-system/kube-dns`.

Cluster names are answered in the event-loop iteration that received the datagram. A task forwards other queries to
the machine's name servers, or to those of a stub domain.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from functools import cache, cached_property
from types import ModuleType
from typing import TYPE_CHECKING, Any, NoReturn

import structlog
from prometheus_client import CollectorRegistry, Counter, Histogram

from kcore.env import Env
from kcore.ip import join_address
from kcore.shares import Shares
from kcore.tasks import start
from knode.network.dns.forward import FORWARDS_MAX, DnsForwarder, Unanswered
from knode.network.dns.names import FAILED, Names
from knode.network.dns.zone import ADDRESS_TYPES, Answer, Zone
from knode.network.proxy.backlog import Backlog, Slicer
from knode.network.proxy.listeners import Listeners

if TYPE_CHECKING:
    from knode.network.dns.messages import Query

log = structlog.get_logger('knode.dns')

CONNECTIONS_MAX = 128
"""TCP connections at once. Clients share them fairly."""
IDLE_S = 10.0
"""A TCP connection without a query is closed after this time."""
WAITING_BYTES_MAX = 256 * 1024
"""A TCP connection is closed when more bytes of answers than this are unsent."""
COUNTED_TYPES = frozenset({'A', 'AAAA', 'ANY', 'CNAME', 'HTTPS', 'MX', 'NS', 'PTR', 'SOA', 'SRV', 'TXT'})
"""Query types with their own series in the metrics. All other types share one."""
DURATION_S = tuple(0.00025 * 2**n for n in range(16))
ID_BYTES = 2
ANSWER_COUNT = slice(6, 8)
"""Where a message's header has the number of its answer records."""

Reply = Callable[[bytes], None]


class DnsServer:
    def __init__(
        self, env: Env, zone: Zone, forwarder: DnsForwarder, registry: CollectorRegistry, machine: str = ''
    ) -> None:
        """machine: the address at which pods reach the programs of this machine."""
        self._env = env
        self._zone = zone
        self._forwarder = forwarder
        self.names = Names(zone, machine)
        self.on_resolved: Callable[[str, Answer | None], None] = lambda name, answer: None
        """Called before a response with records is sent. It gets the name and the answer of `names`."""
        self.is_client: Callable[[str], bool] = lambda address: True
        """Whether an address belongs to the cluster. Others get no answer from the sockets of `serve`."""
        self._group: asyncio.TaskGroup | None = None
        self._asking = Shares[asyncio.Task[None]]()
        self.streams = Shares['_Stream']()
        self.waiting = Backlog['_Stream']()
        """TCP connections whose buffer may hold a complete query."""
        labels = ('server', 'zone', 'view')
        requests = Counter(
            'coredns_dns_requests',
            'Counter of DNS requests made per zone, protocol and family.',
            (*labels, 'proto', 'family', 'type'),
            registry=registry,
        )
        responses = Counter(
            'coredns_dns_responses',
            'Counter of response status codes.',
            (*labels, 'rcode', 'plugin'),
            registry=registry,
        )
        duration = Histogram(
            'coredns_dns_request_duration_seconds',
            'Histogram of the time (in seconds) each request took per zone.',
            labels,
            buckets=DURATION_S,
            registry=registry,
        )
        # Finding a series by its labels takes longer than counting in it.
        self._requests = cache(requests.labels)
        self._responses = cache(responses.labels)
        self._duration = cache(duration.labels)

    @cached_property
    def _messages(self) -> ModuleType:
        """The module `messages`, imported at the first query so that an agent without DNS traffic never loads it."""
        from knode.network.dns import messages  # noqa: PLC0415

        return messages

    async def run(self, host: str, port: int, listeners: Listeners | None = None) -> NoReturn:
        """Serve until cancelled. Raises OSError when the address is taken."""
        listeners = listeners or Listeners()
        with listeners.udp((host, port)) as udp, listeners.tcp((host, port)) as tcp:
            log.info('name server serves', address=join_address(host, port))
            await self.serve(udp.dup(), tcp.dup())

    async def serve(self, udp: socket.socket, tcp: socket.socket) -> NoReturn:
        """Serve on two bound sockets until cancelled, and close them."""
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_datagram_endpoint(lambda: _Datagrams(self, self.is_client), sock=udp)
        try:
            server = await loop.create_server(lambda: _Stream(self), sock=tcp)
            try:
                async with asyncio.TaskGroup() as group:
                    self._group = group
                    start(group, 'dns probes', self._forwarder.run())
                    slicer = Slicer(self._env.clock)
                    while True:
                        await self.waiting.wait()
                        self.waiting.take().answer_one()
                        await slicer.pause()
            finally:
                self._group = None
                server.close()
        finally:
            transport.close()
        raise AssertionError('nothing ends the wait')

    def datagrams(self) -> asyncio.DatagramProtocol:
        """A protocol that serves one more UDP socket, which only pods reach, while `run` is running."""
        return _Datagrams(self, lambda address: True)

    def handle_query(self, data: bytes, reply: Reply, client: str, *, stream: bool) -> None:
        began = self._env.clock.monotonic()
        query = self._messages.parse(bytes(ID_BYTES) + data[ID_BYTES:])  # without its id, a query repeats
        if query is None:
            return
        if isinstance(query, bytes):
            reply(data[:ID_BYTES] + query[ID_BYTES:])
            return
        zone = self._zone.zone_for(query.name)
        answer = self.names.answer(query.name, query.type)
        where = ('dns://:53', f'{zone.domain}.' if answer is not None else '.', '')
        counted = query.type if query.type in COUNTED_TYPES else 'other'
        self._requests(*where, 'tcp' if stream else 'udp', '1', counted).inc()

        def done(response: bytes, plugin: str) -> None:
            if any(response[ANSWER_COUNT]):
                self.on_resolved(query.name, answer)
            self._responses(*where, self._code(response), plugin).inc()
            self._duration(*where).observe(self._env.clock.monotonic() - began)
            reply(data[:ID_BYTES] + response[ID_BYTES:])

        if answer is not None and not answer.alias:
            done(self._built(query, answer, stream=stream), 'kubernetes')
        elif self._group is None or not self._may_forward(client):
            done(self._messages.failure(query.request), 'forward')
        else:
            task = start(self._group, 'dns question', self._ask(data, query, answer, done, stream=stream))
            self._asking.add(task, client)
            task.add_done_callback(self._asking.discard)

    def _may_forward(self, client: str) -> bool:
        evicted = self._asking.giving_way(client) if len(self._asking) >= FORWARDS_MAX else None
        if evicted:
            self._asking.discard(evicted)
            evicted.cancel()
        return len(self._asking) < FORWARDS_MAX

    def _code(self, answer: bytes) -> str:
        return str(self._messages.code(answer))

    def _bytes_max(self, query: Query, *, stream: bool) -> int:
        return int(self._messages.TCP_BYTES_MAX) if stream else query.bytes_max

    def _built(self, query: Query, answer: Answer, *, stream: bool) -> bytes:
        """Encode an answer with its addresses in a random order, which spreads clients over them."""
        addresses = [record for record in answer.records if record.type in ADDRESS_TYPES.values()]
        if len(addresses) > 1:
            self._env.rng.shuffle(addresses)
            others = [record for record in answer.records if record.type not in ADDRESS_TYPES.values()]
            answer = answer._replace(records=(*others, *addresses))
        authority = self._zone.zone_for(query.name).authority()
        built: bytes = self._messages.build(query, answer, authority, self._bytes_max(query, stream=stream))
        return built

    async def _ask(
        self, data: bytes, query: Query, answer: Answer | None, done: Callable[[bytes, str], None], *, stream: bool
    ) -> None:
        """Forward a query, or only the `alias` of the zone's answer: the target of a CNAME or of a rewrite."""
        name = query.name if answer is None else answer.alias
        asked = data if answer is None else self._messages.question(name, query.type, query.bytes_max)
        servers = self.names.servers(name if answer is not None and answer.records else query.name, name)
        try:
            found = await self._forwarder.ask(asked, stream=stream, servers=servers)
        except Unanswered as e:
            log.info('question was not answered', name=query.name, type=query.type, err=str(e))
            found = None
        if answer is not None and answer.records:
            target = self.names.restored(query.name, self._messages.answer_in(found)) if found else FAILED
            whole = Answer(records=answer.records + target.records, is_truncated=target.is_truncated)
            done(self._built(query, whole, stream=stream), 'kubernetes')
        elif not found:
            done(self._messages.failure(query.request), 'forward')
        elif answer is not None:
            target = self.names.restored(query.name, self._messages.answer_in(found))
            done(self._built(query, target, stream=stream), 'forward')
        else:
            done(self._messages.fitted(query, found, self._bytes_max(query, stream=stream)), 'forward')


class _Datagrams(asyncio.DatagramProtocol):
    def __init__(self, server: DnsServer, is_client: Callable[[str], bool]) -> None:
        self._server = server
        self._is_client = is_client

    def connection_made(self, transport: Any) -> None:
        self._transport: asyncio.DatagramTransport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        def reply(answer: bytes) -> None:
            if not self._transport.is_closing():
                self._transport.sendto(answer, addr)

        if self._is_client(addr[0]):
            self._server.handle_query(data, reply, addr[0], stream=False)


class _Stream(asyncio.Protocol):
    """One TCP connection. Each query has a length prefix, and answers are sent as they become available."""

    def __init__(self, server: DnsServer) -> None:
        self._server = server
        self._held = b''

    def connection_made(self, transport: Any) -> None:
        self._transport: asyncio.Transport = transport
        self._loop = asyncio.get_running_loop()
        self._timer = self._loop.call_later(IDLE_S, transport.abort)
        self._client = (transport.get_extra_info('peername') or ('',))[0]
        streams = self._server.streams
        if not self._server.is_client(self._client):
            transport.abort()
        elif len(streams) >= CONNECTIONS_MAX:
            evicted = streams.giving_way(self._client) or self
            streams.discard(evicted)
            evicted._transport.abort()
        if not transport.is_closing():
            streams.add(self, self._client)

    def data_received(self, data: bytes) -> None:
        self._timer.cancel()
        self._timer = self._loop.call_later(IDLE_S, self._transport.abort)
        self._held += data
        self._transport.pause_reading()
        self._server.waiting.put(self._client, self)

    def answer_one(self) -> None:
        """Answer one buffered query. Clients take turns, because one segment may hold thousands of queries."""
        end = 2 + int.from_bytes(self._held[:2])
        if len(self._held) < end or self._transport.is_closing():
            self._transport.resume_reading()
            return
        query = self._held[2:end]
        self._held = self._held[end:]
        self._server.waiting.put(self._client, self)
        self._server.handle_query(query, self._reply, self._client, stream=True)

    def _reply(self, answer: bytes) -> None:
        if self._transport.is_closing():
            return
        self._transport.write(len(answer).to_bytes(2) + answer)
        if self._transport.get_write_buffer_size() > WAITING_BYTES_MAX:
            self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._timer.cancel()
        self._server.streams.discard(self)
