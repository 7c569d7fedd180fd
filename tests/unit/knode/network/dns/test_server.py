"""The DNS server over the wire: cluster names, forwarded queries, and invalid messages."""

import asyncio
import contextlib
import os
import socket
from collections.abc import AsyncIterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import pytest
from hypothesis import given
from hypothesis import strategies as st
from prometheus_client import CollectorRegistry

from kcore.env import Env
from kcore.tasks import start_detached, stop
from knode.network.dns import forward, messages
from knode.network.dns import server as module
from knode.network.dns.corefile import parse
from knode.network.dns.forward import DnsForwarder
from knode.network.dns.server import DnsServer
from knode.network.dns.zone import Answer, Record, Zone, ZoneSources
from tests.lab.waiting import until
from tests.support.cost import steps

NET = f'127.{40 + os.getpid() % 20}.{os.getpid() // 20 % 250}'
HOST = f'{NET}.201'
OTHER = f'{NET}.202'
PORT = 10053
WITHIN_S = 30.0
MANY = 200


def piece(count: int) -> dict[str, Any]:
    return {
        'metadata': {'name': 'x', 'namespace': 'ns', 'labels': {}},
        'addressType': 'IPv4',
        'ports': [{'name': 'p', 'port': 1}],
        'endpoints': [{'addresses': [f'127.64.1.{n}']} for n in range(2, count + 2)],
    }


def services(key: str) -> dict[str, Any] | None:
    name = key.partition('/')[2]
    spec = {
        'web': {'clusterIP': '127.96.0.5', 'ports': [{'name': 'http', 'port': 80}]},
        'many': {'clusterIP': 'None', 'ports': [{'name': 'p', 'port': 1}]},
        'few': {'clusterIP': 'None', 'ports': [{'name': 'p', 'port': 1}]},
        'out': {'type': 'ExternalName', 'externalName': 'example.com'},
        'big': {'type': 'ExternalName', 'externalName': 'big.example'},
    }.get(name)
    return {'metadata': {'name': name, 'namespace': 'ns'}, 'spec': spec} if spec else None


SOURCES = ZoneSources(
    service=services,
    service_at=lambda ip: [],
    slices=lambda key: [piece(MANY if key == 'ns/many' else 3)],
    slices_at=lambda ip: [],
    namespace=lambda name: True,
)


class Outside(asyncio.DatagramProtocol):
    """The machine's name server: knows example.com and big.example, says NXDOMAIN to the rest."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.silent = False
        self.ignored = 0
        self.truncates = True

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def answer(self, data: bytes, *, truncates: bool = False) -> bytes:
        query = dns.message.from_wire(data)
        name = query.question[0].name.to_text()
        if data != forward.PROBE:
            self.asked.append(name)
        response = dns.message.make_response(query)
        if name == 'example.com.':
            response.answer.append(dns.rrset.from_text(name, 60, 'IN', 'A', '93.184.216.34'))
        elif name == 'big.example.':
            response.answer += [dns.rrset.from_text(name, 60, 'IN', 'A', f'192.0.2.{n}') for n in range(MANY)]
        else:
            response.set_rcode(dns.rcode.NXDOMAIN)
        return response.to_wire(max_size=max(query.payload, 512) if truncates else 65_535, prefer_truncation=True)

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.ignored += self.silent and data != forward.PROBE
        if not self.silent:
            self.transport.sendto(self.answer(data, truncates=self.truncates), addr)

    async def stream(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        answer = self.answer(await reader.readexactly(int.from_bytes(await reader.readexactly(2))))
        writer.write(len(answer).to_bytes(2) + answer)
        writer.close()


@pytest.fixture
async def world(env: Env) -> AsyncIterator[SimpleNamespace]:
    loop = asyncio.get_running_loop()
    outside = Outside()
    transport, _ = await loop.create_datagram_endpoint(lambda: outside, (OTHER, PORT))
    stream = await asyncio.start_server(outside.stream, OTHER, PORT)
    made = SimpleNamespace(outside=outside, servers=[f'{OTHER}#{PORT}'], registry=CollectorRegistry())
    made.server = server = DnsServer(
        env, Zone(SOURCES, 'cluster.local', '127.96.0.10'), DnsForwarder(lambda: made.servers), made.registry
    )
    task = start_detached('dns', server.run(HOST, PORT))
    await until(lambda: server._group)
    yield made
    await stop(task)
    transport.close()
    stream.close()


class Asking(asyncio.DatagramProtocol):
    def __init__(self) -> None:
        self.got: asyncio.Queue[bytes] = asyncio.Queue()

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.got.put_nowait(data)


async def raw(data: bytes) -> bytes:
    loop = asyncio.get_running_loop()
    transport, asking = await loop.create_datagram_endpoint(Asking, remote_addr=(HOST, PORT))
    try:
        transport.sendto(data)
        async with asyncio.timeout(WITHIN_S):
            return await asking.got.get()
    finally:
        transport.close()


async def ask(name: str, kind: str = 'A', **more: Any) -> dns.message.Message:
    query = dns.message.make_query(name, kind, **more)
    answer = dns.message.from_wire(await raw(query.to_wire()))
    assert answer.id == query.id
    return answer


async def ask_stream(*names: str) -> list[dns.message.Message]:
    """Send all queries at once on one TCP connection, and return the answers."""
    reader, writer = await asyncio.open_connection(HOST, PORT)
    wires = [dns.message.make_query(n, 'A').to_wire() for n in names]
    writer.write(b''.join(len(w).to_bytes(2) + w for w in wires))
    async with asyncio.timeout(WITHIN_S):
        answers = [await reader.readexactly(int.from_bytes(await reader.readexactly(2))) for _ in names]
    writer.close()
    return [dns.message.from_wire(a) for a in answers]


def addresses(answer: dns.message.Message) -> list[str]:
    return [r.to_text() for s in answer.answer for r in s if s.rdtype == 1]


async def test_only_queries_that_get_records_count_as_resolved(world):
    resolved = []
    world.server.on_resolved = lambda name, answer: resolved.append(name)
    for name in ('web.ns.svc.cluster.local', 'none.ns.svc.cluster.local', 'example.com', 'none.example'):
        await ask(name)
    assert resolved == ['web.ns.svc.cluster.local', 'example.com']


async def test_cluster_names_are_answered_authoritatively_in_any_letter_case(world):
    answer = await ask('WEB.ns.svc.Cluster.LOCAL')
    assert addresses(answer) == ['127.96.0.5']
    assert answer.flags & dns.flags.AA
    assert answer.answer[0].name.to_text() == 'WEB.ns.svc.Cluster.LOCAL.'
    assert world.outside.asked == []


async def test_a_negative_answer_has_the_soa_record_with_its_ttl(world):
    for name, kind, code in (('nosuch.ns.svc', 'A', dns.rcode.NXDOMAIN), ('web.ns.svc', 'AAAA', dns.rcode.NOERROR)):
        answer = await ask(f'{name}.cluster.local', kind)
        assert (answer.rcode(), answer.answer) == (code, [])
        assert answer.authority[0].to_text().startswith('cluster.local. 5 IN SOA ns.dns.cluster.local.')


async def test_several_addresses_are_returned_in_changing_order(world):
    first = {addresses(await ask('few.ns.svc.cluster.local'))[0] for _ in range(60)}
    assert first == {'127.64.1.2', '127.64.1.3', '127.64.1.4'}


@pytest.mark.parametrize(
    ('name', 'truncates', 'fitting'),
    [
        ('many.ns.svc.cluster.local', True, 29),
        ('big.ns.svc.cluster.local', True, 27),
        ('big.example', True, 30),
        ('big.example', False, 30),
    ],
)
async def test_a_long_answer_has_the_records_that_fit_and_is_whole_over_tcp_or_edns(world, name, truncates, fitting):
    world.outside.truncates = truncates
    cut = await ask(name)
    assert cut.flags & dns.flags.TC
    assert len(addresses(cut)) == fitting
    for whole in (await ask(name, use_edns=0, payload=4096), *await ask_stream(name)):
        assert not whole.flags & dns.flags.TC
        assert len(addresses(whole)) == MANY


async def test_truncated_answers_spread_over_all_addresses(world):
    seen = {address for _ in range(4) for address in addresses(await ask('many.ns.svc.cluster.local'))}
    assert len(seen) > 29


def test_srv_records_stay_when_the_addresses_of_their_targets_do_not_fit():
    found = Answer(
        records=(Record('a', 'SRV', '0 100 80 b.'),), extra=tuple(Record('b', 'A', f'10.0.0.{n}') for n in range(MANY))
    )
    query = messages.parse(dns.message.make_query('a', 'SRV', use_edns=0, payload=512, pad=128).to_wire())
    cut = dns.message.from_wire(messages.build(query, found, Record('', '', ''), query.bytes_max))
    assert cut.flags & dns.flags.TC
    assert [len(rrset) for rrset in (*cut.answer, *cut.additional)] == [1, 28]


async def test_external_names_are_forwarded_over_udp_and_tcp(world):
    answer = await ask('example.com')
    assert addresses(answer) == ['93.184.216.34']
    assert (await ask('nosuch.example')).rcode() == dns.rcode.NXDOMAIN
    assert world.outside.asked == ['example.com.', 'nosuch.example.']
    both = await ask_stream('example.com', 'web.ns.svc.cluster.local')
    assert sorted(a for answer in both for a in addresses(answer)) == ['127.96.0.5', '93.184.216.34']


@pytest.mark.parametrize('turns', range(1, 7))
async def test_a_forwarded_query_that_is_cancelled_at_any_moment_closes_its_socket(world, turns):
    world.outside.silent = True
    sock = socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)

    async def connect(host, port, kind):
        sock.connect((host, port))
        return sock

    query = dns.message.make_query('example.com', 'A').to_wire()
    asking = start_detached('query', DnsForwarder(list, connect).ask(query, stream=False, servers=world.servers))
    for _ in range(turns):
        await asyncio.sleep(0)
    await stop(asking)

    assert sock.fileno() == -1


async def test_a_forwarder_ignores_datagrams_that_are_too_short_or_have_another_id():
    query = dns.message.make_query('example.com', 'A', id=1)
    answer = dns.message.make_response(query).to_wire()[: forward.HEAD_BYTES]
    ours, server = socket.socketpair(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)

    async def connect(host, port, kind):
        return ours

    with server:
        for datagram in (answer[:-1], b'\0\2' + answer[2:], answer):
            server.send(datagram)
        assert await DnsForwarder(list, connect).ask(query.to_wire(), stream=False, servers=[OTHER]) == answer


async def test_an_external_cname_is_resolved_or_returned_alone_if_no_server_answers(world):
    answer = await ask('out.ns.svc.cluster.local')
    assert [s.to_text() for s in answer.answer] == [
        'out.ns.svc.cluster.local. 5 IN CNAME example.com.',
        'example.com. 5 IN A 93.184.216.34',
    ]
    world.servers = []
    answer = await ask('out.ns.svc.cluster.local')
    assert [s.to_text() for s in answer.answer] == ['out.ns.svc.cluster.local. 5 IN CNAME example.com.']


async def test_the_next_name_server_is_asked_when_one_refuses_or_is_silent(world, monkeypatch):
    world.servers = [f'{NET}.203#{PORT}', f'{OTHER}#{PORT}']
    assert addresses(await ask('example.com')) == ['93.184.216.34']
    monkeypatch.setattr(forward, 'TRY_S', 0.05)
    world.outside.silent = True
    assert (await ask('example.com')).rcode() == dns.rcode.SERVFAIL
    assert world.outside.asked == ['example.com.']


@pytest.fixture
async def first(world, monkeypatch):
    """A silent name server that is listed before the other. A query waits for it without end."""
    server = Outside()
    server.silent = True
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: server, (f'{NET}.203', PORT))
    world.servers.insert(0, f'{NET}.203#{PORT}')
    monkeypatch.setattr(forward, 'LATE_S', 0)
    monkeypatch.setattr(forward, 'TRY_S', 2 * WITHIN_S)
    yield server
    transport.close()


async def test_a_dead_name_server_is_avoided_until_it_answers_a_probe(world, first, monkeypatch):
    monkeypatch.setattr(forward, 'PROBE_S', 0.05)
    slow = start_detached('query', ask('example.com'))
    await until(lambda: world.server._forwarder._silent)
    await stop(slow)
    monkeypatch.setattr(forward, 'LATE_S', WITHIN_S)
    for _ in range(3):
        assert addresses(await ask('example.com')) == ['93.184.216.34']
    assert first.ignored == 1
    first.silent = False
    async with asyncio.timeout(WITHIN_S):
        while not first.asked:
            await ask('example.com')


async def test_a_server_that_is_slow_for_one_name_keeps_its_place(world, first, monkeypatch):
    probes = []

    def receive(data, sender):
        if data == forward.PROBE:
            probes.append(data)
        if b'slow' not in data:
            first.transport.sendto(first.answer(data), sender)

    monkeypatch.setattr(forward, 'PROBE_S', WITHIN_S)
    first.datagram_received = receive
    slow = start_detached('query', ask('slow.example'))
    await until(lambda: probes and not world.server._forwarder._doubted)
    await stop(slow)
    await ask('example.com')
    assert (first.asked, world.outside.asked) == (['example.com.'], [])


async def test_beyond_the_limit_forwarded_queries_fail_at_once_and_cluster_names_still_resolve(world, monkeypatch):
    monkeypatch.setattr(module, 'FORWARDS_MAX', 0)
    assert (await ask('example.com')).rcode() == dns.rcode.SERVFAIL
    assert addresses(await ask('web.ns.svc.cluster.local')) == ['127.96.0.5']


async def test_a_message_that_is_no_valid_query_is_refused_or_ignored(world):
    notify = dns.message.make_query('a', 'A')
    notify.set_opcode(dns.opcode.NOTIFY)
    empty = dns.message.Message()
    chaos = dns.message.make_query('version.bind', 'TXT', 'CH')
    for query, code in ((notify, dns.rcode.NOTIMP), (empty, dns.rcode.FORMERR), (chaos, dns.rcode.REFUSED)):
        assert dns.message.from_wire(await raw(query.to_wire())).rcode() == code
    assert messages.parse(b'') is None
    assert messages.parse(dns.message.make_response(notify).to_wire()) is None


async def test_a_connection_beyond_the_limit_and_an_idle_connection_are_closed(world, monkeypatch):
    monkeypatch.setattr(module, 'CONNECTIONS_MAX', 1)
    first, held = await asyncio.open_connection(HOST, PORT)
    second, other = await asyncio.open_connection(HOST, PORT)
    query = dns.message.make_query('web.ns.svc.cluster.local', 'A').to_wire()
    async with asyncio.timeout(WITHIN_S):
        with contextlib.suppress(ConnectionResetError):
            assert await second.read() == b''
        monkeypatch.setattr(module, 'IDLE_S', 0.05)
        held.write(len(query).to_bytes(2) + query)
        answer = await first.readexactly(int.from_bytes(await first.readexactly(2)))
        assert addresses(dns.message.from_wire(answer)) == ['127.96.0.5']
        with contextlib.suppress(ConnectionResetError):
            assert await first.read() == b''
    held.close()
    other.close()


async def test_requests_and_responses_are_counted_as_coredns_counts_them(world):
    await ask('web.ns.svc.cluster.local')
    await ask('nosuch.ns.svc.cluster.local')
    await ask('example.com')
    value = world.registry.get_sample_value
    where = {'server': 'dns://:53', 'zone': 'cluster.local.', 'view': ''}
    assert value('coredns_dns_requests_total', {**where, 'proto': 'udp', 'family': '1', 'type': 'A'}) == 2
    for code, zone, plugin in (
        ('NOERROR', 'cluster.local.', 'kubernetes'),
        ('NXDOMAIN', 'cluster.local.', 'kubernetes'),
        ('NOERROR', '.', 'forward'),
    ):
        assert value('coredns_dns_responses_total', {**where, 'zone': zone, 'rcode': code, 'plugin': plugin}) == 1
    assert value('coredns_dns_request_duration_seconds_count', where) == 2


@given(st.binary(max_size=600))
def test_arbitrary_bytes_do_not_crash_the_parser(data):
    found = messages.parse(data)
    assert found is None or isinstance(found, bytes | messages.Query)


LABEL = st.from_regex(r'[a-z0-9_]([a-z0-9_-]{0,20}[a-z0-9_])?', fullmatch=True)


@given(st.lists(LABEL, min_size=1, max_size=6), st.sampled_from(['A', 'AAAA', 'SRV', 'PTR', 'TXT', 'CNAME', 'ANY']))
def test_every_query_in_the_zone_has_an_answer_that_can_be_encoded(labels, kind):
    zone = Zone(SOURCES, 'cluster.local', '127.96.0.10')
    asked = dns.message.make_query('.'.join([*labels, 'cluster.local']), kind)
    query = messages.parse(asked.to_wire())
    assert isinstance(query, messages.Query)
    answer = zone.answer(query.name, query.type)
    assert answer is not None
    wire = messages.build(query, answer, zone.authority(), query.bytes_max)
    assert len(wire) <= query.bytes_max
    assert dns.message.from_wire(wire).question == asked.question


def test_a_malformed_response_of_another_server_yields_no_records():
    assert messages.answer_in(b'nonsense') == Answer('SERVFAIL')
    assert Answer(records=(Record('a', 'A', '1.2.3.4'),)).code == 'NOERROR'


@pytest.mark.parametrize('kind', ['A', 'AXFR'])
async def test_a_repeated_query_is_answered_with_its_own_id(world, kind):
    answers = []
    for number in (1, 65_535):
        query = dns.message.make_query('web.ns.svc.cluster.local', kind, id=number)
        world.server.handle_query(query.to_wire(), answers.append, '127.0.0.1', stream=False)
    assert [dns.message.from_wire(answer).id for answer in answers] == [1, 65_535]


async def test_a_zone_transfer_is_not_forwarded(world):
    assert (await ask('example.com', 'AXFR')).rcode() == dns.rcode.REFUSED
    assert not world.outside.asked


async def test_a_client_that_fills_the_limit_of_forwarded_queries_yields_to_another(world, monkeypatch):
    monkeypatch.setattr(module, 'FORWARDS_MAX', 2)
    world.outside.silent = True
    with socket.socket(type=socket.SOCK_DGRAM) as greedy:
        greedy.bind((f'{NET}.203', 0))
        for _ in range(2):
            greedy.sendto(dns.message.make_query('example.com', 'A').to_wire(), (HOST, PORT))
        await until(lambda: world.outside.ignored == 2)
    world.outside.silent = False
    assert addresses(await ask('example.com')) == ['93.184.216.34']


@pytest.mark.parametrize('kind', ['A', 'SRV'])
def test_the_cost_of_an_answer_is_linear_in_ports_and_endpoints(kind):
    def cost(count):
        ports = [{'name': f'p{n}', 'port': n + 1} for n in range(count if kind == 'A' else 1)]
        zone = Zone(replace(SOURCES, slices=lambda key: [piece(count) | {'ports': ports}]), 'cluster.local', '')
        query = messages.parse(dns.message.make_query('many.ns.svc.cluster.local', kind).to_wire())

        def answer():
            messages.build(query, zone.answer(query.name, kind), zone.authority(), 65_535)

        answer()  # both sizes find their records' data cached
        return steps(answer)

    assert cost(240) < 5 * cost(60)


async def test_a_rewritten_name_gets_the_answer_of_its_stub_domain_under_its_own_name(world: SimpleNamespace) -> None:
    world.servers = []
    rules = f'test {{\n rewrite name suffix .test .com answer auto\n forward com {OTHER}:{PORT}\n}}'
    world.server.names.blocks = parse({'a.server': rules})
    for answer in (await ask('example.test'), *await ask_stream('example.test')):
        assert [rrset.to_text() for rrset in answer.answer] == ['example.test. 5 IN A 93.184.216.34']
    assert (await ask('other.test')).rcode() == dns.rcode.NXDOMAIN
    assert (await ask('example.com')).rcode() == dns.rcode.SERVFAIL


async def test_a_query_by_tcp_is_counted_as_such(world):
    await ask_stream('web.ns.svc.cluster.local')
    labels = {'server': 'dns://:53', 'zone': 'cluster.local.', 'view': '', 'family': '1', 'type': 'A'}
    counts = [
        world.registry.get_sample_value('coredns_dns_requests_total', labels | {'proto': p}) for p in ('tcp', 'udp')
    ]
    assert counts == [1, None]
