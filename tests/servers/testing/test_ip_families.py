"""Dual stack and IPv6 in the API of a test cluster."""

import pytest

from kclient.errors import Invalid
from kcore.ip import family_of, ip_range
from kcore.meta.addresses import internal_ips
from kubeling.cluster.settings import reach
from kubeling.testing import Cluster, UsageError, site

WEB = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {containers: [{name: web, image: example.com/web}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}], ipFamilyPolicy: PreferDualStack}
"""
IPV6_FIRST = {'settings': {'api': {'service_cidr': 'fd00:1::/112,10.1.0.0/24'}}}


def families(texts):
    return [family_of(text).name for text in texts]


async def endpoints(cluster, service):
    await cluster.clock.advance('10s')
    slices = await cluster.list('endpointslices')
    own = (piece for piece in slices if piece['metadata']['labels']['kubernetes.io/service-name'] == service)
    return {piece['addressType']: piece['endpoints'][0]['addresses'][0] for piece in own}


async def change(cluster, **spec):
    return (await cluster.patch('service/web', {'spec': spec}))['spec']


@pytest.mark.parametrize(
    ('options', 'expected'),
    [({'ip_family': 'dual'}, ['IPv4', 'IPv6']), ({'ip_family': 'ipv6'}, ['IPv6']), (IPV6_FIRST, ['IPv6', 'IPv4'])],
)
async def test_nodes_pods_and_services_have_an_address_of_each_family_in_order(options, expected):
    async with Cluster(nodes=1, **options) as cluster:
        await cluster.apply(WEB)
        status = (await cluster.eventually('pod/web', 'Ready'))['status']
        node = await cluster.get('node/node-1')
        addresses = [entry['ip'] for entry in status['podIPs']]
        assert families(addresses) == families(node['spec']['podCIDRs']) == families(internal_ips(node)) == expected
        assert [entry['ip'] for entry in status['hostIPs']] == internal_ips(node)
        service = (await cluster.get('service/web'))['spec']
        assert families(service['clusterIPs']) == service['ipFamilies'] == expected
        assert families((await cluster.get('servicecidr/kubernetes'))['spec']['cidrs']) == expected
        assert await endpoints(cluster, 'web') == dict(zip(expected, addresses, strict=True))
        assert (await cluster.get('endpoints/web'))['subsets'][0]['addresses'][0]['ip'] == addresses[0]
        assert [*await endpoints(cluster, 'kubernetes')] == expected[:1]


async def test_only_the_policy_releases_the_second_family_with_its_address_and_slice():
    async with Cluster(nodes=1, ip_family='dual') as cluster:
        await cluster.apply(WEB)
        first, second = (await cluster.get('service/web'))['spec']['clusterIPs']
        assert sorted(await endpoints(cluster, 'web')) == ['IPv4', 'IPv6']
        with pytest.raises(Invalid, match="must be 'SingleStack' to release the secondary cluster IP"):
            await change(cluster, clusterIPs=[first])
        with pytest.raises(Invalid, match=r'clusterIPs\[1\].*may not change once set'):
            await change(cluster, clusterIPs=[first, 'fd00:10:96::1:1'])
        other = {'apiVersion': 'v1', 'kind': 'Service', 'metadata': {'name': 'other'}}
        other['spec'] = {'clusterIP': second.upper(), 'ports': [{'port': 80}]}
        with pytest.raises(Invalid, match='already allocated'):
            await cluster.apply(other)
        assert (await change(cluster, ipFamilyPolicy='SingleStack'))['clusterIPs'] == [first]
        assert [*await endpoints(cluster, 'web')] == ['IPv4']
        await cluster.apply(other)
        assert families((await change(cluster, ipFamilyPolicy='RequireDualStack'))['clusterIPs']) == ['IPv4', 'IPv6']


def test_a_loopback_cluster_has_no_ipv6():
    with pytest.raises(UsageError, match='needs pod_network="private"'):
        Cluster(ip_family='dual', pod_network='loopback')


async def test_simulated_private_addresses_avoid_what_the_machine_reaches(monkeypatch):
    monkeypatch.setattr(reach, 'networks', lambda: [ip_range('10.0.0.0/8'), ip_range('fd00::/16')])
    monkeypatch.setattr(site, '_free_ranges', site._free_ranges.__wrapped__)
    settings = {'api': {'service_cidr': '172.28.0.0/16,fd77::/112'}}
    async with Cluster(nodes=1, ip_family='dual', settings=settings) as cluster:
        assert (await cluster.eventually('node/node-1', 'Ready'))['spec']['podCIDRs'] == [
            '172.31.0.0/24',
            'fd42:10:42::/64',
        ]
