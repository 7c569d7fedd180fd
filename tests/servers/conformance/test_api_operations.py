"""Conformance tests that take workloads, their settings and their networking through every verb."""

from typing import Any

import pytest

from kcore.meta.objects import Obj
from tests.support.conformance.verbs import life, through_status
from tests.support.hush import hushed

conformance = pytest.mark.conformance


TEMPLATE: Obj = {
    'metadata': {'labels': {'x': 'y'}},
    'spec': {'restartPolicy': 'Never', 'containers': [{'name': 'c', 'image': 'i'}]},
}


@conformance('ConfigMap should run through a ConfigMap lifecycle')
async def test_a_config_map_supports_every_verb(api):
    await life(api, 'v1', 'configmaps', {'data': {'a': 'b'}})


@conformance('ConfigMap should update ConfigMap successfully')
async def test_an_update_replaces_the_data_of_a_config_map(api):
    path = '/api/v1/namespaces/default/configmaps'
    meta = {'name': 'pantry'}
    data = {'tea': 'green', 'bread': 'rye'}
    assert (await api.post(path, {'metadata': meta, 'data': data})).status == 201
    assert (await api.put(f'{path}/pantry', {'metadata': meta, 'data': {'jam': 'plum'}})).status == 200
    assert (await api.get(f'{path}/pantry')).json['data'] == {'jam': 'plum'}


@conformance('ServiceCIDR and IPAddress API should support ServiceCIDR API operations')
async def test_the_default_service_range_is_read_listed_and_watched(api):
    path = '/apis/networking.k8s.io/v1/servicecidrs'
    own = (await api.get(f'{path}/kubernetes')).json
    status = (await api.get(f'{path}/kubernetes/status')).json
    assert (status['apiVersion'], status['kind']) == ('networking.k8s.io/v1', 'ServiceCIDR')
    assert status['metadata']['uid'] == own['metadata']['uid']
    assert (await api.get(path)).json['items']
    async with api.watch(f'{path}?watch=true') as event:
        assert (await event())['object']['metadata']['name'] == 'kubernetes'


@conformance('ServiceCIDR and IPAddress API should support IPAddress API operations')
async def test_ip_addresses_of_both_families_support_every_verb(api):
    path = '/apis/networking.k8s.io/v1/ipaddresses'
    one = '192.0.2.44'
    spec = {'parentRef': {'group': 'example.com', 'resource': 'gates', 'namespace': 'yard', 'name': 'east'}}
    for name, kind in (('2001:db8::2c', 'six'), (one, 'four')):
        made = await api.post(path, {'metadata': {'name': name, 'labels': {'type': kind}}, 'spec': spec})
        assert made.status == 201, made.text
    patched = (await api.patch(f'{path}/{one}', {'metadata': {'annotations': {'patched': 'true'}}})).json
    assert int(patched['metadata']['resourceVersion']) > int(made.json['metadata']['resourceVersion'])
    patched['metadata']['annotations']['updated'] = 'true'
    assert (await api.put(f'{path}/{one}', patched)).status == 200
    assert (await api.get(f'{path}/{one}')).json['metadata']['annotations'] == {'patched': 'true', 'updated': 'true'}
    assert len((await api.get(f'{path}?labelSelector=type%3Dfour')).json['items']) == 1
    async with api.watch(f'{path}?watch=true&labelSelector=type%3Dfour') as event:
        assert (await event())['object']['metadata']['name'] == one
    assert (await api.delete(f'{path}/{one}')).status == 200
    assert (await api.delete(f'{path}?labelSelector=type%3Dsix')).status == 200
    assert (await api.get(f'{path}?labelSelector=type')).json['items'] == []


@conformance('Secrets should patch a secret')
async def test_a_secret_supports_every_verb(api):
    await life(api, 'v1', 'secrets', {'stringData': {'a': hushed('b')}})


@conformance('ServiceAccounts should run through the lifecycle of a ServiceAccount')
async def test_a_service_account_supports_every_verb(api):
    await life(api, 'v1', 'serviceaccounts', {})


@conformance('ServiceAccounts should update a ServiceAccount')
async def test_a_service_account_is_updated(api):
    path = '/api/v1/namespaces/default/serviceaccounts'
    made = (await api.post(path, {'metadata': {'name': 's'}})).json
    updated = await api.put(f'{path}/s', {**made, 'automountServiceAccountToken': False})
    assert updated.json['automountServiceAccountToken'] is False


@conformance('PodTemplates should run the lifecycle of PodTemplates')
async def test_a_pod_template_supports_every_verb(api):
    await life(api, 'v1', 'podtemplates', {'template': TEMPLATE})


@conformance('PodTemplates should replace a pod template')
async def test_a_pod_template_is_replaced(api):
    path = '/api/v1/namespaces/default/podtemplates'
    made = (await api.post(path, {'metadata': {'name': 't'}, 'template': TEMPLATE})).json
    made['template']['spec']['containers'][0]['image'] = 'other'
    assert (await api.put(f'{path}/t', made)).json['template']['spec']['containers'][0]['image'] == 'other'


@conformance('PodTemplates should delete a collection of pod templates')
async def test_pod_templates_are_deleted_by_label(api):
    await life(api, 'v1', 'podtemplates', {'template': TEMPLATE})


@conformance('CronJob should support CronJob API operations')
async def test_a_cron_job_supports_every_verb(api):
    job = {'spec': {'template': TEMPLATE}}
    await life(api, 'batch/v1', 'cronjobs', {'spec': {'schedule': '* * * * *', 'jobTemplate': job}})
    path = '/apis/batch/v1/namespaces/default/cronjobs'
    body = {'metadata': {'name': 'c'}, 'spec': {'schedule': '* * * * *', 'jobTemplate': job}}
    await api.post(path, body)
    await through_status(api, f'{path}/c', {'lastScheduleTime': '2026-01-01T00:00:00Z'})


@conformance('Ingress API should support creating Ingress API operations')
async def test_an_ingress_supports_every_verb(api):
    spec = {'defaultBackend': {'service': {'name': 's', 'port': {'number': 80}}}}
    await life(api, 'networking.k8s.io/v1', 'ingresses', {'spec': spec})
    path = '/apis/networking.k8s.io/v1/namespaces/default/ingresses'
    await api.post(path, {'metadata': {'name': 'i'}, 'spec': spec})
    await through_status(api, f'{path}/i', {'loadBalancer': {'ingress': [{'ip': '198.51.100.7'}]}})


@conformance('IngressClass API should support creating IngressClass API operations')
async def test_an_ingress_class_supports_every_verb(api):
    await life(api, 'networking.k8s.io/v1', 'ingressclasses', {'spec': {'controller': 'example.com/c'}}, None)


@conformance('EndpointSlice should support creating EndpointSlice API operations')
async def test_an_endpoint_slice_supports_every_verb(api):
    await life(
        api,
        'discovery.k8s.io/v1',
        'endpointslices',
        {'addressType': 'IPv4', 'endpoints': [{'addresses': ['10.0.0.1']}], 'ports': [{'port': 80}]},
    )


@conformance('Lease lease API should be available')
async def test_a_lease_supports_every_verb(api):
    await life(api, 'coordination.k8s.io/v1', 'leases', {'spec': {'holderIdentity': 'h', 'leaseDurationSeconds': 30}})


@conformance('RuntimeClass should support RuntimeClasses API operations')
async def test_a_runtime_class_supports_every_verb(api):
    await life(api, 'node.k8s.io/v1', 'runtimeclasses', {'handler': 'h'}, None)


@conformance(
    'SchedulerPreemption [Serial] PriorityClass endpoints verify PriorityClass endpoints can be operated with '
    'different HTTP methods'
)
async def test_a_priority_class_supports_every_verb(api):
    await life(api, 'scheduling.k8s.io/v1', 'priorityclasses', {'value': 10}, None)
    path = '/apis/scheduling.k8s.io/v1/priorityclasses'
    await api.post(path, {'metadata': {'name': 'p'}, 'value': 1})
    assert (await api.patch(f'{path}/p', {'value': 2})).status == 422


@conformance('Namespaces [Serial] should apply changes to a namespace status')
async def test_the_status_of_a_namespace_can_be_written(api):
    await api.post('/api/v1/namespaces', {'metadata': {'name': 'n'}})
    await through_status(api, '/api/v1/namespaces/n', {'phase': 'Active', 'conditions': []})


@conformance('Namespaces [Serial] should patch a Namespace')
async def test_a_namespace_is_patched(api):
    await api.post('/api/v1/namespaces', {'metadata': {'name': 'n'}})
    patched = await api.patch('/api/v1/namespaces/n', {'metadata': {'labels': {'a': 'b'}}}, 'strategic-merge-patch')
    assert patched.json['metadata']['labels']['a'] == 'b'


@conformance('Namespaces [Serial] should apply an update to a Namespace')
async def test_a_namespace_is_updated(api):
    made = (await api.post('/api/v1/namespaces', {'metadata': {'name': 'n'}})).json
    made['metadata']['labels']['updated'] = 'yes'
    assert (await api.put('/api/v1/namespaces/n', made)).json['metadata']['labels']['updated'] == 'yes'


@conformance('ResourceQuota should apply changes to a resourcequota status')
async def test_the_status_of_a_resource_quota_can_be_written(api):
    path = '/api/v1/namespaces/default/resourcequotas'
    await api.post(path, {'metadata': {'name': 'q'}, 'spec': {'hard': {'pods': '1'}}})
    await through_status(api, f'{path}/q', {'hard': {'pods': '1'}, 'used': {'pods': '0'}})


@conformance('ResourceQuota should manage the lifecycle of a ResourceQuota')
async def test_a_resource_quota_supports_every_verb(api):
    await life(api, 'v1', 'resourcequotas', {'spec': {'hard': {'pods': '1'}}})


@conformance('LimitRange should list, patch and delete a LimitRange by collection')
async def test_a_limit_range_supports_every_verb(api):
    limits = [{'type': 'Container', 'default': {'cpu': '1'}}]
    await life(api, 'v1', 'limitranges', {'spec': {'limits': limits}})


BUDGETS = '/apis/policy/v1/namespaces/{}/poddisruptionbudgets'
BUDGET: Obj = {'spec': {'minAvailable': 1, 'selector': {'matchLabels': {'app': 'web'}}}}


@conformance('DisruptionController should create a PodDisruptionBudget')
async def test_a_pod_disruption_budget_supports_every_verb(api):
    await life(api, 'policy/v1', 'poddisruptionbudgets', BUDGET)
    path = BUDGETS.format('default')
    await api.post(path, {'metadata': {'name': 'b'}, **BUDGET})
    patched = await api.patch(f'{path}/b', {'spec': {'minAvailable': '40%'}})
    assert patched.json['spec']['minAvailable'] == '40%'


@conformance(
    'DisruptionController Listing PodDisruptionBudgets for all namespaces should list and delete a collection of '
    'PodDisruptionBudgets'
)
async def test_budgets_of_all_namespaces_are_listed_and_deleted_by_namespace(api):
    await api.post('/api/v1/namespaces', {'metadata': {'name': 'n'}})
    for namespace, name in (('default', 'a'), ('default', 'b'), ('n', 'c')):
        await api.post(BUDGETS.format(namespace), {'metadata': {'name': name, 'labels': {'x': 'y'}}, **BUDGET})
    everywhere = '/apis/policy/v1/poddisruptionbudgets?labelSelector=x%3Dy'
    assert [b['metadata']['name'] for b in (await api.get(everywhere)).json['items']] == ['a', 'b', 'c']
    assert (await api.delete(BUDGETS.format('default'))).status == 200
    assert [b['metadata']['name'] for b in (await api.get(everywhere)).json['items']] == ['c']


@conformance('DisruptionController should update/patch PodDisruptionBudget status')
async def test_the_status_of_a_pod_disruption_budget_can_be_written(api):
    path = BUDGETS.format('default')
    await api.post(path, {'metadata': {'name': 'b'}, **BUDGET})
    status = {'currentHealthy': 1, 'desiredHealthy': 1, 'disruptionsAllowed': 0, 'expectedPods': 1}
    await through_status(api, f'{path}/b', {**status, 'disruptedPods': {'p': '2026-01-01T00:00:00Z'}})
    dropped = await api.patch(f'{path}/b/status', {'status': {'disruptedPods': None}})
    assert 'disruptedPods' not in dropped.json['status']


@conformance('Job should manage the lifecycle of a job')
async def test_a_job_supports_every_verb(api):
    updated = await life(api, 'batch/v1', 'jobs', {'spec': {'suspend': True, 'parallelism': 2, 'template': TEMPLATE}})
    assert updated['spec']['suspend'] is True
    path = '/apis/batch/v1/namespaces/default/jobs'
    await api.post(path, {'metadata': {'name': 'j'}, 'spec': {'suspend': True, 'template': TEMPLATE}})
    resumed = await api.patch(f'{path}/j', {'spec': {'suspend': False}}, 'strategic-merge-patch')
    assert resumed.json['spec']['suspend'] is False
    fixed = await api.patch(f'{path}/j', {'spec': {'template': {'metadata': {'labels': {'x': 'z'}}}}})
    assert fixed.status == 422


@conformance('Namespaces [Serial] should apply a finalizer to a Namespace')
async def test_a_finalizer_is_added_to_a_namespace_and_removed_again(api):
    made = (await api.post('/api/v1/namespaces', {'metadata': {'name': 'n'}})).json
    assert made['spec']['finalizers'] == ['kubernetes']
    made['spec']['finalizers'].append('example.com/hold')
    held = await api.put('/api/v1/namespaces/n/finalize', made)
    assert held.json['spec']['finalizers'] == ['kubernetes', 'example.com/hold']
    assert (await api.get('/api/v1/namespaces/n')).json['spec'] == held.json['spec']
    held.json['spec']['finalizers'].pop()
    assert (await api.put('/api/v1/namespaces/n/finalize', held.json)).json['spec']['finalizers'] == ['kubernetes']


@conformance('Services should delete a collection of services')
async def test_a_service_supports_every_verb(api):
    await life(api, 'v1', 'services', {'spec': {'ports': [{'port': 80}]}})


@conformance('Services should complete a service status lifecycle')
async def test_the_status_of_a_service_can_be_written(api):
    path = '/api/v1/namespaces/default/services'
    await api.post(path, {'metadata': {'name': 's'}, 'spec': {'ports': [{'port': 80}], 'type': 'LoadBalancer'}})
    await through_status(api, f'{path}/s', {'loadBalancer': {'ingress': [{'ip': '198.51.100.8'}]}})


@conformance('Endpoints should test the lifecycle of an Endpoint')
async def test_endpoints_support_every_verb(api):
    subsets = [{'addresses': [{'ip': '10.0.0.1'}], 'ports': [{'port': 80}]}]
    await life(api, 'v1', 'endpoints', {'subsets': subsets})


@conformance('Events should delete a collection of events', 'Events should manage the lifecycle of an event')
async def test_core_events_support_every_verb(api):
    await life(api, 'v1', 'events', {'involvedObject': {'namespace': 'default'}, 'message': 'm'})


@conformance(
    'Events API should delete a collection of events',
    'Events API should ensure that an event can be fetched, patched, deleted, and listed',
)
async def test_events_of_the_events_group_support_every_verb(api):
    event = {
        'regarding': {'namespace': 'default'},
        'reason': 'r',
        'action': 'a',
        'type': 'Normal',
        'note': 'n',
        'reportingController': 'c',
        'reportingInstance': 'i',
        'eventTime': '2026-01-01T00:00:00.000000Z',
    }
    await life(api, 'events.k8s.io/v1', 'events', event)


@conformance('Node Lifecycle should run through the lifecycle of a node')
async def test_a_node_supports_every_verb(api):
    await life(api, 'v1', 'nodes', {'status': {'capacity': {'cpu': '1'}}}, None)


@conformance('LimitRange should create a LimitRange with defaults and ensure pod has those defaults applied.')
async def test_a_limit_range_gives_defaults_and_bounds(api):
    core = '/api/v1/namespaces/default'
    await api.post(f'{core}/serviceaccounts', {'metadata': {'name': 'default'}})
    item = {
        'type': 'Container',
        'min': {'cpu': '40m', 'memory': '64Mi'},
        'max': {'cpu': '800m', 'memory': '768Mi'},
        'default': {'cpu': '800m', 'memory': '768Mi'},
        'defaultRequest': {'cpu': '120m', 'memory': '96Mi'},
    }
    assert (
        await api.post(f'{core}/limitranges', {'metadata': {'name': 'l'}, 'spec': {'limits': [item]}})
    ).status == 201
    await api.get(f'{core}/limitranges')

    async def resources(name: str, **given: Obj) -> Any:
        container = {'name': 'c', 'image': 'i', 'resources': given}
        made = await api.post(f'{core}/pods', {'metadata': {'name': name}, 'spec': {'containers': [container]}})
        return made.json['spec']['containers'][0]['resources'] if made.status == 201 else made.status

    defaults = {'limits': item['default'], 'requests': item['defaultRequest']}
    assert await resources('silent') == defaults
    mine = {'limits': {'cpu': '450m', 'memory': '384Mi'}, 'requests': {'cpu': '160m', 'memory': '128Mi'}}
    assert await resources('outspoken', **mine) == mine
    assert await resources('small', requests={'cpu': '30m', 'memory': '48Mi'}) == 403
    assert await resources('large', limits={'cpu': '900m', 'memory': '896Mi'}) == 403
    assert (await api.patch(f'{core}/limitranges/l', {'spec': {'limits': [{**item, 'min': {}}]}})).status == 200
    await api.get(f'{core}/limitranges')
    assert await resources('small', requests={'cpu': '30m', 'memory': '48Mi'}) != 403
    assert (await api.delete(f'{core}/limitranges/l')).status == 200
    await api.get(f'{core}/limitranges')
    assert await resources('free') == {}
