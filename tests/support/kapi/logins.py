"""Identity providers and webhooks for tests of authentication, and the question who a client is."""

import base64
import contextlib
import ssl
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import jwt
import yaml
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric import ec

from kapi.authn.keys import pyjwk, verifier
from kapi.authn.remote import RemoteClient, from_kubeconfig
from kcore.env import Env
from kcore.meta.objects import Obj
from kcore.network.proxy_choice import ProxyChoice
from tests.support.wire import awkward_json, server

REVIEW = '/apis/authentication.k8s.io/v1/selfsubjectreviews'


def bearer(token: str) -> dict[str, str]:
    return {'Authorization': f'Bearer {token}'}


async def who(client: Any, **headers: str) -> Obj | int:
    """The UserInfo that the server has of a request, or the code of its refusal."""
    answer = await client.post(REVIEW, {}, headers=headers)
    return answer.json['status']['userInfo'] if answer.status == 201 else answer.status


@contextlib.asynccontextmanager
async def service(authority: Any, routes: dict[str, Callable[[Obj], Any]], host: str = '') -> AsyncIterator[str]:
    """An external HTTPS service that answers each path from the request's body. Yields its base URL.

    Its certificate is also valid for `host`.
    """

    async def handle(request: web.Request) -> web.StreamResponse:
        found = routes[request.path](await request.json() if request.can_read_body else {})
        return web.Response(text=found) if isinstance(found, str) else await awkward_json(request, found)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue(host or 'server', 'kubernetes', host=host or 'localhost'))
    async with server(handle, tls) as port:
        yield f'https://127.0.0.1:{port}'


def kubeconfig(path: Path, url: str, authority: Any, user: Obj | None = None, proxy: str = '') -> Path:
    cluster = {'server': url, 'certificate-authority': str(authority.directory / 'ca.crt'), 'proxy-url': proxy}
    path.write_text(
        yaml.safe_dump(
            {
                'current-context': 'c',
                'clusters': [{'name': 'c', 'cluster': cluster}],
                'contexts': [{'name': 'c', 'context': {'cluster': 'c', 'user': 'u'}}],
                'users': [{'name': 'u', 'user': user or {}}],
            }
        )
    )
    return path


def remote_client(path: Path) -> RemoteClient:
    env = Env.real()
    return from_kubeconfig(path, env, ProxyChoice(env.clock))


def sign(claims: Obj, key: Any, algorithm: str = 'ES256', **header: Any) -> str:
    """A JWT that is signed with a private key, or with the bytes of an HMAC secret."""
    if isinstance(key, bytes):
        bound = jwt.PyJWK({'kty': 'oct', 'k': base64.urlsafe_b64encode(key).decode()}, algorithm)
    else:
        bound = pyjwk(key, algorithm)
    return jwt.encode(claims, bound, headers=header)


class Provider:
    """An OpenID Connect provider: discovery, keys, tokens."""

    def __init__(self) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.url = ''

    def routes(self) -> dict[str, Callable[[Obj], Any]]:
        return {
            '/.well-known/openid-configuration': lambda _: {
                'issuer': self.url,
                'jwks_uri': f'{self.url.rstrip("/")}/keys',
            },
            '/keys': lambda _: {'keys': [verifier(self.key.public_key()).jwk()]},
        }

    def token(self, key: Any = None, algorithm: str = 'ES256', **changes: Any) -> str:
        claims = {
            'iss': self.url,
            'aud': 'kubeling',
            'exp': time.time() + 60,
            'sub': 'jane',
            'groups': ['dev'],
            'hd': 'example.com',
            'tier': 'gold',
            **changes,
        }
        present = {k: v for k, v in claims.items() if v is not None}
        return sign(present, key or self.key, algorithm, kid=verifier(self.key.public_key()).id)


async def reviewed(api: Any, token: str, *audiences: str) -> Obj:
    """The status of a TokenReview."""
    spec = {'token': token, 'audiences': audiences}
    return (await api.post('/apis/authentication.k8s.io/v1/tokenreviews', {'spec': spec})).json['status']
