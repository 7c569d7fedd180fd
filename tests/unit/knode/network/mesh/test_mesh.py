"""What an agent's mesh offers to other agents, and whose links it accepts."""

import asyncio
import contextlib
from datetime import timedelta
from types import SimpleNamespace
from unittest import mock

import pytest

from kclient.informer import Informer
from kclient.reflector import Put
from kcore.contracts import revocation
from kcore.contracts.machines import MESH_ADDRESS_ANNOTATION
from kcore.env import Env
from kcore.ip import ip_range
from kcore.meta.gvk import CONFIGMAPS, ENDPOINTSLICES, NODES, PODS, SERVICES
from kcore.network.tls import Identity
from kcore.tasks import first, start_detached, stop
from knode.network.mesh import offers
from knode.network.mesh.mesh import Mesh
from knode.network.mesh.outbound import Outbound
from knode.network.mesh.peers import Peer, peer_of
from knode.network.proxy.model import Frontend
from knode.network.proxy.ports import Ports
from knode.network.proxy.work import Work
from knode.node import revoked
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.errors import NetworkError
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from tests.support.ports import free_port

HOST = '127.0.0.1'
PRIVATE = (ip_range('10.244.0.0/16'),)
SERVICE = {'spec': {'ports': [{'port': 80, 'nodePort': 30080}, {'port': 53, 'nodePort': 30053, 'protocol': 'UDP'}]}}


@pytest.fixture(scope='module')
def files(tmp_path_factory):
    """The certificates and keys of the node `own` and of its peer `other`, and their authority."""
    folder = tmp_path_factory.mktemp('pki')
    signer = Authority(folder, Env.real())
    own, other = (signer.ensure(Leaf(n, f'system:node:{n}', ('system:nodes',), (HOST,))) for n in ('own', 'other'))
    return SimpleNamespace(own=own, other=other, ca=folder / 'ca.crt')


def put(informer, name, fields):
    informer.apply([Put({'metadata': {'name': name, 'namespace': 'ns', 'uid': name, 'resourceVersion': '1'}} | fields)])


def put_other_node(informer, cidr):
    status = {'addresses': [{'type': 'InternalIP', 'address': '127.0.0.2'}]}
    metadata = {'name': 'other', 'resourceVersion': cidr}
    informer.apply([Put({'metadata': metadata, 'spec': {'podCIDR': cidr}, 'status': status})])


class Agent:
    """The mesh of a node without root, whose cluster has one other node."""

    def __init__(self, env, files, folder, stack, *, private=(), has_router=False):
        self._env = env
        self._files = files
        self._stack = stack
        self.port = free_port()
        tls = dict(zip(('tls_cert', 'tls_key', 'client_ca'), (*files.own, files.ca), strict=True))
        config = NodeConfig(
            name='own', kubeconfig='/dev/null', data_dir=folder, listen=f'{HOST}:{self.port - 1}', **tls
        )
        client = mock.Mock(env=env)
        kinds = PODS, SERVICES, ENDPOINTSLICES, NODES, CONFIGMAPS
        self.pods, self.services, slices, self.nodes, self.removed = (Informer(client, kind) for kind in kinds)
        self.nodes.synced = mock.AsyncMock()
        put_other_node(self.nodes, '127.64.2.0/24')
        self.pool = AddressPool(*private)
        self.work = Work(env, lambda: 24)
        networks = mock.Mock(node=object() if has_router else None, has=lambda address: False)
        networks.prepare.side_effect = NetworkError('no root')
        self.mesh = Mesh(
            config,
            env,
            client,
            keeper=mock.Mock(address=HOST, port=10250, annotations={}),
            pool=self.pool,
            pods=self.pods,
            services=self.services,
            slices=slices,
            nodes=self.nodes,
            networks=networks,
            revocations=revoked.Revocations(self.removed),
            warn=lambda reason, text: None,
        )

    async def start(self, cidr):
        self.pool.set_cidr(cidr)
        running = start_detached('mesh', self.mesh.run(Ports(self.work, lambda *why: None), self.work))
        self._stack.push_async_callback(stop, running)
        await self.mesh.dialled.wait()

    def offered(self):
        decoded = (offers.decode(offer, ip_range('0.0.0.0/0')) for offer in self.mesh.offers)
        return {source: [*map(str, frontends)] for source, frontends in decoded}

    async def dial(self):
        """The other node's link, once it is accepted or refused."""
        link = Outbound(Peer('own', ip_range(self.pool.cidr), HOST, self.port))
        self._stack.callback(link.abort)
        tls = Identity(self._env, self._files.other, [self._files.ca]).client()
        await self._env.net.connect(lambda: link, HOST, self.port, tls=tls)
        await first(link.ready.wait(), link.lost.wait())
        return link


@pytest.fixture
async def agent_with(env, files, tmp_path, monkeypatch):
    monkeypatch.setattr(revoked, 'PATIENCE_S', 0)
    async with contextlib.AsyncExitStack() as stack:
        yield lambda **kind: Agent(env, files, tmp_path, stack, **kind)


async def test_a_traced_private_node_offers_its_api_and_node_ports_once_it_has_an_address(agent_with):
    agent = agent_with(private=PRIVATE)
    put(agent.services, 'early', SERVICE)
    assert agent.offered() == {}
    await agent.start('10.244.1.0/24')
    put(agent.services, 'late', {'spec': {'ports': [{'port': 80}, {'port': 81, 'nodePort': 30081}]}})
    put(agent.services, 'portless', {'spec': {}})
    assert agent.offered() == {
        '/agent': ['10.244.1.1:10250/TCP'],
        'ns/early': ['10.244.1.1:30080/TCP', '10.244.1.1:30053/UDP'],
        'ns/late': ['10.244.1.1:30081/TCP'],
    }


async def test_a_node_without_an_address_announces_no_node_port(agent_with):
    agent = agent_with(private=PRIVATE)
    put(agent.services, 'early', SERVICE)
    assert [*agent.mesh.offers] == []


@pytest.mark.parametrize(
    ('kind', 'net', 'sources'),
    [({}, '127.64', ['ns/pod']), ({'private': PRIVATE, 'has_router': True}, '10.244', [])],
    ids=['loopback addresses', 'a router leads to all ports'],
)
async def test_other_nodes_offer_at_most_the_declared_ports_of_pods(agent_with, kind, net, sources):
    agent = agent_with(**kind)
    await agent.start(f'{net}.1.0/24')
    put(agent.services, 'service', SERVICE)
    spec = {'containers': [{'ports': [{'containerPort': 80}]}]}
    put(agent.pods, 'pod', {'spec': spec, 'status': {'podIP': f'{net}.1.2'}})
    assert agent.offered() == {source: [f'{net}.1.2:80/TCP'] for source in sources}
    assert (await agent.dial()).first_offers.keys() == set(sources)


@pytest.mark.parametrize(
    ('private', 'cidr', 'is_carried'),
    [((), '127.64.1.0/24', True), ((), '10.244.1.0/24', False), (PRIVATE, '10.244.1.0/24', True)],
)
async def test_a_pod_cidr_that_the_administrator_routes_gets_no_carrier(agent_with, private, cidr, is_carried):
    agent = agent_with(private=private)
    await agent.start(cidr)
    assert (agent.work.remote is not None) == is_carried


async def test_a_removed_machine_loses_its_link_and_gets_no_new_one(agent_with, env):
    agent = agent_with()
    await agent.start('127.64.1.0/24')
    link = await agent.dial()
    assert link.ready.is_set()
    put(agent.removed, 'list', {'data': revocation.entries('other', '', env.clock.wall() + timedelta(hours=1))})
    assert not (await agent.dial()).ready.is_set()
    put_other_node(agent.nodes, '127.64.3.0/24')  # a new machine has taken the name
    await link.lost.wait()


async def test_a_link_outlives_a_change_of_its_node(agent_with):
    agent = agent_with()
    await agent.start('127.64.1.0/24')
    link = await agent.dial()
    reviewed = asyncio.Event()
    offered = asyncio.Event()
    agent.mesh.on_servers = reviewed.set
    link.on_offer = lambda source, frontends: offered.set()
    put_other_node(agent.nodes, '127.64.3.0/24')
    await reviewed.wait()
    agent.mesh.offers.set('ns/pod', [Frontend('TCP', '127.64.1.2', 80)])
    await first(offered.wait(), link.lost.wait())
    assert (offered.is_set(), link.connected) == (True, True)


@pytest.mark.parametrize('node', ['10.244.1.1', None])
def test_a_pod_offers_its_host_ports_at_the_address_of_its_node(node):
    ports = [{'containerPort': 80}, {'containerPort': 81, 'hostPort': 8081}]
    containers = [{'ports': ports}, {'ports': [{'containerPort': 53, 'hostPort': 5353, 'protocol': 'UDP'}]}]
    pod = {'spec': {'containers': containers}, 'status': {'podIP': '10.244.1.2', 'hostIP': node}}
    own = {'10.244.1.2:80/TCP', '10.244.1.2:81/TCP', '10.244.1.2:53/UDP'}
    assert {*map(str, offers.of_pod(pod))} == own | ({f'{node}:8081/TCP', f'{node}:5353/UDP'} if node else set())


@pytest.mark.parametrize(
    ('notes', 'carrier'), [({}, ('192.0.2.1', 0)), ({MESH_ADDRESS_ANNOTATION: '192.0.2.2:7'}, ('192.0.2.2', 7))]
)
def test_a_node_has_a_carrier_only_if_it_announces_one(notes, carrier):
    status = {'addresses': [{'type': 'InternalIP', 'address': '192.0.2.1'}]}
    node = {'metadata': {'name': 'n', 'annotations': notes}, 'spec': {'podCIDR': '127.64.2.0/24'}, 'status': status}
    peer = peer_of(node)
    assert (peer.address, peer.port) == carrier
