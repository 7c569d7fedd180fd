"""What the API server asks of those who write claims, and how it counts and dates devices."""

import pytest

from kapi.admission.plugins.devices import ADMIN_LABEL, NODE_OF_TOKEN
from kcore.meta.devices import (
    DEVICECLASSES,
    DEVICETAINTRULES,
    EXTENDED_CLAIM,
    RESOURCE_GROUP,
    RESOURCECLAIMS,
    RESOURCECLAIMTEMPLATES,
    RESOURCESLICES,
)
from kcore.meta.gvk import PODS
from kcore.meta.objects import owner_ref

CLAIMS = RESOURCECLAIMS.path('default')
RBAC = '/apis/rbac.authorization.k8s.io/v1'
DEVICE = {'driver': 'a.io', 'pool': 'p', 'device': 'd'}
ON_NODE = {'nodeSelectorTerms': [{'matchFields': [{'key': 'metadata.name', 'operator': 'In', 'values': ['n']}]}]}
LONG_AGO = '2020-01-02T03:04:05Z'


def claim(name, **exactly):
    requests = [{'name': 'r', 'exactly': {'deviceClassName': 'gpu', **exactly}}]
    return {'metadata': {'name': name}, 'spec': {'devices': {'requests': requests}}}


def allocated(**result):
    results = [{'request': 'r', **DEVICE, **result}]
    return {'status': {'allocation': {'devices': {'results': results}, 'nodeSelector': ON_NODE}}}


async def grant(api, resource, *verbs, **more):
    """Give a right to the service account `driver`."""
    named = {'metadata': {'generateName': 'role-'}}
    rule = {'apiGroups': [RESOURCE_GROUP], 'resources': [f'resourceclaims/{resource}'], 'verbs': verbs, **more}
    role = (await api.post(f'{RBAC}/clusterroles', {**named, 'rules': [rule]})).json['metadata']['name']
    subjects = [{'kind': 'ServiceAccount', 'name': 'driver', 'namespace': 'default'}]
    binding = {**named, 'subjects': subjects, 'roleRef': {'kind': 'ClusterRole', 'name': role}}
    assert (await api.post(f'{RBAC}/clusterrolebindings', binding)).status == 201


def as_driver(node):
    extra = f'Impersonate-Extra-{NODE_OF_TOKEN.replace("/", "%2F")}'
    return {'headers': {'Impersonate-User': 'system:serviceaccount:default:driver', extra: node}}


async def test_admin_access_needs_a_label_on_the_namespace(api):
    template = {'metadata': {'name': 't'}, 'spec': {'spec': claim('t', adminAccess=True)['spec']}}
    await api.post(CLAIMS, claim('plain'))

    async def writes():
        return [
            await api.post(CLAIMS, claim('c', adminAccess=True)),
            await api.post(RESOURCECLAIMTEMPLATES.path('default'), template),
            await api.patch(f'{CLAIMS}/plain/status', allocated(adminAccess=True)),
        ]

    refusals = [answer.json['details']['causes'][0] for answer in await writes()]
    assert [cause['field'].removesuffix('[0].adminAccess') for cause in refusals] == [
        'spec.devices.requests',
        'spec.devices.requests',
        'status.allocation.devices.results',
    ]
    assert all(f'requires the `{ADMIN_LABEL}: true` label' in cause['message'] for cause in refusals)
    await api.patch('/api/v1/namespaces/default', {'metadata': {'labels': {ADMIN_LABEL: 'true'}}})
    assert [answer.status for answer in await writes()] == [201, 201, 200]


async def test_each_part_of_a_claims_status_needs_a_right_of_its_own(api):
    status = f'{CLAIMS}/c/status'
    report = {'status': {'devices': [DEVICE]}}
    await api.post(CLAIMS, claim('c'))
    await grant(api, 'status', 'patch', 'update')
    await grant(api, 'binding', 'update')
    refused = await api.patch(status, allocated(), **as_driver('n'))
    assert 'requires resource="resourceclaims/binding", verb="patch" permission' in refused.json['message']
    assert (await api.put(status, claim('c') | allocated(), **as_driver('n'))).status == 200

    await grant(api, 'driver', 'associated-node:patch', resourceNames=['b.io'])
    refused = await api.patch(status, report, **as_driver('n'))
    assert 'verb="[associated-node:patch arbitrary-node:patch]" permission' in refused.json['message']
    await grant(api, 'driver', 'associated-node:patch', resourceNames=['a.io'])
    assert 'verb="[arbitrary-node:patch]"' in (await api.patch(status, report, **as_driver('other'))).json['message']
    assert (await api.patch(status, report, **as_driver('n'))).status == 200
    freed = await api.put(status, claim('c') | report, **as_driver('other'))
    assert freed.json['status'] == {}


async def test_before_1_36_the_right_to_the_status_is_enough_and_slices_have_no_selector_for_pools(serve):
    async with serve(kubernetes_version='1.35') as world:
        api = await world.user('admin', 'system:masters')
        await api.post(CLAIMS, claim('c'))
        await grant(api, 'status', 'patch')
        assert (await api.patch(f'{CLAIMS}/c/status', allocated(), **as_driver('n'))).status == 200
        assert (await api.get(f'{RESOURCESLICES.path()}?fieldSelector=spec.pool.name=p')).status == 400
        assert (await api.get(DEVICETAINTRULES.path())).status == 404


async def test_a_taint_is_dated_when_it_comes_and_when_its_effect_changes(api):
    taint = {'key': 'k', 'effect': 'NoSchedule'}
    rules = DEVICETAINTRULES.path()
    spec = {'driver': 'a.io', 'pool': {'name': 'p', 'resourceSliceCount': 1}, 'nodeName': 'n'}
    devices = [{'name': 'd', 'taints': [taint, {**taint, 'timeAdded': LONG_AGO}]}]
    await api.post(RESOURCESLICES.path(), {'metadata': {'name': 's'}, 'spec': {**spec, 'devices': devices}})
    selector = 'fieldSelector=spec.pool.name=p,spec.driver=a.io,spec.nodeName=n'
    [part] = (await api.get(f'{RESOURCESLICES.path()}?{selector}')).json['items']
    assert [one['timeAdded'] > LONG_AGO for one in part['spec']['devices'][0]['taints']] == [True, False]

    await api.post(rules, {'metadata': {'name': 'r'}, 'spec': {'taint': {**taint, 'timeAdded': LONG_AGO}}})
    for change, is_new in (({'value': 'v'}, False), ({'effect': 'NoExecute'}, True)):
        changed = await api.patch(f'{rules}/r', {'spec': {'taint': change}})
        assert (changed.json['spec']['taint']['timeAdded'] > LONG_AGO) == is_new


async def limit(api, name, count):
    quota = {'metadata': {'name': 'q'}, 'spec': {'hard': {name: count}}}
    assert (await api.post('/api/v1/namespaces/default/resourcequotas', quota)).status == 201


async def test_a_quota_counts_the_most_devices_of_a_class_that_claims_can_get(api):
    await limit(api, 'gpu.deviceclass.resource.k8s.io/devices', 5)
    choices = [{'name': name, 'deviceClassName': 'gpu', 'count': count} for name, count in (('a', 3), ('b', 1))]
    either = {'metadata': {'name': 'e'}, 'spec': {'devices': {'requests': [{'name': 'r', 'firstAvailable': choices}]}}}
    claims = (claim('all', allocationMode='All'), either, claim('three', count=3), claim('two', count=2))
    answers = [await api.post(CLAIMS, one) for one in (*claims, claim('other', deviceClassName='other'))]
    assert [answer.status for answer in answers] == [403, 201, 403, 201, 201]
    assert 'requested: gpu.deviceclass.resource.k8s.io/devices=32' in answers[0].json['message']


@pytest.mark.parametrize('resource', ['a.io/gpu', 'deviceclass.resource.kubernetes.io/gpu'])
async def test_a_quota_of_an_extended_resource_counts_claims_too_but_no_device_twice(api, resource):
    await api.post(DEVICECLASSES.path(), {'metadata': {'name': 'gpu'}, 'spec': {'extendedResourceName': 'a.io/gpu'}})
    await api.post('/api/v1/namespaces/default/serviceaccounts', {'metadata': {'name': 'default'}})
    await limit(api, f'requests.{resource}', 3)
    containers = [{'name': 'c', 'image': 'i', 'resources': {'limits': {resource: 2}}}]
    pod = (await api.post(PODS.path('default'), {'metadata': {'name': 'p'}, 'spec': {'containers': containers}})).json
    served = {'annotations': {EXTENDED_CLAIM: 'true'}, 'ownerReferences': [owner_ref(pod, PODS)]}
    first, second = (claim(name, count=2) | {'metadata': {'name': name, **served}} for name in 'ab')
    answers = [await api.post(CLAIMS, one) for one in (first, second, claim('c'), claim('d'))]
    assert [answer.status for answer in answers] == [201, 403, 201, 403]


async def test_a_driver_applies_its_report_about_a_device_without_the_optional_key(api):
    await api.post(CLAIMS, claim('c'))
    await api.patch(f'{CLAIMS}/c/status', allocated())
    identity = {'apiVersion': RESOURCECLAIMS.api_version, 'kind': 'ResourceClaim', 'metadata': {'name': 'c'}}

    async def apply(report):
        body = identity | {'status': {'devices': [report]}}
        return (await api.patch(f'{CLAIMS}/c/status?fieldManager=driver', body, 'apply-patch')).json

    owned = {entry['manager']: entry['fieldsV1'] for entry in (await apply(DEVICE))['metadata']['managedFields']}
    assert [*owned['driver']['f:status']['f:devices']] == ['k:{"device":"d","driver":"a.io","pool":"p"}']
