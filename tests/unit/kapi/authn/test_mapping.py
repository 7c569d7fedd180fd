"""How the rules of an issuer turn the claims of an ID token into a user."""

import pytest

from kapi.authn.configuration import JwtRules
from kapi.authn.identity import BadToken
from kapi.authn.mapping import user_of
from kapi.authn.user import CREDENTIAL_ID
from kcore import gostruct
from kcore.features.gates import DEFAULT

BY_VALUE = {'expression': 'claims.value'}


def mapped(claims, **mappings):
    rules = gostruct.read(JwtRules, {'claimMappings': {'username': {'claim': 'sub'}, **mappings}})
    return user_of(rules, {'sub': 'ada', **claims}, DEFAULT)


@pytest.mark.parametrize('field', ['username', 'uid'])
@pytest.mark.parametrize('value', [7, ['ada'], None])
def test_the_expression_for_a_name_or_uid_must_give_a_string(field, value):
    with pytest.raises(BadToken, match=f'{field} claim expression must return a string'):
        mapped({'value': value}, **{field: BY_VALUE})


def test_a_name_may_be_empty_as_a_claim_but_not_as_an_expression():
    assert mapped({'value': ''}, username={'claim': 'value', 'prefix': 'staff:'}).name == 'staff:'
    with pytest.raises(BadToken, match='empty username'):
        mapped({'value': ''}, username=BY_VALUE)


def test_an_unverified_email_is_refused_only_where_it_is_the_name():
    claims = {'email': 'ada@example.com', 'email_verified': False}
    assert mapped(claims).name == 'ada'
    with pytest.raises(BadToken, match='email not verified'):
        mapped(claims, username={'claim': 'email'})


def test_without_a_mapping_no_claim_gives_groups_or_a_uid():
    user = mapped({'': 'ops', 'groups': ['ops'], 'uid': '7'})
    assert (user.groups, user.uid) == ((), '')


@pytest.mark.parametrize(('value', 'values'), [(None, ()), ('', ()), ([], ()), ('a', ('a',)), (['a', ''], ('a',))])
def test_an_expression_gives_groups_and_extra_values_without_the_empty_ones(value, values):
    extra = [{'key': 'example.com/team', 'valueExpression': 'claims.value'}]
    user = mapped({'value': value}, groups=BY_VALUE, extra=extra)
    assert user.groups == values
    assert user.extra == ({'example.com/team': values} if values else {})


@pytest.mark.parametrize(('token_id', 'extra'), [('a1', {CREDENTIAL_ID: ('JTI=a1',)}), ('', {}), (7, {})])
def test_only_a_token_id_with_a_text_becomes_the_credential_id(token_id, extra):
    assert mapped({'jti': token_id}).extra == extra


def test_contains_fails_on_a_claim_that_is_a_list():
    with pytest.raises(BadToken, match='no such overload'):
        mapped({'value': ['a']}, uid={'expression': "string(claims.value.contains('a'))"})
