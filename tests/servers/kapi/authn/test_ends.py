"""Each time and each object that a credential depends on ends it, although it has just been accepted."""

import base64
import contextlib
import ssl
from datetime import UTC, datetime, timedelta

import aiohttp
import pytest

from kapi.authn import keys
from kclient.certificates import key_pem
from kcore.meta.times import format_time
from tests.support.certificates import IS_CA, Authority, certificate, new_key, pem, subject_of
from tests.support.hush import MARK
from tests.support.kapi.cached import StoppedClock
from tests.support.kapi.fixtures import Api
from tests.support.kapi.logins import Provider, bearer, kubeconfig, service, who

CORE = '/api/v1/namespaces/default'
SYSTEM = '/api/v1/namespaces/kube-system'
HOLD = {'metadata': {'finalizers': ['example.com/hold']}}


@pytest.fixture
def clock(world):
    return StoppedClock(world.server.env)


async def accepts(world, token):
    await world.server.cache.fresh()
    return await who(await world.user(), **bearer(token)) != 401


async def assert_ends_after(seconds, clock, is_accepted):
    """Check that a credential is accepted now and a second before its end, and refused a second after it."""
    assert await is_accepted()
    clock.advance(seconds - 1)
    assert await is_accepted()
    clock.advance(2)
    assert not await is_accepted()


async def succeeds(request):
    response = await request
    assert response.status < 300, response.text
    return response.json


# Client certificates


@pytest.fixture
def connect(authority, tmp_path):
    """Open a session with a certificate below two intermediates. It yields whether a request is accepted."""

    @contextlib.asynccontextmanager
    async def session(world, ca, subject, *, start=None, ends=(None, None, None)):
        issuer = ca.name
        key = ca.key
        chain = b''
        links = ((subject_of('upper'), [IS_CA]), (subject_of('lower'), [IS_CA]), (subject, []))
        for (name, critical), end in zip(links, ends, strict=True):
            signer, key = key, new_key()
            link = certificate(name, key, issuer=issuer, signer=signer, start=start, end=end, critical=critical)
            chain = pem(link) + chain
            issuer = name
        (tmp_path / 'client.key').write_bytes(chain + pem(key))
        tls = ssl.create_default_context(cafile=authority.file)
        tls.load_cert_chain(tmp_path / 'client.key')
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls)) as client:

            async def is_accepted():
                return await who(Api(world.base, client), **{'X-Remote-User': 'frank'}) != 401

            yield is_accepted

    return session


@pytest.mark.parametrize('role', ['user', 'front proxy'])
@pytest.mark.parametrize('lifetimes_s', [(600, 900, 900), (900, 600, 900), (900, 900, 600)])
async def test_an_open_connection_ends_with_each_certificate_of_its_chain(
    serve, authority, connect, tmp_path, *, role, lifetimes_s
):
    proxies = Authority(tmp_path, 'proxies')
    async with serve(requestheader_client_ca_file=proxies.file) as world:
        clock = StoppedClock(world.server.env)
        ca = authority if role == 'user' else proxies
        async with connect(world, ca, subject_of('ada'), ends=map(clock.after, lifetimes_s)) as is_accepted:
            await assert_ends_after(600, clock, is_accepted)


def reissue(ca, end):
    """Replace a CA's certificate by one with the same name and key."""
    ca.file.write_bytes(pem(certificate(ca.name, ca.key, end=end, critical=[IS_CA])))


@pytest.mark.parametrize('role', ['user', 'user beside front proxies', 'front proxy'])
@pytest.mark.parametrize('change', ['none', 'renewed', 'replaced'])
async def test_an_open_connection_ends_with_its_ca_unless_that_was_renewed(serve, connect, tmp_path, role, change):
    users = Authority(tmp_path, 'users')
    proxies = Authority(tmp_path, 'proxies')
    ca = proxies if role == 'front proxy' else users
    end = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=600)
    reissue(ca, end)
    settings = {'client_ca': users.file, 'requestheader_client_ca_file': None if role == 'user' else proxies.file}
    async with serve(**settings) as world, connect(world, ca, subject_of('ada')) as is_accepted:
        clock = StoppedClock(world.server.env)
        assert await is_accepted()
        if change == 'renewed':
            end += timedelta(seconds=600)
            reissue(ca, end)
        elif change == 'replaced':
            ca.file.write_bytes(Authority(tmp_path, 'another').file.read_bytes())
        await assert_ends_after((end - clock.start).total_seconds(), clock, is_accepted)


@pytest.mark.parametrize(('subject', 'issued_s', 'entry', 'is_revoked'), [
    (('system:node:oak', 'system:nodes'), 0, 'node.oak', True),
    (('system:node:oak', 'system:nodes'), 1, 'node.oak', False),  # a new machine has taken the name
    (('system:node:oak', 'system:nodes'), 0, 'node.elm', False),
    (('oak',), 0, 'node.oak', False),
    (('admin', 'system:masters', 'kubeling:server:7'), 1, 'server.7', True),
    (('admin', 'system:masters', 'kubeling:server:7'), 0, 'server.8', False),
])  # fmt: skip
async def test_the_removal_of_a_machine_ends_its_certificates_and_no_others(
    world, api, authority, connect, clock, *, subject, issued_s, entry, is_revoked
):
    start = clock.after(issued_s - 300)  # a certificate begins five minutes before it is issued
    async with connect(world, authority, subject_of(*subject), start=start) as is_accepted:
        assert await is_accepted()
        revoked = {'metadata': {'name': 'kubeling-revoked'}, 'data': {entry: format_time(clock.start)}}
        await succeeds(api.post(f'{SYSTEM}/configmaps', revoked))
        await world.server.cache.fresh()
        assert await is_accepted() != is_revoked


# Tokens of service accounts

APP = {'metadata': {'name': 'app'}}
OBJECTS = {
    'ServiceAccount': (f'{CORE}/serviceaccounts', APP),
    'Pod': (f'{CORE}/pods', APP | {'spec': {'serviceAccountName': 'app', 'containers': [{'name': 'c', 'image': 'i'}]}}),
    'Secret': (f'{CORE}/secrets', APP),
    'Node': ('/api/v1/nodes', APP),
}
DEPENDENCIES = [
    ('', 'ServiceAccount'),
    ('Pod', 'ServiceAccount'),
    ('Pod', 'Pod'),
    ('Secret', 'Secret'),
    ('Node', 'Node'),
]
"""The kind to which a token is bound, and a kind on which it then depends."""


async def requested_token(world, bound_kind=''):
    """Create the account and the objects, and request a token for ten minutes."""
    api = await world.user('admin', 'system:masters')
    for collection, obj in OBJECTS.values():
        await succeeds(api.post(collection, obj))
    ref = {'apiVersion': 'v1', 'kind': bound_kind, 'name': 'app'} if bound_kind else None
    body = {'spec': {'expirationSeconds': 600, 'boundObjectRef': ref}}
    return (await succeeds(api.post(f'{CORE}/serviceaccounts/app/token', body)))['status']['token']


async def test_a_token_ends_a_minute_after_its_expiry(world, clock):
    token = await requested_token(world)
    await assert_ends_after(660, clock, lambda: accepts(world, token))


@pytest.mark.parametrize(('bound_kind', 'kind'), DEPENDENCIES)
async def test_a_token_ends_with_its_object_and_does_not_return_with_the_name(world, api, bound_kind, kind):
    token = await requested_token(world, bound_kind)
    collection, obj = OBJECTS[kind]
    assert await accepts(world, token)
    await succeeds(api.delete(f'{collection}/app'))
    assert not await accepts(world, token)
    await succeeds(api.post(collection, obj))
    assert not await accepts(world, token)


@pytest.mark.parametrize(('bound_kind', 'kind'), DEPENDENCIES)
async def test_a_token_ends_a_minute_after_a_deletion_that_a_finalizer_holds_up(world, api, clock, bound_kind, kind):
    token = await requested_token(world, bound_kind)
    path = f'{OBJECTS[kind][0]}/app'
    await succeeds(api.patch(path, HOLD))
    await succeeds(api.delete(path))
    await assert_ends_after(60, clock, lambda: accepts(world, token))


async def test_at_the_pace_of_kubernetes_a_used_token_outlives_its_account_by_ten_seconds(serve):
    async with serve(pace='kubernetes') as world:
        clock = StoppedClock(world.server.env)
        token = await requested_token(world)
        assert await accepts(world, token)
        await world.server.cache.delete('/registry/serviceaccounts/default/app')
        await assert_ends_after(10, clock, lambda: accepts(world, token))


async def test_a_token_ends_a_second_after_its_key_has_left_the_file(serve, tmp_path):
    file = tmp_path / 'sa.key'
    file.write_bytes(key_pem(keys.new_key()))
    async with serve(service_account_signing_key_file=file) as world:
        clock = StoppedClock(world.server.env)
        token = await requested_token(world)
        assert await accepts(world, token)
        file.write_bytes(key_pem(keys.new_key()))
        clock.advance(1)
        assert not await accepts(world, token)


@pytest.mark.parametrize('replaced', ['ServiceAccount', 'Secret'])
async def test_a_legacy_token_does_not_return_with_the_name_of_its_account_or_secret(world, api, replaced):
    account = await succeeds(api.post(*OBJECTS['ServiceAccount']))
    token = world.server.tokens.issue_legacy(account, 'app')
    await succeeds(api.post(f'{CORE}/secrets', APP | {'data': {'token': base64.b64encode(token.encode()).decode()}}))
    collection, obj = OBJECTS[replaced]
    assert await accepts(world, token)
    await succeeds(api.delete(f'{collection}/app'))
    assert not await accepts(world, token)
    await succeeds(api.post(collection, obj))
    assert not await accepts(world, token)


# Bootstrap tokens

JOIN_TOKEN = f'join01.{MARK}secret'
JOIN_SECRET = f'{SYSTEM}/secrets/bootstrap-token-join01'


async def create_join_secret(api, secret_type='bootstrap.kubernetes.io/token', **more):
    data = {'token-id': 'join01', 'token-secret': f'{MARK}secret', 'usage-bootstrap-authentication': 'true', **more}
    secret = {'metadata': {'name': 'bootstrap-token-join01'}, 'type': secret_type, 'stringData': data}
    await succeeds(api.post(f'{SYSTEM}/secrets', secret))


async def test_a_bootstrap_token_ends_at_its_expiration(world, api, clock):
    await create_join_secret(api, expiration=format_time(clock.after(600)))
    await assert_ends_after(600, clock, lambda: accepts(world, JOIN_TOKEN))


@pytest.mark.parametrize('patch', [
    *({'stringData': {'expiration': text}} for text in ('2999-01-01', '2999-01-01T00:00:00', 'never')),
    *({'data': {key: None}} for key in ('token-id', 'token-secret', 'usage-bootstrap-authentication')),
    {'stringData': {'token-id': 'join02'}},
    {'stringData': {'token-secret': f'{MARK}others'}},
    {'stringData': {'auth-extra-groups': 'system:bootstrappers:a,system:masters'}},
])  # fmt: skip
async def test_a_bootstrap_token_ends_with_each_key_of_its_secret(world, api, patch):
    await create_join_secret(api)
    assert await accepts(world, JOIN_TOKEN)
    await succeeds(api.patch(JOIN_SECRET, patch))
    assert not await accepts(world, JOIN_TOKEN)


async def test_a_bootstrap_token_ends_when_a_deletion_begins_and_needs_the_type_of_its_secret(world, api):
    await create_join_secret(api)
    await succeeds(api.patch(JOIN_SECRET, HOLD))
    assert await accepts(world, JOIN_TOKEN)
    await succeeds(api.delete(JOIN_SECRET))
    assert not await accepts(world, JOIN_TOKEN)
    await succeeds(api.patch(JOIN_SECRET, {'metadata': {'finalizers': None}}))
    await create_join_secret(api, 'Opaque')
    assert not await accepts(world, JOIN_TOKEN)


# Tokens of other services


async def test_an_id_token_ends_at_its_expiry_and_with_its_providers_key(serve, authority):
    provider = Provider()
    settings = {'oidc_client_id': 'kubeling', 'oidc_ca_file': authority.file, 'oidc_signing_algs': ('ES256',)}
    async with (
        service(authority, provider.routes()) as provider.url,
        serve(oidc_issuer_url=provider.url, **settings) as world,
    ):
        clock = StoppedClock(world.server.env)
        short, long = (provider.token(exp=clock.after(seconds).timestamp()) for seconds in (600, 6000))
        await assert_ends_after(600, clock, lambda: accepts(world, short))
        assert await accepts(world, long)
        provider.key = new_key()
        assert await accepts(
            world, provider.token(exp=clock.after(6000).timestamp())
        )  # makes the server fetch the keys
        assert not await accepts(world, long)


async def test_a_token_that_its_webhook_has_revoked_ends_when_the_cached_review_does(serve, authority, tmp_path):
    status = {'authenticated': True, 'user': {'username': 'ada'}}
    async with service(authority, {'/': lambda _: {'status': status}}) as url:
        config = kubeconfig(tmp_path / 'hook', url, authority)
        async with serve(authentication_token_webhook_config_file=config) as world:
            clock = StoppedClock(world.server.env)
            assert await accepts(world, 'opaque')
            status['authenticated'] = False
            await assert_ends_after(120, clock, lambda: accepts(world, 'opaque'))
