"""Services of an added ServiceCIDR, with PreferSameNode, in both modes of the pod network."""

import asyncio
from ipaddress import IPv4Network

from kclient.catchup import caught_up
from kcore.meta.gvk import ENDPOINTSLICES, PODS, SERVICECIDRS, SERVICES
from tests.support.containers.private import from_pod, serve

NODES = ('node-1', 'node-2')


async def service_in(pods, name: str, cidr: str) -> str:
    await pods.client.create(SERVICECIDRS, {'metadata': {'name': name}, 'spec': {'cidrs': [cidr]}})
    spec = {'selector': {'app': 'web'}, 'ports': [{'port': 8080}], 'trafficDistribution': 'PreferSameNode'}
    await pods.make(SERVICES, name, spec=spec | {'clusterIP': (address := str(IPv4Network(cidr)[5]))})
    return address


async def clients_reach_their_own_node(pods) -> None:
    await asyncio.gather(*(serve(pods, f'on-{node}', 8080, nodeName=node) for node in NODES))
    for node in NODES:
        await pods.client.patch(PODS, f'on-{node}', {'metadata': {'labels': {'app': 'web'}}}, pods.namespace)
    await caught_up(pods.client)
    assert {*map(_hinted, await pods.client.list(ENDPOINTSLICES, pods.namespace))} == {len(NODES)}
    answers = await asyncio.gather(*(from_pod(pods, f'from-{n}', *['outside:8080'] * 4, nodeName=n) for n in NODES))
    assert [{line.split()[0] for line in lines} for lines in answers] == [{f'on-{node}'} for node in NODES]


def _hinted(piece) -> int:
    return sum('hints' in endpoint for endpoint in piece.get('endpoints') or ())


async def test_pods_reach_any_added_range_and_the_machine_reaches_one_on_loopback(loopback_pods):
    pods = loopback_pods
    await service_in(pods, 'outside', '198.18.0.0/28')
    address = await service_in(pods, 'loopback', f'127.33.{pods.machine.port_base // 100 % 256}.0/28')
    await clients_reach_their_own_node(pods)
    assert 'outside 127.0.0.0/8' in await pods.event('ServiceNotServed')
    reader, writer = await asyncio.open_connection(address, 8080)
    writer.write(b'GET / HTTP/1.0\r\n\r\n')
    assert b'on-node-' in await reader.read()
    writer.close()


async def test_private_pods_reach_an_added_range(private_pods):
    await service_in(private_pods, 'outside', '198.18.0.0/28')
    await clients_reach_their_own_node(private_pods)
