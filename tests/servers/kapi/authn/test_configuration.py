"""A server with an `AuthenticationConfiguration`."""

import json

import pytest
from structlog.testing import capture_logs

from kcore import tasks
from kcore.bad_setting import BadSetting
from kcore.features.choice import BROKEN_PATH
from tests.lab.waiting import until
from tests.support.kapi.logins import Provider, bearer, reviewed, service, who


@pytest.fixture
async def provider(authority):
    made = Provider()
    async with service(authority, made.routes()) as made.url:
        yield made


@pytest.fixture
def write(tmp_path):
    def configuration(*jwt, **more):
        head = {'apiVersion': 'apiserver.config.k8s.io/v1beta1', 'kind': 'AuthenticationConfiguration'}
        (tmp_path / 'authn.yaml').write_text(json.dumps({**head, 'jwt': jwt, **more}))
        return tmp_path / 'authn.yaml'

    return configuration


def rules(authority, url, prefix='', **issuer):
    return {
        'issuer': {'url': url, 'audiences': ['kubeling'], 'certificateAuthority': authority.file.read_text(), **issuer},
        'claimMappings': {'username': {'claim': 'sub', 'prefix': prefix}},
    }


async def test_expressions_map_and_validate_the_claims(serve, authority, provider, write):
    item = rules(authority, provider.url, audiences=['other', 'kubeling'], audienceMatchPolicy='MatchAny') | {
        'claimValidationRules': [
            {'claim': 'hd', 'requiredValue': 'example.com'},
            {'expression': 'claims.?level.orValue(1.0) + 0.5 < 3.0', 'message': 'too high'},
        ],
        'claimMappings': {
            'username': {'expression': 'claims.sub'},
            'groups': {'expression': 'claims.groups'},
            'uid': {'claim': 'tier'},
            'extra': [{'key': f'a.io/{key}', 'valueExpression': f'claims.?{key}.orValue("")'} for key in ('hd', 'no')],
        },
        'userValidationRules': [{'expression': '!("root" in user.groups)', 'message': 'no root'}],
    }
    async with serve(authentication_config=write(item)) as world:
        admin = await world.user('admin', 'system:masters')
        assert (await reviewed(admin, provider.token(level=2, jti='7', groups=['', 'system:a'])))['user'] == {
            'username': 'jane',
            'uid': 'gold',
            'groups': ['system:a', 'system:authenticated'],
            'extra': {'a.io/hd': ['example.com'], 'authentication.kubernetes.io/credential-id': ['JTI=7']},
        }
        refusals = {
            'too high': {'level': 3},
            'no root': {'groups': 'root'},
            'value does not match': {'hd': 'a'},
            'empty username': {'sub': ''},
            'no such key: groups': {'groups': None},
            'a string or a list of strings': {'groups': [1]},
            'parse uid claim': {'tier': 1},
            'expected audience': {'aud': 'third'},
        }
        for why, claims in refusals.items():
            assert why in (await reviewed(admin, provider.token(**claims)))['error']


async def test_a_rule_with_a_call_that_kubernetes_lacks_refuses_the_token_and_is_named(
    serve, authority, provider, write
):
    item = rules(authority, provider.url) | {'claimValidationRules': [{'expression': '!claims.groups.contains("x")'}]}
    async with serve(authentication_config=write(item)) as world:
        admin = await world.user('admin', 'system:masters')
        assert 'no such overload' in (await reviewed(admin, provider.token(groups=['x'])))['error']
        [found] = (await admin.get(BROKEN_PATH)).json['findings']
    assert found['subject'] == '--authentication-config'
    assert found['message'].startswith('jwt[0].claimValidationRules[0].expression: contains() fails on a list')


async def test_each_issuer_has_its_own_keys_and_its_exact_name(serve, authority, provider, write):
    second = Provider()
    second.url = 'https://127.0.0.1:1'
    routes = second.routes() | {'/about': lambda _: {'issuer': second.url, 'jwks_uri': f'{url}/keys'}}
    async with service(authority, routes) as url:
        file = write(
            rules(authority, provider.url, 'a:'),
            rules(authority, second.url, 'b:', discoveryURL=f'{url}/about'),
            rules(authority, f'{provider.url}/'),
        )
        async with serve(authentication_config=file) as world:
            nobody = await world.user()
            assert (await who(nobody, **bearer(provider.token())))['username'] == 'a:jane'
            assert (await who(nobody, **bearer(second.token())))['username'] == 'b:jane'
            assert await who(nobody, **bearer(second.token(iss=provider.url))) == 401
            assert await who(nobody, **bearer(provider.token(iss=f'{provider.url}/'))) == 401


@pytest.mark.parametrize(
    'keys', [[], {'keys': {}}, {'keys': [{'kty': 'RSA', 'n': 1}]}, {'keys': [{'kty': 'RSA'}]}, 'x']
)
async def test_malformed_keys_refuse_the_token(serve, authority, write, keys):
    provider = Provider()
    async with (
        service(authority, provider.routes() | {'/keys': lambda _: keys}) as provider.url,
        serve(authentication_config=write(rules(authority, provider.url))) as world,
    ):
        assert await who(await world.user(), **bearer(provider.token())) == 401


async def test_only_the_listed_paths_are_anonymous(serve, write):
    file = write(anonymous={'enabled': True, 'conditions': [{'path': '/livez'}]})
    async with serve(authentication_config=file) as world:
        nobody = await world.user()
        assert [(await nobody.get(path)).status for path in ('/livez?verbose', '/livez/', '/readyz')] == [200, 401, 401]
    with pytest.raises(BadSetting, match='--anonymous-auth is set too'):
        await serve(authentication_config=file, anonymous_auth=True).__aenter__()


async def test_always_allow_admits_no_anonymous_user(serve):
    async with serve(authorization_mode=('AlwaysAllow',)) as world:
        assert await who(await world.user()) == 401


async def test_a_changed_file_applies_unless_it_is_bad(serve, authority, provider, write, monkeypatch):
    monkeypatch.setattr('kapi.configfile.POLL_S', 0.01)
    file = write(rules(authority, provider.url, 'old:'))
    new = rules(authority, provider.url, 'new:')
    changes = [
        (file.unlink, 'No such file', 'old:jane'),
        (lambda: write(new, jwts=[]), 'unknown field', 'old:jane'),
        (lambda: write(new, anonymous={}), 'needs a restart', 'old:jane'),
        (lambda: write(new, rules(authority, f'{provider.url}/')), 'calls itself', 'old:jane'),
        (lambda: write(new), 'configuration was reloaded', 'new:jane'),
    ]
    async with serve(authentication_config=file) as world:
        nobody = await world.user()
        reloading = tasks.start_detached('reload', world.server.background()['authentication configuration']())
        for change, logged, name in changes:
            with capture_logs() as logs:
                change()
                await until(lambda logged=logged, logs=logs: logged in str(logs))
            assert (await who(nobody, **bearer(provider.token())))['username'] == name
        await tasks.stop(reloading)
