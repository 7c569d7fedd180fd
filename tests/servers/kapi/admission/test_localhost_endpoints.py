"""Endpoints at localhost are refused as on Kubernetes, unless they are a node's or a component has written them."""

import pytest

KINDS = pytest.mark.parametrize(
    'path', ['/api/v1/namespaces/default/endpoints', '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices']
)
LOOPBACK = 'may not be in the loopback range'


def at(path, *addresses):
    if path.endswith('/endpoints'):
        return {'metadata': {'name': 'web'}, 'subsets': [{'notReadyAddresses': [{'ip': ip} for ip in addresses]}]}
    family = 'IPv6' if ':' in addresses[0] else 'IPv4'
    return {'metadata': {'name': 'web'}, 'addressType': family, 'endpoints': [{'addresses': [ip]} for ip in addresses]}


@KINDS
async def test_a_client_cannot_add_an_endpoint_at_localhost(api, path):
    for address in ('127.0.0.1', '127.0.9.9', '::1'):
        refused = await api.post(path, at(path, address))
        assert refused.status == 422
        assert LOOPBACK in refused.text
    assert (await api.post(path, at(path, '127.64.0.5'))).status == 201
    assert LOOPBACK in (await api.patch(f'{path}/web', at(path, '127.0.0.1'))).text


@KINDS
async def test_a_stored_endpoint_at_localhost_stays_through_updates(world, api, path):
    manager = await world.user('system:kube-controller-manager')
    assert (await manager.post(path, at(path, '127.0.0.1'))).status == 201
    assert (await api.patch(f'{path}/web', at(path, '127.64.0.5', '127.0.0.1'))).status == 200
    assert LOOPBACK in (await api.patch(f'{path}/web', at(path, '127.0.0.2'))).text


@KINDS
async def test_an_endpoint_may_have_the_address_of_a_node_at_localhost(api, path):
    status = {'addresses': [{'type': 'InternalIP', 'address': '127.0.0.1'}]}
    await api.post('/api/v1/nodes', {'metadata': {'name': 'n'}, 'status': status})
    assert (await api.post(path, at(path, '127.0.0.1'))).status == 201


async def test_a_domain_name_is_not_taken_for_an_address(api):
    slices = '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices'
    assert (await api.post(slices, at(slices, '127.0.0.1') | {'addressType': 'FQDN'})).status == 201
