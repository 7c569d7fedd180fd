"""ID tokens: their standard claims, their provider's keys, distributed claims, and the `--oidc` flags."""

import asyncio
import re
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from jwt.algorithms import ECAlgorithm

from kapi.authn.configuration import JwtRules
from kapi.authn.identity import BadToken
from kapi.authn.oidc import IdTokens, Issuers, from_flags
from kapi.authn.provider import DISCOVERY_RETRY_S
from kapi.authn.user import AUTHENTICATED
from kcore import gostruct
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.network.calls import Reply
from kcore.network.proxy_choice import ProxyChoice
from tests.support.certificates import IS_CA, certificate, new_key, pem, subject_of
from tests.support.kapi.authenticators import jwk, settings
from tests.support.kapi.logins import sign

URL = 'https://login.test'
DISCOVERY = f'{URL}/.well-known/openid-configuration'
KEYS = f'{URL}/keys'
SOURCE = 'https://directory.test/ada'
KEY = new_key()
CA = pem(certificate(subject_of('ca'), new_key(), critical=[IS_CA]))
CA_FILE = Path('/ca.crt')
NOW = int(Env.sim(1).clock.wall().timestamp())
CLAIMS = {'iss': URL, 'aud': 'cluster', 'sub': 'ada', 'exp': NOW + 600}
DISTRIBUTED = {'_claim_names': {'groups': 'hr'}, '_claim_sources': {'hr': {'endpoint': SOURCE}}}
BAD_SIGNATURE = 'failed to verify signature'


@pytest.fixture
def env(outside):
    made = Env.sim(1)
    made.disk.replace(CA_FILE, CA)
    outside.publish(URL, jwk(KEY, kid='one'))
    return made


def trusting(env, url=URL, audiences=('cluster',), groups='groups'):
    """The issuers of an AuthenticationConfiguration with one item."""
    rules = {
        'issuer': {'url': url, 'audiences': list(audiences), 'certificateAuthority': CA.decode()},
        'claimMappings': {'username': {'claim': 'sub'}, 'groups': {'claim': groups}},
    }
    return Issuers([IdTokens(gostruct.read(JwtRules, rules), env, ProxyChoice(env.clock))])


def flagged(env, **flags):
    """The issuers of a server with the `--oidc` flags."""
    usual = {'oidc_issuer_url': URL, 'oidc_client_id': 'cluster', 'oidc_ca_file': CA_FILE}
    return Issuers([from_flags(settings(**usual | flags, oidc_signing_algs=('ES256',)), env, ProxyChoice(env.clock))])


def token(key=KEY, **changes):
    return sign(CLAIMS | changes, key)


def page(text):
    return Reply(200, {}, text.encode())


async def assert_refused(issuers, text, why):
    with pytest.raises(BadToken, match=re.escape(why)):
        await issuers.user_of(text)


# Standard claims


@pytest.mark.parametrize('changes', [{'exp': NOW}, {'exp': str(NOW)}, {'nbf': NOW + 60}, {'aud': ['other', 'cluster']}])
async def test_a_token_is_accepted_at_the_limits_of_its_claims(env, changes):
    assert (await trusting(env).user_of(token(**changes))).name == 'ada'


@pytest.mark.parametrize(('changes', 'why'), [
    ({'exp': NOW - 1}, 'token is expired'),
    ({'nbf': NOW + 61}, 'before the nbf'),
    ({'NBF': NOW + 61}, 'before the nbf'),  # Go ignores the case of a field's name
    ({'iat': None}, 'iat: must be a number'),
    ({'aud': 'other'}, 'expected audience "cluster" got ["other"]'),
    ({'_claim_names': {'groups': ''}, '_claim_sources': {'': {}}}, 'source does not exist'),
    ({'_claim_names': {}}, 'no claim sources'),
])  # fmt: skip
async def test_a_token_is_refused_just_beyond_them(env, changes, why):
    await assert_refused(trusting(env), token(**changes), why)


async def test_one_of_several_audiences_suffices(env):
    issuers = trusting(env, audiences=['web', 'cluster'])
    assert (await issuers.user_of(token())).name == 'ada'
    await assert_refused(issuers, token(aud='other'), 'expected audience in ["cluster" "web"] got ["other"]')


@pytest.mark.parametrize('text', ['opaque', 'a.b.c', token(iss='login.test')], ids=['word', 'dots', 'no scheme'])
async def test_a_token_that_names_no_trusted_issuer_is_left_to_other_authenticators(env, outside, text):
    assert await trusting(env).user_of(text) is None
    assert outside.requests == []


async def test_the_tokens_of_google_need_no_scheme(env, outside):
    outside.publish('https://accounts.google.com', jwk(KEY))
    issuers = trusting(env, 'https://accounts.google.com')
    assert (await issuers.user_of(token(iss='accounts.google.com'))).name == 'ada'


# Keys


async def test_an_rsa_key_is_found_among_keys_that_verify_no_id_token(env, outside):
    key = rsa.generate_private_key(65537, 2048)
    useless = [{'kty': 'oct', 'k': 'AAAA'}, {'kty': 'OKP', 'crv': 'Ed25519', 'x': 'A' * 43}]
    outside.publish(URL, *useless, jwk(key))
    assert (await trusting(env).user_of(sign(CLAIMS, key, 'RS256'))).name == 'ada'


async def test_a_key_whose_private_half_is_published_verifies_nothing(env, outside):
    outside.publish(URL, ECAlgorithm.to_jwk(KEY, as_dict=True))
    await assert_refused(trusting(env), token(), BAD_SIGNATURE)


async def test_a_token_with_a_key_id_is_verified_by_that_key_alone(env):
    issuers = trusting(env)
    assert (await issuers.user_of(sign(CLAIMS, KEY, kid='one'))).name == 'ada'
    await assert_refused(issuers, sign(CLAIMS, KEY, kid='two'), BAD_SIGNATURE)


async def test_the_names_in_a_discovery_document_may_have_any_case(env, outside):
    outside.pages[DISCOVERY] = {'Issuer': URL, 'JWKS_URI': KEYS}
    assert (await trusting(env).user_of(token())).name == 'ada'


async def test_concurrent_tokens_share_one_fetch_and_only_an_unknown_key_causes_another(env, outside):
    issuers = trusting(env)
    await asyncio.gather(*(issuers.user_of(token()) for _ in range(3)))
    await issuers.user_of(token())
    assert [request.url for request in outside.requests] == [DISCOVERY, KEYS]
    await assert_refused(issuers, token(new_key()), BAD_SIGNATURE)
    assert [request.url for request in outside.requests] == [DISCOVERY, KEYS, KEYS]


async def test_a_failed_discovery_is_repeated_after_ten_seconds(env, outside):
    issuers = trusting(env)
    del outside.pages[DISCOVERY]
    await assert_refused(issuers, token(), 'authenticator not initialized')
    outside.publish(URL, jwk(KEY))
    env.clock.advance(DISCOVERY_RETRY_S - 1)
    await assert_refused(issuers, token(), 'authenticator not initialized')
    env.clock.advance(1)
    assert (await issuers.user_of(token())).name == 'ada'


async def test_a_failed_fetch_leaves_the_old_keys_and_is_repeated_at_once(env, outside):
    issuers = trusting(env)
    rotated = new_key()
    await issuers.user_of(token())
    del outside.pages[KEYS]
    await assert_refused(issuers, token(rotated), BAD_SIGNATURE)
    assert (await issuers.user_of(token())).name == 'ada'
    outside.publish(URL, jwk(rotated))
    assert (await issuers.user_of(token(rotated))).name == 'ada'


# Distributed claims


async def test_distributed_groups_are_fetched_with_their_access_token_and_verified_by_the_known_keys(env, outside):
    outside.pages[SOURCE] = page(token(groups=['ops']))
    sources = {'_claim_sources': {'hr': {'endpoint': SOURCE, 'access_token': 'pass'}}}
    assert (await trusting(env).user_of(token(**DISTRIBUTED | sources))).groups == ('ops', AUTHENTICATED)
    assert [(request.url, request.headers) for request in outside.requests] == [
        (DISCOVERY, {}),
        (KEYS, {}),
        (SOURCE, {'Authorization': 'Bearer pass'}),
    ]


async def test_the_distributed_groups_of_another_issuer_need_that_issuers_key(env, outside):
    issuers = trusting(env)
    key = new_key()
    outside.publish('https://directory.test', jwk(key))
    outside.pages[SOURCE] = page(token(key, iss='https://directory.test', groups='ops'))
    assert (await issuers.user_of(token(**DISTRIBUTED))).groups == ('ops', AUTHENTICATED)
    outside.pages[SOURCE] = page(token(iss='https://directory.test', groups='ops'))
    await assert_refused(issuers, token(**DISTRIBUTED), BAD_SIGNATURE)


async def test_a_source_that_serves_no_text_refuses_the_token(env, outside):
    outside.pages[SOURCE] = Reply(200, {}, b'\xff')
    await assert_refused(trusting(env), token(**DISTRIBUTED), 'returned no token')


@pytest.mark.parametrize(('groups_claim', 'changes', 'groups'), [
    ('groups', {}, []),
    ('groups', DISTRIBUTED | {'groups': 'dev'}, ['dev']),
    ('groups', DISTRIBUTED | {'_claim_names': {'address': 'hr'}}, []),
    ('groups', DISTRIBUTED | {'_claim_sources': {'hr': {'JWT': 'aggregated'}}}, []),
    ('', {'_claim_names': {}}, []),
])  # fmt: skip
async def test_no_source_is_asked_unless_it_alone_has_the_mapped_groups(env, outside, groups_claim, changes, groups):
    assert (await trusting(env, groups=groups_claim).user_of(token(**changes))).groups == (*groups, AUTHENTICATED)
    assert outside.count(SOURCE) == 0


# Flags


@pytest.mark.parametrize(('prefix', 'groups'), [
    ('', ['dev']), ('sso:', ['sso:dev', 'sso:system:a']), ('system:sso:', ['system:sso:dev', 'system:sso:system:a']),
])  # fmt: skip
async def test_only_the_flags_prefix_can_make_a_system_group(env, prefix, groups):
    issuers = flagged(env, oidc_groups_claim='groups', oidc_groups_prefix=prefix)
    assert (await issuers.user_of(token(groups=['dev', 'system:a']))).groups == (*groups, AUTHENTICATED)


async def test_without_a_ca_file_the_systems_authorities_are_trusted(env, monkeypatch):
    loaded = []
    monkeypatch.setattr('ssl.SSLContext.load_default_certs', lambda _context: loaded.append('system'))
    assert (await flagged(env, oidc_ca_file=None).user_of(token())).name == f'{URL}#ada'
    assert loaded == ['system']


async def test_a_ca_file_may_have_comments_in_any_encoding(env, outside):
    env.disk.replace(CA_FILE, b'# Autorit\xe9\n' + CA)
    await flagged(env).user_of(token())
    assert len(outside.requests[0].ssl.get_ca_certs()) == 1


@pytest.mark.parametrize(('flags', 'why'), [
    ({'oidc_username_claim': ''}, '--oidc-username-claim must not be empty'),
    ({'oidc_ca_file': Path('/missing')}, '--oidc-ca-file /missing'),
    ({'oidc_ca_file': Path('/empty')}, '--oidc-ca-file /empty'),
    ({'service_account_issuer': URL}, '--oidc-issuer-url: URL must not overlap'),
])  # fmt: skip
def test_a_flag_that_cannot_work_is_named(env, flags, why):
    env.disk.replace(Path('/empty'), b'')
    with pytest.raises(BadSetting, match=why):
        flagged(env, **flags)
