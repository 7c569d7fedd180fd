"""Which updates a webhook or a policy sees, and in which order."""

import pytest

from tests.support.kapi.admission.webhooks import CORE, GROUP, RULE, binding, configuration, hook, install, patch
from tests.support.kapi.updates import ALL, NAME, Guarded, assert_guarded

__all__ = ['hook']
GOLD = {'matchLabels': {'tier': 'gold'}}
NOT_GOLD = {'matchExpressions': [{'key': 'tier', 'operator': 'NotIn', 'values': ['gold']}]}
UPDATES = RULE | {'operations': ['UPDATE']}
SELECTED = [(GOLD, f'{ALL} keep'), (NOT_GOLD, f'{ALL} lack')]
"""An object selector, and the updates of the label in which the old or the new object matches it."""


@pytest.mark.parametrize('kind', ['mutating', 'validating'])
@pytest.mark.parametrize(('selector', 'seen'), SELECTED)
async def test_a_webhook_sees_an_update_if_its_selector_matches_either_object(
    world, api, authority, hook, *, kind, selector, seen
):
    hook.answer = lambda _: {'allowed': False}
    await install(api, kind, configuration(authority, hook.port, rules=[UPDATES], objectSelector=selector))
    await assert_guarded(world, api, Guarded('configmaps', 'metadata labels tier', 'gold', 'tin', seen, 'denied'))


async def bind_policy(api, kind, spec, bound):
    policy = {'metadata': {'name': 'p'}, 'spec': spec}
    for plural, obj in (('policies', policy), ('policybindings', bound)):
        created = await api.post(f'{GROUP}/{kind}admission{plural}', obj)
        assert created.status == 201, created.text
    await api.get(f'{GROUP}/{kind}admissionpolicybindings')  # a list waits for the cache


@pytest.mark.parametrize('holder', ['policy', 'binding'])
@pytest.mark.parametrize(('selector', 'seen'), SELECTED)
async def test_a_policy_sees_an_update_if_its_selector_matches_either_object(world, api, holder, selector, seen):
    selectors = {'policy': {}, 'binding': {}, holder: {'objectSelector': selector}}
    spec = {'matchConstraints': {'resourceRules': [UPDATES], **selectors['policy']}}
    bound = binding('Deny', matchResources=selectors['binding'])
    await bind_policy(api, 'validating', spec | {'validations': [{'expression': 'false'}]}, bound)
    await assert_guarded(world, api, Guarded('configmaps', 'metadata labels tier', 'gold', 'tin', seen, 'denied'))


@pytest.mark.parametrize(('resource', 'seen'), [
    ('namespaces', 'add keep'),  # by its new labels
    ('namespaces/status', 'remove replace keep'),  # by its stored labels
    ('configmaps', ''),  # by those of its namespace
    ('nodes', f'{ALL} keep lack'),  # always, because it has no namespace
])  # fmt: skip
async def test_a_namespace_selector_sees_these_updates_of_an_objects_label(world, api, resource, seen):
    match = {'resourceRules': [UPDATES | {'resources': ['secrets', resource]}], 'namespaceSelector': GOLD}
    spec = {'matchConstraints': match, 'validations': [{'expression': 'false'}]}
    await bind_policy(api, 'validating', spec, binding('Deny'))
    await assert_guarded(world, api, Guarded(resource, 'metadata labels tier', 'gold', 'tin', seen, 'denied'))


async def test_policies_come_before_webhooks_in_both_phases_of_a_create_and_an_update(api, authority, hook):
    match = {'matchConstraints': {'resourceRules': [RULE | {'operations': ['CREATE', 'UPDATE']}]}}
    signs = {'patchType': 'ApplyConfiguration', 'applyConfiguration': {'expression': 'Object{data: {"by": "policy"}}'}}
    bound = {'metadata': {'name': 'b'}, 'spec': {'policyName': 'p'}}
    await bind_policy(api, 'mutating', match | {'mutations': [signs], 'reinvocationPolicy': 'Never'}, bound)
    hook.answer = lambda _: patch({'op': 'add', 'path': '/data/by', 'value': 'webhook'})
    await install(api, 'mutating', configuration(authority, hook.port))
    sent = {'metadata': {'name': NAME}, 'data': {'by': 'client'}}
    assert (await api.post(f'{CORE}/configmaps', sent)).json['data'] == {'by': 'webhook'}
    assert (await api.put(f'{CORE}/configmaps/{NAME}', sent)).json['data'] == {'by': 'webhook'}
    assert [request['object']['data'] for request in hook.seen] == [{'by': 'policy'}] * 2

    await api.delete(f'{GROUP}/mutatingwebhookconfigurations/w')
    await bind_policy(api, 'validating', match | {'validations': [{'expression': 'false'}]}, binding('Deny'))
    hook.answer = lambda _: {'allowed': False}
    await install(api, 'validating', configuration(authority, hook.port))
    assert "ValidatingAdmissionPolicy 'p'" in (await api.put(f'{CORE}/configmaps/{NAME}', sent)).text
