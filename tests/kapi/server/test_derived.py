"""ComponentStatuses, IPAddresses and ServiceCIDRs follow the state that they are derived from."""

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


async def test_the_service_range_is_the_configured_one_and_read_only(api, world):
    assert await rows(api, f'{NETWORKING}/servicecidrs/kubernetes') == [['kubernetes', world.config.service_cidr]]
    assert (await api.delete(f'{NETWORKING}/servicecidrs/kubernetes')).status == 405
