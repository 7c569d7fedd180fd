"""Every authentication method on a real TLS socket, with the credentials that it must reject."""

import base64
import ssl
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp
import jwt
import pytest
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric import ec
from structlog.testing import capture_logs

from kapi.authn.remote import RemoteError
from kapi.config import ApiConfig
from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from tests.support.hush import MARK
from tests.support.kapi.logins import REVIEW, Provider, bearer, kubeconfig, remote_client, reviewed, service, sign, who
from tests.support.wire import server

SECRETS = '/api/v1/namespaces/kube-system/secrets'


async def test_an_oidc_token_is_accepted_only_with_a_valid_signature_and_valid_claims(serve: Any, authority: Any):
    provider = Provider()
    async with service(authority, provider.routes()) as provider.url:
        settings = {
            'oidc_issuer_url': provider.url,
            'oidc_client_id': 'kubeling',
            'oidc_groups_claim': 'groups',
            'oidc_ca_file': authority.directory / 'ca.crt',
            'oidc_username_prefix': 'oidc:',
            'oidc_groups_prefix': 'oidc:',
            'oidc_signing_algs': ('ES256',),
            'oidc_required_claim': ('hd=example.com', 'tier=gold'),
        }
        async with serve(**settings) as world:
            nobody = await world.user()
            found = await who(nobody, **bearer(provider.token()))
            assert found == {'username': 'oidc:jane', 'groups': ['oidc:dev', 'system:authenticated']}
            many = provider.token(groups=[f'{n:040}' for n in range(400)], nbf=time.time() + 50)
            assert len((await who(nobody, **bearer(many)))['groups']) == 401
            assert 'error' in await reviewed(await world.user('admin', 'system:masters'), provider.token(), 'vault')
            provider.key = ec.generate_private_key(ec.SECP256R1())
            assert await who(nobody, **bearer(provider.token())) == found
            stranger = ec.generate_private_key(ec.SECP256R1())
            for token in (
                provider.token(exp=time.time() - 1),
                provider.token(exp=None),
                provider.token(aud='another'),
                provider.token(nbf=time.time() + 600),
                provider.token(sub=None),
                provider.token(stranger),
                provider.token(hd='example.org'),
                provider.token(tier=None),
                provider.token(groups={'admin': {}}),
                provider.token(groups=['admin', 1]),
                provider.token(aud={'kubeling': 1}),
                provider.token(nbf='later'),
                provider.token(nonce=1),
                provider.token(iss=f'{provider.url}/'),
                provider.token(_claim_names={'other': 'missing'}),
                provider.token(iat=1, exp='soon'),
                provider.token(b'x' * 32, 'HS256'),
                jwt.encode({'iss': provider.url}, '', 'none'),
            ):
                assert await who(nobody, **bearer(token)) == 401


async def test_an_oidc_provider_without_a_prefix_cannot_issue_system_identities(serve: Any, authority: Any):
    provider = Provider()
    async with service(authority, provider.routes()) as provider.url:
        settings = {
            'oidc_issuer_url': provider.url,
            'oidc_client_id': 'kubeling',
            'oidc_groups_claim': 'groups',
            'oidc_ca_file': authority.directory / 'ca.crt',
            'oidc_username_prefix': '-',
            'oidc_signing_algs': ('ES256',),
        }
        async with serve(**settings) as world:
            nobody = await world.user()
            found = await who(nobody, **bearer(provider.token(groups=['system:masters', 'dev'])))
            assert found == {'username': 'jane', 'groups': ['dev', 'system:authenticated']}
            assert await who(nobody, **bearer(provider.token(sub='system:admin'))) == 401


@pytest.mark.parametrize(('claim', 'verified', 'name'), [
    ('sub', None, '{url}#jane'), ('email', None, 'j@example.com'), ('email', True, 'j@example.com'),
    ('email', False, None), ('email', 'yes', None),
])  # fmt: skip
async def test_oidc_user_names_get_the_issuer_as_prefix_unless_they_are_emails(
    serve: Any, authority: Any, claim: str, verified: Any, name: str | None
):
    provider = Provider()
    async with service(authority, provider.routes()) as provider.url:
        settings = {
            'oidc_issuer_url': provider.url,
            'oidc_client_id': 'kubeling',
            'oidc_username_claim': claim,
            'oidc_ca_file': authority.directory / 'ca.crt',
            'oidc_signing_algs': ('ES256',),
        }
        async with serve(**settings) as world:
            token = provider.token(email='j@example.com', email_verified=verified)
            found = await who(await world.user(), **bearer(token))
            assert (found['username'] if isinstance(found, dict) else found) == (
                name.format(url=provider.url) if name else 401
            )


async def test_only_the_configured_signing_algorithms_are_accepted(serve: Any, authority: Any):
    provider = Provider()
    async with service(authority, provider.routes()) as provider.url:
        settings = {
            'oidc_issuer_url': provider.url,
            'oidc_client_id': 'kubeling',
            'oidc_ca_file': authority.directory / 'ca.crt',
        }
        async with serve(**settings) as world:
            assert await who(await world.user(), **bearer(provider.token())) == 401  # the default is RS256 alone


@pytest.mark.parametrize(
    ('flags', 'why'),
    [
        ({'oidc_issuer_url': 'http://x', 'oidc_client_id': 'c'}, 'oidc-issuer-url must be an https URL'),
        ({'oidc_issuer_url': 'https://x'}, 'oidc-issuer-url and oidc-client-id belong together'),
        ({'oidc_required_claim': ('hd',)}, 'oidc-required-claim: hd: claim=value expected'),
        ({'oidc_signing_algs': ('HS256',)}, 'oidc-signing-algs: HS256'),
    ],
)
def test_invalid_oidc_settings_are_named_in_the_error(tmp_path: Path, flags: Any, why: str):
    with pytest.raises(ValueError, match=why):
        ApiConfig(tls_cert=tmp_path, tls_key=tmp_path, client_ca=tmp_path, **flags)


async def test_a_token_webhook_authenticates_a_token(serve: Any, authority: Any, tmp_path: Path):
    asked: list[str] = []

    def review(body: Obj) -> Obj:
        token = body['spec']['token']
        asked.append(token)
        user = {'username': 'hook', 'uid': '7', 'groups': ['g'], 'extra': {'scope': ['a', 'b']}}
        status = {'authenticated': token == 'good', 'user': user}
        return {**body, 'status': {**status, 'audiences': ['elsewhere']} if token == 'foreign' else status}

    async with service(authority, {'/': review}) as url:
        config = kubeconfig(tmp_path / 'hook', f'{url}/', authority)
        async with serve(authentication_token_webhook_config_file=config) as world:
            nobody = await world.user()
            for _ in range(3):
                assert await who(nobody, **bearer('good')) == {
                    'username': 'hook',
                    'uid': '7',
                    'groups': ['g', 'system:authenticated'],
                    'extra': {'scope': ['a', 'b']},
                }
            assert asked == ['good']  # and remembered
            for token in ('bad', 'foreign'):
                assert await who(nobody, **bearer(token)) == 401
            admin = await world.user('admin', 'system:masters')
            assert (await reviewed(admin, 'good'))['user']['username'] == 'hook'
            assert 'authenticated' not in await reviewed(admin, 'bad')
            assert asked == ['good', 'bad', 'foreign']
            assert 'authenticated' not in await reviewed(admin, 'good', 'vault')


async def test_an_authorization_webhook_adds_to_rbac_and_grants_nothing_when_it_is_down(
    serve: Any, authority: Any, tmp_path: Path
):
    asked: list[Obj] = []

    def review(body: Obj) -> Obj:
        asked.append(body['spec'])
        what = body['spec'].get('resourceAttributes') or {}
        verdicts = {'pods': {'allowed': True}, 'secrets': {'allowed': False, 'denied': True, 'reason': 'never'}}
        return {**body, 'status': verdicts.get(what.get('resource', ''), {'allowed': False})}

    config = tmp_path / 'access'
    async with service(authority, {'/': review}) as url:
        kubeconfig(config, f'{url}/', authority)
        async with serve(authorization_webhook_config_file=config) as world:
            eve = await world.user('eve', 'dev')
            for _ in range(2):
                assert (await eve.get('/api/v1/namespaces/default/pods')).status == 200
            assert len(asked) == 1
            assert (asked[0]['user'], asked[0]['groups']) == ('eve', ['dev', 'system:authenticated'])
            refused = await eve.get('/api/v1/namespaces/default/secrets')
            assert refused.status == 403, refused.json
            assert 'never' in refused.json['message']
            assert (await eve.get('/api/v1/nodes')).status == 403
            assert (await (await world.user('admin', 'system:masters')).get('/api/v1/nodes')).status == 200
    kubeconfig(config, 'https://127.0.0.1:1/', authority)
    async with serve(authorization_webhook_config_file=config) as world:
        assert (await (await world.user('eve')).get('/api/v1/namespaces/default/pods')).status == 500


async def test_a_byte_order_mark_spoils_the_first_token_of_a_file_and_is_logged(serve, tmp_path):
    file = tmp_path / 'tokens.csv'
    file.write_text('s3cret,carol,uid-1\nother,dave,uid-2\n', encoding='utf-8-sig')
    with capture_logs() as lines:
        async with serve(token_auth_file=file) as world:
            nobody = await world.user()
            assert (await nobody.get('/api', headers=bearer('s3cret'))).status == 401
            assert (await who(nobody, **bearer('other')))['username'] == 'dave'
    assert 'a byte order mark counts as a part of the first token' in [line['event'] for line in lines]


async def test_a_token_file_names_users_and_groups(serve: Any, tmp_path: Path):
    file = tmp_path / 'tokens.csv'
    file.write_text('s3cret,carol,uid-1,"dev,ops"\nother,dave,uid-2\n')
    async with serve(token_auth_file=file) as world:
        nobody = await world.user()
        groups = ['dev', 'ops', 'system:authenticated']
        assert await who(nobody, **bearer('s3cret')) == {'username': 'carol', 'uid': 'uid-1', 'groups': groups}
        for token in ('s3cre', 's3cret1', 'S3CRET'):
            assert await who(nobody, **bearer(token)) == 401


def join_token(**changes: str) -> Obj:
    data = {
        'token-id': 'abcdef',
        'token-secret': f'{MARK}abcdef',
        'usage-bootstrap-authentication': 'true',
        **changes,
    }
    meta = {'name': 'bootstrap-token-abcdef', 'namespace': 'kube-system'}
    return {'metadata': meta, 'type': 'bootstrap.kubernetes.io/token', 'stringData': data}


@pytest.mark.parametrize(('changes', 'good'), [
    ({}, True), ({'expiration': '2999-01-01T00:00:00Z'}, True), ({'auth-extra-groups': 'system:bootstrappers:x'}, True),
    ({'expiration': '2020-01-01T00:00:00Z'}, False), ({'usage-bootstrap-authentication': 'false'}, False),
    ({'auth-extra-groups': 'system:bootstrappers:A'}, False), ({'auth-extra-groups': 'system:bootstrappers:x,'}, False),
])  # fmt: skip
async def test_a_bootstrap_token_is_valid_only_while_its_secret_allows_it(
    world: Any, api: Any, changes: dict[str, str], good: bool
):
    assert (await api.post(SECRETS, join_token(**changes))).status == 201
    await api.get(SECRETS)
    nobody = await world.user()
    found = await who(nobody, **bearer(f'abcdef.{MARK}abcdef'))
    if not good:
        assert found == 401
        return
    assert isinstance(found, dict)
    extra = [changes['auth-extra-groups']] if 'auth-extra-groups' in changes else []
    assert (found['username'], found['groups']) == (
        'system:bootstrap:abcdef',
        ['system:bootstrappers', *extra, 'system:authenticated'],
    )
    assert await who(nobody, **bearer(f'abcdef.{MARK}abcdee')) == 401
    assert 'authenticated' not in await reviewed(api, f'abcdef.{MARK}abcdef', 'vault')
    await api.delete(f'{SECRETS}/bootstrap-token-abcdef')
    assert await who(nobody, **bearer(f'abcdef.{MARK}abcdef')) == 401


async def test_only_a_front_proxy_may_authenticate_users_by_headers(serve: Any, authority: Any, tmp_path: Path):
    proxies = Authority(tmp_path, Env.real(), common_name='front-proxy-ca')  # an authority of their own
    settings = {
        'requestheader_client_ca_file': tmp_path / 'ca.crt',
        'requestheader_allowed_names': ('front-proxy',),
    }
    said = {'X-Remote-User': 'frank', 'X-Remote-Group': 'dev', 'X-Remote-Extra-Scope': 'a%2Fb'}
    async with serve(**settings) as world:

        async def through(pair: tuple[Path, Path]) -> Obj | int:
            tls = ssl.create_default_context(cafile=str(authority.directory / 'ca.crt'))
            tls.load_cert_chain(*pair)
            async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls)) as session:
                answer = await session.post(world.base + REVIEW, json={}, headers=said)
                return (await answer.json())['status']['userInfo'] if answer.status == 201 else answer.status

        assert await through(proxies.ensure(Leaf('proxy', 'front-proxy'))) == {
            'username': 'frank',
            'groups': ['dev', 'system:authenticated'],
            'extra': {'scope': ['a%2Fb']},
        }
        # A proxy of another name is nobody at all; a user's own certificate counts, whatever its headers say.
        assert await through(proxies.ensure(Leaf('other', 'other-proxy'))) == 401
        found = await through(authority.issue('user-mallory', 'mallory'))
        assert isinstance(found, dict)
        assert (found['username'], found['groups']) == ('mallory', ['system:authenticated'])


async def test_anonymous_users_get_only_health_and_version(serve: Any):
    for settings, elsewhere in (({}, 403), ({'anonymous_auth': False}, 401)):
        async with serve(**settings) as world:
            nobody = await world.user()
            for path in ('/healthz', '/livez', '/readyz', '/version'):
                assert (await nobody.get(path)).status == 200, path
            for path in ('/api/v1/pods', '/api/v1/namespaces/default/secrets', '/metrics', '/openapi/v2'):
                assert (await nobody.get(path)).status == elsewhere, path


async def grant(api: Any, user: str, *rules: Obj) -> None:
    await api.post(
        '/apis/rbac.authorization.k8s.io/v1/clusterroles', {'metadata': {'name': user}, 'rules': list(rules)}
    )
    group = 'rbac.authorization.k8s.io'
    await api.post(
        '/apis/rbac.authorization.k8s.io/v1/clusterrolebindings',
        {
            'metadata': {'name': user},
            'roleRef': {'apiGroup': group, 'kind': 'ClusterRole', 'name': user},
            'subjects': [{'apiGroup': group, 'kind': 'User', 'name': user}],
        },
    )
    await api.get('/apis/rbac.authorization.k8s.io/v1/clusterrolebindings')


def may(resource: str, *names: str, group: str = '') -> Obj:
    return {'apiGroups': [group], 'resources': [resource], 'verbs': ['impersonate'], 'resourceNames': list(names)}


async def test_each_part_of_an_impersonated_identity_needs_its_own_permission(world: SimpleNamespace, api: Any):
    authentication = 'authentication.k8s.io'
    await grant(
        api,
        'actor',
        may('users', 'bob'),
        may('groups', 'dev'),
        may('uids', 'u-1', group=authentication),
        may('userextras/scope', 'read', group=authentication),
        may('serviceaccounts', 'robot'),
    )
    actor = await world.user('actor')

    async def act(**headers: str) -> Obj | int:
        return await who(actor, **{f'Impersonate-{k.replace("_", "-")}': v for k, v in headers.items()})

    assert await act(User='bob') == {'username': 'bob', 'groups': ['system:authenticated']}
    assert await act(User='bob', Group='dev', Uid='u-1', Extra_Scope='read') == {
        'username': 'bob',
        'uid': 'u-1',
        'groups': ['dev', 'system:authenticated'],
        'extra': {'scope': ['read']},
    }
    robot = await act(User='system:serviceaccount:default:robot')
    assert isinstance(robot, dict)
    assert robot['groups'] == ['system:serviceaccounts', 'system:serviceaccounts:default', 'system:authenticated']
    for beyond in (
        {'User': 'root'},
        {'User': 'bob', 'Group': 'system:masters'},
        {'User': 'bob', 'Uid': 'u-2'},
        {'User': 'bob', 'Extra_Scope': 'write'},
        {'User': 'bob', 'Extra_Other': 'read'},
        {'User': 'system:serviceaccount:default:other'},
    ):
        assert await act(**beyond) == 403, beyond
    for headless in ({'Group': 'dev'}, {'Uid': 'u-1'}, {'Extra_Scope': 'read'}):
        assert await act(**headless) == 400, headless


async def test_oidc_accepts_tokens_without_key_id_distributed_groups_and_an_issuer_with_a_slash(
    serve: Any, authority: Any
):
    provider = Provider()
    stranger = ec.generate_private_key(ec.SECP256R1())
    sources = {
        '/good': lambda _: provider.token(groups=['far']),
        '/forged': lambda _: provider.token(stranger),
        '/empty': lambda _: provider.token(groups=None),
        '/text': lambda _: 'no token',
    }
    async with service(authority, provider.routes() | sources) as url:
        provider.url = f'{url}/'
        settings = {
            'oidc_issuer_url': provider.url,
            'oidc_client_id': 'kubeling',
            'oidc_groups_claim': 'groups',
            'oidc_ca_file': authority.directory / 'ca.crt',
            'oidc_signing_algs': ('ES256',),
        }
        async with serve(**settings) as world:
            client = await world.user()
            claims = jwt.decode(provider.token(), options={'verify_signature': False})
            assert 'dev' in (await who(client, **bearer(sign(claims, provider.key))))['groups']
            assert await who(client, **bearer(sign(claims, stranger))) == 401
            for path in sources:
                pointer = {'_claim_names': {'groups': 's'}, '_claim_sources': {'s': {'endpoint': url + path}}}
                found = await who(client, **bearer(provider.token(groups=None, **pointer)))
                assert 'far' in found['groups'] if path == '/good' else found == 401


async def test_a_webhook_gets_the_inline_certificate_and_the_current_token_file(authority: Any, tmp_path: Path):
    async def echo(request: web.Request) -> web.Response:
        subject = request.get_extra_info('peercert')['subject']
        return web.json_response({'name': subject[0][0][1], 'token': request.headers['Authorization']})

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue('server', 'kubernetes'))
    tls.load_verify_locations(authority.directory / 'ca.crt')
    tls.verify_mode = ssl.CERT_REQUIRED
    cert, key = (base64.b64encode(file.read_bytes()).decode() for file in authority.issue('caller', 'caller'))
    user = {'client-certificate-data': cert, 'client-key-data': key, 'tokenFile': 'token'}
    (tmp_path / 'token').write_text('old')
    async with server(echo, tls) as port:
        remote = remote_client(kubeconfig(tmp_path / 'k', f'https://127.0.0.1:{port}', authority, user))
        (tmp_path / 'token').write_text('new\r\n', encoding='utf-8-sig')
        assert await remote.post({}) == {'name': 'caller', 'token': 'Bearer new'}
        await remote.close()


async def test_a_token_webhooks_response_counts_only_with_the_right_types_and_version(serve, authority, tmp_path):
    good = {'authenticated': True, 'user': {'username': 'ada'}}
    responses = {
        'good': {'apiVersion': 'authentication.k8s.io/v1beta1', 'status': good},
        'version': {'apiVersion': 'authentication.k8s.io/v1', 'status': good},
        'kind': {'kind': 'Pod', 'status': good},
        'quoted': {'status': good | {'authenticated': 'false'}},
        'groups': {'status': good | {'user': {'username': 'ada', 'groups': {'system:masters': 1}}}},
        'status': {'status': [good]},
    }
    async with service(authority, {'/': lambda review: responses[review['spec']['token']]}) as url:
        settings = {
            'authentication_token_webhook_config_file': kubeconfig(tmp_path / 'hook', url, authority),
            'authentication_token_webhook_version': 'v1beta1',
        }
        async with serve(**settings) as world:
            nobody = await world.user()
            assert [token for token in responses if await who(nobody, **bearer(token)) != 401] == ['good']


@pytest.mark.parametrize(('status', 'attempts'), [(500, 5), (429, 5), (503, 1), (403, 1)])
async def test_a_review_is_sent_again_after_a_transient_failure(authority, tmp_path, monkeypatch, status, attempts):
    monkeypatch.setattr('kapi.authn.remote.FIRST_BACKOFF_S', 0)
    received = []

    async def fail(request):
        received.append(await request.json())
        return web.Response(status=status)

    async with server(fail) as port:
        remote = remote_client(kubeconfig(tmp_path / 'k', f'http://127.0.0.1:{port}', authority))
        with pytest.raises(RemoteError, match=f'answered {status}'):
            await remote.post({})
        await remote.close()
    assert len(received) == attempts


async def test_the_token_is_the_second_word_of_its_header_or_a_websockets_subprotocol(serve, tmp_path):
    file = tmp_path / 'tokens.csv'
    file.write_bytes(b'abc,ada,1,"system:masters"\r\n')
    subprotocol = 'base64url.bearer.authorization.k8s.io.YWJj'
    upgrade = {'Connection': 'Upgrade', 'Upgrade': 'websocket'}
    cases = [
        ({'Authorization': 'bearer abc more'}, 200),
        *(({'Authorization': text}, 403) for text in ('Basic YTpi', 'Bearer', '', 'Bearer  abc')),
        ({'Sec-WebSocket-Protocol': f'a, {subprotocol}'}, 403),
        ({'Sec-WebSocket-Protocol': f'a, {subprotocol}', **upgrade, **bearer('wrong')}, 200),
        ({'Sec-WebSocket-Protocol': subprotocol, **upgrade}, 401),
        ({'Sec-WebSocket-Protocol': f'a, {subprotocol}=', **upgrade}, 401),
        ({'Sec-WebSocket-Protocol': f'a, {subprotocol}, {subprotocol}', **upgrade}, 401),
    ]
    async with serve(token_auth_file=file) as world:
        for headers, status in cases:
            assert (await (await world.user()).get('/api/v1/pods', headers=headers)).status == status, headers
        assert 'authenticated' not in await reviewed(await world.user('admin', 'system:masters'), 'abc', 'vault')
