"""HTTPS calls to token webhooks, access webhooks and OIDC providers.

Each service has one connection pool, and every call has a deadline. Source: apiserver pkg/util/webhook.
"""

from __future__ import annotations

import asyncio
import base64
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path

import aiohttp
import orjson
import structlog

from kcore import goyaml
from kcore.env import Env
from kcore.meta.objects import Obj
from kcore.network import http
from kcore.network.trust import foreign_client
from kcore.tasks import BadSetting

log = structlog.get_logger('kapi.authn')
TIMEOUT_S = 10.0
ANSWER_BYTES_MAX = 1024 * 1024
"""The size limit of a remote service's response. A longer one is an error."""
CONNECTIONS_MAX = 32


class RemoteError(Exception):
    """The remote service gave no usable answer; the text says why."""


class BadRemote(BadSetting):
    """A configuration file that cannot be used; the text names it."""


@dataclass(frozen=True, slots=True)
class Credentials:
    tls: ssl.SSLContext
    authorization: str = ''
    server_name: str | None = None


class RemoteClient:
    """The client of one remote service. `credentials` is called for each request, so that files can rotate."""

    def __init__(self, url: str, credentials: Callable[[], Credentials], env: Env) -> None:
        self.url = url
        self._read_credentials = credentials
        self._credentials = credentials()
        self._pool = http.Pool(env, CONNECTIONS_MAX)

    async def post(self, body: Obj) -> Obj:
        return await self.call('POST', self.url, body)

    async def call(self, method: str, url: str, body: Obj | None = None) -> Obj:
        """The answer as a JSON object. Raises RemoteError."""
        try:
            found = orjson.loads(await self.fetch(method, url, body))
        except ValueError:
            raise RemoteError(f'{url} answered something that is not JSON') from None
        if not isinstance(found, dict):
            raise RemoteError(f'{url} answered something that is not an object')
        return found

    async def fetch(self, method: str, url: str, body: Obj | None = None, token: str = '') -> bytes:
        """Send a request and return the response's body. `token` is a bearer token for it alone. Raises RemoteError."""
        credentials = self._current()
        data = orjson.dumps(body) if body is not None else None
        headers = {'Content-Type': 'application/json'} if data is not None else {}
        authorization = f'Bearer {token}' if token else credentials.authorization
        if authorization:
            headers['Authorization'] = authorization
        request = self._pool.request(
            method,
            url,
            data=data,
            headers=headers,
            ssl=credentials.tls,
            server_hostname=credentials.server_name,
            allow_redirects=method == 'GET',
        )
        try:
            async with asyncio.timeout(TIMEOUT_S), request as reply:
                if not 200 <= reply.status < 300:
                    raise RemoteError(f'{url} answered {reply.status}')
                return await http.read_all(reply, ANSWER_BYTES_MAX)
        except (aiohttp.ClientError, OSError) as e:
            raise RemoteError(f'{url}: {http.failure_text(e)}') from e

    def _current(self) -> Credentials:
        try:
            self._credentials = self._read_credentials()
        except (OSError, ValueError) as e:  # for example between the replacement of a certificate and of its key
            log.warning('credentials were not read anew', url=self.url, err=str(e))
        return self._credentials

    async def close(self) -> None:
        await self._pool.close()


def from_kubeconfig(path: Path, env: Env) -> RemoteClient:
    """A client for the current context of a kubeconfig file. Raises BadRemote."""
    try:
        document = goyaml.load(env.disk.read(path))
        contexts = {c['name']: c['context'] for c in document['contexts']}
        context = contexts[document['current-context']]
        cluster = {c['name']: c['cluster'] for c in document['clusters']}[context['cluster']]
        user = {u['name']: u['user'] or {} for u in document.get('users') or ()}.get(context.get('user'), {})
        if 'exec' in user or 'auth-provider' in user:
            log.warning('credential plugins of webhooks are not supported', file=str(path))
        settings = {**user, **cluster}
        return RemoteClient(cluster['server'], lambda: _credentials(settings, path.parent, env), env)
    except (OSError, KeyError, TypeError, *goyaml.ERRORS) as e:
        raise BadRemote(f'{path}: no kubeconfig that can be used ({type(e).__name__}: {e})') from None


_context = lru_cache(8)(foreign_client)
"""A cache of TLS contexts. Unchanged files give the same context, so that pooled connections are reused."""


def _credentials(settings: Obj, directory: Path, env: Env) -> Credentials:
    def content(field: str) -> bytes:
        inline = settings.get(f'{field}-data')
        if inline:
            return base64.b64decode(inline)
        return env.disk.read(directory / settings[field]) if settings.get(field) else b''

    pair = content('client-certificate'), content('client-key')
    insecure = bool(settings.get('insecure-skip-tls-verify'))
    tls = _context(content('certificate-authority').decode(), pair=pair if pair[0] else None, insecure=insecure)
    authorization = ''
    token = content('tokenFile').decode().strip() or settings.get('token')
    if token:
        authorization = f'Bearer {token}'
    elif settings.get('username'):
        login = f'{settings["username"]}:{settings.get("password") or ""}'
        authorization = f'Basic {base64.b64encode(login.encode()).decode()}'
    return Credentials(tls, authorization, settings.get('tls-server-name') or None)
