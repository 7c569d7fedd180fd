"""The search for broken expressions by a client, before the cluster runs this release."""

import pytest

from kapi.release.expressions import of_listed
from kcore.features.choice import ReleaseChoice
from tests.support.kapi.crd.fixtures import definition
from tests.support.kapi.crd.schemas import INT, RULES, STR, fields
from tests.support.kapi.withdrawn import CONTAINS, CREATES, policy, validation

FAILS = 'Kubernetes fails on this use of contains()'
DOUBT = 'contains() fails on a list or a map, and the type is not known here'


async def findings(*objects):
    async def listed(resource):
        return [obj for obj in objects if (obj['apiVersion'], obj['kind']) == (resource.api_version, resource.kind)]

    found = of_listed(ReleaseChoice('1.37'), listed)
    return [one.message.partition(': ')[2].partition(';')[0] async for one in found]


@pytest.mark.parametrize(('versions', 'expected'), [(['v1'], []), (['v1', '*'], [DOUBT])])
async def test_a_rule_with_a_wildcard_may_also_match_kinds_of_unknown_types(versions, expected):
    rule = CREATES | {'resources': ['pods'], 'apiVersions': versions}
    first = CREATES | {'resources': ['pods']}
    body = policy(validation('object.spec.nodeName.contains("a")'), first)
    body['spec']['matchConstraints']['resourceRules'].append(rule)
    assert await findings(body) == expected


async def test_a_variable_that_cannot_be_parsed_has_an_unknown_type():
    variables = {'variables': [{'name': 'v', 'expression': '1 +'}]}
    assert await findings(policy(validation('variables.v.contains("a")') | variables)) == [DOUBT]


async def test_a_custom_kind_with_the_name_of_a_policy_is_not_searched():
    crd = definition()
    crd['spec']['names']['kind'] = 'ValidatingAdmissionPolicy'
    built_in = policy(validation(CONTAINS))
    assert await findings(crd, built_in, built_in | {'apiVersion': 'stable.example.com/v1'}) == [FAILS]


@pytest.mark.parametrize(
    ('spec', 'rule', 'expected'),
    [
        (STR, {'rule': 'oldSelf.value().contains("a")', 'optionalOldSelf': True}, []),
        (fields(a=INT), {'rule': 'dyn(oldSelf.value()).contains("a")', 'optionalOldSelf': True}, [FAILS]),
        ({'x-kubernetes-preserve-unknown-fields': True}, {'rule': 'self.contains("a")'}, [DOUBT]),
    ],
)
async def test_the_rule_of_a_definition_is_judged_by_the_type_of_its_field(spec, rule, expected):
    assert await findings(definition(spec | {RULES: [rule]})) == expected
