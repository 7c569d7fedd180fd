"""The network of a private node, with real namespaces."""

import asyncio
import errno
import os
import signal
import socket
from functools import partial
from ipaddress import IPv4Network

import pytest

from kcore.contracts.balancer import INGRESS_CLIENT
from kcore.env import Env
from kcore.ip import IPV4
from kcore.tasks import start_detached, stop
from knode.network.netns.aliases import Masqueraded
from knode.network.netns.dnat import Dnat
from knode.network.netns.networks import PodNetworks
from knode.network.netns.node import PrivateNetworkSettings
from knode.network.netns.router import GATEWAY
from knode.network.proxy.gate import Gate
from knode.network.proxy.model import Backend, Frontend, Plan, Target
from knode.network.proxy.podside import PodSide
from knode.network.proxy.ports import Ports
from knode.network.proxy.work import Work
from knode.node.addresses import AddressPool
from knode.node.errors import NetworkError
from knode.node.linux.permits import API_CLIENT
from tests.lab.waiting import until
from tests.support.knode.network.netns.echo import HOST, Echo
from tests.support.knode.network.netns.fixtures import IDS, holders

pytestmark = pytest.mark.needs('userns')
NODE = '10.0.0.1'
A = '10.0.0.2'
B = '10.0.0.3'
RANGES = [IPv4Network('10.0.0.0/16')], [IPv4Network('10.96.0.0/16')]


@pytest.fixture
async def agent(name):
    made = []

    async def start(node='n1', address=NODE):
        made.append(PodNetworks(Env.real(), name, IDS, PrivateNetworkSettings(node, lambda: address, *RANGES)))
        await made[-1].prepare()
        return made[-1]

    yield start
    for networks in made:
        networks.close()


async def seen(networks, server, client):
    with await networks.connect(server.address, 80, client=client):
        return (await server.do('accept', 'web', 'hello'))[0]


async def test_no_client_from_outside_has_a_loopback_address_or_that_of_its_server(agent, pod):
    networks = await agent()
    released, private, node = [await pod(networks, address) for address in ('127.64.0.2', A, NODE)]
    for server, wanted in ((released, GATEWAY), (private, NODE), (node, GATEWAY)):
        await server.do('listen', 'web', '0.0.0.0', 80)
        for client in ('127.0.0.1', INGRESS_CLIENT, API_CLIENT, '127.255.255.2', '127.230.0.1'):
            assert await seen(networks, server, client) == wanted, client
    clients = {'': NODE, A: NODE, NODE: NODE, B: B, '10.0.9.9': '10.0.9.9', '192.0.2.1': '192.0.2.1'}
    assert {client: await seen(networks, private, client) for client in clients} == clients
    assert [await seen(networks, node, client) for client in ('', NODE, A)] == [GATEWAY, GATEWAY, A]


async def test_the_agent_listens_in_the_nodes_network_and_dials_no_private_address_on_the_machine(agent, pod):
    networks = await agent()
    refused = []
    a, b, node = [await pod(networks, address) for address in (A, B, NODE)]
    work = Work(Env.real(), lambda: 24, networks)
    ports = Ports(work, lambda key, frontend, why: refused.append((frontend.port, why.text)))
    gate = Gate(await networks.outlet(IPv4Network('10.0.0.0/24')), networks.between, ports.route, work)
    await b.do('listen', 'web', '0.0.0.0', 80)
    await node.do('listen', 'taken', '0.0.0.0', 81)
    frontends = [Frontend('TCP', NODE, 80, on_node=True), Frontend('TCP', NODE, 81, on_node=True)]
    frontends.append(Frontend('TCP', '10.96.0.9', 80))
    ports.set('s', Plan(dict.fromkeys(frontends, Target('s', 's', (Backend(B, 80),))), {}))
    await until(lambda: refused)
    assert refused == [(81, 'another process has taken the port, perhaps on all addresses (0.0.0.0)')]
    assert len(ports) == 1
    for client in (a, node):
        for address in (NODE, '10.96.0.9'):
            found, _ = await asyncio.gather(b.do('accept', 'web', 'hi'), client.do('connect', 'it', address, 80))
            assert found[0] == client.address
    for unused in ('10.96.0.8', '10.0.7.7'):
        assert work.carrier_to(unused) is not None
        with pytest.raises(OSError, match=str(errno.ECONNREFUSED)):
            await a.do('connect', 'it', unused, 80)
    for relay in [*work.relays]:
        relay.abort()
    gate.close()
    ports.close()


@pytest.mark.parametrize('affinity_s', [0, 60], ids=['by the kernel', 'by the agent'])
async def test_a_server_sees_its_node_in_place_of_a_masqueraded_client(agent, pod, affinity_s):
    networks = await agent()
    a, b = [await pod(networks, address) for address in (A, B)]
    await b.do('listen', 'web', '0.0.0.0', 80)
    for client in (A, '192.0.2.1'):
        assert await seen(networks, b, Masqueraded(client)) == NODE
    work = Work(Env.real(), lambda: 24, networks)
    ports = Ports(work, lambda *_: None)
    pods = IPv4Network('10.0.0.0/24')
    gate = Gate(await networks.outlet(pods), networks.between, ports.route, work)
    side = PodSide(Env.real(), networks, None, str)
    with await networks.netfilter() as sock:
        dnat = Dnat(sock, pods)
        for address, masquerades, wanted in (('10.96.0.8', True, NODE), ('10.96.0.9', False, A)):
            target = Target('s', 's', (Backend(B, 80),), affinity_s, masquerades=masquerades)
            frontend = Frontend('TCP', address, 80)
            ports.set('s', Plan({frontend: target}, {}))
            dnat.update({(address, 80): side._for_kernel(ports.route(frontend), IPV4)})
            found, _ = await asyncio.gather(b.do('accept', 'web', 'hi'), a.do('connect', address, address, 80))
            assert found[0] == wanted
    assert bool([*work.relays]) == bool(affinity_s)
    for relay in [*work.relays]:
        relay.abort()
    gate.close()
    ports.close()


async def identity(networks, node='n1'):
    namespace = await networks.node_namespace(node)
    try:
        return os.fstat(namespace).st_ino
    finally:
        os.close(namespace)


async def test_a_nodes_network_outlives_its_agent_or_its_holder_and_with_a_pod_both(agent, pod, name):
    first = await agent()
    other = await agent('n2', '10.0.1.1')
    await first.node.open()
    await other.node.open()
    original = await identity(first)
    assert await identity(other, 'n2') != original
    with pytest.raises(NetworkError, match='node n3 has no network of its own'):
        await identity(first, 'n3')

    first.close()
    second = await agent()
    assert os.fstat(await second.node.open()).st_ino == original

    before = second.node._namespace
    os.kill(holders(name)[0], signal.SIGKILL)
    await until(lambda: second.node._namespace != before)  # the next holder has answered
    assert await identity(other) == original

    inmate = await pod(second, NODE)
    await inmate.do('listen', 'web', '0.0.0.0', 80)
    second.close()
    other.close()
    os.kill(holders(name)[0], signal.SIGKILL)
    third = await agent()
    assert os.fstat(await third.node.open()).st_ino == original
    await third.adopt(inmate.uid, NODE, inmate.process.pid)
    await third.remove(inmate.uid)
    with await third.node.socket(IPV4, socket.SOCK_STREAM) as sock:
        await asyncio.get_running_loop().sock_connect(sock, ('127.0.0.1', 80))
    assert (await inmate.do('accept', 'web', 'hello'))[0] == '127.0.0.1'
    assert await seen(third, inmate, A) == A, 'the end of a pod leaves the node reachable'


async def test_a_node_that_gets_another_pod_cidr_moves_its_network_and_its_way_out(name, pod):
    env = Env.real()
    pool = AddressPool(*RANGES[0])
    networks = PodNetworks(env, name, IDS, PrivateNetworkSettings('n1', lambda: pool.node, *RANGES))
    await networks.prepare()
    work = Work(env, lambda: 24, networks)
    side = PodSide(env, networks, pool.assigned, str)
    running = start_detached('pods', side.run(Ports(work, lambda *_: None), work, partial(asyncio.sleep, 0)))
    server, _ = await asyncio.get_running_loop().create_datagram_endpoint(Echo, (HOST, 0))
    try:
        for subnet in (3, 4):
            side._open.clear()
            pool.set_cidr(f'10.0.{subnet}.0/24')
            await until(side._open.is_set)
            inmate = await pod(networks, f'10.0.{subnet}.1')
            assert await inmate.do('ask', *server.get_extra_info('sockname'), 'hi') == f'127.255.{subnet}.1 hi'
        assert '10.0.3.1' not in networks._members
    finally:
        server.close()
        await stop(running)
        networks.close()
