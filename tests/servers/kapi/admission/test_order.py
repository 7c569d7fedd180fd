"""The steps of a write around its webhooks: what they are sent, and what becomes of their patches."""

import base64
import itertools

import pytest

from tests.support.kapi.admission.webhooks import CORE, GROUP, binding, configuration, hook, install, patch
from tests.support.kapi.crd.fixtures import custom, definition

__all__ = ['custom', 'hook']

SPEC = {'containers': [{'name': 'main', 'image': 'app:1'}]}
POD = {'metadata': {'name': 'p'}, 'spec': SPEC}
SIDECAR = {'name': 'side', 'image': 'side:1'}
MAP = {'metadata': {'name': 'a'}}
DEPLOYMENTS = '/apis/apps/v1/namespaces/default/deployments'
TEMPLATE = {'metadata': {'labels': {'a': 'b'}}, 'spec': SPEC}
DEPLOYMENT = {**MAP, 'spec': {'selector': {'matchLabels': {'a': 'b'}}, 'template': TEMPLATE}}


def rules(*resources, **more):
    return [{'operations': ['*'], 'apiGroups': ['*'], 'apiVersions': ['*'], 'resources': resources, **more}]


def adding(path, value):
    return patch({'op': 'add', 'path': path, 'value': value})


@pytest.fixture
def watch(api, authority, hook):
    """A function that installs a webhook for some resources."""

    async def add(kind, *resources, name='w', **more):
        await install(api, kind, configuration(authority, hook.port, name, rules=rules(*resources), **more))

    return add


def respond(hook, *responses):
    """Let the webhook give these responses in turn, and then allow everything."""
    left = iter(responses)
    hook.seen.clear()
    hook.answer = lambda _: next(left, {'allowed': True})


async def test_an_injected_container_gets_defaults_limits_and_a_token(api, hook, watch):
    limit = {'type': 'Container', 'default': {'cpu': '1'}, 'max': {'cpu': '2'}}
    await api.post(f'{CORE}/limitranges', {**MAP, 'spec': {'limits': [limit]}})
    await watch('mutating', 'pods', name='a', reinvocationPolicy='IfNeeded')
    await watch('mutating', 'pods', name='b')
    respond(hook, adding('/spec/containers/-', SIDECAR))
    made = await api.post(f'{CORE}/pods', POD)
    assert made.status == 201, made.text
    main, side = made.json['spec']['containers']
    assert side == main | SIDECAR
    first, second, again = (request['object'] for request in hook.seen)
    assert first['status'] == {}
    assert second['spec']['containers'][1]['imagePullPolicy'] == 'IfNotPresent'
    assert again['spec']['containers'][1] == side
    respond(hook, adding('/spec/priorityClassName', 'system-node-critical'))
    assert 'must not be provided in pod spec' in (await api.post(f'{CORE}/pods', POD)).json['message']


async def test_a_patch_cannot_change_the_identity_of_an_object(api, hook, watch):
    await watch('mutating', 'configmaps', 'deployments')
    for path, value, status in (('/kind', 'Other', 500), ('/kind', 'Secret', 500), ('/metadata/namespace', 'x', 400)):
        respond(hook, adding(path, value))
        assert (await api.post(f'{CORE}/configmaps', MAP)).status == status
    await api.post(f'{CORE}/configmaps', MAP)
    for key, status in (('name', 422), ('uid', 422), ('namespace', 400), ('resourceVersion', 409)):
        respond(hook, adding(f'/metadata/{key}', '1'))
        assert (await api.put(f'{CORE}/configmaps/a', MAP)).status == status
    respond(hook, adding('/apiVersion', 'apps/v1beta1'))
    assert (await api.post(DEPLOYMENTS, DEPLOYMENT)).json['apiVersion'] == 'apps/v1'


async def test_a_create_with_a_resource_version_fails_only_after_validation_and_admission(api, hook, watch):
    await watch('validating', 'configmaps')
    copy = {'metadata': {'name': 'a', 'resourceVersion': '7'}}
    assert (await api.post(f'{CORE}/configmaps', copy | {'data': {'no key': ''}})).status == 422
    assert (await api.post(f'{CORE}/configmaps?dryRun=All', copy)).status == 201
    hook.seen.clear()
    refused = (await api.post(f'{CORE}/configmaps', copy)).json
    assert len(hook.seen) == 1
    assert (refused['code'], refused.get('reason')) == (500, None)
    assert refused['message'] == 'resourceVersion should not be set on objects to be created'
    assert (await api.get(f'{CORE}/configmaps/a')).status == 404


async def test_a_patch_writes_only_what_the_request_may_write(api, hook, watch):
    stored = (await api.post(f'{CORE}/pods', POD)).json
    await watch('mutating', 'pods/*', 'deployments')
    for subresource in ('status', 'ephemeralcontainers', 'resize'):
        respond(hook, adding('/spec/containers/0/image', 'other'))
        changed = await api.patch(f'{CORE}/pods/p/{subresource}', {'spec': {'hostname': 'sent'}})
        assert changed.json['spec'] == stored['spec']
        assert hook.seen[0]['object']['spec']['hostname'] == 'sent'
    respond(hook, adding('/status/message', 'patched'), adding('/status', {'replicas': 3}))
    assert (await api.patch(f'{CORE}/pods/p', {})).json['status'] == stored['status']
    assert (await api.post(DEPLOYMENTS, DEPLOYMENT)).json['status'] == {}


async def test_a_custom_resource_is_pruned_after_the_last_webhook(api, custom, hook, watch):
    await custom.declare(definition({'type': 'object'}))
    await custom.create({})
    await watch('mutating', 'crontabs')
    await watch('validating', 'crontabs')
    respond(hook, adding('/spec/unknown', 1))
    changed = (await api.patch(f'{custom.path}/x', {})).json
    assert hook.seen[1]['object']['spec'] == {'unknown': 1}
    assert (changed['spec'], changed['metadata']['generation']) == ({}, 2)
    for path, value, status in (('/kind', 'Other', 422), ('/apiVersion', 'v1', 500), ('/metadata/labels', 5, 500)):
        respond(hook, adding(path, value))
        assert (await custom.create({}, 'y')).status == status


async def test_a_response_with_a_wrong_type_is_a_failed_call(api, hook, watch):
    await watch('validating', 'configmaps')
    await watch('validating', 'secrets', name='lenient', failurePolicy='Ignore')
    wrong = {'allowed': 'false'}, {'status': 'no'}, {'allowed': True, 'warnings': [1]}, adding('/data', {})
    for response in wrong:
        respond(hook, response, response)
        assert 'failed calling webhook' in (await api.post(f'{CORE}/configmaps', MAP)).text
        assert (await api.post(f'{CORE}/secrets?dryRun=All', MAP)).status == 201
    respond(hook, {'allowed': True, 'warnings': ['two\nlines', 'one line']})
    assert (await api.post(f'{CORE}/configmaps', MAP)).headers.getall('Warning') == ['299 - "one line"']


@pytest.mark.parametrize(('release', 'status'), [('1.33', 500), ('1.34', 201)])
async def test_the_release_decides_whether_an_undecodable_patch_is_ignored(serve, authority, hook, release, status):
    async with serve(kubernetes_version=release) as world:
        api = await world.user('admin', 'system:masters')
        await install(api, 'mutating', configuration(authority, hook.port, failurePolicy='Ignore'))
        respond(hook, patch() | {'patch': base64.b64encode(b'{}').decode()})
        assert (await api.post(f'{CORE}/configmaps', MAP)).status == status


async def test_the_second_pass_evaluates_all_match_conditions_again(api, hook, watch):
    await watch('mutating', 'configmaps', matchConditions=[{'name': 'c', 'expression': 'object.data.k == "v"'}])
    respond(hook, patch({'op': 'remove', 'path': '/data'}))
    assert (await api.post(f'{CORE}/configmaps', {**MAP, 'data': {'k': 'v'}})).status == 403


async def test_a_namespace_is_reviewed_in_itself(api, hook, watch):
    await watch('mutating', 'namespaces/*', namespaceSelector={'matchLabels': {'kubernetes.io/metadata.name': 'a'}})
    made = (await api.post('/api/v1/namespaces', MAP)).json
    await api.put('/api/v1/namespaces/default/finalize', (await api.get(CORE)).json)
    for _ in range(2):
        await api.delete('/api/v1/namespaces/a')
    create, delete = hook.seen
    assert (create['namespace'], create['object']['status']) == ('a', {'phase': 'Active'})
    assert create['options'] == {'kind': 'CreateOptions', 'apiVersion': 'meta.k8s.io/v1'}
    assert delete['options']['preconditions'] == {'uid': made['metadata']['uid']}


async def test_a_deletion_is_reviewed_once_for_each_of_its_writes(api, hook, watch):
    await api.post(f'{CORE}/pods', POD)
    await watch('validating', 'pods')
    respond(hook, {'allowed': False})
    assert (await api.delete(f'{CORE}/pods/p')).status == 400
    respond(hook, {'allowed': True}, {'allowed': False})
    assert (await api.delete(f'{CORE}/pods/p')).status == 400
    assert [request['options']['gracePeriodSeconds'] for request in hook.seen] == [0, 0]
    assert hook.seen[1]['oldObject'] == (await api.get(f'{CORE}/pods/p')).json
    respond(hook)
    await api.delete(f'{CORE}/pods')
    assert [request.get('name') for request in hook.seen] == [None]
    assert (await api.get(f'{CORE}/pods/p')).status == 404


async def test_the_body_of_a_subresource_is_validated_after_its_patch(api, hook, watch):
    await api.post(f'{CORE}/pods', POD)
    await api.post(f'{CORE}/serviceaccounts', MAP)
    await api.post(DEPLOYMENTS, DEPLOYMENT)
    for kind in ('mutating', 'validating'):
        await watch(kind, 'pods/binding', 'pods/eviction', 'serviceaccounts/token', 'deployments/scale')
    named = {'metadata': {'name': 'p'}}
    for method, path, body, response, status in (
        ('POST', f'{CORE}/pods/p/binding', {**named, 'target': {'name': 'n'}}, adding('/target/name', ''), 422),
        ('POST', f'{CORE}/pods/p/eviction', named, adding('/metadata/name', 'q'), 400),
        ('POST', f'{CORE}/serviceaccounts/a/token', {}, adding('/spec/expirationSeconds', 1), 422),
        ('PUT', f'{DEPLOYMENTS}/a/scale', MAP, adding('/spec/replicas', -1), 422),
        ('PUT', f'{DEPLOYMENTS}/a/scale', MAP, adding('/metadata/uid', 'other'), 409),
    ):
        respond(hook, response)
        assert (await api.call(method, path, body)).status == status
        assert [request['object']['metadata']['namespace'] for request in hook.seen] == ['default']


@pytest.mark.parametrize(
    ('path', 'body'),
    [('pods/p/binding', {'target': {'name': 'n'}}), ('pods/p/eviction', {}), ('serviceaccounts/p/token', {})],
)
async def test_managed_fields_that_a_patch_breaks_in_the_body_of_a_subresource_are_reset(api, hook, watch, path, body):
    named = {'metadata': {'name': 'p'}}
    await api.post(f'{CORE}/pods', POD)
    await api.post(f'{CORE}/serviceaccounts', named)
    for kind in ('mutating', 'validating'):
        await watch(kind, 'pods/binding', 'pods/eviction', 'serviceaccounts/token')
    respond(hook, adding('/metadata/managedFields', [{'manager': 'broken'}]))
    reply = await api.post(f'{CORE}/{path}', named | body)
    assert reply.status == 201
    assert 'managedFields was in an invalid state after admission' in reply.headers.get('Warning', '')
    before, after = (request['object']['metadata'].get('managedFields', 'absent') for request in hook.seen)
    assert after == before


async def test_no_patch_crashes_a_write(api, custom, hook, watch):
    scale = {'specReplicasPath': '.spec.replicas', 'statusReplicasPath': '.status.replicas'}
    await custom.declare(definition(subresources={'status': {}, 'scale': scale}))
    await custom.create({'replicas': 1})
    await api.post(f'{CORE}/pods', POD)
    await api.post(f'{CORE}/serviceaccounts', MAP)
    await api.post(DEPLOYMENTS, DEPLOYMENT)
    await watch('mutating', '*/*')
    patched = [f'{CORE}/pods/p{part}' for part in ('', '/status', '/resize')] + [CORE, f'{DEPLOYMENTS}/a/scale']
    patched += [f'{custom.path}/x{part}' for part in ('', '/status', '/scale')]
    requests = [('PATCH', path, {}, 'application/merge-patch+json') for path in patched]
    for path, body in (
        (f'{CORE}/pods', POD | MAP),
        (custom.path, custom.obj('y')),
        (f'{CORE}/pods/p/binding', {'metadata': {'name': 'p'}, 'target': {'name': 'n'}}),
        (f'{CORE}/serviceaccounts/a/token', {}),
    ):
        requests.append(('POST', path, body, 'application/json'))
    pointers = '/kind', '/metadata', '/metadata/name', '/metadata/managedFields', '/spec', '/status'
    for (method, path, body, media), pointer, value in itertools.product(requests, pointers, (None, [None], 1)):
        respond(hook, adding(pointer, value))
        response = await api.call(method, f'{path}?dryRun=All', body, content_type=media)
        assert hook.seen
        assert 'unexpected condition' not in response.text, (path, pointer, value)


async def test_no_object_selector_matches_an_exec(api, hook, watch):
    others = {'matchExpressions': [{'key': 'tier', 'operator': 'NotIn', 'values': ['db']}]}
    await watch('mutating', 'pods/exec', objectSelector=others)
    await watch('validating', 'pods/exec')
    await api.get(f'{CORE}/pods/p/exec?stdout=true')
    assert [request['object'] for request in hook.seen] == [
        {'apiVersion': 'v1', 'kind': 'PodExecOptions', 'stdout': True}
    ]


async def test_a_policy_gets_its_parameters_in_the_version_that_it_names(api, custom):
    crd = definition()
    crd['spec']['versions'].append(crd['spec']['versions'][0] | {'name': 'v2', 'storage': False})
    await custom.declare(crd)
    await custom.create()
    spec = {
        'paramKind': {'apiVersion': 'stable.example.com/v2', 'kind': 'CronTab'},
        'matchConstraints': {'resourceRules': rules('configmaps')},
        'validations': [{'expression': 'false', 'messageExpression': 'string(params.apiVersion)'}],
    }
    await api.post(f'{GROUP}/validatingadmissionpolicies', {'metadata': {'name': 'p'}, 'spec': spec})
    bindings = f'{GROUP}/validatingadmissionpolicybindings'
    await api.post(bindings, binding('Deny', paramRef={'name': 'x', 'parameterNotFoundAction': 'Deny'}))
    await api.get(bindings)
    assert 'denied request: stable.example.com/v2' in (await api.post(f'{CORE}/configmaps', MAP)).text


async def test_a_binding_is_reviewed_by_its_pods_name_at_both_of_its_urls(api, hook, watch):
    await watch('mutating', 'bindings', 'pods/binding')
    for path in ('bindings', 'pods/p/binding'):
        await api.post(f'{CORE}/{path}', {'metadata': {'name': 'p'}, 'target': {'name': 'n'}})
    assert [request.get('name') for request in hook.seen] == ['p', 'p']
