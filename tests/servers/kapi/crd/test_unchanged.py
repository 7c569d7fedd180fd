"""An update from 1 to true is a change, although Python takes the two for equal."""

import pytest

from tests.support.kapi.crd.fixtures import CRDS


@pytest.mark.parametrize(
    ('field', 'valid', 'invalid'),
    [
        ({'type': 'integer'}, 1, True),
        ({'type': 'array', 'items': {'type': 'boolean'}}, [False], [0]),
    ],
)
async def test_ratcheting_does_not_admit_a_value_of_another_type(custom, define, api, *, field, valid, invalid):
    await custom.declare(define({'type': 'object', 'properties': {'n': field}}))
    stored = (await custom.create({'n': valid})).json
    assert (await api.put(f'{custom.path}/x', stored | {'spec': {'n': invalid}})).status == 422


async def test_a_change_of_type_raises_the_generation_but_1_for_1_point_0_does_not(custom, define, api):
    await custom.declare(define())
    stored = (await custom.create({'a': 1.0, 'b': 1})).json
    for spec, generation in (({'b': 1, 'a': 1}, 1), ({'b': 1, 'a': True}, 2)):
        stored = (await api.put(f'{custom.path}/x', stored | {'spec': spec})).json
        assert stored['metadata']['generation'] == generation


async def test_an_update_with_the_same_encoded_length_is_still_stored(custom, define, api):
    root = {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}
    await custom.declare(define(root=root, subresources={'status': {}}))
    await custom.create()
    for values in ([1, True], [True, 1]):
        await api.patch(f'{custom.path}/x/status', {'status': {'n': values}})
    assert (await api.get(f'{custom.path}/x')).json['status']['n'][0] is True


async def test_a_write_of_the_status_warns_of_a_new_rule_that_the_spec_breaks(custom, define):
    def with_rule(rule):
        spec = {'type': 'string', 'x-kubernetes-validations': [{'rule': rule}]}
        root = {'type': 'object', 'properties': {'spec': spec, 'status': {'type': 'string'}}}
        return define(root=root, subresources={'status': {}})

    await custom.declare(with_rule('true'))
    await custom.create('x')
    await custom.api.patch(f'{CRDS}/crontabs.stable.example.com', with_rule("self == 'y'"))
    written = await custom.api.patch(f'{custom.path}/x/status', {'status': 'a'})
    assert written.status == 200
    assert "failed rule: self == 'y'" in written.headers['Warning']


async def test_an_integer_with_a_decimal_point_passes_a_policy_and_changes_nothing(custom, define):
    await custom.declare(define({'type': 'object', 'properties': {'n': {'type': 'integer'}}}))
    group = '/apis/admissionregistration.k8s.io/v1'
    rule = {'operations': ['*'], 'apiGroups': ['*'], 'apiVersions': ['*'], 'resources': ['crontabs']}
    policy = {'matchConstraints': {'resourceRules': [rule]}, 'validations': [{'expression': 'object.spec.n > 1'}]}
    binding = {'policyName': 'p', 'validationActions': ['Deny']}
    for plural, spec in (('policies', policy), ('policybindings', binding)):
        await custom.api.post(f'{group}/validatingadmission{plural}', {'metadata': {'name': 'p'}, 'spec': spec})
    await custom.api.get(f'{group}/validatingadmissionpolicybindings')
    assert (await custom.create({'n': 1.0})).status == 422
    made = await custom.create({'n': 2.0})
    assert '"n":2}' in made.text
    assert (await custom.api.patch(f'{custom.path}/x?fieldManager=other', {'spec': {'n': 2.0}})).text == made.text
