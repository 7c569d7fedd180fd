"""Admission policies: rules over Deployments, with and without variables, and mutations."""

from collections.abc import Sequence
from typing import Any

import pytest

from kcore.meta.objects import Obj
from tests.support.conformance.verbs import life

conformance = pytest.mark.conformance
SUITE = 'ValidatingAdmissionPolicy [Privileged:ClusterAdmin]'
GROUP = '/apis/admissionregistration.k8s.io/v1'
MARKED = {'namespaceSelector': {'matchLabels': {'policies': 'yes'}}}
RULE = {'apiGroups': ['apps'], 'apiVersions': ['v1'], 'operations': ['CREATE'], 'resources': ['deployments']}


async def enforce(api: Any, validations: list[Obj], variables: Sequence[Obj] = (), warned: Sequence[str] = ()) -> None:
    """A policy on Deployments, bound to the marked namespace."""
    await api.post('/api/v1/namespaces', {'metadata': {'name': 'marked', 'labels': {'policies': 'yes'}}})
    spec = {'matchConstraints': {'resourceRules': [RULE]}, 'validations': validations, 'variables': variables}
    made = await api.post(f'{GROUP}/validatingadmissionpolicies', {'metadata': {'name': 'p'}, 'spec': spec})
    assert made.status == 201, made.text
    observed = {'status': {'observedGeneration': 1, 'typeChecking': {}}}  # as the controller writes it
    status = (await api.patch(f'{GROUP}/validatingadmissionpolicies/p/status', observed)).json['status']
    assert [w['fieldRef'] for w in status['typeChecking'].get('expressionWarnings', ())] == list(warned)
    bound = {'policyName': 'p', 'validationActions': ['Deny'], 'matchResources': MARKED}
    made = await api.post(f'{GROUP}/validatingadmissionpolicybindings', {'metadata': {'name': 'b'}, 'spec': bound})
    assert made.status == 201, made.text


async def deploy(api: Any, name: str, replicas: int, namespace: str = 'marked') -> Any:
    labels = {'app': name}
    template = {'metadata': {'labels': labels}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}}
    spec = {'replicas': replicas, 'selector': {'matchLabels': labels}, 'template': template}
    path = f'/apis/apps/v1/namespaces/{namespace}/deployments'
    return await api.post(path, {'metadata': {'name': name}, 'spec': spec})


@conformance(f'{SUITE} should validate against a Deployment')
async def test_an_admission_policy_validates_deployments_where_its_binding_applies(api):
    await enforce(
        api,
        [
            {
                'expression': 'object.spec.replicas > 1',
                'messageExpression': "'wants more, got ' + object.spec.replicas",
            },
            {'expression': "namespaceObject.metadata.name == 'marked'", 'message': 'wrong namespace'},
        ],
        warned=['spec.validations[0].messageExpression'],
    )
    refused = await deploy(api, 'one', 1)
    assert refused.status == 422
    assert 'failed expression: object.spec.replicas > 1' in refused.json['message']  # a string plus a number fails
    assert (await deploy(api, 'two', 2)).status == 201
    assert (await deploy(api, 'elsewhere', 1, 'default')).status == 201


@conformance(f'{SUITE} should allow expressions to refer variables.')
async def test_expressions_refer_to_variables(api):
    variables = [
        {'name': 'replicas', 'expression': 'object.spec.replicas'},
        {'name': 'inThrees', 'expression': 'variables.replicas % 3 == 0'},
    ]
    judged = [
        {'expression': 'variables.replicas > 1'},
        {'expression': 'variables.inThrees', 'messageExpression': "'threes wanted, not ' + string(variables.replicas)"},
    ]
    await enforce(api, judged, variables)
    assert (await deploy(api, 'one', 1)).status == 422
    assert 'threes wanted, not 2' in (await deploy(api, 'two', 2)).json['message']
    assert (await deploy(api, 'three', 3)).status == 201


def mutating(expression: str) -> Obj:
    mutation = {'patchType': 'ApplyConfiguration', 'applyConfiguration': {'expression': expression}}
    return {'matchConstraints': {'resourceRules': [RULE]}, 'mutations': [mutation], 'reinvocationPolicy': 'Never'}


async def mutated(api: Any, spec: Obj) -> list[Obj]:
    """A Deployment of the marked namespace, to which the policy is bound, and one of another."""
    await api.post('/api/v1/namespaces', {'metadata': {'name': 'marked', 'labels': {'policies': 'yes'}}})
    for plural, given in (('policies', spec), ('policybindings', {'policyName': 'p', 'matchResources': MARKED})):
        made = await api.post(f'{GROUP}/mutatingadmission{plural}', {'metadata': {'name': 'p'}, 'spec': given})
        assert made.status == 201, made.text
    return [(await deploy(api, 'one', 1, namespace)).json for namespace in ('marked', 'default')]


REPLICAS = mutating('Object{spec: Object.spec{replicas: 23}}')


@conformance('MutatingAdmissionPolicy should mutate a Deployment')
async def test_a_policy_changes_the_replicas_of_a_deployment(api):
    assert [made['spec']['replicas'] for made in await mutated(api, REPLICAS)] == [23, 1]


@conformance('MutatingAdmissionPolicy should mutate a Deployment with annotations')
async def test_a_policy_annotates_a_deployment(api):
    note = 'Object{metadata: Object.metadata{annotations: {"stamp": "checked"}}}'
    made = await mutated(api, mutating(note))
    assert [m['metadata'].get('annotations') for m in made] == [{'stamp': 'checked'}, None]


@pytest.mark.parametrize(
    ('plural', 'spec', 'change'),
    [
        pytest.param(
            'mutatingadmissionpolicies',
            REPLICAS,
            {'reinvocationPolicy': 'IfNeeded'},
            marks=conformance('MutatingAdmissionPolicy should support MutatingAdmissionPolicy API operations'),
        ),
        pytest.param(
            'mutatingadmissionpolicybindings',
            {'policyName': 'p'},
            {'policyName': 'other'},
            marks=conformance('MutatingAdmissionPolicy should support MutatingAdmissionPolicyBinding API operations'),
        ),
    ],
)
async def test_mutating_policies_and_their_bindings_support_every_verb(api, plural, spec, change):
    assert plural in [entry['name'] for entry in (await api.get(GROUP)).json['resources']]
    await life(api, GROUP.removeprefix('/apis/'), plural, {'spec': spec}, None)
    await api.post(f'{GROUP}/{plural}', {'metadata': {'name': 'p'}, 'spec': spec})
    assert (await api.patch(f'{GROUP}/{plural}/p', {'spec': change})).json['spec'].items() >= change.items()
