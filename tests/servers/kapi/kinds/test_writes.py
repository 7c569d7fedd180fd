"""Rules of kinds that need the whole server: allocation, generations, warning headers, objects stored earlier."""

import pytest

from kapi.kinds.core import persistentvolumeclaim, pod

CORE = '/api/v1/namespaces/default'
DNS_PORTS = [{'name': 'tcp', 'port': 53}, {'name': 'udp', 'port': 53, 'protocol': 'UDP'}]
POD = {'containers': [{'name': 'c', 'image': 'i'}]}


def named(**fields) -> dict:
    return {'metadata': {'name': 'x'}, **fields}


async def test_tcp_and_udp_of_one_port_share_a_node_port(api):
    spec = {'type': 'NodePort', 'ports': [*DNS_PORTS, {'name': 'other', 'port': 54}]}
    tcp, udp, other = (
        p['nodePort'] for p in (await api.post(f'{CORE}/services', named(spec=spec))).json['spec']['ports']
    )
    assert tcp == udp != other


async def test_a_service_gets_only_the_ip_family_of_the_cluster(api):
    async def create(**spec):
        return (await api.post(f'{CORE}/services?dryRun=All', named(spec={'ports': DNS_PORTS, **spec}))).json

    assert 'not configured for dual-stack' in (await create(ipFamilyPolicy='RequireDualStack'))['message']
    assert 'ipFamilies[0]: Invalid value: "IPv6": not configured' in (await create(ipFamilies=['IPv6']))['message']
    assert (await create(ipFamilyPolicy='PreferDualStack'))['spec']['ipFamilies'] == ['IPv4']
    assert (await create(clusterIP='None'))['spec']['ipFamilies'] == ['IPv4', 'IPv6']


async def test_a_service_account_subject_without_namespace_defaults_to_the_bindings_namespace(api, world):
    binding = named(roleRef={'kind': 'ClusterRole', 'name': 'view'}, subjects=[{'kind': 'ServiceAccount', 'name': 'a'}])
    assert (
        await api.put('/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings/x', binding)
    ).status == 201
    for namespace, status in (('default', 200), ('other', 403)):
        account = await world.user(f'system:serviceaccount:{namespace}:a')
        assert (await account.get(f'{CORE}/pods')).status == status


async def test_refusals_of_large_values_are_short_and_name_the_limit(api):
    reply = await api.post(f'{CORE}/configmaps', {'metadata': {'name': 'a' * 100_000}, 'data': {'k' * 100_000: ''}})
    assert 'must be no more than 253 characters' in reply.json['message']
    assert len(reply.text) < 50_000
    reply = await api.post(f'{CORE}/configmaps', named(data={'k': 'a' * (2**20 + 1)}))
    assert reply.json['message'].endswith('is invalid: []: Too long: may not be more than 1048576 bytes')


async def test_every_request_for_endpoints_warns_of_their_deprecation(api):
    for reply in (await api.post(f'{CORE}/endpoints', named()), await api.get(f'{CORE}/endpoints')):
        assert 'v1 Endpoints is deprecated in v1.33+' in reply.headers['Warning']


@pytest.mark.parametrize(
    ('path', 'obj', 'change'),
    [
        (f'{CORE}/pods', named(spec=POD), {'spec': {'activeDeadlineSeconds': 1}}),
        (f'{CORE}/podtemplates', named(template={'spec': POD}), {'template': {'spec': {'hostname': 'h'}}}),
        (
            '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices',
            named(addressType='IPv4'),
            {'metadata': {'labels': {'a': 'b'}}},
        ),
    ],
)
async def test_the_generation_rises_for_a_change_but_not_for_its_repetition(api, path, obj, change):
    await api.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'default'}})
    replies = [await api.post(path, obj), await api.patch(f'{path}/x', change), await api.patch(f'{path}/x', change)]
    assert [reply.json['metadata']['generation'] for reply in replies] == [1, 2, 2]


async def test_the_row_of_a_daemon_set_lacks_the_annotation_that_counts_its_templates(api):
    path = '/apis/apps/v1/namespaces/default/daemonsets'
    labels = {'a': 'b'}
    spec = {'selector': {'matchLabels': labels}, 'template': {'metadata': {'labels': labels}, 'spec': POD}}
    assert 'annotations' in (await api.post(path, named(spec=spec))).json['metadata']
    table = await api.get(path, headers={'Accept': 'application/json;as=Table;v=v1;g=meta.k8s.io'})
    assert 'annotations' not in table.json['rows'][0]['object']['metadata']


async def test_the_events_group_is_stricter_than_the_core_group(api):
    reply = await api.post('/apis/events.k8s.io/v1/namespaces/default/events', named(deprecatedCount=1))
    assert {cause['field'] for cause in reply.json['details']['causes']} == {'eventTime', 'type', 'count'}
    assert (await api.post(f'{CORE}/events', named(count=1))).status == 201


@pytest.mark.parametrize(
    ('kind', 'spec'),
    [
        (pod.KIND, {**POD, 'os': {'name': 'plan9'}, 'volumes': [{'name': 'v', 'iscsi': {}}]}),
        (persistentvolumeclaim.KIND, {'dataSource': {'kind': 'PersistentVolumeClaim', 'name': 'a'}}),
    ],
)
async def test_an_object_stored_without_todays_rules_and_defaults_can_be_updated_and_deleted(
    api, monkeypatch, kind, spec
):
    await api.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'default'}})
    path = kind.resource.path('default')
    assert (await api.post(path, named(spec=spec))).status == 422
    with monkeypatch.context() as earlier:
        for step in ('default', 'validate'):
            earlier.setattr(kind.strategy, step, lambda *_: ())
        assert (await api.post(path, named(spec=spec))).status == 201
    assert (await api.patch(f'{path}/x', {'metadata': {'labels': {'a': 'b'}, 'finalizers': ['a.io/b']}})).status == 200
    assert (await api.patch(f'{path}/x/status', {'status': {'phase': 'Failed'}})).status == 200
    await api.delete(f'{path}/x')
    await api.patch(f'{path}/x', {'metadata': {'finalizers': None}})
    assert (await api.get(f'{path}/x')).status == 404
