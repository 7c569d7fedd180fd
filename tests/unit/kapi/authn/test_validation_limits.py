"""Items of `jwt` in an `AuthenticationConfiguration` that are only just valid, or only just invalid."""

import re

import pytest

from kapi.authn.validation import read
from kcore.features.gates import gates_of
from kcore.meta.patch.merge import merge_patch

ITEM = {
    'issuer': {'url': 'https://login.test', 'audiences': ['a']},
    'claimMappings': {'username': {'expression': 'claims.sub'}},
}


def mapping(field, expression):
    return {'claimMappings': {field: {'expression': expression}}}


VALID = [
    {'issuer': {'url': 'https://login.test/a b'}},
    {'issuer': {'audienceMatchPolicy': 'MatchAny'}},
    mapping('username', 'claims.contact.email'),
    mapping('groups', 'claims.teams.value.map(a, a)'),
    mapping('groups', 'optional.of(["a"]).value().map(a, a)'),
    mapping('groups', '(has(claims.a) ? ["a"] : ["b"]).map(a, a)'),
    mapping('groups', 'claims.?team.optMap(a, [a]).orValue([])'),
]
INVALID = [
    ({'issuer': {'url': 'https://login.test:port'}}, 'issuer.url: Invalid'),
    ({'issuer': {'url': 'https://login .test'}}, 'issuer.url: Invalid'),
    ({'issuer': {'url': 'https://login.test/\x1f'}}, 'issuer.url: Invalid'),
    ({'issuer': {'audiences': ['']}}, 'issuer.audiences[0]: Required'),
    ({'issuer': {'audienceMatchPolicy': 'MatchAll'}}, 'issuer.audienceMatchPolicy: Invalid'),
    ({'claimValidationRules': [{'claim': 'a', 'expression': 'true'}]}, 'claimValidationRules[0]: Invalid'),
    ({'userValidationRules': [{'expression': 'user.username'}]}, 'userValidationRules[0].expression: Invalid'),
    (mapping('uid', 'string(int("one"))'), 'claimMappings.uid.expression: Invalid'),
    (mapping('username', 'claims.email +'), 'claimMappings.username.expression: Invalid'),
]


def issuers_in(items):
    document = {'apiVersion': 'apiserver.config.k8s.io/v1', 'kind': 'AuthenticationConfiguration', 'jwt': items}
    return read(document, 'https://own.test', gates_of('1.34')).jwt


@pytest.mark.parametrize('patch', VALID)
def test_an_item_that_resembles_an_invalid_one_is_read(patch):
    assert len(issuers_in([merge_patch(ITEM, patch)])) == 1


@pytest.mark.parametrize(('patch', 'why'), INVALID)
def test_an_invalid_item_is_refused_with_its_field(patch, why):
    with pytest.raises(ValueError, match='^' + re.escape(f'jwt[0].{why}')):
        issuers_in([merge_patch(ITEM, patch)])


def test_a_file_may_have_64_issuers():
    items = [merge_patch(ITEM, {'issuer': {'url': f'https://login.test/{n}'}}) for n in range(64)]
    assert len(issuers_in(items)) == 64
