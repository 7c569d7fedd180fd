"""TCPRoute, UDPRoute, TLSRoute and the annotation ssl-passthrough."""

import os
import socket
import ssl
import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import pytest

from kcore.contracts.ingress import INGRESSES, STREAMROUTES
from kingress.proxy import datagrams
from kingress.proxy.hello import HELLO_BYTES_MAX
from tests.lab.waiting import until_sync
from tests.support.kingress.gateways import address_of, backends, gateway, https, listeners, route, rule
from tests.support.kingress.lab import HTTP, HTTPS, PATIENCE_S, PODS, Lab, connect, fetch
from tests.support.ports import free_port

TCPROUTES, TLSROUTES, UDPROUTES = STREAMROUTES
TCP = {'name': 'tcp', 'port': 80, 'protocol': 'TCP'}
UDP = {'name': 'udp', 'port': 80, 'protocol': 'UDP'}
PASSTHROUGH = {'name': 'tls', 'port': 443, 'protocol': 'TLS', 'tls': {'mode': 'Passthrough'}}
PASS = {'ssl-passthrough': 'true'}


def outcome(get, host='', **where) -> str | int:
    try:
        return get(f'{host}/', tls=host, **where).outcome
    except ConnectionError, ssl.SSLError:
        return 'closed'


def send_and_end(sock: socket.socket, data: bytes) -> None:
    sock.sendall(data)
    sock.shutdown(socket.SHUT_WR)


def read_to_end(sock: socket.socket) -> bytes:
    return b''.join(iter(partial(sock.recv, 1 << 20), b''))


@pytest.mark.parametrize('size', [0, 5, 20_000_000])
def test_tcp_carries_an_answer_after_the_client_has_ended_its_half(lab: Lab, raw, size: int):
    gateway(lab, TCP)
    assert route(lab, backends('raw'), kind=TCPROUTES) == [{}]
    data = os.urandom(size)
    with connect(address_of(lab)) as client, ThreadPoolExecutor(1) as thread:
        thread.submit(send_and_end, client, data)
        server = raw()
        assert read_to_end(server) == data
        thread.submit(send_and_end, server, data + b'!')
        assert read_to_end(client) == data + b'!'
    until_sync(lambda: lab.controller.server.connections == 0)


def test_a_tcp_server_may_speak_first_outlives_its_route_and_passes_on_a_reset(lab: Lab, raw):
    gateway(lab, TCP)
    route(lab, backends('raw'), kind=TCPROUTES)
    with connect(address_of(lab)) as client:
        server = raw()
        route(lab, backends('a'), kind=TCPROUTES)
        lab.tick(1000)
        server.send(b'220')
        assert client.recv(9) == b'220'
        server.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
        server.close()
        with pytest.raises(ConnectionResetError):
            client.recv(9)


def test_tcp_follows_the_weights_of_the_oldest_route_and_skips_dead_endpoints(lab: Lab):
    get = gateway(lab, TCP)
    assert outcome(get) == 'closed'
    lab.service('half', free_port(), lab.ports['a'])
    route(lab, backends('half'), kind=TCPROUTES)
    assert route(lab, backends('c'), kind=TCPROUTES, name='second') == [{}]
    assert {outcome(get) for _ in range(4)} == {'a'}
    refs = backends('a', 'missing')['backendRefs'] + backends('b', weight=0)['backendRefs']
    assert route(lab, {'backendRefs': refs}, kind=TCPROUTES) == [{'ResolvedRefs': 'BackendNotFound'}]
    assert {outcome(get) for _ in range(40)} == {'a', 'closed'}


def test_an_endpoint_that_leads_back_to_the_gateway_is_refused(lab: Lab):
    get = gateway(lab, TCP)
    lab.service('loop', HTTP, address=address_of(lab))
    route(lab, backends('loop'), kind=TCPROUTES)
    assert outcome(get) == 'closed'


@pytest.fixture
def udp(lab: Lab):
    """A server behind a UDPRoute, and two of its clients."""
    new = partial(socket.socket, type=socket.SOCK_DGRAM)
    with new() as server, new() as first, new() as second:
        server.bind((PODS, 0))
        server.settimeout(PATIENCE_S)
        lab.service('dns', server.getsockname()[1], protocol='udp')
        gateway(lab, TCP, UDP)
        assert route(lab, backends('dns'), kind=UDPROUTES) == [{}]
        for client in (first, second):
            client.connect((address_of(lab), HTTP))
            client.settimeout(PATIENCE_S)
        yield server, first, second


def test_each_udp_client_has_its_own_flow_on_a_port_that_tcp_uses_too(lab: Lab, udp):
    server, *clients = udp
    assert listeners(lab) == {'tcp': (0, {}), 'udp': (1, {})}
    senders = set()
    for data in (b'x', b'', bytes(60_000)):
        for client in clients:
            client.send(data)
            got, sender = server.recvfrom(1 << 16)
            senders.add(sender)
            server.sendto(got + b'!', sender)
            assert client.recv(1 << 16) == data + b'!'
    assert len(senders) == 2
    assert route(lab, backends('a'), kind=UDPROUTES) == [{'ResolvedRefs': 'BackendNotFound'}]
    assert not lab.controller.server.datagrams.flows


def test_the_client_with_the_most_udp_flows_loses_its_longest_silent_one(lab: Lab, udp, monkeypatch):
    server, first, second = udp
    proxy = lab.controller.server.datagrams
    monkeypatch.setattr(proxy, 'flows_max', 3)
    with socket.socket(type=socket.SOCK_DGRAM) as modest, socket.socket(type=socket.SOCK_DGRAM) as third:
        modest.bind(('127.0.0.77', 0))
        for client in (modest, third):
            client.connect(first.getpeername())
        for client in (modest, first, second, first, third):
            client.send(b'x')
            server.recv(1)
        assert {peer for _, peer in proxy.flows} == {client.getsockname() for client in (modest, first, third)}


def test_a_failed_udp_flow_is_replaced_at_its_clients_next_datagram(lab: Lab, udp, monkeypatch):
    server, client, _ = udp
    proxy = lab.controller.server.datagrams
    client.send(b'1')
    server.recv(1)
    [failed] = proxy.flows.values()
    monkeypatch.setattr(failed, 'is_closed', True)
    client.send(b'2')
    assert server.recv(1) == b'2'
    [flow] = proxy.flows.values()
    assert flow is not failed


def test_udp_flows_are_limited_and_end_when_idle(lab: Lab, udp, monkeypatch):
    server, *clients = udp
    proxy = lab.controller.server.datagrams
    monkeypatch.setattr(proxy, 'flows_max', 1)
    for client in clients:
        client.send(b'x')
        server.recv(1)
        assert [peer for _, peer in proxy.flows] == [client.getsockname()]
    lab.tick(datagrams.IDLE_S)
    assert not proxy.flows


@pytest.mark.routing('HTTPRouteDisallowedKind')
def test_one_port_passes_tls_through_terminates_it_and_serves_https_by_server_name(lab: Lab):
    trust = lab.certificate('own', 'web.test', 'end.test')
    terminating = https('end.test', {'name': 'own'}) | {'protocol': 'TLS'}
    empty = PASSTHROUGH | {'name': 'empty', 'hostname': '*.empty.test'}
    get = gateway(lab, PASSTHROUGH, empty, terminating, https('web.test', {'name': 'own'}))
    parents = [{'sectionName': 'web.test'}, {'sectionName': 'tls'}]
    assert route(lab, rule('a'), parents=parents) == [{}, {'Accepted': 'NotAllowedByListeners'}]
    hosts = ['*.test', 'web.test', 'x.empty.test']
    for service, section in (('secure', 'tls'), ('b', 'end.test')):
        route(lab, backends(service), name=service, kind=TLSROUTES, hostnames=hosts, parents=[{'sectionName': section}])
    assert [outcome(get, host, trust=trust) for host in ('web.test', 'end.test')] == ['a', 'b']
    assert [outcome(get, host) for host in ('X.y.test', 'x.empty.test', 'x.org')] == ['secure', 'closed', 'closed']
    assert outcome(get, port=HTTPS) == 'closed'
    assert get('x.test/', tls='web.test').status == 421


def client_hello(host: str) -> bytes:
    sent = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), sent, server_hostname=host).do_handshake()
    return sent.read()


def in_records(message: bytes, size: int) -> bytes:
    """A handshake message in TLS records of this size."""
    pieces = (message[at : at + size] for at in range(0, len(message), size))
    return b''.join(b'\x16\x03\x01' + len(piece).to_bytes(2) + piece for piece in pieces)


@pytest.mark.parametrize('record_size', [10, 16_000])
def test_a_client_hello_in_pieces_reaches_the_backend_unchanged(lab: Lab, raw, record_size: int):
    lab.ingress('x.test/ raw', nginx=PASS)
    hello = in_records(client_hello('x.test')[5:], record_size)
    with connect(port=HTTPS) as client:
        client.sendall(hello[:20])
        assert outcome(fetch, 'y.test') == 404
        send_and_end(client, hello[20:])
        assert read_to_end(raw()) == hello


def test_a_connection_without_a_client_hello_is_closed_before_any_timeout(lab: Lab, monkeypatch):
    monkeypatch.setattr('kingress.proxy.server.HANDSHAKE_S', 2 * PATIENCE_S)
    lab.ingress('x.test/ secure', nginx=PASS)
    too_long = in_records(b'\x01' + (100_000).to_bytes(3) + bytes(HELLO_BYTES_MAX), 16_000)
    for garbage in (b'GET / HTTP/1.1\r\nHost: x.test\r\n\r\n', in_records(b'\x01\0\0\x02no', 9), too_long):
        with connect(port=HTTPS) as client, suppress(ConnectionError):
            client.sendall(garbage)
            assert read_to_end(client) == b''
    assert outcome(fetch, 'x.test') == 'secure'


def test_ssl_passthrough_takes_its_host_alone_and_keeps_source_ranges(lab: Lab):
    lab.ingress('own.x.test/ a', name='own')
    lab.ingress('*.x.test/ secure', nginx=PASS | {'allowlist-source-range': PODS})
    assert 'x-forwarded-for' not in fetch(tls='a.x.test', source=PODS).seen
    assert [outcome(fetch, host) for host in ('a.x.test', 'own.x.test')] == ['closed', 'a']


def test_ssl_passthrough_bypasses_neither_a_protection_nor_another_namespace(lab: Lab):
    lab.ingress('x.test/ secure', nginx=PASS | {'auth-url': 'http://a.default.svc'})
    assert outcome(fetch, 'x.test') == 503
    lab.ingress('x.test/admin a', name='admin', nginx={'allowlist-source-range': PODS})
    lab.ingress('x.test/ secure', nginx=PASS)
    assert outcome(fetch, 'x.test') == 503
    assert lab.warned('InvalidAnnotation', 'would bypass a protection of Ingress default/admin')
    lab.delete(INGRESSES, 'admin')
    lab.ingress('x.test/ a')
    lab.ingress('x.test/ b', name='other/newer', nginx=PASS)
    assert outcome(fetch, 'x.test') == 'a'
