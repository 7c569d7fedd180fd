"""Which stored expressions the API server names as broken."""

import pytest

from kcore.features.choice import BROKEN_PATH
from tests.support import devices
from tests.support.kapi.admission.webhooks import GROUP, configuration, install
from tests.support.kapi.crd.fixtures import ANYTHING, custom, definition  # noqa: F401
from tests.support.kapi.crd.schemas import RULES
from tests.support.kapi.withdrawn import CONTAINS, CREATES, EVERYTHING, condition, mutation, policy, validation

FAILS = 'Kubernetes fails on this use of contains()'
DOUBT = 'contains() fails on a list or a map, and the type is not known here'
PODS = CREATES | {'resources': ['pods', 'pods/ephemeralcontainers']}
ELEVEN = 'configmaps endpoints events limitranges namespaces nodes pods podtemplates secrets serviceaccounts services'
IMAGES = 'object.spec.containers.all(c, c.image.contains("a"))'


async def findings(api):
    reply = await api.get(BROKEN_PATH)
    assert reply.status == 200, reply.text
    return [f'{one["subject"]}: {one["message"].partition(";")[0]}' for one in reply.json['findings']]


async def test_only_an_administrator_gets_the_report_and_only_by_get(world, api):
    assert await findings(api) == []
    assert (await (await world.user('eve')).get(BROKEN_PATH)).status == 403
    assert (await api.post(BROKEN_PATH, {})).status == 405


async def test_the_expressions_of_a_policy_are_judged_by_the_schemas_of_its_kinds(api):
    first = 'spec.validations[0].expression'
    variable = {'variables': [{'name': 'v', 'expression': 'object.spec'}]}
    params = {'paramKind': {'apiVersion': 'v1', 'kind': 'ConfigMap'}}
    note = {'auditAnnotations': [{'key': 'k', 'valueExpression': f'string({CONTAINS})'}]}
    cases = [
        (validation(CONTAINS), CREATES, f'{first}: {FAILS}'),
        (validation(CONTAINS), EVERYTHING, f'{first}: {FAILS}'),
        (validation('oldObject.metadata.name.contains("a")'), EVERYTHING, ''),
        (validation(IMAGES), PODS, ''),
        (validation(IMAGES), EVERYTHING, f'{first}: {DOUBT}'),
        (validation(IMAGES), CREATES | {'resources': ['unknown']}, f'{first}: {DOUBT}'),
        (validation(IMAGES), CREATES | {'resources': ELEVEN.split()}, f'{first}: {DOUBT}'),
        (validation('variables.v.nodeName.contains("a")') | variable, PODS, ''),
        (validation('variables.v.nodeSelector.contains("a")') | variable, PODS, f'{first}: {FAILS}'),
        (validation('params.data.contains("a")') | params, PODS, f'{first}: {FAILS}'),
        (validation('true') | condition(CONTAINS), PODS, f'spec.matchConditions[0].expression: {FAILS}'),
        (note, PODS, f'spec.auditAnnotations[0].valueExpression: {FAILS}'),
        (mutation(CONTAINS), CREATES, f'spec.mutations[0].jsonPatch.expression: {FAILS}'),
    ]
    for spec, rule, expected in cases:
        body = policy(spec, rule)
        path = f'{GROUP}/{body["kind"].lower().removesuffix("y")}ies'
        made = await api.post(path, body)
        assert made.status == 201, made.text
        assert await findings(api) == ([f'{body["kind"]} p: {expected}'] if expected else []), spec
        await api.delete(f'{path}/p')


@pytest.mark.parametrize('phase', ['Validating', 'Mutating'])
async def test_a_webhooks_condition_is_named(api, authority, phase):
    await install(api, phase.lower(), configuration(authority, 1, **condition('object.data.contains("a")')))
    assert await findings(api) == [f'{phase}WebhookConfiguration w: webhooks[0].matchConditions[0].expression: {FAILS}']


async def test_the_selectors_of_classes_claims_and_templates_are_named(api):
    broken = devices.device_request('dyn(device.attributes).contains("a")')
    claim = devices.claim('c', devices.device_request('A.model.contains("a")'), [broken])
    for path, body in (
        ('deviceclasses', devices.device_class(selectors=broken['selectors'])),
        ('namespaces/default/resourceclaims', claim),
        ('namespaces/default/resourceclaimtemplates', {'metadata': {'name': 't'}, 'spec': {'spec': claim['spec']}}),
    ):
        made = await api.post(f'/apis/{devices.VERSION}/{path}', body)
        assert made.status == 201, made.text
    selector = f'selectors[0].cel.expression: {FAILS}'
    assert sorted(await findings(api)) == [
        f'DeviceClass gpu: spec.{selector}',
        f'ResourceClaim default/c: spec.devices.requests[1].firstAvailable[0].{selector}',
        f'ResourceClaimTemplate default/t: spec.spec.devices.requests[1].firstAvailable[0].{selector}',
    ]


async def test_the_rules_and_messages_of_a_definition_are_named_by_their_place(custom):  # noqa: F811
    text = {'type': 'string', 'maxLength': 9, RULES: [{'rule': 'self.contains("a")'}]}
    broken = {'rule': 'true', 'messageExpression': 'dyn(self).contains("a") ? "a" : "b"'}
    names = {'type': 'array', 'maxItems': 9, 'items': text, RULES: [{'rule': 'true'}, broken]}
    lists = {'type': 'array', 'maxItems': 9, 'items': names}
    spec = {'type': 'object', 'maxProperties': 9, 'additionalProperties': lists}
    root = {'type': 'object', 'properties': {'spec': spec}, RULES: [{'rule': 'dyn(self.metadata).contains("a")'}]}
    await custom.declare(definition(root=root))
    subject = 'CustomResourceDefinition crontabs.stable.example.com: version v1,'
    assert await findings(custom.api) == [
        f'{subject} rule 0 of the object: {FAILS}',
        f'{subject} messageExpression of rule 1 of spec.*[*]: {FAILS}',
    ]
