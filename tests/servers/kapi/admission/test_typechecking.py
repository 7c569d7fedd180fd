"""The type checking of CEL as clients of the API server meet it."""

from typing import Any

import pytest

from tests.support.kapi.admission.policies import policy
from tests.support.kapi.crd.fixtures import Custom, acting, definition

GROUP = '/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies'


async def observed(api: Any, generation: int) -> dict[str, Any]:
    """Write the policy's status as its controller does, and return the resulting status."""
    status = {'observedGeneration': generation, 'typeChecking': {}}
    return (await api.patch(f'{GROUP}/p/status', {'status': status})).json['status']


async def test_a_policys_status_reports_type_errors_against_the_kinds_that_it_matches(api: Any) -> None:
    variables = [{'name': 'n', 'expression': 'object.spec.replicas'}]
    body = policy('object.spec.replicas > 1', "object.spec.paused || variables.n == 'x'", variables=variables)
    assert (await api.post(GROUP, body)).json['status'] == {}
    (told,) = (await observed(api, 1))['typeChecking']['expressionWarnings']
    assert told['fieldRef'] == 'spec.validations[1].expression'
    wrong = "found no matching overload for '_==_' applied to '(int, string)'"
    assert told['warning'].startswith(f'apps/v1, Kind=Deployment: ERROR: <input>:1:35: {wrong}\n | object.spec.paused')
    assert "\n\napps/v1, Kind=ReplicaSet: ERROR: <input>:1:12: undefined field 'paused'" in told['warning']
    await api.patch(f'{GROUP}/p', {'spec': {'validations': [{'expression': 'object.spec.replicas > 1'}]}})
    assert await observed(api, 2) == {'observedGeneration': 2, 'typeChecking': {}}


async def test_policies_are_type_checked_against_custom_resources_too(world: Any, api: Any) -> None:
    async with acting(world.server):
        await Custom(api).declare(definition({'type': 'object', 'properties': {'size': {'type': 'integer'}}}))
    body = policy('object.spec.size > 1', 'object.spec.seize > 1')
    body['spec']['matchConstraints']['resourceRules'][0] |= {
        'apiGroups': ['stable.example.com'],
        'resources': ['crontabs'],
    }
    await api.post(GROUP, body)
    (told,) = (await observed(api, 1))['typeChecking']['expressionWarnings']
    assert "stable.example.com/v1, Kind=CronTab: ERROR: <input>:1:12: undefined field 'seize'" in told['warning']


@pytest.mark.parametrize(('text', 'why'), [
    ('objct.spec', "undeclared reference to 'objct'"), ('nope(object)', "undeclared reference to 'nope'"),
    ("1 + 'a' == 2", "found no matching overload for '_+_' applied to '(int, string)'"),
    ('request.nme == ""', "undefined field 'nme'"), ('variables.x', "undeclared reference to 'variables'"),
    ('params == null', "undeclared reference to 'params'"), ('namespaceObject.metadata.uid', "undefined field 'uid'"),
])  # fmt: skip
async def test_an_expression_that_is_wrong_for_every_kind_makes_the_policy_invalid(
    api: Any, text: str, why: str
) -> None:
    refused = await api.post(GROUP, policy(text))
    assert refused.status == 422
    assert 'compilation failed: ERROR: <input>:1:' in refused.json['message']
    assert why in refused.json['message']


async def test_a_message_cannot_ask_the_authorizer(api: Any) -> None:
    rule = {'expression': 'true', 'messageExpression': "authorizer.path('/x').check('get').reason()"}
    refused = await api.post(GROUP, policy(validations=[rule]))
    assert refused.status == 422, refused.text
    assert "undeclared reference to 'authorizer'" in refused.text
