"""The ports that a traced pod can have, where its TCP connections lead, and which ones it accepts."""

import ctypes
import os
import socket
import struct

import pytest

from knode.node.linux import loopback
from knode.node.linux.permits import INGRESS
from tests.support.tracer.networked import (
    GATEWAY,
    NEIGHBOUR,
    NODE,
    OUTER,
    POD,
    RANGES,
    REAL_LOCALHOST,
    STRANGER,
    client,
    enter_new_machine,
    listener,
    real,
)
from tests.support.tracer.running import Fork, outcome

pytestmark = pytest.mark.needs('root', 'userns')

LIBC = ctypes.CDLL(None)


def abort(sock):
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
    sock.close()


def first_words(server):
    """What the next client has sent, for a server that does not ask who that is."""
    server.setblocking(True)
    return os.read(LIBC.accept(server.fileno(), None, None), 99)


def test_both_ends_of_a_connection_inside_the_pod_see_the_address_that_was_dialled(networked):
    def run(_):
        server = listener('0.0.0.0', 80)
        seen = []
        for host in ('127.0.0.1', '0.0.0.0', POD):
            sock = client((host, 80))
            accepted, peer = server.accept()
            assert peer == accepted.getpeername() == sock.getsockname()
            assert accepted.getsockname() == sock.getpeername()
            seen.append(sock.getpeername())
        return server.getsockname(), seen

    assert networked(run) == (('0.0.0.0', 80), [('127.0.0.1', 80), ('127.0.0.1', 80), (POD, 80)])


def test_a_port_is_not_bound_on_both_localhost_and_all_addresses_and_no_foreign_address_is(networked):
    def run(_):
        refusals = []
        for port, hosts in enumerate([('127.0.0.1', '0.0.0.0'), ('0.0.0.0', '127.0.0.1')], 8080):
            with listener(hosts[0], port):
                refusals.append(outcome(listener, hosts[1], port))
        with listener('127.0.0.1', 8082), listener(POD, 8082):
            return [*refusals, outcome(listener, NEIGHBOUR, 8083)]

    assert networked(run) == ['EADDRINUSE', 'EADDRINUSE', 'EADDRNOTAVAIL']


def test_a_port_that_the_machine_uses_or_publishes_is_served_at_its_substitute(networked):
    def run(machine):
        machine.listener('0.0.0.0', 8080)
        machine.mark(loopback.published_mark(8081))
        seen = []
        for port, real_port in ((8080, loopback.substitute(8080)), (8081, loopback.substitute(8081)), (8082, 8082)):
            server = listener('0.0.0.0', port)
            machine.client((real(POD), real_port))
            accepted, peer = server.accept()
            seen.append((accepted.getsockname(), peer[0]))
        return seen

    assert networked(run) == [((POD, port), GATEWAY) for port in (8080, 8081, 8082)]


def test_a_program_on_all_addresses_sees_the_outer_address_and_never_answers_for_a_pod_or_a_service(networked):
    def run(machine):
        everywhere = machine.listener('0.0.0.0', 8080)
        on_node = machine.listener(NODE, 8081)
        seen = []
        for server, port in ((everywhere, 8080), (on_node, 8081)):
            for source in (None, '0.0.0.0'):
                sock = client((NODE, port), source)
                assert sock.getpeername() == (NODE, port)
                seen.append(server.accept().getpeername()[0])
        return seen, [outcome(client, (host, 8080)) for host in (NEIGHBOUR, '10.96.0.9', '127.0.0.1')]

    assert networked(run) == ([OUTER, OUTER, real(POD), real(POD)], ['ECONNREFUSED'] * 3)


def test_without_an_outer_address_a_program_on_all_addresses_is_not_reached(networked):
    def run(machine):
        machine.listener('0.0.0.0', 8080)
        return outcome(client, (NODE, 8080))

    assert networked(run, outer='') == 'ECONNREFUSED'


def test_localhost_accepts_only_the_pods_own_connections_even_one_that_has_closed(networked):
    def run(machine):
        server = listener('127.0.0.1', 8080)
        stranger = machine.client((REAL_LOCALHOST, 8080), real(STRANGER))
        abort(machine.client((REAL_LOCALHOST, 8080), real(POD)))
        words = []
        for source in (None, POD):
            with client(('127.0.0.1', 8080), source) as own:
                own.send(b'own')
            words.append(first_words(server))
        return words, outcome(stranger.recv, 1)

    assert networked(run) == ([b'own', b'own'], 'ECONNRESET')


def test_the_pods_connection_to_its_address_lets_no_closed_one_pass_as_localhost(networked):
    def run(machine):
        server = listener('0.0.0.0', 8080)
        abort(machine.client((real(POD), 8080), REAL_LOCALHOST))
        own = client((POD, 8080))
        return server.accept()[1] == own.getsockname()

    assert networked(run)


def test_an_isolated_pod_accepts_only_the_permitted_clients_at_the_port_that_it_has_asked_for(networked):
    def run(machine):
        machine.permit(INGRESS, NEIGHBOUR, port=80)
        server = listener('0.0.0.0', 80)
        at = real(POD), loopback.substitute(80)
        denied = machine.client(at, real(STRANGER))
        abort(machine.client(at, real(STRANGER)))
        machine.client(at, real(NEIGHBOUR)).send(b'permitted')
        return first_words(server), outcome(denied.recv, 1)

    assert networked(run) == (b'permitted', 'ECONNRESET')


def test_a_stream_ignores_the_address_of_a_message_and_has_no_fast_open(networked):
    def run(_):
        server = listener('127.0.0.1', 8080)
        sock = client(('127.0.0.1', 8080))
        sock.sendto(b'hello', ('169.254.0.1', 1))
        fast = outcome(socket.socket().sendto, b'hello', socket.MSG_FASTOPEN, ('127.0.0.1', 8080))
        return server.accept()[0].recvfrom(9), fast

    assert networked(run) == ((b'hello', None), 'ENOTSUP')


def test_a_pod_on_a_nodes_network_accepts_at_its_address_what_comes_from_the_shared_localhost(networked):
    def run(machine):
        server = listener('0.0.0.0', 8080)
        abort(machine.client((real(POD), 8080), REAL_LOCALHOST))
        client((POD, 8080))
        return server.accept()[1][0]

    assert networked(run, is_node=True) == '127.0.0.1'


def test_a_unix_socket_is_served_beside_those_of_ip(networked):
    def run(machine):
        machine.permit(INGRESS)
        server = socket.socket(socket.AF_UNIX)
        server.bind('\0server')
        server.listen()
        sock = socket.socket(socket.AF_UNIX)
        sock.connect('\0server')
        sock.send(b'hello')
        return first_words(server)

    assert networked(run) == b'hello'


def test_a_service_keeps_a_port_that_a_component_shares_on_all_addresses_and_a_pod_does_not():
    def run():
        enter_new_machine()
        addresses = loopback.AddressMap(0, RANGES)
        with socket.create_server(('0.0.0.0', 8080), reuse_port=True):
            return [addresses.real_port(socket.SOCK_STREAM, real(host), 8080) for host in ('10.96.0.9', POD)]

    assert Fork(run).result() == [8080, loopback.substitute(8080)]
