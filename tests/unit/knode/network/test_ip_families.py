"""The pure parts of a node's network with two IP families."""

from dataclasses import replace

import pytest

from kcore.contracts.private import PrivateRanges, on_machine
from kcore.ip import ip_address, ip_ranges
from kcore.meta.addresses import cluster_ips
from knode.network.dns.zone import NO_DATA, UNKNOWN, Zone, ZoneSources
from knode.network.mesh.frames import Open
from knode.network.proxy.gate import may_reach
from knode.network.proxy.model import MACHINE
from knode.network.proxy.plan import NodeFacts, host_ports, plan
from tests.support.knode.network.proxy.objects import piece, service

POD = '10.0.0.2', 'fd11::2'
NODE = '10.0.0.1', 'fd11::1'
CLUSTER_IPS = '10.96.0.5', 'fd12::5'
FACTS = NodeFacts('n1', '127.128.0.1', private=NODE)
SLICES = [piece({'addresses': [POD[0]]}), piece({'addresses': ['FD11:0::2']}, name='s-2', kind='IPv6')]


def leads(made):
    return {frontend.ip: target.backends[0].ip for frontend, target in made.targets.items()}


@pytest.mark.parametrize('families', [(0, 1), (1, 0), (0,), (1,)])
def test_each_address_leads_to_its_family_and_the_machines_to_ipv4_if_the_service_has_it(families):
    ips = [CLUSTER_IPS[n] for n in families]
    made = service(
        type='NodePort', clusterIP=ips[0], clusterIPs=ips, ports=[{'name': 'web', 'port': 80, 'nodePort': 30080}]
    )
    wanted = {front[n]: POD[n] for n in families for front in (CLUSTER_IPS, NODE)}
    assert leads(plan(made, SLICES, FACTS)) == wanted | {FACTS.address: POD[min(families)]}


@pytest.mark.parametrize(('host', 'families'), [('', (0, 1)), ('0.0.0.0', (0,)), ('::', (1,)), ('fd11::9', ())])
def test_a_host_port_is_served_in_the_families_of_its_host_ip(host, families):
    pod = {
        'metadata': {'name': 'p', 'namespace': 'd'},
        'spec': {'containers': [{'ports': [{'containerPort': 80, 'hostPort': 81, 'hostIP': host}]}]},
        'status': {'podIP': POD[0], 'podIPs': [{'ip': ip} for ip in POD]},
    }
    assert leads(host_ports(pod, FACTS, own=True)) == {NODE[n]: POD[n] for n in families}


@pytest.mark.parametrize('localhost', ['::1', '::', '::ffff:127.0.0.1', '64:ff9b:1::7f00:1'])
def test_no_spelling_of_localhost_is_open_to_pods(localhost):
    assert not may_reach(localhost)
    made = plan(service(clusterIP=CLUSTER_IPS[1]), [piece({'addresses': [localhost]}, kind='IPv6')], FACTS)
    assert [target.sources for target in made.targets.values()] == [(MACHINE,)]


def test_of_the_hosts_with_ipv4_only_the_machine_is_translated():
    addresses = '64:ff9b:1::c000:201', '64:ff9b:1::c000:202', '2001:db8::1', 'fe80::1', 'ff02::1'
    assert [ip for ip in addresses if may_reach(ip, '192.0.2.1')] == ['64:ff9b:1::c000:201', '2001:db8::1']


def test_a_translated_api_server_is_relayed_on_other_machines_and_is_no_warning_on_its_own():
    api = service(clusterIP=CLUSTER_IPS[1]) | {'metadata': {'namespace': 'default', 'name': 'kubernetes'}}
    server = '64:ff9b:1::c000:201'
    slices = [piece({'addresses': [server]}, kind='IPv6', port=6443)]
    assert [*leads(plan(api, slices, FACTS))] == [CLUSTER_IPS[1], server]
    own = plan(api, slices, replace(FACTS, reserved=frozenset({('192.0.2.1', 6443)})))
    assert ([*leads(own)], own.warnings) == ([CLUSTER_IPS[1]], ())


def test_the_ingress_knows_a_pod_by_its_primary_address_in_either_family():
    ranges = 'fd11:0:0:300::/56,10.0.16.0/20'
    shown = [on_machine(ip, ip_ranges(ranges)) for ip in ('fd11:0:0:302::7', '10.0.18.7')]
    assert [*map(PrivateRanges(ranges.split(',')).true_client, shown)] == ['fd11:0:0:302::7'] * 2


@pytest.mark.parametrize('server', POD)
@pytest.mark.parametrize('client', NODE)
def test_the_carrier_takes_both_families_at_either_end(server, client):
    request = Open(True, (server, 80), client)
    assert Open.decode(request.encode()) == request


def test_the_zone_answers_each_family_and_its_reverse_names():
    services = {'d/s': service(clusterIP=CLUSTER_IPS[0], clusterIPs=CLUSTER_IPS), 'd/h': service(clusterIP='None')}
    sources = ZoneSources(
        service=services.get,
        service_at=lambda ip: [one for one in services.values() if ip in cluster_ips(one)],
        slices=lambda key: [piece({'addresses': [POD[1]]}, kind='IPv6')],
        slices_at=lambda ip: [],
        namespace=bool,
        ranges=ip_ranges('fd12::/112'),
    )
    zone = Zone(sources, 'k', '')
    wanted = {
        ('s.d.svc.k', 'A'): [CLUSTER_IPS[0]],
        ('s.d.svc.k', 'AAAA'): [CLUSTER_IPS[1]],
        ('h.d.svc.k', 'AAAA'): [POD[1]],
        ('fd11--2.h.d.svc.k', 'AAAA'): [POD[1]],
        ('fd11-1--2.d.pod.k', 'AAAA'): ['fd11:1::2'],
        (ip_address(CLUSTER_IPS[1]).reverse_pointer, 'PTR'): ['s.d.svc.k.'],
    }
    assert {query: [record.data for record in zone.answer(*query).records] for query in wanted} == wanted
    assert zone.answer('h.d.svc.k', 'A') == NO_DATA
    assert zone.answer(ip_address('fd12::6').reverse_pointer, 'PTR') == UNKNOWN
    assert zone.answer('d.f.ip6.arpa', 'PTR') is None
