"""HTTPS calls to token webhooks, access webhooks and OIDC providers.

Each service has one connection pool, and every call has a deadline. Source: apiserver pkg/util/webhook.
"""

from __future__ import annotations

import asyncio
import base64
import errno
import ssl
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

import aiohttp
import orjson
import structlog

from kapi.authn import kubeconfig
from kapi.configfile import parse_strictly
from kcore import gostruct
from kcore.backoff import Backoff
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
ATTEMPTS = 5
"""How often a review is sent while the webhook's failure may be transient."""
FIRST_BACKOFF_S = 0.5


class RemoteError(Exception):
    """The remote service gave no usable answer; the text says why."""


class _Transient(RemoteError):
    """A failure after which upstream sends a review again."""


class BadRemote(BadSetting):
    """A configuration file that cannot be used; the text names it."""


@dataclass(frozen=True, slots=True)
class Credentials:
    tls: ssl.SSLContext
    authorization: str = ''
    server_name: str | None = None


class Fetched(NamedTuple):
    body: bytes
    headers: Mapping[str, str]


class RemoteClient:
    """The client of one remote service. `credentials` is called for each request, so that files can rotate."""

    def __init__(
        self, url: str, credentials: Callable[[], Credentials], env: Env, timeout_s: float = TIMEOUT_S
    ) -> None:
        self.url = url
        self._rng = env.rng
        self._timeout_s = timeout_s
        self._read_credentials = credentials
        self._credentials = credentials()
        self._pool = http.Pool(env, CONNECTIONS_MAX)

    async def post(self, body: Obj) -> Obj:
        """Send a review, and return the response's JSON object. Raises RemoteError."""
        response = await self._post_with_retries(body)
        try:
            return gostruct.read_json(dict[str, Any], response.body)
        except gostruct.Mismatch as e:
            raise RemoteError(f'the response of {self.url} {e}') from None

    async def _post_with_retries(self, body: Obj) -> Fetched:
        backoff = Backoff(FIRST_BACKOFF_S, TIMEOUT_S, self._rng, factor=1.5, jitter=0.2)
        for _ in range(ATTEMPTS - 1):
            try:
                return await self._send('POST', self.url, body)
            except _Transient:
                await asyncio.sleep(backoff.next())
        return await self._send('POST', self.url, body)

    async def get(self, url: str, token: str = '') -> Fetched:
        """Fetch a document. `token` is a bearer token for this request alone. Raises RemoteError."""
        return await self._send('GET', url, token=token)

    async def _send(self, method: str, url: str, body: Obj | None = None, token: str = '') -> Fetched:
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
            async with asyncio.timeout(self._timeout_s), request as reply:
                status = reply.status
                if 200 <= status <= 206:
                    return Fetched(await http.read_all(reply, ANSWER_BYTES_MAX), reply.headers)
                is_transient = 'Retry-After' in reply.headers if status == 503 else status == 429 or status >= 500
                why = f'{url} answered {status}'
        except (aiohttp.ClientError, OSError, ValueError) as e:  # ValueError: a token that no header can hold
            is_transient = isinstance(e, OSError) and e.errno == errno.ECONNRESET
            why = f'{url}: {http.failure_text(e)}'
        raise _Transient(why) if is_transient else RemoteError(why)

    def _current(self) -> Credentials:
        try:
            self._credentials = self._read_credentials()
        except (OSError, ValueError) as e:  # for example between the replacement of a certificate and of its key
            log.warning('credentials were not read anew', url=self.url, err=str(e))
        return self._credentials

    async def close(self) -> None:
        await self._pool.close()


def from_kubeconfig(
    path: Path, env: Env, timeout_s: float = TIMEOUT_S, *, locate: Callable[[str], Path] = Path
) -> RemoteClient:
    """A client for the current context of a kubeconfig. `locate` finds the files that it names. Raises BadRemote."""

    def content(name: str) -> bytes:
        return env.disk.read(path.parent / locate(name)) if name else b''

    try:
        cluster, user = parse_strictly(env.disk.read(path), path, kubeconfig.current)
        if not cluster.server:
            raise ValueError('the cluster has no server')
        if user.exec or user.auth_provider:
            log.warning('credential plugins of webhooks are not supported', file=str(path))
        return RemoteClient(cluster.server, lambda: _credentials(cluster, user, content), env, timeout_s)
    except BadSetting as e:
        raise BadRemote(str(e)) from None
    except (OSError, KeyError, ValueError) as e:
        raise BadRemote(f'{path}: no kubeconfig that can be used ({type(e).__name__}: {e})') from None


_context = lru_cache(8)(foreign_client)
"""A cache of TLS contexts. Unchanged files give the same context, so that pooled connections are reused."""


def _credentials(cluster: kubeconfig.Cluster, user: kubeconfig.Login, content: Callable[[str], bytes]) -> Credentials:
    pair = user.certificate_data or content(user.certificate), user.key_data or content(user.key)
    authority = cluster.authority_data or content(cluster.authority)
    tls = _context(authority.decode(), pair=pair if pair[0] else None, insecure=cluster.insecure)
    authorization = ''
    token = content(user.token_file).decode().strip() or user.token
    if token:
        authorization = f'Bearer {token}'
    elif user.username:
        login = f'{user.username}:{user.password}'
        authorization = f'Basic {base64.b64encode(login.encode()).decode()}'
    return Credentials(tls, authorization, cluster.server_name or None)
