"""Service account tokens: how they are issued, and every way in which one is invalid."""

import base64
import datetime
from types import SimpleNamespace
from typing import Any

import jwt
import pytest

from kapi.authn import keys
from kapi.authn.identity import BadToken
from kclient.certificates import key_pem
from kcore.contracts.tokensecrets import ACCOUNT_UID, INVALID_SINCE, LAST_USED, TRACKING_CONFIGMAP
from tests.support.kapi.logins import sign

CORE = '/api/v1/namespaces/default'
ACCOUNT = f'{CORE}/serviceaccounts/app'
ISSUER = 'https://kubernetes.default.svc.cluster.local'


def bearer(token: str) -> dict[str, str]:
    return {'Authorization': f'Bearer {token}'}


@pytest.fixture
async def account(api: Any) -> Any:
    made = await api.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'app'}})
    assert made.status == 201, made.text
    return made.json


async def ask(api: Any, **spec: Any) -> SimpleNamespace:
    body = {'apiVersion': 'authentication.k8s.io/v1', 'kind': 'TokenRequest', 'spec': spec}
    return await api.post(f'{ACCOUNT}/token', body)


async def whoami(world: Any, token: str) -> SimpleNamespace:
    nobody = await world.user()
    return await nobody.post('/apis/authentication.k8s.io/v1/selfsubjectreviews', {}, headers=bearer(token))


async def review(api: Any, token: str, *audiences: str) -> Any:
    spec = {'token': token, 'audiences': list(audiences)}
    return (await api.post('/apis/authentication.k8s.io/v1/tokenreviews', {'spec': spec})).json


async def test_a_requested_token_authenticates_as_its_service_account(world: Any, api: Any, account: Any) -> None:
    made = await ask(api)
    assert made.status == 201, made.text
    assert made.json['spec'] == {'audiences': [ISSUER], 'expirationSeconds': 3600, 'boundObjectRef': None}
    found = await whoami(world, made.json['status']['token'])
    user = found.json['status']['userInfo']
    assert user['username'] == 'system:serviceaccount:default:app'
    assert set(user['groups']) == {'system:serviceaccounts', 'system:serviceaccounts:default', 'system:authenticated'}
    assert user['uid'] == account['metadata']['uid']


async def test_a_token_shorter_than_ten_minutes_is_not_given(api: Any, account: Any) -> None:
    made = await ask(api, expirationSeconds=599)
    assert made.status == 422
    assert 'may not specify a duration less than 10 minutes' in made.json['message']


async def test_a_pod_bound_token_names_the_pod_and_ends_with_it(world: Any, api: Any, account: Any) -> None:
    spec = {
        'serviceAccountName': 'app',
        'containers': [{'name': 'c', 'image': 'i'}],
        'terminationGracePeriodSeconds': 0,
    }
    pod = (await api.post(f'{CORE}/pods', {'metadata': {'name': 'p'}, 'spec': spec})).json
    uid = pod['metadata']['uid']
    ref = {'apiVersion': 'v1', 'kind': 'Pod', 'name': 'p', 'uid': uid}
    token = (await ask(api, boundObjectRef=ref)).json['status']['token']
    extra = (await whoami(world, token)).json['status']['userInfo']['extra']
    assert extra['authentication.kubernetes.io/pod-name'] == ['p']
    assert extra['authentication.kubernetes.io/pod-uid'] == [uid]
    assert (await ask(api, boundObjectRef={**ref, 'uid': 'other'})).status == 409
    assert (await ask(api, boundObjectRef={**ref, 'name': ''})).status == 400
    assert (await api.delete(f'{CORE}/pods/p?gracePeriodSeconds=0')).status == 200
    assert (await whoami(world, token)).status == 401
    answer = await review(api, token)
    assert 'service account token has been invalidated' in answer['status']['error']


async def test_a_token_cannot_be_bound_to_a_pod_of_another_service_account(api: Any, account: Any) -> None:
    await api.post(f'{CORE}/pods', {'metadata': {'name': 'p'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}})
    made = await ask(api, boundObjectRef={'apiVersion': 'v1', 'kind': 'Pod', 'name': 'p'})
    assert made.status == 400
    assert 'different serviceaccount' in made.json['message']


async def test_a_secret_bound_token_ends_with_the_secret(world: Any, api: Any, account: Any) -> None:
    await api.post(f'{CORE}/secrets', {'metadata': {'name': 's'}})
    token = (await ask(api, boundObjectRef={'apiVersion': 'v1', 'kind': 'Secret', 'name': 's'})).json['status']['token']
    assert (await whoami(world, token)).status == 201
    await api.delete(f'{CORE}/secrets/s')
    assert (await whoami(world, token)).status == 401


async def test_the_token_of_a_deleted_account_stays_invalid_when_the_name_is_reused(
    world: Any, api: Any, account: Any
) -> None:
    token = (await ask(api)).json['status']['token']
    await api.delete(ACCOUNT)
    assert (await whoami(world, token)).status == 401
    await api.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'app'}})
    assert (await whoami(world, token)).status == 401


async def test_a_token_for_another_audience_gets_401_but_passes_a_review_for_that_audience(
    world: Any, api: Any, account: Any
) -> None:
    token = (await ask(api, audiences=['vault'])).json['status']['token']
    assert (await whoami(world, token)).status == 401
    answer = await review(api, token, 'vault', 'elsewhere')
    assert answer['status']['authenticated'] is True
    assert answer['status']['audiences'] == ['vault']
    assert answer['spec']['token'] == token
    assert (await review(api, token, 'elsewhere'))['status'].get('authenticated') is None


def forged(world: Any, account: Any, **changes: Any) -> dict[str, Any]:
    now = int(datetime.datetime.now(datetime.UTC).timestamp())
    names = {'name': 'app', 'uid': account['metadata']['uid']}
    return {
        'iss': ISSUER,
        'aud': [ISSUER],
        'sub': 'system:serviceaccount:default:app',
        'iat': now,
        'nbf': now,
        'exp': now + 3600,
        'kubernetes.io': {'namespace': 'default', 'serviceaccount': names},
        **changes,
    }


def signed(world: Any, claims: dict[str, Any]) -> str:
    own = world.server.tokens.keys
    return jwt.encode(claims, own.signing, algorithm='ES256', headers={'kid': own.signer.id})


async def test_a_token_signed_with_the_clusters_key_is_accepted(world: Any, account: Any) -> None:
    assert (await whoami(world, signed(world, forged(world, account)))).status == 201


@pytest.mark.parametrize(
    'change',
    [
        {'exp': 1_000}, {'exp': True}, {'exp': 'never'}, {'nbf': 4_000_000_000}, {'iat': 4_000_000_000},
        {'aud': ['other']}, {'aud': [ISSUER, 1]}, {'aud': None}, {'jti': 1}, {'iss': 'https://elsewhere'},
        {'kubernetes.io': {}}, {'kubernetes.io': {'namespace': 'default', 'serviceaccount': 'app'}},
        {'kubernetes.io': {'namespace': 'default', 'serviceaccount': {'name': 'app', 'uid': ''}}},
    ],
)  # fmt: skip
async def test_expired_future_foreign_and_malformed_claims_get_401(world: Any, account: Any, change: Any) -> None:
    assert (await whoami(world, signed(world, forged(world, account, **change)))).status == 401


async def test_a_remembered_token_still_expires_and_keeps_its_audiences(world: Any, account: Any, monkeypatch: Any):
    tokens = world.server.tokens
    clock = world.server.env.clock
    token = signed(world, forged(world, account, aud=['a', 'b']))
    now = clock.wall()
    assert tokens.check(token, ['c', 'b'])[1] == ('b',)
    with pytest.raises(BadToken, match='is invalid for the target audiences'):
        tokens.check(token, ['c'])
    with monkeypatch.context() as moved:  # as on a server whose clock is behind that of the issuer
        moved.setattr(clock, 'wall', lambda: now - datetime.timedelta(minutes=4))
        assert tokens.check(token, ['a'])[1] == ('a',)
    for hours, why in ((2, 'has expired'), (-1, 'is not valid yet')):
        with monkeypatch.context() as moved, pytest.raises(BadToken, match=why):  # noqa: PT012
            moved.setattr(clock, 'wall', lambda hours=hours: now + datetime.timedelta(hours=hours))
            tokens.check(token, ['a'])


async def test_wrong_keys_and_algorithms_are_401(world: Any, account: Any) -> None:
    claims = forged(world, account)
    own = world.server.tokens.keys.signer
    other = keys.new_key()
    public = own.key.public_bytes(keys.serialization.Encoding.DER, keys.serialization.PublicFormat.SubjectPublicKeyInfo)
    tokens = [
        sign(claims, other, kid=own.id),
        sign(claims, other, kid=keys.verifier(other.public_key()).id),
        jwt.encode(claims, None, algorithm='none', headers={'kid': own.id}),
        sign(claims, base64.b64encode(public), 'HS256', kid=own.id),
        signed(world, claims)[:-4] + 'AAAA',
        'a.b.c',
        'rubbish',
        'x' * 7_000,
    ]
    for token in tokens:
        assert (await whoami(world, token)).status == 401, token[:40]


@pytest.mark.parametrize('header', [
    {'jku': 'https://elsewhere/keys'}, {'x5u': 'https://elsewhere/chain'}, {'jwk': ...}, {'kid': '../../dev/null'},
    {'kid': 'nobody'}, {'crit': ['x'], 'x': 1},
])  # fmt: skip
async def test_a_tokens_header_cannot_choose_the_key_that_verifies_it(world: Any, account: Any, header: Any) -> None:
    claims = forged(world, account)
    own = world.server.tokens.keys
    other = keys.new_key()
    if 'jwk' in header:
        header = {'jwk': jwt.algorithms.ECAlgorithm.to_jwk(other.public_key(), as_dict=True)}
    token = sign(claims, other, **{'kid': own.signer.id, **header})
    assert (await whoami(world, token)).status == 401
    if 'kid' in header or 'crit' in header:  # also with the right key: nobody knows what else it would mean
        token = jwt.encode(claims, own.signing, algorithm='ES256', headers={'kid': own.signer.id, **header})
        assert (await whoami(world, token)).status == 401


async def legacy_token(api: Any) -> str:
    """Create the Secret `old`, and write to it what the token controller writes."""
    meta = {'name': 'old', 'annotations': {'kubernetes.io/service-account.name': 'app'}}
    made = await api.post(f'{CORE}/secrets', {'metadata': meta, 'type': 'kubernetes.io/service-account-token'})
    assert made.status == 201
    assert 'data' not in made.json
    uid = (await api.get(f'{CORE}/serviceaccounts/app')).json['metadata']['uid']
    change = {'metadata': {'annotations': {ACCOUNT_UID: uid}}, 'data': {'namespace': 'ZGVmYXVsdA=='}}
    return base64.b64decode((await api.patch(f'{CORE}/secrets/old', change)).json['data']['token']).decode()


async def test_a_legacy_token_secret_gets_a_token_that_ends_with_it(world: Any, api: Any, account: Any) -> None:
    token = await legacy_token(api)
    assert (await whoami(world, token)).json['status']['userInfo']['username'].endswith(':app')
    await api.delete(f'{CORE}/secrets/old')
    assert (await whoami(world, token)).status == 401


async def test_a_legacy_tokens_last_use_is_recorded_and_an_invalidated_one_is_refused(
    world: Any, api: Any, account: Any
) -> None:
    token = await legacy_token(api)
    today = f'{world.server.env.clock.wall():%Y-%m-%d}'
    since = await api.get('/api/v1/namespaces/kube-system/configmaps/' + TRACKING_CONFIGMAP)
    assert since.json['data'] == {'since': today}
    assert (await whoami(world, token)).status == 201
    held = (await api.get(f'{CORE}/secrets/old')).json['metadata']
    assert held['labels'] == {LAST_USED: today}
    assert (await whoami(world, token)).status == 201
    again = (await api.get(f'{CORE}/secrets/old')).json['metadata']
    assert again['resourceVersion'] == held['resourceVersion'], 'once a day is enough'
    merge = {'Content-Type': 'application/merge-patch+json'}
    labels = {INVALID_SINCE: today, LAST_USED: None}
    await api.patch(f'{CORE}/secrets/old', {'metadata': {'labels': labels}}, headers=merge)
    assert (await whoami(world, token)).status == 401
    refused = (await review(api, token))['status']['error']
    assert 'the token in secret default/old for service account default/app has been marked invalid.' in refused
    assert (await api.get(f'{CORE}/secrets/old')).json['metadata']['labels'] == {INVALID_SINCE: today, LAST_USED: today}


async def test_the_published_keys_verify_our_tokens(world: Any, api: Any, account: Any) -> None:
    reader = await world.user()
    token = (await ask(api)).json['status']['token']
    about = await reader.get('/.well-known/openid-configuration', headers=bearer(token))
    assert about.status == 200
    assert about.json['issuer'] == ISSUER
    published = jwt.PyJWKSet.from_json((await reader.get('/openid/v1/jwks', headers=bearer(token))).text)
    kid = jwt.get_unverified_header(token)['kid']
    claims = jwt.decode(token, published[kid], algorithms=['ES256'], audience=ISSUER, issuer=ISSUER)
    assert claims['sub'] == 'system:serviceaccount:default:app'
    assert (await reader.get('/openid/v1/jwks')).status == 403


async def test_pods_carry_the_token_unless_pod_or_account_says_no(api: Any, account: Any) -> None:
    async def mounts(name: str, **spec: Any) -> list[str]:
        body = {'metadata': {'name': name}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}], **spec}}
        pod = (await api.post(f'{CORE}/pods', body)).json
        return [m['mountPath'] for m in pod['spec']['containers'][0].get('volumeMounts') or ()]

    path = '/var/run/secrets/kubernetes.io/serviceaccount'
    assert await mounts('a') == [path]
    assert await mounts('b', automountServiceAccountToken=False) == []
    await api.patch(ACCOUNT, {'automountServiceAccountToken': False})
    await api.get(ACCOUNT)
    assert await mounts('c', serviceAccountName='app') == []
    assert await mounts('d', serviceAccountName='app', automountServiceAccountToken=True) == [path]


async def test_a_new_signing_key_works_without_a_restart_and_old_tokens_end_with_their_key(serve: Any, tmp_path: Any):
    file = tmp_path / 'sa.key'
    old, new = (key_pem(keys.new_key()) for _ in range(2))
    file.write_bytes(old)
    async with serve(service_account_signing_key_file=file) as world:
        admin = await world.user('admin', 'system:masters')
        await admin.post(f'{CORE}/serviceaccounts', {'metadata': {'name': 'app'}})
        first = (await ask(admin)).json['status']['token']
        assert (await whoami(world, first)).status == 201
        file.write_bytes(new + old)
        source = world.server.tokens.source
        source.current(now=True)
        second = (await ask(admin)).json['status']['token']
        assert jwt.get_unverified_header(first)['kid'] != jwt.get_unverified_header(second)['kid']
        for token in (first, second):
            assert (await whoami(world, token)).status == 201
        listed = (await admin.get('/openid/v1/jwks')).text
        assert listed.count('"kid"') == 2
        file.write_bytes(new)
        source.current(now=True)
        assert [(await whoami(world, t)).status for t in (first, second)] == [401, 201]
        file.write_bytes(b'nonsense')
        source.current(now=True)
        assert (await whoami(world, second)).status == 201


async def test_a_token_has_a_minute_of_leeway_and_needs_no_key_id(world: Any, account: Any) -> None:
    claims = forged(world, account)
    key = world.server.tokens.keys.signing
    tokens = [jwt.encode(claims | {'exp': claims['iat'] - ago_s}, key, 'ES256') for ago_s in (1, 61)]
    assert [(await whoami(world, token)).status for token in tokens] == [201, 401]


@pytest.mark.parametrize('path', [ACCOUNT, f'{CORE}/secrets/old'])
async def test_a_legacy_token_ends_when_a_deletion_begins(world: Any, api: Any, account: Any, path: str) -> None:
    token = await legacy_token(api)
    await api.patch(path, {'metadata': {'finalizers': ['example.com/hold']}})
    await api.delete(path)
    assert (await api.get(path)).status == 200
    assert (await whoami(world, token)).status == 401


async def test_a_legacy_token_is_only_for_the_api_and_a_listed_one_warns(world: Any, api: Any, account: Any) -> None:
    token = await legacy_token(api)
    assert (await review(api, token, 'vault', ISSUER))['status']['audiences'] == [ISSUER]
    assert 'is invalid for the target audiences ["vault"]' in (await review(api, token, 'vault'))['status']['error']
    await api.patch(ACCOUNT, {'secrets': [{'name': 'old'}]})
    await api.get(ACCOUNT)
    assert 'instead of auto-generated' in (await whoami(world, token)).headers['Warning']


async def test_only_a_pods_default_token_is_extended_and_it_names_a_missing_node(world: Any, api: Any, account: Any):
    spec = {'serviceAccountName': 'app', 'nodeName': 'gone', 'containers': [{'name': 'c', 'image': 'i'}]}
    await api.post(f'{CORE}/pods', {'metadata': {'name': 'p'}, 'spec': spec})
    default = {'expirationSeconds': 3607, 'boundObjectRef': {'kind': 'Pod', 'name': 'p'}}
    changes = ({}, {'expirationSeconds': 3600}, {'audiences': ['vault']}, {'boundObjectRef': None})
    tokens = [(await ask(api, **default | change)).json['status']['token'] for change in changes]
    claims = [jwt.decode(token, options={'verify_signature': False}) for token in tokens]
    assert [one['exp'] - one['iat'] for one in claims] == [365 * 86_400, 3600, 3607, 3607]
    assert claims[0]['kubernetes.io']['warnafter'] == claims[0]['iat'] + 3607
    extra = (await whoami(world, tokens[0])).json['status']['userInfo']['extra']
    assert extra['authentication.kubernetes.io/node-name'] == ['gone']
    assert 'authentication.kubernetes.io/node-uid' not in extra
