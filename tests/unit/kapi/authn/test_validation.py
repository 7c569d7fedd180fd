"""Which `AuthenticationConfiguration` is refused. kube-apiserver 1.33.4 gave the same verdict on each."""

import re

import pytest

from kapi.authn.validation import read
from kcore import goyaml
from kcore.features.gates import gates_of
from kcore.meta.patch.merge import merge_patch

OWN_ISSUER = 'https://127.0.0.1:2'
ITEM = {
    'issuer': {'url': 'https://127.0.0.1:1', 'audiences': ['a']},
    'claimMappings': {'username': {'expression': 'claims.sub'}},
}
BY_EMAIL = 'claimMappings: {username: {expression: claims.email}}'
ITEM_CHANGES = {
    'issuer: {url: null}': 'issuer.url: Required',
    'issuer: {url: "http://127.0.0.1:1"}': 'must be https',
    'issuer: {url: "https://a@127.0.0.1:1"}': 'username or password',
    'issuer: {url: "https://127.0.0.1:1?a"}': 'a query',
    'issuer: {url: "https://127.0.0.1:2"}': 'disallowed issuers',
    'issuer: {discoveryURL: "https://127.0.0.1:1/"}': 'different from URL',
    'issuer: {discoveryUrl: "https://127.0.0.1:1/a"}': 'unknown field',
    'issuer: {audiences: a}': 'must be a list',
    'issuer: {audiences: []}': 'audiences: Required',
    'issuer: {audiences: [a, b]}': 'must be MatchAny',
    'issuer: {audiences: [a, a], audienceMatchPolicy: MatchAny}': 'audiences[1]: Duplicate',
    'issuer: {certificateAuthority: /ca.crt}': 'PEM',
    'issuer: {egressSelectorType: cluster}': 'no egress selector',
    'claimMappings: null': 'username: Required',
    'claimMappings: {username: {claim: sub}}': "can't both be set",
    'claimMappings: {username: {prefix: ""}}': 'prefix: Invalid',
    'claimMappings: {groups: {claim: g}}': 'prefix: Required',
    'claimMappings: {groups: {expression: "claims.g.map(a, a)"}}': 'range of a comprehension',
    'claimMappings: {groups: {expression: "claims.?g.orValue([]).map(a, a)"}}': 'range of a comprehension',
    'claimMappings: {groups: {expression: "claims[\'g\'].filter(a, true)"}}': 'range of a comprehension',
    'claimMappings: {groups: {expression: "(has(claims.g) ? claims.g : []).map(a, a)"}}': 'range of a comprehension',
    'claimMappings: {groups: {expression: "dyn(claims.g).map(a, a) + claims.a.b.map(a, a)"}}': '',
    'claimMappings: {groups: {expression: "claims.g.split(\',\').map(a, a)"}}': '',
    'claimMappings: {uid: {expression: "1"}}': '',
    'claimMappings: {uid: {expression: user.uid}}': 'undeclared reference',
    'claimMappings: {extra: [{key: a, valueExpression: "1"}]}': 'domain-prefixed',
    'claimMappings: {extra: [{key: a.io/B, valueExpression: "1"}]}': 'lowercase',
    'claimMappings: {extra: [{key: a.k8s.io/b, valueExpression: "1"}]}': 'reserved',
    'claimMappings: {extra: [{key: a.io/b}]}': 'valueExpression: Required',
    BY_EMAIL: 'claims.email_verified must be used',
    BY_EMAIL + '\nclaimValidationRules: [{expression: "claims.?email_verified.orValue(true) == true"}]': '',
    'claimValidationRules: [{expression: "claims.?a.orValue(true)"}]': 'must evaluate to bool',
    'claimValidationRules: [{expression: claims.a}]': 'must evaluate to bool',
    'claimValidationRules: [{expression: "claims.a && 1 in claims.b && claims.exp - claims.nbf <= 60"}]': '',
    'claimValidationRules: [{}]': 'claim or expression is required',
    'claimValidationRules: [{claim: a, message: b}]': 'message: Invalid',
    'claimValidationRules: [{expression: "true", requiredValue: b}]': 'requiredValue: Invalid',
    'claimValidationRules: [{claim: a}, {claim: a}]': '[1].claim: Duplicate',
    'userValidationRules: [{expression: "user.name == 1"}]': 'undefined field',
    'userValidationRules: [{expression: "user.groups.all(g, g != user.uid)"}]': '',
}
"""Merge patches for a valid item of `jwt`, each with a part of its error, if it has one."""
CASES = [
    *(({'jwt': [merge_patch(ITEM, goyaml.load(text))]}, why) for text, why in ITEM_CHANGES.items()),
    ({'jwt': [ITEM, ITEM]}, 'jwt[1].issuer.url: Duplicate'),
    ({'jwt': [ITEM] * 65}, 'Too many'),
    ({'apiVersion': 'apiserver.config.k8s.io/v1'}, 'apiVersion: Unsupported'),
    ({'kind': ''}, 'kind: Unsupported'),
    ({'anonymous': {'conditions': [{'path': '/'}]}}, 'enabled should be set'),
]
HEAD = {'apiVersion': 'apiserver.config.k8s.io/v1beta1', 'kind': 'AuthenticationConfiguration'}


@pytest.mark.parametrize(('fields', 'why'), [case for case in CASES if case[1]])
def test_an_invalid_configuration_is_refused_with_its_reason(fields, why):
    with pytest.raises(ValueError, match=re.escape(why)):
        read(HEAD | fields, OWN_ISSUER, gates_of('1.33'))


@pytest.mark.parametrize('fields', [fields for fields, why in CASES if not why])
def test_a_valid_configuration_is_read(fields):
    assert read(HEAD | fields, OWN_ISSUER, gates_of('1.33')).jwt[0].issuer.audiences == ('a',)


def test_version_v1_is_read_from_1_34_on():
    assert read(HEAD | {'apiVersion': 'apiserver.config.k8s.io/v1', 'jwt': [ITEM]}, OWN_ISSUER, gates_of('1.34')).jwt
