"""Tables in both versions and of subresources, and writes to the subresources of a missing object."""

from typing import Any

from kapi.kinds import KINDS

CORE = '/api/v1/namespaces/default'
APPS = '/apis/apps/v1/namespaces/default'
POD = {'metadata': {'name': 'a', 'labels': {'a': 'b'}}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}}
WORKLOAD = {'selector': {'matchLabels': {'a': 'b'}}, 'template': POD}
SERVICE = {'apiVersion': 'v1', 'kind': 'Service', 'metadata': {'name': 'a'}, 'spec': {'ports': [{'port': 80}]}}
INITIAL = 'watch=1&sendInitialEvents=1&allowWatchBookmarks=1&resourceVersionMatch=NotOlderThan&labelSelector=none'


def accept(version: str = 'v1', form: str = 'Table', fallback: str = '') -> dict[str, str]:
    return {'Accept': f'application/json;as={form};v={version};g=meta.k8s.io{fallback}'}


async def test_the_metadata_of_a_row_has_the_version_of_its_table(api: Any) -> None:
    for path in ('/api/v1/namespaces', '/api/v1/namespaces/default'):
        table = await api.get(path, headers=accept('v1beta1'))
        assert table.json['rows'][0]['object']['apiVersion'] == 'meta.k8s.io/v1beta1'


async def test_the_bookmark_of_every_kind_is_a_table_whose_row_ends_the_initial_events(api: Any) -> None:
    for kind in (kind for kind in KINDS if 'watch' in kind.verbs):
        async with api.watch(f'{kind.resource.path("")}?{INITIAL}', headers=accept('v1beta1')) as event:
            table = (await event())['object']
        assert table['apiVersion'] == 'meta.k8s.io/v1beta1'
        assert table['metadata'].keys() == {'resourceVersion'}
        assert table['rows'][0]['object']['metadata']['annotations'] == {'k8s.io/initial-events-end': 'true'}


async def test_a_scale_of_zero_is_printed_as_zero(api: Any) -> None:
    await api.post(f'{APPS}/deployments', {'metadata': {'name': 'a'}, 'spec': WORKLOAD | {'replicas': 0}})
    table = await api.get(f'{APPS}/deployments/a/scale', headers=accept())
    assert table.json['rows'][0]['cells'][:3] == ['a', 0, 0]
    assert [column['type'] for column in table.json['columnDefinitions']] == ['string', 'integer', 'integer', 'string']


async def test_other_subresources_and_reviews_have_no_table(api: Any) -> None:
    await api.post(f'{CORE}/pods', POD)
    for subresource in ('resize', 'ephemeralcontainers', 'log'):
        refused = await api.get(f'{CORE}/pods/a/{subresource}', headers=accept())
        assert refused.status == 406, refused.text
    either = accept(fallback=',application/json')
    pod = await api.get(f'{CORE}/pods/a/resize', headers=either)
    assert pod.json['kind'] == 'Pod'
    review = await api.post('/apis/authentication.k8s.io/v1/selfsubjectreviews', {}, headers=either)
    assert review.json['kind'] == 'SelfSubjectReview'


async def test_bare_metadata_lacks_the_annotations_that_stand_for_fields(api: Any) -> None:
    await api.post(f'{APPS}/daemonsets', {'metadata': {'name': 'a'}, 'spec': WORKLOAD})
    bare = await api.get(f'{APPS}/daemonsets/a', headers=accept(form='PartialObjectMetadata'))
    assert 'annotations' not in bare.json['metadata']


async def test_a_token_request_names_the_manager_of_its_fields(api: Any) -> None:
    await api.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'a'}})
    issued = await api.post(f'{CORE}/serviceaccounts/a/token', {})
    assert issued.json['metadata']['managedFields'][0]['fieldsV1'] == {'f:spec': {'f:expirationSeconds': {}}}


async def test_an_apply_to_a_subresource_reports_a_missing_object_before_a_bad_body(api: Any) -> None:
    for code in (404, 400):
        for subresource in ('status', 'scale'):
            applied = await api.patch(f'{APPS}/deployments/a/{subresource}?fieldManager=m', SERVICE, 'apply-patch')
            assert applied.status == code, applied.text
        await api.post(f'{APPS}/deployments', {'metadata': {'name': 'a'}, 'spec': WORKLOAD})


async def test_the_uid_of_a_scale_conflicts_with_a_missing_object_in_1_33(serve: Any) -> None:
    async with serve(kubernetes_version='1.33') as world:
        api = await world.user('admin', 'system:masters')
        written = await api.put(f'{APPS}/deployments/a/scale', {'metadata': {'name': 'a', 'uid': 'x'}})
        assert written.status == 409, written.text


async def test_a_write_to_the_status_of_a_missing_service_is_an_ordinary_create(world: Any, api: Any) -> None:
    async def codes(client: Any) -> list[int]:
        path = f'{CORE}/services/a/status?fieldManager=m&dryRun=All'
        return [(await client.put(path, SERVICE)).status, (await client.patch(path, SERVICE, 'apply-patch')).status]

    assert await codes(api) == [201, 201]

    rbac = '/apis/rbac.authorization.k8s.io/v1/namespaces/default'
    rule = {'apiGroups': [''], 'resources': ['services/status'], 'verbs': ['*']}
    binding = {'roleRef': {'kind': 'Role', 'name': 'a'}, 'subjects': [{'kind': 'User', 'name': 'reporter'}]}
    await api.post(f'{rbac}/roles', {'metadata': {'name': 'a'}, 'rules': [rule]})
    await api.post(f'{rbac}/rolebindings', {'metadata': {'name': 'a'}} | binding)
    reporter = await world.user('reporter')
    assert (await reporter.get(f'{CORE}/services/a/status')).status == 404
    assert await codes(reporter) == [403, 403]

    hard = {'hard': {'services': '0'}}
    await api.post(f'{CORE}/resourcequotas', {'metadata': {'name': 'a'}, 'spec': hard})
    await api.patch(f'{CORE}/resourcequotas/a/status', {'status': hard | {'used': {'services': '0'}}})
    assert await codes(api) == [403, 403]
