"""Which authenticators a server's flags give it, and what they make of a request together."""

from types import SimpleNamespace

import orjson
import pytest
from structlog.testing import capture_logs

from kapi.authn.build import Authentication, check_front_proxy
from kapi.authn.configuration import Anonymous
from kapi.authn.identity import BadToken, TokenInfo
from kapi.authn.union import Authenticators
from kapi.authn.user import ANONYMOUS, User
from kapi.errors import Unauthorized
from kcore.bad_setting import BadSetting
from kcore.features.gates import gates_of
from kcore.network.proxy_choice import ProxyChoice
from tests.support.certificates import Authority
from tests.support.kapi.authenticators import JOIN_TOKEN, http_request, settings, store_join_token
from tests.support.kapi.cached import store
from tests.support.kapi.logins import bearer

ACCOUNT = {'metadata': {'namespace': 'shop', 'name': 'till', 'uid': 'u-1'}}
HEAD = {'apiVersion': 'apiserver.config.k8s.io/v1', 'kind': 'AuthenticationConfiguration'}
REFUSED = 401


@pytest.fixture
def build(env, cache):
    def authentication(**flags):
        unused = {'note_use': None, 'note_expiry': None}
        proxies = ProxyChoice(env.clock)
        return Authentication(settings(**flags), env, cache, gates_of('1.34'), proxies=proxies, **unused)

    return authentication


def request_for(path='/api', headers=()):
    return SimpleNamespace(raw=http_request(headers), info=SimpleNamespace(path=path), warnings=[], annotations={})


async def name_of(union, path='/api', headers=()):
    try:
        return (await union.authenticate(request_for(path, headers))).name
    except Unauthorized:
        return REFUSED


# Flags


@pytest.mark.parametrize(('flags', 'section', 'open_paths'), [
    ({}, None, ['/livez', '/api']),
    ({'anonymous_auth': True}, None, ['/livez', '/api']),
    ({'anonymous_auth': False}, None, ['/livez']),
    ({}, {'enabled': False}, []),
    ({}, {'enabled': True, 'conditions': [{'path': '/api'}]}, ['/api']),
])  # fmt: skip
async def test_the_flag_decides_on_anonymous_requests_unless_the_file_does(build, tmp_path, flags, section, open_paths):
    (tmp_path / 'authn').write_bytes(orjson.dumps(HEAD | {'anonymous': section}))
    union = build(authentication_config=tmp_path / 'authn', **flags).union
    assert [path for path in ('/livez', '/api') if await name_of(union, path) == ANONYMOUS.name] == open_paths


@pytest.mark.parametrize(('is_enabled', 'name'), [(True, 'system:bootstrap:join01'), (False, REFUSED)])
async def test_bootstrap_tokens_can_be_turned_off(build, cache, is_enabled, name):
    await store_join_token(cache)
    union = build(enable_bootstrap_token_auth=is_enabled).union
    assert await name_of(union, headers=bearer(JOIN_TOKEN)) == name


async def test_the_api_audiences_replace_the_issuer_and_a_token_ends_at_once_with_its_account(build, cache):
    await store(cache, 'serviceaccounts/shop/till', ACCOUNT)
    built = build(api_audiences=('api',), service_account_issuer='https://issuer.test')
    for_api, for_issuer = (bearer(built.tokens.issue(ACCOUNT, [one], 600)) for one in ('api', 'https://issuer.test'))
    assert await name_of(built.union, headers=for_issuer) == REFUSED
    assert await name_of(built.union, headers=for_api) == 'system:serviceaccount:shop:till'
    await cache.delete('/registry/serviceaccounts/shop/till')
    await cache.fresh()
    assert await name_of(built.union, headers=for_api) == REFUSED


async def test_the_files_in_a_webhooks_kubeconfig_are_found_below_the_mounts(build, outside, authority, tmp_path):
    cluster = {'server': 'https://hook.test', 'certificate-authority': '/etc/hook/ca.crt'}
    (tmp_path / 'hook').write_bytes(orjson.dumps({'clusters': [{'cluster': cluster}]}))
    status = {'authenticated': True, 'user': {'username': 'ada'}}
    outside.pages['https://hook.test?timeout=30s'] = {'status': status}
    mounts = {'/etc/hook': str(authority.directory)}
    union = build(authentication_token_webhook_config_file=tmp_path / 'hook', config_mounts=mounts).union
    assert await name_of(union, headers=bearer('abc')) == 'ada'


async def test_a_review_of_a_token_that_nobody_knows_has_the_error_of_kubernetes(build):
    with pytest.raises(BadToken, match=r'^invalid bearer token$'):
        await build().union.review_token('abc', [])


def test_proxies_need_names_only_if_their_ca_file_shares_a_certificate_with_that_of_clients(env, authority, tmp_path):
    file = Authority(tmp_path, 'proxies').file
    config = settings(client_ca=authority.file, requestheader_client_ca_file=file)
    file.write_bytes(b'# Autorit\xe9\n' + file.read_bytes())
    check_front_proxy(config, env, gates_of('1.35'))
    file.write_bytes(file.read_bytes() + authority.file.read_bytes())
    with pytest.raises(BadSetting, match='overlaps --client-ca'):
        check_front_proxy(config, env, gates_of('1.35'))


# A certificate beside a token


def union_with(certified=None):
    """A union whose connections have the certificate of this user. It accepts the token `bob`, and rejects `old`."""

    async def authenticate_token(token, audiences):
        if token == 'old':
            raise BadToken('expired')
        return TokenInfo(User('bob'), tuple(audiences)) if token == 'bob' else None

    certificates = SimpleNamespace(user_of=lambda _: certified)
    tokens = SimpleNamespace(authenticate_token=authenticate_token)
    return Authenticators(certificates, tokens, ['api'], Anonymous(enabled=True))


@pytest.mark.parametrize('headers', [{}, bearer('bob'), bearer('old')])
async def test_a_certificate_wins_over_a_token(headers):
    assert await name_of(union_with(User('ada')), headers=headers) == 'ada'


async def test_the_log_says_why_a_token_was_refused_unless_nobody_knows_it():
    with capture_logs() as logs:
        assert [await name_of(union_with(), headers=bearer(token)) for token in ('junk', 'old')] == [REFUSED, REFUSED]
    assert [entry['why'] for entry in logs] == ['[invalid bearer token, expired]']
