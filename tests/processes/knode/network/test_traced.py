"""The sockets of a traced pod beside the programs of its machine and of another host."""

import contextlib
import errno
import os
import signal

import pytest

from knode.network.traced import RouteLinks
from knode.runtime.tracer.sockets.known import NEWEST_KEPT
from tests.support.knode.network.traced_hosts import POD, SERVER, Hosts
from tests.support.knode.network.two_hosts import FAR, MACHINE

pytestmark = pytest.mark.needs('userns', 'busybox')

AGENT = """
import socket, sys
from knode.node.linux import loopback
marks = loopback.AddressMarks()
marks.add(loopback.published_mark(8080))
service = socket.create_server(('127.96.0.1', 8080), reuse_port=True)
input('reserved\\n')
published = socket.create_server(('', 8080), reuse_port=True)
print('published')
sys.stdin.read()
"""


@pytest.fixture
def hosts(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Hosts(stack, tmp_path)


def test_bound_and_unbound_sockets_reach_another_host_unless_the_pod_is_offline(hosts):
    hosts.serve(hosts.far)
    hosts.expect(FAR, MACHINE)
    assert hosts.output(f'print(socket().connect_ex(({FAR!r}, 8080)))', offline=True) == [str(errno.ENETUNREACH)]


def test_a_pod_has_a_port_that_a_program_of_the_machine_has_on_all_addresses(hosts):
    program = hosts.serve(hosts.machine)
    code = f'for host in "127.0.0.1", {POD!r}, "10.244.0.9", "10.96.0.9": print(socket().connect_ex((host, 8080)))'
    assert hosts.output(code) == [str(errno.ECONNREFUSED)] * 4
    assert hosts.pod(SERVER, address='10.244.1.2').stdout.readline() == 'listening\n'
    hosts.expect('10.244.1.2', POD)
    program.communicate()
    hosts.expect('10.244.1.2', POD)


def test_a_port_that_is_published_on_all_addresses_hides_no_pod_and_no_service(hosts):
    agent = hosts.python(hosts.machine, '-c', AGENT)
    assert agent.stdout.readline() == 'reserved\n'
    assert hosts.pod(SERVER, address='10.244.1.2').stdout.readline() == 'listening\n'
    print(file=agent.stdin, flush=True)
    assert agent.stdout.readline() == 'published\n'
    hosts.expect('10.244.1.2', POD)
    code = 'for host in "10.96.0.1", "10.244.0.9": print(socket().connect_ex((host, 8080)))'
    assert hosts.output(code) == ['0', str(errno.ECONNREFUSED)]


def test_a_pod_follows_the_route_of_a_service_until_the_next_agent_sweeps_it_away(hosts):
    assert hosts.pod(SERVER, address='10.244.1.2').stdout.readline() == 'listening\n'
    hosts.routes.set(('10.96.0.9', 80), [('10.244.1.2', 8080)])
    code = 's = create_connection(("10.96.0.9", 80)); print(s.recv(99).decode(), *s.getpeername())'
    assert hosts.output(code) == [f'{POD} 10.96.0.9 80']
    RouteLinks(hosts.routes.folder).sweep()
    assert 'Connection refused' in hosts.output(code)[-1]


def test_open_sockets_keep_their_addresses_while_many_others_come_and_go(hosts):
    assert hosts.pod(SERVER, address='10.244.1.2').stdout.readline() == 'listening\n'
    hosts.routes.set(('10.96.0.9', 80), [('10.244.1.2', 8080)])
    code = f"""
stream = create_connection(('10.96.0.9', 80))
local = socket(AF_UNIX)
local.bind('\\0kept')
for _ in range({2 * NEWEST_KEPT + 1}):
    socket(type=SOCK_DGRAM).connect(('127.0.0.1', 9))
for n in range({2 * NEWEST_KEPT + 1}):
    socket(AF_UNIX).bind('\\0other-%d' % n)
print(*stream.getpeername(), local.getsockname()[1:].decode())
"""
    assert hosts.output(code) == ['10.96.0.9 80 kept']


def test_data_flows_while_the_tracer_is_stopped(hosts):
    pod = hosts.pod("""
import os
listener = create_server(('', 80))
client = create_connection(('127.0.0.1', 80))
server, _ = listener.accept()
print('connected')
client.send(os.read(0, 99))
os.write(1, server.recv(99))
""")
    assert pod.stdout.readline() == 'connected\n'
    os.kill(pod.tracer, signal.SIGSTOP)
    try:
        print('echo', file=pod.stdin, flush=True)
        assert pod.stdout.readline() == 'echo\n'
    finally:
        os.kill(pod.tracer, signal.SIGCONT)


def test_connections_are_made_once_and_from_the_pods_address_while_signals_arrive(hosts):
    code = f"""
import signal
listener = create_server(('', 80))
signal.signal(signal.SIGALRM, lambda *_: None)
seen = set()
for microseconds in range(1, 600):
    client = socket()
    signal.setitimer(signal.ITIMER_REAL, microseconds / 1e6)
    client.connect(({POD!r}, 80))
    _, (host, port) = listener.accept()
    seen.add((host, port == client.getsockname()[1], client.getpeername()))
print(*seen)
"""
    assert hosts.output(code) == [str((POD, True, (POD, 80)))]


def test_a_datagram_for_ipv6_localhost_has_its_hop_limit_and_traffic_class_as_without_a_tracer(hosts):
    code = """from socket import *
s = socket(AF_INET6, SOCK_DGRAM)
s.bind(('::', 8080))
for name in IPV6_RECVHOPLIMIT, IPV6_RECVTCLASS:
    s.setsockopt(IPPROTO_IPV6, name, 1)
fields = [(IPPROTO_IPV6, IPV6_HOPLIMIT, bytes([7, 0, 0, 0])), (IPPROTO_IPV6, IPV6_TCLASS, bytes([32, 0, 0, 0]))]
for host, room in ('::1', 99), ('::1', 42), ('::1', 0), ('::ffff:127.0.0.1', 99):
    socket(AF_INET6, SOCK_DGRAM).sendmsg([b'.'], fields, 0, (host, 8080))
    print(s.recvmsg(1, room)[1:3])"""
    expected = hosts.python(hosts.machine, '-c', code).communicate()[0].splitlines()
    assert r'\x07' in expected[0]
    assert hosts.output(code) == expected
