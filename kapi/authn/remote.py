"""HTTPS calls to token webhooks, access webhooks and OIDC providers.

Each service has one connection pool, and every call has a deadline. Source: apiserver pkg/util/webhook.
"""

import asyncio
import base64
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache, partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import orjson
import structlog

from kapi.authn import kubeconfig
from kapi.configfile import parse_leniently
from kapi.waits import waiting_for
from kcore import gostruct, textfile
from kcore.backoff import Backoff
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.meta.objects import Obj
from kcore.meta.times import format_duration
from kcore.network.calls import RETRIES_MAX, SUCCESS_CODES, Client, NoReply, Reply, call
from kcore.network.proxies import PROXY_PORTS
from kcore.network.proxy_choice import ProxyChoice
from kcore.network.trust import foreign_client

log = structlog.get_logger('kapi.authn')
TIMEOUT_S = 30.0
"""Upstream's deadline of a call, unless an authorization webhook has its own."""
ANSWER_BYTES_MAX = 1024 * 1024
"""The size limit of a remote service's response. A longer one is an error."""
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


class RemoteClient:
    """The client of one remote service. `credentials` is called for each request, so that files can rotate."""

    def __init__(
        self,
        url: str,
        credentials: Callable[[], Credentials],
        env: Env,
        proxies: ProxyChoice,
        timeout_s: float = TIMEOUT_S,
    ) -> None:
        self.url = url
        self._rng = env.rng
        self._timeout_s = timeout_s
        self._read_credentials = credentials
        self._credentials = credentials()
        self._client = Client(env, 0, proxies)

    async def post(self, body: Obj) -> Obj:
        """Send a review, and return the response's JSON object. Raises RemoteError, TooManyRequests."""
        with waiting_for('a webhook', self.url):
            response = await self._post_with_retries(body)
        try:
            return gostruct.read_json(dict[str, Any], response.body)
        except gostruct.Mismatch as e:
            raise RemoteError(f'the response of {self.url} {e}') from None

    async def _post_with_retries(self, body: Obj) -> Reply:
        backoff = Backoff(FIRST_BACKOFF_S, TIMEOUT_S, self._rng, factor=1.5, jitter=0.2)
        for _ in range(ATTEMPTS - 1):
            try:
                return await self._send('POST', self.url, body)
            except _Transient:
                await asyncio.sleep(backoff.next())
        return await self._send('POST', self.url, body)

    async def get(self, url: str, token: str = '') -> Reply:
        """Fetch a document. `token` is a bearer token for this request alone. Raises RemoteError."""
        return await self._send('GET', url, token=token)

    async def _send(self, method: str, url: str, body: Obj | None = None, token: str = '') -> Reply:
        credentials = self._current()
        data = orjson.dumps(body) if body is not None else None
        headers = {'Content-Type': 'application/json'} if data is not None else {}
        authorization = f'Bearer {token}' if token else credentials.authorization
        if authorization:
            headers['Authorization'] = authorization
        send = partial(
            self._client.send,
            method,
            url,
            bytes_max=ANSWER_BYTES_MAX,
            data=data,
            headers=headers,
            ssl=credentials.tls,
            server_hostname=credentials.server_name,
            allow_redirects=method == 'GET',
        )
        try:
            # Upstream fetches a provider's documents with Go's plain client, which ignores `Retry-After`.
            reply = await call(send, self._timeout_s, retries=0 if method == 'GET' else RETRIES_MAX)
        except NoReply as e:
            raise (_Transient if e.is_reset else RemoteError)(f'{url}: {e}') from None
        status = reply.status
        if status in SUCCESS_CODES:
            return reply
        is_transient = bool(reply.retry_after_s) if status == 503 else status == 429 or status >= 500
        raise (_Transient if is_transient else RemoteError)(f'{url} answered {status}')

    def _current(self) -> Credentials:
        try:
            self._credentials = self._read_credentials()
        except (OSError, ValueError) as e:  # for example between the replacement of a certificate and of its key
            log.warning('credentials were not read anew', url=self.url, err=str(e))
        return self._credentials

    async def close(self) -> None:
        await self._client.close()


def from_kubeconfig(
    path: Path, env: Env, proxies: ProxyChoice, timeout_s: float = TIMEOUT_S, *, locate: Callable[[str], Path] = Path
) -> RemoteClient:
    """A client for the current context of a kubeconfig. `locate` finds the files that it names. Raises BadRemote."""

    def content(name: str) -> bytes:
        return env.disk.read(path.parent / locate(name)) if name else b''

    try:
        cluster, user = parse_leniently(env.disk.read(path), path, kubeconfig.Kubeconfig, kubeconfig.current)
        if not cluster.server:
            raise ValueError('the cluster has no server')
        if user.exec or user.auth_provider:
            log.warning('credential plugins of webhooks are not supported', file=str(path))
        if cluster.proxy_url:
            proxies = _fixed_proxy(cluster.proxy_url, env)
        url = _with_timeout(cluster.server, timeout_s)
        return RemoteClient(url, lambda: _credentials(cluster, user, content), env, proxies, timeout_s)
    except BadSetting as e:
        raise BadRemote(str(e)) from None
    except (OSError, KeyError, ValueError) as e:
        raise BadRemote(f'{path}: no kubeconfig that can be used ({type(e).__name__}: {e})') from None


def _with_timeout(url: str, timeout_s: float) -> str:
    """The URL with the parameter by which client-go tells a server how long it waits."""
    parts = urlsplit(url)
    query = '&'.join(filter(None, (parts.query, f'timeout={format_duration(timeout_s)}')))
    return parts._replace(query=query).geturl()


def _fixed_proxy(url: str, env: Env) -> ProxyChoice:
    """The choice that a kubeconfig's `proxy-url` makes. Raises ValueError, whose text lacks the URL's password."""
    parts = urlsplit(url)
    if parts.scheme not in PROXY_PORTS or not parts.hostname or parts.port == 0:
        raise ValueError('proxy-url must be a URL with the scheme http, https or socks5')
    return ProxyChoice(env.clock, fixed=url)


_context = lru_cache(8)(partial(foreign_client, setting="certificate-authority in the webhook's kubeconfig"))
"""A cache of TLS contexts. Unchanged files give the same context, so that pooled connections are reused."""


def _credentials(cluster: kubeconfig.Cluster, user: kubeconfig.Login, content: Callable[[str], bytes]) -> Credentials:
    pair = user.certificate_data or content(user.certificate), user.key_data or content(user.key)
    authority = cluster.authority_data or content(cluster.authority)
    tls = _context(
        textfile.decode(authority, cluster.authority or 'the authority'),
        pair=pair if pair[0] else None,
        insecure=cluster.insecure,
    )
    authorization = ''
    token = textfile.decode(content(user.token_file), user.token_file).strip() or user.token
    if token:
        authorization = f'Bearer {token}'
    elif user.username:
        login = f'{user.username}:{user.password}'
        authorization = f'Basic {base64.b64encode(login.encode()).decode()}'
    return Credentials(tls, authorization, cluster.server_name or None)
