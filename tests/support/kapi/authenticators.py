"""What the tests of authenticators use in place of a server and a network."""

import asyncio
import base64
from pathlib import Path
from types import SimpleNamespace

import orjson
import pytest
from multidict import CIMultiDict

from kapi.authn.keys import verifier
from kapi.config import ApiConfig
from kcore.network.calls import Client, NoReply, Reply
from tests.support.kapi.cached import store

UNREAD = Path('/unread')
JOIN_TOKEN = 'join01.0123456789abcdef'


def settings(**flags):
    """The settings of a server. The files of TLS do not exist unless the flags name them."""
    return ApiConfig(**{'tls_cert': UNREAD, 'tls_key': UNREAD, 'client_ca': UNREAD, **flags})


def http_request(headers=(), tls=None):
    """A request with these headers. `tls` is the server's end of its connection."""
    transport = SimpleNamespace(get_extra_info={'ssl_object': tls}.get)
    return SimpleNamespace(headers=CIMultiDict(headers), transport=transport)


def jwk(key, **members):
    """The public JSON Web Key of a private key."""
    return verifier(key.public_key()).jwk() | members


async def store_join_token(cache, **more):
    """Store the Secret of JOIN_TOKEN, with further values as bytes."""
    data = {'token-id': b'join01', 'token-secret': b'0123456789abcdef', 'usage-bootstrap-authentication': b'true'}
    secret = {
        'metadata': {'namespace': 'kube-system', 'name': 'bootstrap-token-join01'},
        'type': 'bootstrap.kubernetes.io/token',
        'data': {key: base64.b64encode(value).decode() for key, value in (data | more).items()},
    }
    await store(cache, 'secrets/kube-system/bootstrap-token-join01', secret)
    await cache.fresh()


class Outside:
    """All other servers. `pages` has a Reply, a NoReply or a JSON document for each URL."""

    def __init__(self):
        self.pages = {}
        self.requests = []

    def publish(self, issuer, *keys):
        """Serve the discovery document of an OpenID Connect provider, and these JSON Web Keys."""
        self.pages[f'{issuer}/.well-known/openid-configuration'] = {'issuer': issuer, 'jwks_uri': f'{issuer}/keys'}
        self.pages[f'{issuer}/keys'] = {'keys': keys}

    def count(self, url):
        return sum(request.url == url for request in self.requests)

    async def send(self, method, url, **options):
        self.requests.append(SimpleNamespace(method=method, url=url, at=asyncio.get_running_loop().time(), **options))
        await asyncio.sleep(0)  # lets concurrent requests overlap
        page = self.pages.get(url, Reply(404, {}, b''))
        if isinstance(page, NoReply):
            raise page
        return page if isinstance(page, Reply) else Reply(200, {}, orjson.dumps(page))


@pytest.fixture
def outside(monkeypatch):
    """Answers the calls to other servers, so that none opens a socket."""
    servers = Outside()
    monkeypatch.setattr(Client, 'send', servers.send)
    return servers
