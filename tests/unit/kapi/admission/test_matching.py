"""The rule of a webhook or a policy matches a write, and no longer does when one of its fields is another."""

from dataclasses import replace

import pytest

from kapi.admission.chain import Attributes
from kapi.admission.matching import WriteMatcher
from kapi.authn.user import User
from tests.support.kapi.kinds.valid import STORED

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
