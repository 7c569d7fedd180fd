"""IPv6 in the router of a dual-stack node."""

import asyncio
import socket
from contextlib import closing

import pytest

from kcore.contracts.balancer import INGRESS_CLIENT
from kcore.contracts.nat64 import in_family
from kcore.env import Env
from kcore.ip import IPV6, ip_address, ip_range, ip_ranges
from knode.network.netns import nft
from knode.network.netns.dnat import Dnat, KernelRoute
from knode.network.netns.firewall import Firewall
from knode.network.netns.networks import PodNetworks
from knode.network.netns.node import PrivateNetworkSettings
from knode.network.netns.router import GATEWAYS
from knode.network.proxy.gate import Gate
from knode.network.proxy.model import Backend, Frontend, Plan, Target
from knode.network.proxy.ports import Ports
from knode.network.proxy.work import Work
from knode.node.addresses import AddressPool
from knode.node.errors import NetworkError
from knode.node.linux.permits import API_CLIENT, Permit, merge_ranges
from tests.lab.waiting import until
from tests.support import loops
from tests.support.knode.network.netns.fixtures import IDS

pytestmark = pytest.mark.needs('userns')
PODS = ip_range('fd11:0:0:3::/64')
NODE, A, B = (str(PODS[n]) for n in (1, 2, 3))
REMOTE = 'fd11:0:0:9::2'
SERVICE = 'fd12::9'


def new_agent(name):
    pool = AddressPool(*ip_ranges('10.0.0.0/16,fd11::/56'))
    pool.set_cidr(f'10.0.3.0/24,{PODS}')
    private = PrivateNetworkSettings(
        'n', lambda: pool.node, pool.private, ip_ranges('10.96.0.0/16,fd12::/112'), pool.addresses_of
    )
    return closing(PodNetworks(Env.real(), name, IDS, private))


@pytest.fixture
async def networks(name):
    with new_agent(name) as made:
        await made.prepare()
        await made.probe()
        yield made


@pytest.fixture
async def pods(networks, pod):
    made = [await pod(networks, f'10.0.3.{n}') for n in (1, 2, 3)]
    for each in made:
        await each.do('listen', 'web', '::', 80)
    return made


async def seen(networks, server, address, client):
    with await networks.connect(address, 80, client=client):
        return (await server.do('accept', 'web', 'hello'))[0]


async def talk(client, address, server):
    accepted, _ = await asyncio.gather(server.do('accept', 'web', 'hi'), client.do('connect', 'it', address, 80))
    return accepted[0]


async def test_a_pod_sees_other_pods_at_their_addresses_and_the_machine_as_its_node(networks, pods):
    node, a, b = pods
    assert await talk(a, B, b) == A
    clients = dict.fromkeys(('', A, '127.0.0.1', '::1', INGRESS_CLIENT, '10.0.3.3'), NODE)
    clients |= {client: client for client in (B, REMOTE, '2001:db8::1')}
    assert {client: await seen(networks, a, A, client) for client in clients} == clients
    assert [await seen(networks, node, NODE, client) for client in ('', A)] == [GATEWAYS[IPV6], A]


async def test_another_agent_learns_and_forgets_both_addresses_of_a_pod(name, networks, pods):
    with new_agent(name) as other:
        await other.prepare()
        assert [*filter(other.has, (B, '10.0.3.3', REMOTE, GATEWAYS[IPV6]))] == [B, '10.0.3.3']
        await networks.remove(pods[2].uid)
        await until(lambda: not other.has(B) and not other.has('10.0.3.3'))
    with pytest.raises(ConnectionRefusedError):
        await pods[1].do('ask', B, 53, 'hello')


async def test_the_kernel_leads_from_a_service_to_a_pod(networks, pods):
    with await networks.netfilter() as sock:
        Dnat(sock, PODS).update({(SERVICE, 80): KernelRoute('a', [(B, 80)])})
    assert await talk(pods[1], SERVICE, pods[2]) == A


async def test_the_agent_relays_to_pods_and_to_translated_addresses_but_not_to_localhost(networks, pods):
    _, a, b = pods
    work = Work(Env.real(), lambda: 24, networks)
    ports = Ports(work, lambda *why: pytest.fail(str(why)))
    ports.set('s', Plan({Frontend('TCP', SERVICE, 80): Target('s', 's', (Backend(B, 80),))}, {}))
    gate = Gate(await networks.outlet(PODS), networks.between, ports.route, work)
    with closing(gate), socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as program:
        assert await talk(a, SERVICE, b) == A
        program.bind(('127.191.0.1', 0))

        async def answer():
            _, client = await loops.receive_from(program, 100)
            program.sendto(client[0].encode(), client)

        asking = a.do('ask', in_family(IPV6, '127.191.0.1'), program.getsockname()[1], 'hello')
        assert await asyncio.gather(asking, answer()) == ['127.255.3.2', None]
        with socket.create_server(('127.0.0.1', 0)) as local, pytest.raises(ConnectionRefusedError):
            await a.do('connect', 'it', in_family(IPV6, '127.0.0.1'), local.getsockname()[1])
        for relay in [*work.relays]:
            relay.abort()


async def test_a_connection_with_an_extension_header_is_judged_by_its_true_port(networks, pods):
    _, a, b = pods
    work = Work(Env.real(), lambda: 24, networks)
    ports = Ports(work, lambda *why: pytest.fail(str(why)))
    ports.set('s', Plan({Frontend('TCP', SERVICE, n): Target('s', 's', (Backend(B, 80),)) for n in (80, 81)}, {}))
    outlet = await networks.outlet(PODS)
    with closing(Gate(outlet, networks.between, ports.route, work, lambda dialled, *_: dialled.port == 80)):
        with pytest.raises(ConnectionResetError):
            await a.do('connect_with_options', SERVICE, 81)
        _, greeting = await asyncio.gather(b.do('accept', 'web', 'hi'), a.do('connect_with_options', SERVICE, 80))
        assert greeting == 'hi'
        for relay in [*work.relays]:
            relay.abort()


async def test_the_firewall_knows_relayed_clients_of_both_families(networks, pods):
    permitted = merge_ranges((n, n) for n in (int(ip_address(ip)) for ip in (REMOTE, INGRESS_CLIENT, B)))
    with await networks.netfilter() as sock:
        await Firewall(sock, PODS, '').update({A: frozenset({Permit(permitted, 'TCP', ((80, 80),))})}, {})
    assert await talk(pods[2], A, pods[1]) == B
    for client in (REMOTE, INGRESS_CLIENT, API_CLIENT, ''):
        await seen(networks, pods[1], A, client)
    for client, port in (('127.0.0.1', 80), ('fd11:0:0:9::3', 80), (REMOTE, 81)):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(networks.connect(A, port, client=client), 0.1)


async def test_a_pod_sends_only_from_its_own_address(networks, pods):
    with await networks.listen(SERVICE, 53, kind=socket.SOCK_DGRAM) as server:
        server.setblocking(False)
        for source in (B, REMOTE, A):
            await pods[1].do('send_as', source, SERVICE, 53)
        assert (await asyncio.get_running_loop().sock_recv(server, 100)).decode() == A


async def test_a_kernel_that_cannot_check_sources_is_named(name, monkeypatch):
    monkeypatch.setattr(nft, 'from_wrong_link', lambda: nft._expression('missing'))
    with new_agent(name) as networks, pytest.raises(NetworkError, match=r'the kernel lacks .*CONFIG_NFT_FIB_IPV6'):
        await networks.prepare()
