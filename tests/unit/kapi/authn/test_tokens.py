"""The claims of service account tokens: which are issued, which are accepted, and whom they name."""

import re
from pathlib import Path

import pytest

from kapi.authn.identity import BadToken
from kapi.authn.jws import Jws
from kapi.authn.keys import RELOAD_S, KeyFiles
from kapi.authn.tokens import BoundObject, TokenIssuer
from kcore.env import Env
from kcore.meta.patch.merge import merge_patch
from tests.support.certificates import new_key, pem
from tests.support.kapi.logins import sign

KEY = new_key()
KEY_FILE = Path('/signing')
API = ('api',)
ACCOUNT = {'metadata': {'namespace': 'shop', 'name': 'till', 'uid': 'u-1'}}
POD = BoundObject('Pod', 'till-0', 'u-2')
NODE = BoundObject('Node', 'oak', 'u-3')
MISSING_NODE = BoundObject('Node', 'oak', '')
SECRET = BoundObject('Secret', 'anchor', 'u-4')
EXTRA = 'authentication.kubernetes.io/'


@pytest.fixture
def env():
    return Env.sim(1)


def server(env):
    """The tokens of one API server. All servers of a test share the key file."""
    return TokenIssuer(KeyFiles(KEY_FILE, [], env), 'https://issuer.test', API, env)


@pytest.fixture
def tokens(env):
    env.disk.replace(KEY_FILE, pem(KEY))
    return server(env)


@pytest.fixture
def verified(monkeypatch):
    """The tokens whose signatures were checked."""
    texts = []
    check = Jws.is_signed_by

    def recording(token, keys):
        texts.append(token.text)
        return check(token, keys)

    monkeypatch.setattr(Jws, 'is_signed_by', recording)
    return texts


def claims_of(token):
    return Jws.parse(token).claims


def test_a_token_has_the_claims_that_kubernetes_documents(env, tokens):
    now = env.clock.wall().timestamp()
    assert claims_of(tokens.issue(ACCOUNT, ['vault'], 600, [POD, MISSING_NODE], token_id='id-1')) == {
        'iss': 'https://issuer.test',
        'sub': 'system:serviceaccount:shop:till',
        'aud': ['vault'],
        'iat': now,
        'nbf': now,
        'exp': now + 600,
        'jti': 'id-1',
        'kubernetes.io': {
            'namespace': 'shop',
            'serviceaccount': {'name': 'till', 'uid': 'u-1'},
            'pod': {'name': 'till-0', 'uid': 'u-2'},
            'node': {'name': 'oak'},
        },
    }


@pytest.mark.parametrize(('bound', 'checked', 'extra'), [
    ([], [], {}),
    ([SECRET], [SECRET], {}),
    ([NODE], [NODE], {'node-name': 'oak', 'node-uid': 'u-3'}),
    ([POD, NODE], [POD], {'pod-name': 'till-0', 'pod-uid': 'u-2', 'node-name': 'oak', 'node-uid': 'u-3'}),
    ([POD, MISSING_NODE], [POD], {'pod-name': 'till-0', 'pod-uid': 'u-2', 'node-name': 'oak'}),
    ([POD, BoundObject('Node', '', 'u-3')], [POD], {'pod-name': 'till-0', 'pod-uid': 'u-2'}),
])  # fmt: skip
def test_a_user_has_the_pod_and_the_node_as_extra_values_but_a_pods_token_outlives_the_node(
    tokens, bound, checked, extra
):
    claims, _ = tokens.check(tokens.issue(ACCOUNT, API, 600, bound, token_id='id-1'), API)
    assert list(claims.bound) == checked
    expected = extra | {'credential-id': 'JTI=id-1'}
    assert claims.user.extra == {EXTRA + key: (value,) for key, value in expected.items()}


def test_a_token_without_an_id_has_no_credential_id(tokens):
    token = sign(merge_patch(claims_of(tokens.issue(ACCOUNT, API, 600)), {'jti': None}), KEY)
    assert tokens.check(token, API)[0].user.extra == {}


@pytest.mark.parametrize(('last_valid_s', 'beyond_s', 'why'), [(660, 1, 'has expired'), (-300, -1, 'not valid yet')])
def test_a_token_is_valid_from_five_minutes_before_its_issue_to_a_minute_after_its_expiry(
    env, tokens, last_valid_s, beyond_s, why
):
    token = tokens.issue(ACCOUNT, API, 600)
    env.clock.jump_wall(last_valid_s)
    assert tokens.check(token, API)[1] == API
    env.clock.jump_wall(beyond_s)
    with pytest.raises(BadToken, match=why):
        tokens.check(token, API)


@pytest.mark.parametrize(('changes', 'why'), [
    ({'aud': None}, 'aud: must not be null'),
    ({'aud': ['api', None]}, 'aud: must not be null'),
    ({'aud': 'vault'}, 'token audiences ["vault"] is invalid for the target audiences ["api"]'),
    ({'iss': 'other', 'ISS': 'https://issuer.test'}, 'token issuer "other" is invalid'),
])  # fmt: skip
def test_a_signed_token_with_a_wrong_audience_or_issuer_is_refused(tokens, changes, why):
    token = sign(claims_of(tokens.issue(ACCOUNT, API, 600)) | changes, KEY)
    with pytest.raises(BadToken, match=re.escape(why)):
        tokens.check(token, API)


@pytest.mark.parametrize(('patch', 'why'), [
    ({'kubernetes.io/serviceaccount/secret.name': None}, 'secretName claim is missing'),
    ({'sub': 'system:serviceaccount:shop:other'}, 'sub claim is invalid'),
])  # fmt: skip
def test_a_legacy_token_must_name_its_secret_and_have_its_account_as_the_subject(tokens, patch, why):
    token = sign(merge_patch(claims_of(tokens.issue_legacy(ACCOUNT, 'till-token')), patch), KEY)
    with pytest.raises(BadToken, match=why):
        tokens.check(token, API)


def test_a_wrong_signature_and_an_unknown_key_have_different_errors(tokens):
    claims = claims_of(tokens.issue(ACCOUNT, API, 600))
    with pytest.raises(BadToken, match=r'^invalid signature$'):
        tokens.check(sign(claims, new_key(), kid=tokens.keys.signer.id), API)
    with pytest.raises(BadToken, match=r'^invalid signature, no keys found$'):
        tokens.check(sign(claims, KEY, kid='other'), API)


def test_the_key_with_which_another_server_has_just_begun_to_sign_is_accepted_at_once(env, tokens):
    env.disk.replace(KEY_FILE, pem(new_key()))
    assert tokens.check(server(env).issue(ACCOUNT, API, 600), API)[1] == API


def test_a_removed_key_ends_its_used_and_unused_tokens_at_the_next_check_of_the_files(env, tokens):
    used, unused = (tokens.issue(ACCOUNT, API, 600) for _ in range(2))
    assert tokens.check(used, API)[1] == API
    env.disk.replace(KEY_FILE, pem(new_key()))
    assert tokens.check(unused, API)[1] == API  # a known key causes no read of the files
    env.clock.advance(RELOAD_S)
    for token in (used, unused):
        with pytest.raises(BadToken, match='invalid signature'):
            tokens.check(token, API)


def test_a_signature_is_checked_again_only_after_newer_tokens_have_filled_the_cache(tokens, verified, monkeypatch):
    monkeypatch.setattr('kapi.authn.tokens.VERIFIED_MAX', 2)
    a, b, c = (tokens.issue(ACCOUNT, API, 600) for _ in range(3))
    for token in (a, b, a, c, b, a):
        tokens.check(token, API)
    assert verified == [a, b, c, a]


@pytest.mark.parametrize(('excess', 'checks'), [(0, 1), (1, 2)])
def test_a_token_over_the_size_limit_is_valid_but_not_kept_in_memory(tokens, verified, monkeypatch, excess, checks):
    token = tokens.issue(ACCOUNT, API, 600)
    monkeypatch.setattr('kapi.authn.tokens.VERIFIED_BYTES_MAX', len(token) - excess)
    assert [tokens.check(token, API)[1] for _ in range(2)] == [API, API]
    assert len(verified) == checks
