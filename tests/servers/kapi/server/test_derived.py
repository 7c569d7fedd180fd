"""ComponentStatuses, IPAddresses and ServiceCIDRs follow the state that they are derived from."""

import ipaddress

NETWORKING = '/apis/networking.k8s.io/v1'
TABLE = {'Accept': 'application/json;as=Table;v=v1;g=meta.k8s.io'}


async def rows(api, path: str) -> list[list[str]]:
    return [row['cells'][:2] for row in (await api.get(path, headers=TABLE)).json['rows']]


async def test_a_component_is_healthy_while_it_renews_its_lease(api):
    for name, seconds in (('kube-scheduler', 2**31 - 1), ('kube-controller-manager', 15)):
        spec = {'holderIdentity': 'a', 'renewTime': '2020-01-01T00:00:00.000000Z', 'leaseDurationSeconds': seconds}
        await api.post(
            '/apis/coordination.k8s.io/v1/namespaces/kube-system/leases', {'metadata': {'name': name}, 'spec': spec}
        )
    assert await rows(api, '/api/v1/componentstatuses') == [
        ['controller-manager', 'Unhealthy'],
        ['etcd-0', 'Healthy'],
        ['scheduler', 'Healthy'],
    ]


async def test_an_ip_address_exists_as_long_as_its_service(api):
    services = '/api/v1/namespaces/default/services'
    address = (await api.post(services, {'metadata': {'name': 's'}, 'spec': {'ports': [{'port': 80}]}})).json['spec'][
        'clusterIP'
    ]
    assert await rows(api, f'{NETWORKING}/ipaddresses?fieldSelector=metadata.name={address}') == [
        [address, 'services/default/s']
    ]
    await api.delete(f'{services}/s')
    assert (await api.get(f'{NETWORKING}/ipaddresses/{address}')).status == 404


async def test_the_service_range_is_the_configured_one_and_ready(api, world):
    assert await rows(api, f'{NETWORKING}/servicecidrs/kubernetes') == [['kubernetes', world.config.service_cidr]]
    (ready,) = (await api.get(f'{NETWORKING}/servicecidrs/kubernetes')).json['status']['conditions']
    assert (ready['type'], ready['status']) == ('Ready', 'True')


async def test_no_service_gets_the_address_of_a_clients_ip_address(api, world):
    address = str(ipaddress.ip_network(world.config.service_cidr)[77])
    held = {'metadata': {'name': address}, 'spec': {'parentRef': {'resource': 'gateways', 'name': 'g'}}}
    assert (await api.post(f'{NETWORKING}/ipaddresses', held)).status == 201
    await api.get(f'{NETWORKING}/ipaddresses/{address}')
    service = {'metadata': {'name': 's'}, 'spec': {'clusterIP': address, 'ports': [{'port': 80}]}}
    assert 'already allocated' in (await api.post('/api/v1/namespaces/default/services', service)).json['message']


async def test_every_stored_kind_that_can_be_listed_can_be_watched(api):
    groups = [g['preferredVersion']['groupVersion'] for g in (await api.get('/apis')).json['groups']]
    resources = [r for g in groups if g != 'metrics.k8s.io/v1' for r in (await api.get(f'/apis/{g}')).json['resources']]
    assert [r['name'] for r in resources if 'list' in r['verbs'] and 'watch' not in r['verbs']] == []


async def test_no_service_gets_the_address_of_a_restored_ip_address(api):
    services = '/api/v1/namespaces/default/services'
    service = {'metadata': {'name': 'web'}, 'spec': {'clusterIP': '127.96.0.77', 'ports': [{'port': 80}]}}
    for _ in range(2):
        assert (await api.post(services, service)).status == 201
        saved = (await api.get(f'{NETWORKING}/ipaddresses/127.96.0.77')).json
        await api.delete(f'{services}/web')
    del saved['metadata']['resourceVersion']
    assert (await api.post(f'{NETWORKING}/ipaddresses', saved)).status == 201
    refused = await api.post(services, service)
    assert refused.status == 422
    assert 'provided IP is already allocated' in refused.text
