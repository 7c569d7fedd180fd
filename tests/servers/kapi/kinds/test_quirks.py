"""Answers of kube-apiserver 1.33 that follow from its implementation, and that a client can still depend on."""

import pytest

from tests.support.kapi.kinds.valid import STORED, VALID

CORE = '/api/v1/namespaces/default'
TABLE = {'Accept': 'application/json;as=Table;v=v1;g=meta.k8s.io'}


async def stored(api, plural, **more):
    """Create a valid object of the resource, and return its path."""
    resource = STORED[plural].resource
    path = resource.path('default' if resource.namespaced else None)
    made = await api.post(path, {'metadata': {'name': 'a'}, **VALID.get(plural, {}), **more})
    assert made.status == 201, made.text
    return f'{path}/{made.json["metadata"]["name"]}'


def fields_of(answer):
    return {cause['field'] for cause in answer.json['details']['causes']}


async def test_an_empty_list_or_map_is_a_change_where_upstream_compares_by_reflection(api):
    async def generation(path, patch, kind='merge-patch'):
        return (await api.patch(f'{path}?dryRun=All', patch, kind)).json['metadata']['generation']

    policy = await stored(api, 'networkpolicies', spec={})
    assert await generation(policy, {'spec': {'egress': []}}) == 2
    assert await generation(policy, {'spec': {'podSelector': {'matchLabels': {}}}}) == 2
    assert await generation(policy, {'spec': {'egress': [], 'ingress': [{}]}}) == 2
    assert await generation(policy, {'spec': {'policyTypes': [], 'podSelector': {}, 'unknown': []}}) == 1
    hooks = await stored(api, 'validatingwebhookconfigurations')
    assert (
        await generation(hooks, [{'op': 'add', 'path': '/webhooks/0/matchConditions', 'value': []}], 'json-patch') == 2
    )
    for path, field in (
        (await stored(api, 'configmaps', immutable=True), 'binaryData'),
        (await stored(api, 'secrets', immutable=True), 'data'),
    ):
        assert fields_of(await api.patch(path, {field: {}})) == {field}
    mutable = {'metadata': {'name': 'b'}, 'data': {}}
    await api.post(f'{CORE}/configmaps', mutable)
    assert (await api.put(f'{CORE}/configmaps/b', mutable)).status == 200


@pytest.mark.parametrize(('release', 'status'), [('1.35', 422), ('1.36', 200)])
async def test_empty_parameters_are_a_change_of_a_storage_class_until_they_are_compared_by_meaning(
    serve, release, status
):
    async with serve(kubernetes_version=release) as world:
        api = await world.user('admin', 'system:masters')
        assert (await api.patch(await stored(api, 'storageclasses'), {'parameters': {}})).status == status


@pytest.mark.parametrize(
    ('sent', 'served'),
    [('+1', '+1'), ('1.500', '1.500'), ('1E3', '1E3'), ('01Ki', '01Ki'), ('1.', '1.'), ('1.50', '1500m'),
     ('0.125', '125m'), ('+8Ki', '8Ki'), ('+1000', '1k'), ('+1Ei', '1Ei'), ('1.000001', '1001m')],
)  # fmt: skip
async def test_a_quantity_keeps_a_spelling_that_go_considers_canonical(api, sent, served):
    path = await stored(api, 'resourcequotas', spec={'hard': {'cpu': sent}})
    assert (await api.get(path)).json['spec']['hard'] == {'cpu': served}


async def test_the_amount_that_an_earlier_release_stored_as_canonical_text_is_no_change(api):
    def template(cpu):
        return {'spec': {'containers': [{'name': 'c', 'image': 'i', 'resources': {'limits': {'cpu': cpu}}}]}}

    spec = {
        'selector': {'matchLabels': {'a': 'b'}},
        'template': {'metadata': {'labels': {'a': 'b'}}, **template('1125m')},
    }
    path = await stored(api, 'deployments', spec=spec)
    assert (await api.patch(path, {'spec': {'template': template('1.125')}})).json['metadata']['generation'] == 1


async def test_a_dry_run_does_not_check_the_range_of_a_node_port(api):
    service = {'metadata': {'name': 's'}, 'spec': {'type': 'NodePort', 'ports': [{'port': 80, 'nodePort': 44}]}}
    assert (await api.post(f'{CORE}/services?dryRun=All', service)).status == 201
    assert fields_of(await api.post(f'{CORE}/services', service)) == {'spec.ports[0].nodePort'}


async def test_the_count_of_a_daemon_sets_templates_must_be_a_number(api):
    path = await stored(api, 'daemonsets')
    key = 'deprecated.daemonset.template.generation'
    daemons = (await api.get(path)).json
    for text, status in (('a', 400), ('7', 200)):
        daemons['metadata']['annotations'][key] = text
        assert (await api.put(path, daemons)).status == status


async def test_the_status_of_a_service_range_is_written_and_owned_with_the_rest_until_1_36(api, serve):
    async def patched(api):
        return (await api.patch(await stored(api, 'servicecidrs'), {'status': {'conditions': [{'type': 'A'}]}})).json

    assert (await patched(api))['status'] == {}
    async with serve(kubernetes_version='1.35') as earlier:
        written = await patched(await earlier.user('admin', 'system:masters'))
    assert written['status']['conditions'][0]['type'] == 'A'
    assert 'f:status' in written['metadata']['managedFields'][0]['fieldsV1']


async def test_the_row_of_an_ip_address_has_an_age_cell_without_a_column(api):
    path = await stored(api, 'ipaddresses', metadata={'name': '10.1.2.3'})
    table = (await api.get(path, headers=TABLE)).json
    assert (len(table['columnDefinitions']), len(table['rows'][0]['cells'])) == (2, 3)


async def test_a_reviewed_token_that_begins_with_a_space_counts_as_absent(api, serve):
    async def status(api):
        return (await api.post('/apis/authentication.k8s.io/v1/tokenreviews', {'spec': {'token': ' a'}})).json['status']

    assert (await status(api))['user']['username'] == 'system:anonymous'
    async with serve(anonymous_auth=False) as closed:
        assert 'authenticated' not in await status(await closed.user('admin', 'system:masters'))


async def test_the_errors_of_an_event_name_only_the_fields_of_its_group(api):
    event = {'metadata': {'name': 'e'}, 'eventTime': '2020-01-02T03:04:05.000006Z'}
    found = fields_of(await api.post('/apis/events.k8s.io/v1/namespaces/default/events', event))
    assert {field for field in found if field.startswith('reportingCo')} == {'reportingController'}


@pytest.mark.parametrize(('version', 'kept'), [('apps/v1beta2', True), ('v1', False), ('apps/x', False)])
async def test_an_update_drops_a_stated_manager_whose_version_the_kind_never_had(api, version, kept):
    path = await stored(api, 'deployments')
    patch = [{'op': 'replace', 'path': '/metadata/managedFields/0/apiVersion', 'value': version}]
    assert ('managedFields' in (await api.patch(path, patch, 'json-patch')).json['metadata']) == kept


@pytest.mark.parametrize('kind', ['merge-patch', 'strategic-merge-patch'])
async def test_a_patch_with_a_repeated_key_gets_a_warning_or_a_strict_refusal(api, kind):
    path = await stored(api, 'configmaps')
    patch = b'{"data":{"a":"1","a":"2"}}'
    assert (await api.patch(path, patch, kind)).headers['Warning'] == '299 - "duplicate field \\"data.a\\""'
    assert (await api.patch(f'{path}?fieldValidation=Strict', patch, kind)).status == 422


@pytest.mark.parametrize(
    'plural', ['csidrivers', 'leases', 'priorityclasses', 'resourcequotas', 'resourceslices', 'servicecidrs']
)
async def test_an_update_of_some_kinds_does_not_check_generate_name_again(api, plural):
    assert (await api.patch(await stored(api, plural), {'metadata': {'generateName': 'a:b'}})).status == 200


@pytest.mark.parametrize('plural', ['roles', 'clusterrolebindings'])
async def test_the_generate_name_of_rbac_must_be_a_name_by_itself(api, plural):
    refused = await api.patch(await stored(api, plural), {'metadata': {'generateName': '..'}})
    assert fields_of(refused) == {'metadata.generateName'}


async def test_a_patch_loses_its_repeated_owners_after_admission(api):
    owner = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'a', 'uid': 'a'}
    patched = await api.patch(await stored(api, 'configmaps'), {'metadata': {'ownerReferences': [owner, owner]}})
    assert patched.json['metadata']['ownerReferences'] == [owner]
    assert 'duplicate entries after mutating admission happens' in patched.headers['Warning']


@pytest.mark.parametrize('plural', ['servicecidrs', 'validatingadmissionpolicies', 'volumeattachments'])
async def test_a_status_write_of_some_kinds_ignores_labels_but_not_the_uid(api, plural):
    path = f'{await stored(api, plural)}/status'
    assert 'labels' not in (await api.patch(path, {'metadata': {'labels': {'a': 'b'}}})).json['metadata']
    assert fields_of(await api.patch(path, {'metadata': {'uid': 'other'}})) == {'metadata.uid'}


@pytest.mark.parametrize(('plural', 'suffix'), [('csistoragecapacities', ''), ('volumeattachments', '/status')])
async def test_some_writes_check_a_changed_generate_name(api, plural, suffix):
    refused = await api.patch(await stored(api, plural) + suffix, {'metadata': {'generateName': 'a:b'}})
    assert fields_of(refused) == {'metadata.generateName'}


async def test_a_definition_is_checked_and_owned_as_upstream_does_in_odd_writes(api):
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': {'type': 'object'}}}
    spec = {'group': 'b.io', 'scope': 'Cluster', 'names': {'plural': 'as', 'kind': 'A'}, 'versions': [version]}
    named = {
        'apiVersion': 'apiextensions.k8s.io/v1',
        'kind': 'CustomResourceDefinition',
        'metadata': {'name': 'as.b.io'},
    }
    path = await stored(api, 'customresourcedefinitions', **named, spec=spec)
    written = await api.patch(
        f'{path}/status', {'metadata': {'labels': {'a': 'b'}}, 'status': {'storedVersions': None}}
    )
    assert [entry for entry in written.json['metadata']['managedFields'] if 'subresource' in entry] == []
    version['subresources'] = {'status': {'unknown': 1}}
    applied = await api.patch(f'{path}?fieldManager=a&force=true', named | {'spec': spec}, 'apply-patch')
    assert applied.json['spec']['versions'][0]['subresources'] == {'status': {}}


async def test_a_dry_run_through_another_version_returns_the_self_link_that_was_sent(api):
    path = (await stored(api, 'horizontalpodautoscalers')).replace('/v2/', '/v1/')
    answer = await api.patch(f'{path}?dryRun=All', {'metadata': {'selfLink': 'a'}})
    assert answer.json['metadata']['selfLink'] == 'a'


async def test_a_namespace_with_a_generated_name_has_it_as_a_label(api):
    metadata = (await api.post('/api/v1/namespaces', {'metadata': {'generateName': 'a-'}})).json['metadata']
    assert metadata['labels'] == {'kubernetes.io/metadata.name': metadata['name']}


async def test_a_review_of_a_bad_token_repeats_neither_a_verdict_nor_an_owner(api):
    owner = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'a', 'uid': 'a'}
    review = {'metadata': {'ownerReferences': [owner] * 2}, 'spec': {'token': 'a'}, 'status': {'authenticated': True}}
    answer = (await api.post('/apis/authentication.k8s.io/v1/tokenreviews', review)).json
    assert 'authenticated' not in answer['status']
    assert answer['metadata']['ownerReferences'] == [owner]


async def test_a_dry_run_refuses_a_health_check_port_that_is_no_port(api):
    async def status(node_port, **more):
        ports = [{'port': 80, 'nodePort': node_port}]
        spec = {'type': 'LoadBalancer', 'externalTrafficPolicy': 'Local', 'ports': ports, **more}
        return (await api.post(f'{CORE}/services?dryRun=All', {'metadata': {'name': 'a'}, 'spec': spec})).status

    assert await status(65534) == 201
    assert await status(65535) == 422
    assert await status(30000, healthCheckNodePort=65536) == 422
