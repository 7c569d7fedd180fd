"""Draws credentials: certificates, the headers of front proxies, and all kinds of tokens."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from kcore.meta.objects import Obj
from kubeling.cluster.upstream.commands import ISSUER
from tests.twin.chains.access.case import (
    ABSENT,
    ADMIN,
    CORE,
    PROVIDER,
    PROXY,
    SPACE,
    WHO_AM_I,
    Bearer,
    Case,
    Certificate,
    FromNow,
    Jwt,
    UidOf,
    named,
)
from tests.twin.chains.access.settings import TOKEN_HOOK
from tests.twin.chains.dice import Dice

NAMES = ('ada', 'bob', 'system:anonymous', 'system:node:n1', f'system:serviceaccount:{SPACE}:app', 'A "b" <c>')
GROUPS = ('dev', 'ops', 'system:authenticated', 'system:unauthenticated', 'system:masters', 'a,b')
FORMS = ('bearer {}', 'Bearer  {}', 'Bearer {} more', 'Bearer', 'Basic YTpi', '{}', '')
BOOTSTRAP_TOKENS = 12
BOOTSTRAP_SECRET = '0123456789abcdef'
TOKEN_REVIEWS = '/apis/authentication.k8s.io/v1/tokenreviews'


def objects(dice: Dice) -> Iterator[tuple[str, Obj]]:
    """The Secrets of the bootstrap tokens, each with the path of its collection."""
    groups = ('system:bootstrappers:a', 'system:bootstrappers:b,system:bootstrappers:a')
    for number in range(BOOTSTRAP_TOKENS):
        data = {
            'token-id': dice.mostly(f'{number:06}', 'others', ABSENT, rate=0.08),
            'token-secret': BOOTSTRAP_SECRET,
            'usage-bootstrap-authentication': dice.mostly('true', 'True', 'false', ABSENT),
            'expiration': dice.mostly(
                ABSENT, '2001-01-01T00:00:00Z', '2201-01-01T00:00:00Z', '2201-01-01', '', rate=0.4
            ),
            'auth-extra-groups': dice.one(
                ABSENT, '', *groups, 'system:bootstrappers:A', 'system:masters', f'{groups[0]},'
            ),
        }
        kind = dice.mostly('bootstrap.kubernetes.io/token', 'Opaque', rate=0.08)
        yield (
            '/api/v1/namespaces/kube-system/secrets',
            named(f'bootstrap-token-{number:06}', type=kind, stringData=data),
        )


def legacy_token(secret: str) -> Jwt:
    """The token of a Secret. The setup stores those of `legacy` and of `orphan`, whose account has another uid."""
    private = {
        'namespace': SPACE,
        'secret.name': secret,
        'service-account.name': 'app',
        'service-account.uid': UidOf('serviceaccounts', 'idle' if secret == 'orphan' else 'app'),
    }
    claims = {f'kubernetes.io/serviceaccount/{key}': value for key, value in private.items()}
    return Jwt('accounts', {'iss': 'kubernetes/serviceaccount', 'sub': f'system:serviceaccount:{SPACE}:app', **claims})


def legacy_secrets() -> Iterator[tuple[str, Obj]]:
    for name in ('legacy', 'orphan'):
        meta = {'name': name, 'annotations': {'kubernetes.io/service-account.name': 'app'}}
        content = {'type': 'kubernetes.io/service-account-token', 'stringData': {'token': legacy_token(name)}}
        yield f'{CORE}/secrets', {'metadata': meta, **content}


def certificate(dice: Dice) -> Case:
    drawn = Certificate(
        dice.one(*NAMES, 'proxy', 'proxy', ''),
        tuple(dice.some(GROUPS)),
        dice.mostly(dice.one('client', 'client', 'proxy'), 'foreign', rate=0.05),
        dice.mostly('', 'sent', 'sent', 'sent', 'withheld', rate=0.3),
        dice.mostly('client', 'server', 'any', 'encipherment', 'none', 'ca'),
        dice.mostly((), ('7',), ('7', '8')),
        dice.mostly(1, -1, 3, rate=0.05),
    )
    headers = dice.one([], [], _proxy_headers(dice), [('Authorization', Bearer(dice.one('static-a', 'wrong')))])
    return Case('POST', WHO_AM_I, {}, headers, drawn)


def front_proxy(dice: Dice) -> Case:
    return Case('POST', WHO_AM_I, {}, _proxy_headers(dice), dice.mostly(PROXY, None, ADMIN))


def _proxy_headers(dice: Dice) -> list[tuple[str, Any]]:
    users = dice.some([*NAMES, ''], dice.mostly(1, 0))
    extras = dice.some(['Scope', 'scope', 'example.com%2Fa', '%41', 'a%zz'])
    return [
        *((dice.mostly('X-Remote-User', 'X-User', 'x-remote-user'), name) for name in users),
        *(('X-Remote-Group', group) for group in dice.some([*GROUPS, ''], most=3)),
        *(('X-Remote-Uid', uid) for uid in dice.some(['7', '8', ''])),
        *((f'X-Remote-Extra-{key}', dice.one('x', 'y, z', '')) for key in extras),
    ]


def anonymous(dice: Dice) -> Case:
    paths = ('/version', '/version/', '/livez', '/livez/', '/healthz', '/readyz/ping', '/apis', '/', f'{CORE}/pods')
    return Case(dice.mostly('GET', 'HEAD'), dice.one(*paths))


def plain_token(dice: Dice) -> Case:
    bootstrap = f'{dice.randrange(BOOTSTRAP_TOKENS + 1):06}.{dice.mostly(BOOTSTRAP_SECRET, "f" * 16, "short")}'
    legacy = legacy_token(dice.one('legacy', 'legacy', 'orphan', 'missing', 's0'))
    return _presented(dice, dice.one(f'static-{dice.choice("abcde")}', bootstrap, bootstrap, legacy))


def account_token(dice: Dice) -> Case:
    def ref(plural: str, *names: str) -> Obj:
        name = dice.mostly(dice.one(*names), 'missing', rate=0.07)
        return {'name': name, 'uid': dice.mostly(UidOf(plural, name), 'other', ABSENT, rate=0.07)}

    bindings = [('pod', ref('pods', 'p0', 'p1')), ('secret', ref('secrets', 's0')), ('node', ref('nodes', 'n1'))]
    private = {
        'namespace': dice.mostly(SPACE, 'default', 7, rate=0.05),
        'serviceaccount': ref('serviceaccounts', 'app', 'idle'),
        **dict(dice.some(bindings)),
    }
    claims = {
        'iss': dice.mostly(ISSUER, 'other', ABSENT, rate=0.05),
        'sub': dice.mostly(f'system:serviceaccount:{SPACE}:app', 'admin', ABSENT),
        'aud': dice.mostly([ISSUER], ISSUER, ['vault'], [ISSUER, 'vault'], [], ABSENT, rate=0.3),
        'kubernetes.io': dice.mostly(private, ABSENT, 'text', rate=0.04),
        **_common_claims(dice),
    }
    return _presented(dice, Jwt(dice.mostly('accounts', 'foreign', rate=0.04), claims))


def good_id_token(issuer: str) -> Jwt:
    """A token that every drawn configuration of this issuer accepts."""
    times = {'exp': FromNow(3600), 'iat': FromNow(0)}
    user = {'sub': 'ada', 'email': 'ada@example.com', 'groups': ['dev'], 'tenant': 'a'}
    return Jwt('provider', {'iss': f'{PROVIDER}/{issuer}', 'aud': 'cluster', **times, **user})


def id_token(dice: Dice) -> Case:
    odd: dict[str, tuple[Any, ...]] = {
        'aud': (['cluster', 'x'], 'cli', ['x'], [], 7, ABSENT),
        'sub': ('', 'system:admin', 7, None, ['ada'], ABSENT),
        'email': ('', 7, None, ABSENT),
        'email_verified': (True, False, 'true', None),
        'groups': (
            'ops',
            '',
            [],
            [''],
            ['system:masters'],
            ['system:authenticated'],
            ['a', 7],
            [None],
            {},
            None,
            ABSENT,
        ),
        'tenant': ('b', '', 7, ['a'], None, ABSENT),
    }
    claims = good_id_token(dice.mostly('first', 'second', 'second', 'second', 'first/', rate=0.3)).claims
    claims |= _common_claims(dice) | {name: dice.choice(odd[name]) for name in dice.some([*odd, 'groups'])}
    return _presented(dice, Jwt(dice.mostly('provider', 'foreign', rate=0.04), claims))


def _common_claims(dice: Dice) -> Obj:
    return {
        'exp': dice.mostly(FromNow(3600), FromNow(-10), FromNow(-600), FromNow(86400), 'soon', ABSENT),
        'nbf': dice.mostly(ABSENT, FromNow(-10), FromNow(40), FromNow(200), FromNow(900)),
        'iat': dice.mostly(FromNow(0), FromNow(900), ABSENT, rate=0.08),
        'jti': dice.mostly(f'id-{dice.getrandbits(32)}', '', 7, ABSENT),
    }


def webhook_token(dice: Dice) -> Case:
    user = {
        'username': dice.mostly(dice.one(*NAMES), '', 7, ABSENT),
        'uid': dice.mostly(ABSENT, '7', '7', 7),
        'groups': dice.mostly(dice.some(GROUPS), 'system:masters', [7], [''], None),
        'extra': dice.mostly(ABSENT, {'Scope': ['a', 'b']}, {'scope': []}, {'scope': 'a'}, rate=0.3),
    }
    status = {
        'authenticated': dice.mostly(True, False, 'false', 'true', 1, None, ABSENT, rate=0.25),
        'user': dice.mostly(user, 'ada', ABSENT, rate=0.05),
        'audiences': dice.mostly(ABSENT, [ISSUER], ['vault'], [ISSUER, 'vault'], [], ISSUER, rate=0.4),
        'error': dice.mostly(ABSENT, 'expired', 7),
    }
    # Each token is new, because upstream caches a success for ten seconds.
    return replace(_presented(dice, f'opaque-{dice.getrandbits(48)}'), responses={TOKEN_HOOK: response(dice, status)})


def response(dice: Dice, status: Obj) -> Any:
    """A webhook's response with this status, or a broken one. No code is drawn that upstream retries for seconds."""
    envelopes = [{'kind': ABSENT, 'apiVersion': ABSENT}, {'kind': 'Other'}, {'apiVersion': 'other/v1'}, {'spec': 7}]
    broken = (403, 404, 503, b'', b'<html>', b'[]', b'{}', {'status': None}, {'status': 'yes'})
    return dice.mostly({'status': status}, *broken, *({'status': status} | envelope for envelope in envelopes))


def _presented(dice: Dice, token: str | Jwt) -> Case:
    """A login with the token, or a TokenReview of it."""
    if dice.chance(0.65):
        return Case(
            'POST', WHO_AM_I, {}, [('Authorization', Bearer(token, dice.mostly('Bearer {}', *FORMS, rate=0.1)))]
        )
    audiences = dice.one(ABSENT, ABSENT, [ISSUER], ['vault'], ['vault', ISSUER])
    return Case('POST', TOKEN_REVIEWS, {'spec': {'token': token, 'audiences': audiences}}, certificate=ADMIN)
