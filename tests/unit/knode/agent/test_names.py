"""Whom the agent's name server answers, and when it has a relay to the machine's name servers."""

import asyncio
from unittest import mock

import dns.asyncquery
import dns.message
import dns.rcode
import pytest
from prometheus_client import CollectorRegistry

from kclient.informer import Informer
from kclient.reflector import Put
from kcore.meta.gvk import ENDPOINTSLICES, NODES, SERVICES
from kcore.tasks import start_detached, stop
from knode.agent.names import NameService, relay_address
from knode.network.known import PersistedInformers
from knode.network.proxy.listeners import Listeners
from knode.node.config import NodeConfig

RELAY = "relay to the machine's name servers"
OTHER_MACHINE = '192.0.2.2'


@pytest.fixture
def names_with(env, tmp_path):
    def make(networks=None, **settings):
        config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path, **settings)
        client = mock.Mock(env=env)
        services, slices, nodes = (Informer(client, kind) for kind in (SERVICES, ENDPOINTSLICES, NODES))
        status = {'addresses': [{'type': 'InternalIP', 'address': OTHER_MACHINE}]}
        nodes.apply([Put({'metadata': {'name': 'other', 'resourceVersion': '1'}, 'status': status})])
        return NameService(
            config,
            client,
            PersistedInformers(client, tmp_path, restores=False),
            services=services,
            slices=slices,
            networks=networks,
            listeners=Listeners(),
            registry=CollectorRegistry(),
            nodes=nodes,
        )

    return make


@pytest.mark.parametrize(
    ('listen', 'refused'), [('192.0.2.1:1053', ['192.0.2.3', '10.245.0.0']), ('127.128.0.1:1053', [])]
)
async def test_a_name_server_that_other_machines_reach_answers_only_the_cluster(names_with, listen, refused):
    server = names_with(dns_listen=listen, cluster_cidr='10.244.0.0/16')._server
    clients = '192.0.2.1', OTHER_MACHINE, '192.0.2.3', '10.244.255.255', '10.245.0.0', '127.0.0.1'
    assert [client for client in clients if not server.is_client(client)] == refused


@pytest.mark.parametrize(
    ('pod_network', 'cluster_dns', 'address'),
    [('own', '127.96.0.10', '127.96.0.0'), ('private', '10.96.0.10', '10.96.0.0')],
)
async def test_pods_with_own_networks_get_a_relay_at_the_first_address_of_the_services(
    names_with, pod_network, cluster_dns, address
):
    names = names_with(mock.Mock(), dns_listen='127.0.0.1:1053', pod_network=pod_network, cluster_dns=cluster_dns)
    assert RELAY in names.servers
    announced = asyncio.Event()
    names.on_relays = announced.set
    serving = start_detached('relay', names.servers[RELAY]())
    await announced.wait()
    try:
        query = dns.message.make_query('a', 'TXT', 'CH')  # it refuses this class without asking the machine's servers
        for kind, backend in names.relays:
            host, port = backend.via
            ask = dns.asyncquery.udp if kind == 'UDP' else dns.asyncquery.tcp
            assert (await ask(query, host, port=port)).rcode() == dns.rcode.REFUSED
    finally:
        await stop(serving)
    assert [(kind, backend.ip, backend.port, backend.via[0]) for kind, backend in names.relays] == [
        (kind, address, 53, '127.0.0.1') for kind in ('UDP', 'TCP')
    ]


@pytest.mark.parametrize(
    ('networks', 'cluster_dns'), [(None, '127.96.0.10'), (mock.Mock(), '')], ids=['no own networks', 'no address']
)
async def test_no_relay_runs_that_no_pod_would_use(names_with, networks, cluster_dns):
    assert [*names_with(networks, dns_listen='127.0.0.1:1053', cluster_dns=cluster_dns).servers] == ['name server']


DUAL_STACK = {
    'pod_network': 'private',
    'cluster_cidr': '10.244.0.0/16,fd00:10:244::/56',
    'service_cidr': '10.96.0.0/16,fd00:10:96::/112',
    'dns_listen': '127.0.0.1:1053',
}


@pytest.mark.parametrize(
    ('settings', 'address'),
    [
        pytest.param({'cluster_dns': '127.96.0.10'}, '127.96.0.10', id='no name server of its own'),
        pytest.param({**DUAL_STACK, 'cluster_dns': '10.96.0.10'}, '10.96.0.0', id='the first family'),
        pytest.param({**DUAL_STACK, 'cluster_dns': 'fd00:10:96::a'}, 'fd00:10:96::', id='the second family'),
        pytest.param(
            {'pod_network': 'private', 'dns_listen': '127.0.0.1:1053', 'cluster_dns': 'fd00::a'},
            'fd00::a',
            id='no Services of that family',
        ),
    ],
)
def test_the_relay_has_the_family_of_cluster_dns_or_else_its_address(tmp_path, settings, address):
    assert relay_address(NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path, **settings)) == address


@pytest.mark.parametrize(('listen', 'host'), [('127.0.0.7:1053', '127.0.0.7'), ('[::1]:1053', '127.0.0.1')])
async def test_the_relay_listens_only_at_an_ipv4_loopback_address(names_with, listen, host):
    names = names_with(mock.Mock(), dns_listen=listen, cluster_dns='127.96.0.10')
    announced = asyncio.Event()
    names.on_relays = announced.set
    serving = start_detached('relay', names.servers[RELAY]())
    await announced.wait()
    try:
        at, port = dict(names.relays)['TCP'].via
        refused = await dns.asyncquery.tcp(dns.message.make_query('a', 'TXT', 'CH'), at, port=port)
    finally:
        await stop(serving)
    assert refused.rcode() == dns.rcode.REFUSED
    assert [backend.via[0] for _, backend in names.relays] == [host, host]


async def test_the_relay_passes_every_name_to_the_machines_servers(names_with):
    relay = names_with(dns_listen='127.0.0.1:1053')._relay.names
    for name in ('example.com', 'web.ns.svc.cluster.local'):
        assert (relay.answer(name, 'A'), relay.servers(name, name)) == (None, ('/etc/resolv.conf',))


@pytest.mark.parametrize('domain', ['cluster.local', 'clusterset.local'])
async def test_an_answer_is_kept_until_a_watch_brings_a_change(names_with, domain):
    service = names_with(dns_listen='127.0.0.1:1053')
    names = service._server.names
    version = names.answer(f'dns-version.{domain}', 'TXT')
    assert names.answer(f'dns-version.{domain}', 'TXT') is version
    assert names.answer(f'ns.svc.{domain}', 'A').code == 'NXDOMAIN'
    service.namespaces.apply([Put({'metadata': {'name': 'ns', 'resourceVersion': '1'}})])
    assert names.answer(f'ns.svc.{domain}', 'A').code == 'NOERROR'


@pytest.mark.parametrize(
    ('pod_network', 'own', 'is_asked'), [('private', '10.96.0.10', True), ('own', '127.96.0.10', False)]
)
async def test_a_resolver_with_the_address_of_cluster_dns_is_asked_unless_it_is_this_server(
    names_with, tmp_path, monkeypatch, *, pod_network, own, is_asked
):
    monkeypatch.setattr('knode.agent.names.RESOLVER', tmp_path / 'resolv.conf')
    (tmp_path / 'resolv.conf').write_text(f'nameserver {own}\nnameserver 192.0.2.53\n')
    names = names_with(dns_listen='127.0.0.1:1053', pod_network=pod_network, cluster_dns=own)
    assert names._servers_of_machine() == ([own, '192.0.2.53'] if is_asked else ['192.0.2.53'])
