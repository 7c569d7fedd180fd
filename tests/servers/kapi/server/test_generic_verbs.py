"""Answers of the generic verbs, as Kubernetes 1.33.4 gives them."""

from typing import Any

from kclient.errors import Conflict, Invalid, from_status
from kcore.features.gates import DEFAULT
from kcore.meta.fieldsets import decode, show
from kcore.meta.objects import Obj
from tests.support.hush import MARK, forms, hushed

CM = '/api/v1/namespaces/default/configmaps'
PODS = '/api/v1/namespaces/default/pods'
DEPLOYMENTS = '/apis/apps/v1/namespaces/default/deployments'
ROLES = '/apis/rbac.authorization.k8s.io/v1/clusterroles'
POD: Obj = {'metadata': {'name': 'p'}, 'spec': {'containers': [{'name': 'c', 'image': 'a'}]}}
DEPLOYMENT: Obj = {
    'apiVersion': 'apps/v1',
    'kind': 'Deployment',
    'metadata': {'name': 'd'},
    'spec': {
        'replicas': 1,
        'selector': {'matchLabels': {'a': 'b'}},
        'template': {'metadata': {'labels': {'a': 'b'}}, 'spec': POD['spec']},
    },
}


def owners(obj: Obj) -> dict[str, set[str]]:
    entries = obj['metadata'].get('managedFields', ())
    return {entry['manager']: set(map(show, decode(entry['fieldsV1']))) for entry in entries}


async def test_a_creator_owns_defaulted_fields_but_not_those_that_admission_adds(api: Any) -> None:
    await api.post('/api/v1/namespaces/default/serviceaccounts', {'metadata': {'name': 'default'}})
    pod = (await api.post(f'{PODS}?fieldManager=m', POD)).json
    assert pod['spec']['priority'] == 0
    assert '.spec.dnsPolicy' in owners(pod)['m']
    assert not {'.spec', '.spec.priority', '.spec.serviceAccountName'} & owners(pod)['m']


async def test_a_write_that_would_only_change_a_managed_fields_time_stores_nothing(api: Any) -> None:
    zero = DEPLOYMENT | {'spec': DEPLOYMENT['spec'] | {'paused': False}}
    (entry,) = (await api.patch(f'{DEPLOYMENTS}/d?fieldManager=m', zero, 'apply-patch')).json['metadata'][
        'managedFields'
    ]
    older = {'metadata': {'managedFields': [entry | {'time': '2020-01-01T00:00:00Z'}], 'labels': {'a': 'b'}}}
    before = (await api.patch(f'{DEPLOYMENTS}/d', older)).json
    assert (await api.patch(f'{DEPLOYMENTS}/d?fieldManager=m', zero, 'apply-patch')).json == before
    assert owners((await api.patch(f'{DEPLOYMENTS}/d', {'metadata': {'managedFields': []}})).json) == {}


async def test_a_conflict_is_found_across_the_versions_of_an_autoscaler(api: Any) -> None:
    async def applied(version: str, manager: str, **spec: Any) -> Any:
        spec |= {'scaleTargetRef': {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'd'}, 'maxReplicas': 3}
        body = {'apiVersion': f'autoscaling/{version}', 'kind': 'HorizontalPodAutoscaler', 'metadata': {'name': 'h'}}
        path = f'/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers/h?fieldManager={manager}'
        return (await api.patch(path, body | {'spec': spec}, 'apply-patch')).json

    assert (
        '.spec.targetCPUUtilizationPercentage'
        in owners(await applied('v1', 'a', targetCPUUtilizationPercentage=50))['a']
    )
    cpu = {'type': 'Resource', 'resource': {'name': 'cpu', 'target': {'type': 'Utilization', 'averageUtilization': 60}}}
    refused = await applied('v2', 'b', metrics=[cpu])
    assert refused['message'].endswith('conflict with "a": .spec.targetCPUUtilizationPercentage')


async def test_scaling_takes_ownership_of_replicas_and_scaling_to_zero_gives_it_up(api: Any) -> None:
    await api.post(f'{DEPLOYMENTS}?fieldManager=creator', DEPLOYMENT)
    for replicas, expected in ((2, ['scaler']), (0, [])):
        scale = await api.patch(f'{DEPLOYMENTS}/d/scale?fieldManager=scaler', {'spec': {'replicas': replicas}})
        assert scale.json['spec'] == ({'replicas': replicas} if replicas else {})
        found = owners((await api.get(f'{DEPLOYMENTS}/d')).json)
        assert [name for name, paths in found.items() if '.spec.replicas' in paths] == expected


async def test_a_patch_is_invalid_if_its_result_does_not_decode_or_changes_what_cannot_change(api: Any) -> None:
    await api.post(DEPLOYMENTS, DEPLOYMENT)
    for change, field in (
        ({'spec': {'replicas': '2'}}, 'patch'),
        ({'metadata': {'deletionGracePeriodSeconds': 1}}, 'metadata.deletionGracePeriodSeconds'),
        ({'metadata': {'uid': 'other'}}, 'metadata.uid'),
    ):
        refused = (await api.patch(f'{DEPLOYMENTS}/d', change)).json
        assert (refused['code'], [cause['field'] for cause in refused['details']['causes']]) == (422, [field])
    assert isinstance(from_status(refused), Conflict)
    assert isinstance(from_status(refused), Invalid)
    wrapped = await api.patch(f'{DEPLOYMENTS}/d', {'spec': {'replicas': 2**32 + 3}}, 'strategic-merge-patch')
    assert wrapped.json['spec']['replicas'] == 3


async def test_the_refusal_of_a_patch_shows_nothing_of_a_secret(api: Any) -> None:
    secrets = '/api/v1/namespaces/default/secrets'
    await api.post(secrets, {'metadata': {'name': 's'}, 'stringData': {'a': hushed('a')}})
    for how in ('merge-patch', 'strategic-merge-patch'):
        refused = await api.patch(f'{secrets}/s', {'data': {'b': hushed('!')}}, how)
        assert refused.status == 422
        assert not any(form in refused.text.encode() for form in forms(MARK))


async def test_an_unscheduled_pod_is_marked_and_then_removed(api: Any) -> None:
    await api.post('/api/v1/namespaces/default/serviceaccounts', {'metadata': {'name': 'default'}})
    version = (await api.post(PODS, POD)).json['metadata']['resourceVersion']
    stale = await api.delete(f'{PODS}/p', {'preconditions': {'uid': 'x'}})
    assert 'on Pod "p": the UID in the precondition (x) does not match the UID in record' in stale.json['message']
    assert (await api.delete(f'{PODS}/p')).json['metadata']['deletionGracePeriodSeconds'] == 0
    async with api.watch(f'{PODS}?watch=true&resourceVersion={version}') as event:
        events = [await event(), await event()]
    assert [e['type'] for e in events if e['object']['metadata']['deletionTimestamp']] == ['MODIFIED', 'DELETED']


async def test_error_bodies_have_upstreams_form(api: Any) -> None:
    await api.post(CM, {'metadata': {'name': 'a', 'finalizers': ['a.b/c']}})
    assert (await api.delete(f'{CM}/a', {'orphanDependents': False})).status == 202
    assert (await api.post(CM, {'metadata': {'name': 'a'}})).text == (
        '{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure",'
        '"message":"object is being deleted: configmaps \\"a\\" already exists","reason":"AlreadyExists",'
        '"details":{"name":"a","kind":"configmaps"},"code":409}\n'
    )
    for path in ('/apis/apps/v1/things', '/api/v1/pods/a', '/api/v1/nodes/x/nope', '/api/v2'):
        assert (await api.get(path)).json['message'] == 'the server could not find the requested resource'
    for path in (f'{CM}/a%25b', f'{CM}?fieldSelector=metadata.name+%3D+a'):
        assert (await api.get(path)).status == 400
    assert (await api.get(f'{PODS}/p/log?tailLines=-1')).status == 422
    assert (await api.get(f'{CM}/a?watch=true')).json['kind'] == 'ConfigMap'


async def test_discovery_and_version_have_upstreams_values(api: Any) -> None:
    resources = {r['name']: r for r in (await api.get('/apis/apps/v1')).json['resources']}
    assert resources['deployments']['storageVersionHash'] == '8aSe+NMegvE='
    version = (await api.get('/version')).json
    assert (version['emulationMinor'], version['minCompatibilityMinor']) == (str(DEFAULT.minor), str(DEFAULT.minor - 1))
    assert version['platform'].partition('/')[2] in {'amd64', 'arm64'}
    assert len(bytes.fromhex(version['gitCommit'])) == 20


async def test_a_user_who_may_update_roles_can_create_over_an_untouched_kubeling_role_once(api: Any) -> None:
    creator = {'verbs': ['create'], 'apiGroups': ['rbac.authorization.k8s.io'], 'resources': ['clusterroles']}
    await api.post(ROLES, {'metadata': {'name': 'creator'}, 'rules': [creator]})
    for name in ('creator', 'missing'):
        binding = {'roleRef': {'kind': 'ClusterRole', 'name': name}, 'subjects': [{'kind': 'User', 'name': 'u'}]}
        await api.post(
            '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings', {'metadata': {'name': name}, **binding}
        )
    role = {'metadata': {'name': 'system:aggregated-metrics-reader', 'labels': {'a': 'b'}}}
    as_user = {'Impersonate-User': 'u'}
    refused = await api.get(ROLES, headers=as_user)
    assert refused.json['message'].endswith('RBAC: clusterrole.rbac.authorization.k8s.io "missing" not found')
    assert (await api.post(ROLES, role, headers=as_user)).status == 409
    assert 'resourceVersion' not in (await api.post(f'{ROLES}?dryRun=All', role)).json['metadata']
    assert [(await api.post(ROLES, role)).status for _ in range(2)] == [201, 409]
    assert (await api.post(ROLES, {'metadata': {'name': 'view'}})).status == 409
