"""MutatingAdmissionPolicy: what CEL may change, and what happens when it goes wrong."""

from typing import Any

import pytest

from kcore.meta.objects import Obj

CORE = '/api/v1/namespaces/default'
GROUP = '/apis/admissionregistration.k8s.io/v1'


def rule(resource: str, group: str = '') -> Obj:
    return {'apiGroups': [group], 'apiVersions': ['v1'], 'operations': ['CREATE', 'UPDATE'], 'resources': [resource]}


async def install(api: Any, name: str, *mutations: Obj, resource: str = 'configmaps', **more: Any) -> None:
    binding = more.pop('binding', {})
    more.setdefault('reinvocationPolicy', 'Never')
    spec = {'matchConstraints': {'resourceRules': [rule(resource)]}, 'mutations': list(mutations), **more}
    made = await api.post(f'{GROUP}/mutatingadmissionpolicies', {'metadata': {'name': name}, 'spec': spec})
    assert made.status == 201, made.text
    body = {'metadata': {'name': name}, 'spec': {'policyName': name, **binding}}
    assert (await api.post(f'{GROUP}/mutatingadmissionpolicybindings', body)).status == 201
    await api.get(f'{GROUP}/mutatingadmissionpolicybindings')


def apply(expression: str) -> Obj:
    return {'patchType': 'ApplyConfiguration', 'applyConfiguration': {'expression': expression}}


def patch(expression: str) -> Obj:
    return {'patchType': 'JSONPatch', 'jsonPatch': {'expression': expression}}


def configmap(name: str = 'c', **data: str) -> Obj:
    return {'metadata': {'name': name, 'labels': {'a': 'b'}}, 'data': data or {'k': 'v'}}


async def test_a_request_for_a_mutating_policy_warns_which_release_has_the_kind(serve: Any) -> None:
    async with serve(kubernetes_version='1.33', runtime_config='api/all=true') as world:
        api = await world.user('admin', 'system:masters')
        for plural in ('mutatingadmissionpolicies', 'mutatingadmissionpolicybindings'):
            assert 'available in v1.36+' in (await api.get(f'{GROUP}/{plural}')).headers['Warning']


async def test_an_apply_configuration_is_merged_by_the_schema(api: Any):
    sidecar = """Object{spec: Object.spec{
        initContainers: [Object.spec.initContainers{
            name: "mesh-proxy", image: "mesh/proxy:v1", restartPolicy: "Always"}],
        containers: object.spec.containers.map(c, Object.spec.containers{name: c.name, imagePullPolicy: "Never"})
    }}"""
    guard = [{'name': 'once', 'expression': '!has(object.spec.initContainers)'}]
    await install(api, 'mesh', apply(sidecar), resource='pods', matchConditions=guard)
    await api.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'default'}})
    containers = [{'name': 'a', 'image': 'i', 'env': [{'name': 'E', 'value': '1'}]}, {'name': 'b', 'image': 'j'}]
    made = await api.post(f'{CORE}/pods', {'metadata': {'name': 'p'}, 'spec': {'containers': containers}})
    assert made.status == 201, made.text
    spec = made.json['spec']
    assert [(c['name'], c['restartPolicy']) for c in spec['initContainers']] == [('mesh-proxy', 'Always')]
    assert [(c['name'], c['image'], c['imagePullPolicy']) for c in spec['containers']] == [
        ('a', 'i', 'Never'),
        ('b', 'j', 'Never'),
    ]
    assert spec['containers'][0]['env'] == [{'name': 'E', 'value': '1'}]
    assert spec['initContainers'][0]['terminationMessagePath'] == '/dev/termination-log'


async def test_a_json_patch_adds_and_tests_and_escapes_keys(api: Any):
    expression = """[
        JSONPatch{op: "test", path: "/metadata/labels/a", value: "b"},
        JSONPatch{op: "add", path: "/metadata/labels/" + jsonpatch.escapeKey("example.com/env"), value: "test"},
    ]"""
    await install(api, 'label', patch(expression))
    made = await api.post(f'{CORE}/configmaps', configmap())
    assert made.json['metadata']['labels'] == {'a': 'b', 'example.com/env': 'test'}
    skipped = await api.put(f'{CORE}/configmaps/c', {'metadata': {'name': 'c', 'labels': {'a': 'other'}}})
    assert skipped.json['metadata']['labels'] == {'a': 'other'}


async def test_variables_parameters_and_a_ternary_within_an_object_work(api: Any):
    await api.post(f'{CORE}/configmaps', {'metadata': {'name': 'params'}, 'data': {'team': 'blue'}})
    variables = [{'name': 'team', 'expression': "has(params.data.team) ? params.data.team : 'none'"}]
    expression = "Object{data: Object.data{team: variables.team == 'blue' ? 'b' : 'x', who: request.userInfo.username}}"
    ref = {'name': 'params', 'namespace': 'default', 'parameterNotFoundAction': 'Deny'}
    kind = {'apiVersion': 'v1', 'kind': 'ConfigMap'}
    await install(api, 'p', apply(expression), variables=variables, paramKind=kind, binding={'paramRef': ref})
    made = await api.post(f'{CORE}/configmaps', configmap())
    assert made.json['data'] == {'k': 'v', 'team': 'b', 'who': 'admin'}


@pytest.mark.parametrize(
    ('mutation', 'why'),
    [
        (
            apply('Object{spec: Object.spec{containers: [Object.spec.containers{name: "c", args: ["x"]}]}}'),
            'atomic arrays',
        ),
        (apply('Object{spec: Object.spec{nonsense: 1, priority: "high"}}'), '.spec.nonsense: field not declared'),
        (apply('object.spec.nosuch'), 'no such key'),
        (patch('"text"'), 'must be a list'),
    ],
)
async def test_a_failing_mutation_refuses_the_write_unless_its_failure_policy_is_ignore(
    api: Any, mutation: Obj, why: str
):
    await api.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'default'}})
    await install(api, 'bad', mutation, resource='pods')
    pod = {'metadata': {'name': 'p'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}}
    refused = await api.post(f'{CORE}/pods', pod)
    assert (refused.status, refused.json['reason']) == (403, 'Invalid'), refused.text
    assert why in refused.json['message'], refused.text
    await api.patch(f'{GROUP}/mutatingadmissionpolicies/bad', {'spec': {'failurePolicy': 'Ignore'}})
    made = await api.post(f'{CORE}/pods', pod)
    assert made.status == 201, made.text
    assert 'args' not in made.json['spec']['containers'][0]


async def test_a_policy_with_reinvocation_runs_again_after_a_later_one(api: Any):
    first = (
        'has(object.data.late) ? Object{data: Object.data{first: "saw it"}} : Object{data: Object.data{first: "no"}}'
    )
    await install(api, 'a', apply(first), reinvocationPolicy='IfNeeded')
    await install(api, 'b', apply('Object{data: Object.data{late: "yes"}}'))
    assert (await api.post(f'{CORE}/configmaps', configmap())).json['data'] == {
        'k': 'v',
        'first': 'saw it',
        'late': 'yes',
    }


async def test_a_policy_without_mutations_or_with_a_broken_one_is_not_accepted(api: Any):
    path = f'{GROUP}/mutatingadmissionpolicies'
    match = {'resourceRules': [rule('configmaps')]}
    for mutations, field in (
        ([], 'spec.mutations'),
        ([apply('Object{')], 'spec.mutations[0].applyConfiguration'),
        ([{'patchType': 'JSONPatch'}], 'spec.mutations[0].jsonPatch: Required'),
        ([{'patchType': 'x'}], 'spec.mutations[0].patchType'),
        ([apply('Object{}')], 'spec.reinvocationPolicy: Required'),
    ):
        body = {'metadata': {'name': 'x'}, 'spec': {'matchConstraints': match, 'mutations': mutations}}
        refused = await api.post(path, body)
        assert refused.status == 422, refused.text
        assert field in refused.text, refused.text
