"""The rules and selectors of a webhook or a policy match a write, and no longer do when one field is another."""

from dataclasses import replace

import pytest

from kapi.admission.chain import Attributes
from kapi.admission.matching import WriteMatcher, exempt
from kapi.authn.user import User
from kapi.faults.resource import FAULTRULES
from kapi.kinds import KINDS
from kapi.registry.catalog import Catalog
from kapi.registry.kind import Kind
from tests.support.kapi.cached import cache, store
from tests.support.kapi.kinds.valid import STORED

__all__ = ['cache']
RULE = {'operations': ['UPDATE'], 'apiGroups': ['apps'], 'apiVersions': ['v1'], 'resources': ['deployments']}
WEB = {'metadata': {'name': 'web'}}
UPDATE = Attributes('UPDATE', STORED['deployments'], 'shop', 'web', WEB, WEB, User('ada'))
MATCHER = WriteMatcher(cache=None, equivalents=lambda _: (), static={}, policies=None)


@pytest.mark.parametrize(('subresource', 'key', 'matching', 'others'), [
    ('', 'operations', ['UPDATE', '*'], ['CREATE', 'DELETE', 'CONNECT']),
    ('', 'apiGroups', ['apps', '*'], ['', 'apps.example.com']),
    ('', 'apiVersions', ['v1', '*'], ['v1beta1']),
    ('', 'resourceNames', ['web'], ['web2', '*']),
    ('', 'resources', ['deployments', '*', '*/*'], ['replicasets', 'deployments/status', '*/status']),
    ('status', 'resources', ['deployments/status', 'deployments/*', '*/status', '*/*'],
     ['deployments', '*', 'deployments/scale', 'replicasets/status', 'replicasets/*']),
])  # fmt: skip
def test_a_rule_includes_or_excludes_a_write_only_by_these_values(subresource, key, matching, others):
    write = replace(UPDATE, subresource=subresource)
    rules = {value: RULE | {key: [value]} for value in (*matching, *others)}
    assert [value for value, rule in rules.items() if MATCHER.constrained(write, {'resourceRules': [rule]})] == matching
    assert [value for value in rules if MATCHER.constrained(write, {'excludeResourceRules': [rules[value]]})] == others


@pytest.mark.parametrize(
    ('plural', 'scope'), [('deployments', 'Namespaced'), ('nodes', 'Cluster'), ('namespaces', 'Cluster')]
)
def test_a_rule_with_a_scope_matches_only_resources_of_that_scope(plural, scope):
    write = replace(UPDATE, kind=STORED[plural])
    rules = {
        one: RULE | {'apiGroups': ['*'], 'resources': ['*'], 'scope': one} for one in ('*', 'Namespaced', 'Cluster')
    }
    assert [one for one, rule in rules.items() if MATCHER.constrained(write, {'resourceRules': [rule]})] == ['*', scope]


@pytest.mark.parametrize('key', RULE)
def test_a_rule_without_one_of_its_lists_matches_nothing(key):
    assert MATCHER.chosen([{other: RULE[other] for other in RULE.keys() - {key}}], UPDATE, 'Equivalent') is None


@pytest.mark.parametrize('match', [None, {}, {'resourceRules': []}])
def test_a_binding_without_rules_matches_each_write_of_its_policy(match):
    assert MATCHER.constrained(UPDATE, match) is UPDATE.kind


@pytest.mark.parametrize(('versions', 'policy', 'chosen'), [
    (['v1'], 'Equivalent', 'v1'), (['v1'], 'Exact', None), (['v3'], 'Equivalent', None),
    (['v1', 'v2'], 'Equivalent', 'v2'), (['v2'], 'Exact', 'v2'),
])  # fmt: skip
def test_a_write_in_v2_is_converted_only_for_an_equivalent_rule_that_lacks_v2(versions, policy, chosen):
    catalog = Catalog(KINDS)
    matcher = WriteMatcher(None, catalog.equivalents, {}, None)
    write = replace(UPDATE, kind=catalog.find('autoscaling', 'v2', 'horizontalpodautoscalers'))
    rules = [RULE | {'apiGroups': ['autoscaling'], 'apiVersions': [one], 'resources': ['*']} for one in versions]
    kind = matcher.chosen(rules, write, policy)
    assert (kind and kind.resource.version) == chosen


def tier(value):
    return {'metadata': {'name': 'web', 'labels': {'tier': value}}}


GOLD = {'matchLabels': {'tier': 'gold'}}
NOT_GOLD = {'matchExpressions': [{'key': 'tier', 'operator': 'NotIn', 'values': ['gold']}]}


@pytest.mark.parametrize(('operation', 'new', 'old', 'selectors'), [
    ('CREATE', tier('gold'), None, [GOLD]),
    ('CREATE', WEB, None, [NOT_GOLD]),
    ('UPDATE', tier('gold'), tier('tin'), [GOLD, NOT_GOLD]),
    ('UPDATE', WEB, tier('gold'), [GOLD, NOT_GOLD]),
    ('DELETE', None, tier('gold'), [GOLD]),
    ('CONNECT', {'kind': 'PodExecOptions'}, None, []),
])  # fmt: skip
def test_an_object_selector_matches_either_object_and_an_empty_one_each_write(operation, new, old, selectors):
    write = replace(UPDATE, operation=operation, obj=new, old=old)
    assert [one for one in ({}, GOLD, NOT_GOLD) if MATCHER.selected(write, {'objectSelector': one})] == [{}, *selectors]


@pytest.mark.parametrize(('plural', 'fields', 'selectors'), [
    ('pods', {'namespace': 'rich', 'obj': tier('tin')}, [GOLD]),
    ('pods', {'namespace': 'missing', 'obj': tier('gold')}, [NOT_GOLD]),
    ('nodes', {'namespace': ''}, [GOLD, NOT_GOLD]),
    ('namespaces', {'namespace': '', 'obj': tier('gold'), 'old': tier('tin')}, [GOLD]),
    ('namespaces', {'namespace': '', 'obj': tier('gold'), 'old': tier('tin'), 'subresource': 'status'}, [NOT_GOLD]),
    ('namespaces', {'namespace': '', 'obj': None, 'old': tier('gold'), 'operation': 'DELETE'}, [GOLD]),
])  # fmt: skip
async def test_a_namespace_selector_matches_the_labels_of_the_writes_namespace(cache, plural, fields, selectors):
    await store(cache, 'namespaces/rich', tier('gold'))
    matcher = WriteMatcher(cache, lambda _: (), {}, None)
    write = replace(UPDATE, kind=STORED[plural], **fields)
    await matcher.await_namespace(write)
    assert [one for one in (GOLD, NOT_GOLD) if matcher.constrained(write, {'namespaceSelector': one})] == selectors


@pytest.mark.parametrize(('operation', 'plural', 'seen_by'), [
    ('DELETE', 'pods', 'webhooks policies files'),
    ('UPDATE', 'validatingwebhookconfigurations', 'policies files'),
    ('DELETE', 'mutatingwebhookconfigurations', 'policies files'),
    ('UPDATE', 'validatingadmissionpolicies', 'files'),
    ('DELETE', 'validatingadmissionpolicybindings', 'files'),
    ('CREATE', 'faultrules', 'webhooks policies files'),
    ('DELETE', 'faultrules', ''),
])  # fmt: skip
def test_nothing_in_the_api_can_prevent_its_own_removal(operation, plural, seen_by):
    write = replace(UPDATE, operation=operation, kind=STORED.get(plural) or Kind(FAULTRULES))
    judges = {'webhooks': {}, 'policies': {'policies': True}, 'files': {'static': True}}
    assert [judge for judge, flags in judges.items() if not exempt(write, **flags)] == seen_by.split()
