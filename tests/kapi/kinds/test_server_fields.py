"""What the API server itself decides about volumes, APIServices, Services and reviews, as upstream's does."""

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


async def test_a_local_apiservice_is_available_from_its_creation(api):
    spec = {'group': 'a.io', 'version': 'v1', 'groupPriorityMinimum': 1, 'versionPriority': 1}
    created = await api.post(
        '/apis/apiregistration.k8s.io/v1/apiservices', {'metadata': {'name': 'v1.a.io'}, 'spec': spec}
    )
    assert [(c['type'], c['status']) for c in created.json['status']['conditions']] == [('Available', 'True')]


async def test_a_headless_service_of_both_families_cannot_get_a_selector(api):
    services = '/api/v1/namespaces/default/services'
    await api.post(services, {'metadata': {'name': 's'}, 'spec': {'clusterIP': 'None'}})
    refused = await api.patch(f'{services}/s', {'spec': {'selector': {'a': 'b'}}})
    assert [c['field'] for c in refused.json['details']['causes']] == ['spec.ipFamilyPolicy', 'spec.ipFamilies[1]']


async def test_an_access_review_is_validated_and_names_the_selectors_that_it_ignores(api):
    def review(metadata=None, **attributes):
        return {'metadata': metadata or {}, 'spec': {'user': 'a', 'resourceAttributes': {'verb': 'get', **attributes}}}

    refused = await api.post(REVIEWS, review({'name': 'a'}, labelSelector={}))
    fields = [cause['field'] for cause in refused.json['details']['causes']]
    assert fields == ['spec.resourceAttributes.labelSelector.requirements', 'metadata']
    status = (await api.post(REVIEWS, review(fieldSelector={'rawSelector': 'a'}))).json['status']
    assert status['evaluationError'] == 'spec.resourceAttributes.fieldSelector ignored due to parse error'
