"""What the API server itself decides about volumes, APIServices, Services and reviews, as upstream's does."""

from tests.support.kapi.kinds.valid import VALID

SERVICES = '/api/v1/namespaces/default/services'
REVIEWS = '/apis/authorization.k8s.io/v1/subjectaccessreviews'
LONG_AGO = '2020-01-02T03:04:05Z'


async def test_a_volume_notes_when_its_phase_changed(api):
    spec = {'capacity': {'storage': '1Gi'}, 'accessModes': ['ReadWriteOnce'], 'hostPath': {'path': '/a'}}
    created = (await api.post('/api/v1/persistentvolumes', {'metadata': {'name': 'v'}, 'spec': spec})).json
    assert created['status']['lastPhaseTransitionTime'] == created['metadata']['creationTimestamp']

    async def since(**status):
        answer = await api.patch('/api/v1/persistentvolumes/v/status', {'status': status})
        return answer.json['status']['lastPhaseTransitionTime']

    assert await since(phase='Available', lastPhaseTransitionTime=LONG_AGO) == LONG_AGO
    assert await since(lastPhaseTransitionTime=None, message='still available') == LONG_AGO
    assert await since(phase='Bound') >= created['metadata']['creationTimestamp']


async def test_a_policy_sees_the_node_port_that_a_service_gets(api):
    group = '/apis/admissionregistration.k8s.io/v1'
    name = {'metadata': {'name': 'p'}}
    rule = {'apiGroups': [''], 'apiVersions': ['v1'], 'resources': ['services'], 'operations': ['CREATE', 'UPDATE']}
    checks = [{'expression': '!has(object.spec.ports[0].nodePort)'}]
    policy = {'matchConstraints': {'resourceRules': [rule]}, 'validations': checks}
    await api.post(f'{group}/validatingadmissionpolicies', {**name, 'spec': policy})
    binding = {'policyName': 'p', 'validationActions': ['Deny']}
    await api.post(f'{group}/validatingadmissionpolicybindings', {**name, 'spec': binding})
    ports = [{'port': 80}]
    assert (await api.post(SERVICES, {**name, 'spec': {'ports': ports, 'type': 'NodePort'}})).status == 422
    assert (await api.post(SERVICES, {**name, 'spec': {'ports': ports}})).status == 201
    assert (await api.patch(f'{SERVICES}/p', {'spec': {'type': 'NodePort'}})).status == 422


async def test_a_load_balancer_address_in_a_non_canonical_form_gets_a_warning(api):
    await api.post(SERVICES, {'metadata': {'name': 's'}, 'spec': {'ports': [{'port': 80}], 'type': 'LoadBalancer'}})
    answer = await api.patch(f'{SERVICES}/s/status', {'status': {'loadBalancer': {'ingress': [{'ip': 'FD00::1'}]}}})
    assert 'status.loadBalancer.ingress[0]: IPv6 address' in answer.headers['Warning']


async def test_the_spec_of_a_certificate_request_has_no_field_manager(api):
    request = {'metadata': {'name': 'r', 'labels': {'a': 'b'}}, **VALID['certificatesigningrequests']}
    created = await api.post('/apis/certificates.k8s.io/v1/certificatesigningrequests', request)
    assert [list(entry['fieldsV1']) for entry in created.json['metadata']['managedFields']] == [['f:metadata']]


async def test_a_local_apiservice_is_available_from_its_creation(api):
    spec = {'group': 'a.io', 'version': 'v1', 'groupPriorityMinimum': 1, 'versionPriority': 1}
    created = await api.post(
        '/apis/apiregistration.k8s.io/v1/apiservices', {'metadata': {'name': 'v1.a.io'}, 'spec': spec}
    )
    assert [(c['type'], c['status']) for c in created.json['status']['conditions']] == [('Available', 'True')]


async def test_a_headless_service_of_both_families_cannot_get_a_selector(api):
    await api.post(SERVICES, {'metadata': {'name': 's'}, 'spec': {'clusterIP': 'None'}})
    refused = await api.patch(f'{SERVICES}/s', {'spec': {'selector': {'a': 'b'}}})
    assert [c['field'] for c in refused.json['details']['causes']] == ['spec.ipFamilyPolicy', 'spec.ipFamilies[1]']


async def test_an_access_review_is_validated_and_names_the_selectors_that_it_ignores(api):
    def review(metadata=None, **attributes):
        return {'metadata': metadata or {}, 'spec': {'user': 'a', 'resourceAttributes': {'verb': 'get', **attributes}}}

    refused = await api.post(REVIEWS, review({'name': 'a'}, labelSelector={}))
    fields = [cause['field'] for cause in refused.json['details']['causes']]
    assert fields == ['spec.resourceAttributes.labelSelector.requirements', 'metadata']
    status = (await api.post(REVIEWS, review(fieldSelector={'rawSelector': 'a'}))).json['status']
    assert status['evaluationError'] == 'spec.resourceAttributes.fieldSelector ignored due to parse error'


async def test_the_table_of_events_is_the_same_in_both_groups(api):
    event = {'metadata': {'name': 'e'}, 'involvedObject': {'kind': 'Node', 'name': 'n'}, 'message': 'it works'}
    await api.post('/api/v1/namespaces/default/events', event)
    table = {'Accept': 'application/json;as=Table;v=v1;g=meta.k8s.io'}
    cells = (await api.get('/apis/events.k8s.io/v1/namespaces/default/events/e', headers=table)).json['rows'][0][
        'cells'
    ]
    assert {'node/n', 'it works'} <= set(cells)


async def test_an_empty_conversion_and_a_new_event_with_a_plain_finalizer_are_refused(api):
    definition = {'metadata': {'name': 'a.b.io'}, 'spec': {'conversion': {}}}
    event = {'metadata': {'name': 'e', 'finalizers': ['plain']}}
    for path, obj, field in (
        ('/apis/apiextensions.k8s.io/v1/customresourcedefinitions', definition, 'spec.conversion.strategy'),
        ('/apis/events.k8s.io/v1/namespaces/default/events', event, 'metadata.finalizers[0]'),
    ):
        assert field in [cause['field'] for cause in (await api.post(path, obj)).json['details']['causes']]
