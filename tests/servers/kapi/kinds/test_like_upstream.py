"""Requests with empty lists and other oddities. The verdicts are those of kube-apiserver 1.34, but for the slices."""

import pytest

from kapi.schemas import protoencode
from kcore.meta.patch import merge_patch
from tests.support.kapi.admission.pods import CORE, pod
from tests.support.kapi.admission.policies import policy
from tests.support.kapi.admission.webhooks import GROUP
from tests.support.kapi.crd.fixtures import CRDS, definition

PODS = f'{CORE}/pods'
DEVICES = '/apis/resource.k8s.io/v1'
PROTOBUF = 'application/vnd.kubernetes.protobuf'
POD = {'apiVersion': 'v1', 'kind': 'Pod', **pod()}
CRON_JOB = {
    'apiVersion': 'batch/v1',
    'kind': 'CronJob',
    'spec': {'schedule': '@daily', 'jobTemplate': {'spec': {'template': pod(restartPolicy='Never')}}},
}
TEMPLATE = {'apiVersion': 'resource.k8s.io/v1', 'kind': 'ResourceClaimTemplate', 'spec': {'spec': {}}}
SLICE = {
    'apiVersion': 'resource.k8s.io/v1',
    'kind': 'ResourceSlice',
    'spec': {'driver': 'example.com', 'pool': {'name': 'p', 'resourceSliceCount': 1}, 'allNodes': True},
}
LIMITS = {'limits': {'cpu': '1'}}


def with_volume(**metadata):
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    return {'volumes': [{'name': 'v', 'ephemeral': {'volumeClaimTemplate': {'metadata': metadata, 'spec': claim}}}]}


def in_job(spec):
    return {'jobTemplate': {'spec': {'template': {'spec': spec}}}}


def variant(obj, name, spec):
    return merge_patch(obj, {'metadata': {'name': name}, 'spec': spec})


async def test_an_empty_list_is_refused_in_json_but_does_not_exist_in_protobuf(serve):
    cron_jobs = '/apis/batch/v1/namespaces/default/cronjobs'
    templates = f'{DEVICES}/namespaces/default/resourceclaimtemplates'
    rows = [
        (PODS, POD, {'resources': LIMITS | {'claims': []}}, 'spec.resources.claims: Forbidden'),
        (PODS, POD, with_volume(finalizers=[]), 'metadata.finalizers: Forbidden'),
        (cron_jobs, CRON_JOB, in_job(with_volume(ownerReferences=[])), 'metadata.ownerReferences: Forbidden'),
        (cron_jobs, CRON_JOB, in_job({'resources': LIMITS | {'claims': []}}), 'resources.claims: Forbidden'),
        (templates, TEMPLATE, {'metadata': {'managedFields': []}}, 'spec.metadata.managedFields: Forbidden'),
        (f'{DEVICES}/resourceslices', SLICE, {'devices': [{'name': 'd'}], 'sharedCounters': []}, 'only one of'),
    ]
    async with serve(kubernetes_version='1.36') as world:
        api = await world.user('admin', 'system:masters')
        for number, (path, base, spec, message) in enumerate(rows):
            obj = variant(base, f'o{number}', spec)
            one = f'{path}/o{number}'
            refusals = [await api.post(path, obj), await api.patch(f'{one}?fieldManager=m', obj, 'apply-patch')]
            made = await api.post(path, protoencode.encode(obj, world.server.gates), content_type=PROTOBUF)
            assert made.status == 201, made.text
            refusals += [await api.patch(one, {'spec': spec}), await api.put(one, merge_patch(made.json, obj))]
            for refusal in refusals:
                assert refusal.status == 422, refusal.text
                assert message in refusal.json['message']


async def test_an_empty_value_that_kubernetes_accepts_is_not_stored(api):
    made = await api.post(PODS, pod(**with_volume(labels={})))
    assert made.status == 201, made.text
    assert 'overhead' not in (await api.patch(f'{PODS}/p', {'spec': {'overhead': {}}})).json['spec']
    ignored = {'spec': with_volume(finalizers=[])}
    for part in ('status', 'ephemeralcontainers', 'resize'):
        assert (await api.patch(f'{PODS}/p/{part}', ignored)).status == 200
    made = await api.post(f'{DEVICES}/resourceslices', variant(SLICE, 's', {'devices': []}))
    assert 'devices' not in made.json['spec']


@pytest.mark.parametrize(('release', 'status'), [('1.33', 200), ('1.34', 200), ('1.36', 422)])
async def test_an_empty_field_that_is_unknown_or_behind_a_closed_gate_is_dropped(serve, release, status):
    spec = {'ephemeralContainers': [{'name': 'e', 'image': 'i', 'restartPolicyRules': []}]}
    async with serve(kubernetes_version=release) as world:
        api = await world.user('admin', 'system:masters')
        await api.post(PODS, pod())
        assert (await api.patch(f'{PODS}/p/ephemeralcontainers', {'spec': spec})).status == status


async def test_an_empty_overhead_needs_a_runtime_class_that_has_one(api):
    refused = await api.post(PODS, pod(overhead={}))
    assert refused.status == 403
    assert 'Pod Overhead set without corresponding RuntimeClass' in refused.json['message']
    heavy = {'metadata': {'name': 'heavy'}, 'handler': 'h', 'overhead': {'podFixed': {'cpu': '1'}}}
    await api.post('/apis/node.k8s.io/v1/runtimeclasses', heavy)
    assert (await api.post(PODS, pod(overhead={}, runtimeClassName='heavy'))).json['spec']['overhead'] == {'cpu': '1'}


async def test_a_mutating_patch_drops_the_empty_values_before_they_are_judged(serve):
    rule = {'operations': ['CREATE'], 'apiGroups': [''], 'apiVersions': ['v1'], 'resources': ['pods']}
    labelling = {'expression': '[JSONPatch{op: "add", path: "/metadata/labels", value: {"a": "b"}}]'}
    spec = {
        'matchConstraints': {'resourceRules': [rule]},
        'reinvocationPolicy': 'Never',
        'mutations': [{'patchType': 'JSONPatch', 'jsonPatch': labelling}],
    }
    async with serve(kubernetes_version='1.36') as world:
        api = await world.user('admin', 'system:masters')
        await api.post(f'{GROUP}/mutatingadmissionpolicies', {'metadata': {'name': 'p'}, 'spec': spec})
        binding = {'metadata': {'name': 'b'}, 'spec': {'policyName': 'p'}}
        await api.post(f'{GROUP}/mutatingadmissionpolicybindings', binding)
        made = await api.post(PODS, pod(overhead={}, **with_volume(finalizers=[])))
        assert made.status == 201, made.text


async def test_an_ephemeral_container_may_not_have_even_empty_ports_or_resources(api):
    await api.post(PODS, pod())

    async def added(**fields):
        containers = [{'name': 'e', 'image': 'i', **fields}]
        return await api.patch(f'{PODS}/p/ephemeralcontainers', {'spec': {'ephemeralContainers': containers}})

    for key, value in (('ports', []), ('resizePolicy', []), ('resources', {'limits': {}})):
        assert f'[0].{key}: Forbidden: cannot be set for an Ephemeral' in (await added(**{key: value})).text
    assert (await added(resources={}, env=[])).status == 200


async def test_an_empty_keyword_at_the_root_of_a_schema_is_refused_only_beside_the_status(api):
    for word, value in (('enum', []), ('allOf', []), ('definitions', {}), ('x-kubernetes-list-map-keys', [])):
        root = {'type': 'object', word: value}
        refused = await api.post(CRDS, definition(root=root, subresources={'status': {}}))
        assert 'fields are allowed at the root of the schema' in refused.text
        assert len(refused.json['details']['causes']) == 1
        assert (await api.post(f'{CRDS}?dryRun=All', definition(root=root))).status == 201


async def test_a_new_pod_keeps_only_the_class_of_service_of_its_status(api):
    made = await api.post(PODS, pod() | {'status': {'qosClass': 'Guaranteed', 'phase': 'Running', 'podIP': '10.0.0.1'}})
    assert made.json['status'] == {'phase': 'Pending', 'qosClass': 'Guaranteed'}


@pytest.mark.parametrize(('field', 'status'), [('containers', 422), ('initContainers', 200)])
async def test_a_pod_cannot_be_resized_if_a_lasting_container_has_a_claim(serve, field, status):
    obj = pod(resources={'requests': {'cpu': '1'}}, resourceClaims=[{'name': 'gpu', 'resourceClaimName': 'gpu'}])
    obj['spec'].setdefault(field, []).append({'name': 'd', 'image': 'i', 'resources': {'claims': [{'name': 'gpu'}]}})
    larger = {'spec': {'containers': [{'name': 'c', 'resources': {'requests': {'cpu': '2'}}}]}}
    async with serve(kubernetes_version='1.34') as world:
        api = await world.user('admin', 'system:masters')
        await api.post(PODS, obj)
        resized = await api.patch(f'{PODS}/p/resize', larger, 'strategic-merge-patch')
    assert resized.status == status, resized.text


async def test_the_field_selector_of_a_watch_of_one_object_must_have_its_name(api):
    watch = '/api/v1/watch/namespaces/default/configmaps/a?fieldSelector='
    for selector in ('metadata.name=b', 'metadata.name!=b', 'metadata.namespace=default'):
        refused = await api.get(f'{watch}{selector}&timeoutSeconds=1')
        assert refused.status == 400
        assert refused.json['message'] == "fieldSelector metadata.name doesn't match requested name"
    await api.post(f'{CORE}/configmaps', {'metadata': {'name': 'a'}})
    async with api.watch(f'{watch}metadata.name=a,metadata.namespace=default') as event:
        assert (await event())['type'] == 'ADDED'


async def test_the_field_ref_of_a_policys_warning_must_be_a_json_path(api):
    await api.post(f'{GROUP}/validatingadmissionpolicies', policy('true'))

    async def written(ref):
        status = {'typeChecking': {'expressionWarnings': [{'fieldRef': ref, 'warning': 'w'}]}}
        return await api.patch(f'{GROUP}/validatingadmissionpolicies/p/status', {'status': status})

    for ref in ('spec.validations[0].expression', "spec['a'][1:2,*]", 'spec..a', 'a b', 'spec.a}', 'a[?(@.b==1)]'):
        assert (await written(ref)).status == 200, ref
    for ref, why in (
        (' ', 'Required value'),
        ('spec[0', 'invalid JSONPath: unterminated array'),
        ('spec[a]', 'invalid JSONPath: invalid array index a'),
        ('spec[?(@.a', 'invalid JSONPath: unterminated filter'),
        ('"a', 'invalid JSONPath: unterminated quoted string'),
        ('spec,a', "invalid JSONPath: unrecognized character in action: U+002C ','"),
    ):
        assert (await written(ref)).json['message'].endswith(why)
