"""How the proxy keeps other programs of the machine from answering in the place of the cluster."""

import asyncio
import contextlib
import errno
import os
import socket
from dataclasses import replace
from types import SimpleNamespace

import pytest

from kcore.ports import bind_error, spare_address
from knode.network.netns.aliases import Masqueraded
from knode.network.proxy import sockets
from knode.network.proxy.dial import Dial
from knode.network.proxy.model import NOTHING, Backend, Frontend, Plan, Target
from knode.network.proxy.ports import Ports
from knode.network.proxy.route import Route
from knode.network.proxy.traced import publish_route
from knode.network.proxy.udp import Flow
from knode.network.proxy.work import Work
from knode.network.traced import TracedNetwork
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.linux import loopback
from knode.node.linux.policies import masquerade_link
from tests.support.ports import free_port, free_ports

TCP = socket.SOCK_STREAM
LOCALHOST = '127.0.0.1'
CLIENT = '127.95.252.2'
POD = '127.95.252.3'
OTHER_POD = '127.95.252.4'
SERVICE = '127.127.252.3'
NODE = '127.159.2.3'
BALANCER = '127.223.2.3'
OUTER = '127.1.2.3'
"""Stands for the machine's outer address, so that no socket leaves the loopback interface."""


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def work_of(env, tmp_path, stack, monkeypatch):
    """Builds the `Work` of a kind of node. If pods have networks of their own, POD is one and OTHER_POD is not."""
    monkeypatch.setattr(loopback, '_MARKS', f'\0test/{os.getpid()}/')
    monkeypatch.setattr(sockets, 'outer_address', lambda: OUTER)

    def make(kind):
        networks = traced = None
        if kind.endswith('namespaces'):
            node = SimpleNamespace(covers=lambda ip: False) if kind.startswith('private') else None
            networks = SimpleNamespace(node=node, has=POD.__eq__)
        elif kind.endswith('traced'):
            mode = 'private' if kind.startswith('private') else 'own'
            config = NodeConfig(
                name='n', kubeconfig='/dev/null', data_dir=tmp_path, pod_network=mode, loopback_block=31
            )
            traced = TracedNetwork(config, AddressPool())
            traced.marks.add(POD)
            stack.callback(traced.marks.clear)
        return Work(env, lambda: 24, networks, traced=traced)

    return make


@pytest.fixture
def taken(stack):
    """A port that seems taken on all addresses, for TCP and UDP: it is bound at the address that the proxy tries."""
    port = free_port()
    stack.enter_context(socket.create_server((spare_address(), port)))
    stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((spare_address(), port))
    return port


@pytest.mark.parametrize(
    ('kind', 'client', 'ip', 'dialled'),
    [
        ('plain', CLIENT, LOCALHOST, OUTER),
        ('plain', CLIENT, NODE, OUTER),
        ('plain', CLIENT, '192.0.2.1', '192.0.2.1'),
        ('plain', CLIENT, SERVICE, None),
        ('plain', CLIENT, BALANCER, None),
        ('plain', LOCALHOST, SERVICE, SERVICE),
        ('plain', CLIENT, OTHER_POD, OTHER_POD),
        ('namespaces', CLIENT, OTHER_POD, OTHER_POD),
        ('traced', CLIENT, OTHER_POD, OTHER_POD),
        ('traced', CLIENT, '2001:db8::1', '2001:db8::1'),
        ('private namespaces', CLIENT, POD, POD),
        ('private namespaces', CLIENT, OTHER_POD, None),
    ],
)
async def test_a_pod_reaches_a_program_on_all_addresses_only_at_the_outer_one(
    work_of, taken, *, kind, client, ip, dialled
):
    assert work_of(kind).real(TCP, client, (ip, taken)) == (dialled and (dialled, taken))


@pytest.mark.parametrize(('ip', 'real'), [('10.244.252.3', POD), ('10.244.252.4', None)])
async def test_a_private_address_leads_only_to_a_traced_pod_that_has_it(work_of, monkeypatch, ip, real):
    monkeypatch.setattr(sockets, 'bind_error', lambda *trial: errno.EADDRINUSE)
    port = free_port()
    assert work_of('private traced').real(TCP, CLIENT, (ip, port)) == (real and (real, port))


def test_the_outer_address_is_the_nodes_or_else_the_machines_and_one_is_needed(work_of, taken, monkeypatch):
    assert sockets.for_pods(TCP, (LOCALHOST, taken), '192.0.2.1') == ('192.0.2.1', taken)
    assert sockets.for_pods(TCP, (LOCALHOST, taken)) == (OUTER, taken)
    monkeypatch.setattr(sockets, 'outer_address', str)
    with pytest.raises(ConnectionRefusedError, match='another program of the machine has the port'):
        sockets.for_pods(TCP, (LOCALHOST, taken))


def test_a_listener_at_the_very_address_is_reached_unless_the_kernel_cannot_tell(taken, stack, monkeypatch):
    def unsupported(*query):
        raise OSError(errno.EPROTONOSUPPORT, 'no sock_diag')

    stack.enter_context(socket.create_server((SERVICE, taken)))
    assert sockets.for_pods(TCP, (SERVICE, taken)) == (SERVICE, taken)
    monkeypatch.setattr(sockets, 'has_listener', unsupported)
    with pytest.raises(ConnectionRefusedError):
        sockets.for_pods(TCP, (SERVICE, taken))


@pytest.mark.parametrize(
    ('kind', 'ip', 'source'),
    [('plain', POD, OUTER), ('traced', OTHER_POD, OUTER), ('traced', POD, CLIENT), ('plain', '192.0.2.1', None)],
)
async def test_a_backend_that_may_listen_on_all_addresses_sees_the_nodes_address(work_of, taken, kind, ip, source):
    work = work_of(kind)
    work.address = OUTER
    made = []
    work.toward(TCP, CLIENT, (ip, taken), made.append)
    with made[0] as unconnected:
        assert unconnected.getsockname()[0] == (source or socket.inet_ntoa(bytes(4)))


async def test_a_backend_whose_port_another_program_has_is_passed_over(work_of, taken, stack):
    work = work_of('plain')
    balancer = stack.enter_context(socket.create_server((LOCALHOST, 0)))
    backends = [Backend(SERVICE, taken), Backend(SERVICE, taken, via=balancer.getsockname())]
    answered = asyncio.get_running_loop().create_future()
    Dial(CLIENT, [*backends], work, lambda *answer: answered.set_result(answer), 30)
    end, backend = await answered
    end.abort()
    assert (backend, work.failed) == (backends[1], 1)
    accepted, (client, _) = balancer.accept()
    accepted.close()
    assert client == CLIENT


async def test_datagrams_pass_over_a_backend_whose_port_another_program_has(work_of, taken, stack):
    second = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK))
    second.bind((POD, 0))
    backends = [Backend(SERVICE, taken), Backend(*second.getsockname())]
    flow = Flow(SimpleNamespace(), (CLIENT, 1), [*backends], work_of('plain'), 'd/s')
    stack.callback(flow.close)
    assert flow.backend == backends[1]
    flow.send(memoryview(b'hello'))
    assert await asyncio.get_running_loop().sock_recv(second, 9) == b'hello'


def allocate(ports, *frontends):
    ports.set('ns/s', Plan({}, {}, allocated=frozenset(frontends)))


def is_kept(frontend):
    return bind_error(TCP, frontend.ip, frontend.port) == errno.EADDRINUSE


@pytest.mark.parametrize(
    ('kind', 'protocol', 'ip', 'is_shown'),
    [
        ('plain', 'TCP', NODE, True),
        ('plain', 'TCP', '127.128.255.3', True),
        ('plain', 'TCP', OUTER, True),
        ('plain', 'UDP', NODE, False),
        ('plain', 'TCP', BALANCER, False),
        ('namespaces', 'TCP', BALANCER, False),
        ('traced', 'TCP', BALANCER, False),
        ('private namespaces', 'TCP', BALANCER, True),
        ('private traced', 'TCP', BALANCER, True),
        ('private traced', 'TCP', SERVICE, False),
    ],
)
async def test_a_port_that_users_are_shown_is_kept_while_it_is_allocated(
    work_of, stack, *, kind, protocol, ip, is_shown
):
    work = work_of(kind)
    work.address = OUTER
    ports = Ports(work, print)
    stack.callback(ports.close)
    frontend = Frontend(protocol, ip, free_port())
    allocate(ports, frontend)
    assert is_kept(frontend) == is_shown
    ports.set('ns/s', NOTHING)
    assert not is_kept(frontend)


async def test_a_published_port_is_kept_from_the_start_to_the_end_of_the_proxy(work_of):
    frontend = Frontend('TCP', LOCALHOST, free_port())
    with contextlib.closing(Ports(work_of('plain'), print, [frontend])) as ports:
        assert is_kept(frontend)
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((frontend.ip, frontend.port))
    allocate(ports, frontend)
    assert not is_kept(frontend)


async def test_kept_ports_take_at_most_half_of_the_descriptors_for_ports(work_of):
    work = work_of('plain')
    work.ports_max = 4
    frontends = [Frontend('TCP', NODE, port) for port in free_ports(3)]
    with contextlib.closing(Ports(work, print)) as ports:
        allocate(ports, *frontends)
        assert sum(map(is_kept, frontends)) == 2


async def test_a_node_of_a_local_cluster_keeps_the_address_of_a_free_port_and_that_of_the_client(work_of, taken):
    work = work_of('plain')
    free = SERVICE, free_port()
    assert work.real(TCP, CLIENT, free) == free
    made = []
    work.toward(TCP, CLIENT, (POD, taken), made.append)  # a node of a local cluster has no other address to show
    with made[0] as unconnected:
        assert unconnected.getsockname()[0] == CLIENT


@pytest.mark.parametrize('kind', [socket.SOCK_STREAM, socket.SOCK_DGRAM])
async def test_a_traced_pod_is_not_dialled_from_the_address_of_a_masqueraded_client(work_of, stack, kind):
    work = work_of('traced')
    made = []
    for client, ip in ((Masqueraded(CLIENT), POD), (CLIENT, POD), (Masqueraded(CLIENT), OTHER_POD)):
        work.toward(kind, client, (ip, 80), made.append)
    assert [stack.enter_context(sock).getsockname()[0] for sock in made] == [loopback.UNKNOWN_CLIENT, CLIENT, CLIENT]


async def test_tracers_learn_which_direct_frontends_masquerade(work_of):
    work = work_of('traced')
    frontend = Frontend('TCP', NODE, 30080)
    link = work.traced.routes.folder / masquerade_link((NODE, 30080))
    target = Target('s', 's', (Backend(POD, 80),), masquerades=True)
    for changes, is_marked in (({}, True), ({'affinity_s': 5}, False), ({}, True), ({'masquerades': False}, False)):
        publish_route(work.traced, work, frontend, Route(replace(target, **changes), None))
        assert link.is_symlink() is is_marked, changes
