"""Requests to one repository of a registry: authentication, redirects, and retries.

Source: distribution/distribution docs/spec/api.md; the errors use containerd's wording.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass

import aiohttp
import orjson
import structlog
from yarl import URL

from kcore.env import Env
from kcore.http import read_prefix
from knode.errors import RegistryRefused, RegistryUnreachable
from knode.images.registry.hosts import Endpoint, Hosts, proxy_of
from knode.images.registry.keyring import TOKEN_USER, Login
from knode.images.registry.tokens import Challenge, basic, challenges

log = structlog.get_logger('knode.images')

TRIES_MAX = 4
"""Attempts of a request that gets a BUSY status."""
PAUSE_S, PAUSE_MAX_S = 0.5, 10.0
"""The first pause, doubled each time; the longest that `Retry-After` imposes on a pull that is under way."""
REDIRECTS_MAX = 5
ANSWER_BYTES_MAX = 64 * 1024
"""Limit of a token or an error body."""
CONNECT_S, SILENCE_S = 15.0, 60.0
USER_AGENT = 'kubeling'
_HEADERS = {'User-Agent': USER_AGENT, 'Accept-Encoding': 'identity'}
_TIMEOUT = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_S, sock_read=SILENCE_S)
BUSY = frozenset((408, 429, 500, 502, 503, 504))
"""The same request may succeed later."""
_MOVED = frozenset((301, 302, 303, 307, 308))


@dataclass(frozen=True, slots=True)
class Web:
    """What all requests to registries share."""

    env: Env
    hosts: Hosts
    http: aiohttp.ClientSession


class Repository:
    """One repository at one endpoint, with one login."""

    def __init__(self, web: Web, endpoint: Endpoint, name: str, login: Login | None) -> None:
        self._web, self.endpoint, self._login = web, endpoint, login
        self._name = f'{endpoint.url.path}/{name}'.strip('/')
        self._authorization = ''
        self._authorizing = asyncio.Lock()

    async def request(self, method: str, path: str, headers: Mapping[str, str]) -> aiohttp.ClientResponse:
        """A successful response, which the caller reads or releases. path: relative to the repository.

        Raises RegistryUnreachable, RegistryRefused.
        """
        url = self.endpoint.url.origin() / 'v2' / self._name / path
        if self.endpoint.stands_for:
            url = url.with_query(ns=self.endpoint.stands_for)
        for attempt in range(TRIES_MAX):
            try:
                answer = await self._authorized(method, url, headers)
            except ValueError as e:
                raise RegistryRefused(f'{self.endpoint.url} sent an invalid URL or token: {e}') from e
            if answer.status < 300:
                return answer
            refused = await _refusal(answer, url)
            if answer.status not in BUSY or attempt == TRIES_MAX - 1 or refused.retry_after_s > PAUSE_MAX_S:
                break
            await asyncio.sleep(refused.retry_after_s or PAUSE_S * 2**attempt * (1 + self._web.env.rng.random()))
        raise refused

    async def _authorized(self, method: str, url: URL, headers: Mapping[str, str]) -> aiohttp.ClientResponse:
        used = self._authorization
        answer = await self._follow(method, url, headers)
        if answer.status != 401:
            return answer
        asked = challenges(answer.headers.getall('WWW-Authenticate', []))
        async with self._authorizing:
            if self._authorization == used and not await self._authorize(asked):
                return answer
        answer.release()
        return await self._follow(method, url, headers)

    async def _authorize(self, asked: list[Challenge]) -> bool:
        """Whether there are new credentials to try."""
        for challenge in asked:
            if challenge.scheme == 'bearer' and challenge.realm:
                self._authorization = f'Bearer {await self._token(challenge)}'
                return True
            if challenge.scheme == 'basic' and self._login is not None and not self._authorization:
                self._authorization = basic(self._login)
                return True
        return False

    async def _token(self, challenge: Challenge) -> str:
        """Raises RegistryRefused if the login is wrong."""
        url = URL(challenge.realm)
        self._check_scheme(url)
        scope = challenge.scope or f'repository:{self._name}:pull'
        query = {'service': challenge.service, 'scope': scope} if challenge.service else {'scope': scope}
        if self._login is not None and self._login.username == TOKEN_USER:
            grant = {'grant_type': 'refresh_token', 'refresh_token': self._login.password, 'client_id': USER_AGENT}
            answer = await self._send('POST', url, {}, query | grant)
        else:
            headers = {'Authorization': basic(self._login)} if self._login is not None else {}
            answer = await self._send('GET', url.update_query(query), headers)
        if answer.status != 200:
            raise await _refusal(answer, url, 'failed to fetch oauth token: ')
        try:
            given = orjson.loads(await _short_body(answer))
            return str(given.get('token') or given['access_token'])
        except (ValueError, KeyError, AttributeError):
            raise RegistryRefused(f'{url} gave no token') from None

    async def _follow(self, method: str, url: URL, headers: Mapping[str, str]) -> aiohttp.ClientResponse:
        """Follow redirects. Credentials go only to the registry, not to the storage that serves its blobs."""
        origin = url.origin()
        for _ in range(REDIRECTS_MAX):
            auth = {'Authorization': self._authorization} if self._authorization and url.origin() == origin else {}
            answer = await self._send(method, url, {**headers, **auth})
            if answer.status not in _MOVED or 'Location' not in answer.headers:
                return answer
            url = url.join(URL(answer.headers['Location'], encoded=True))
            answer.release()
            self._check_scheme(url)
        raise RegistryRefused(f'{origin} redirected more than {REDIRECTS_MAX} times')

    def _check_scheme(self, url: URL) -> None:
        if url.scheme != 'https' and not (url.scheme == 'http' and self._plain(url)):
            raise RegistryRefused(f'{self.endpoint.url} leads to {url.with_query(None)}, which is not HTTPS')

    def _plain(self, url: URL) -> bool:
        """A registry without TLS may redirect to other hosts without TLS."""
        return self.endpoint.url.scheme == 'http' or self._web.hosts.plain(url.authority)

    async def _send(
        self, method: str, url: URL, headers: Mapping[str, str], form: Mapping[str, str] | None = None
    ) -> aiohttp.ClientResponse:
        try:
            return await self._web.http.request(
                method, url, headers={**_HEADERS, **headers}, data=form, allow_redirects=False, timeout=_TIMEOUT,
                proxy=proxy_of(url),
            )  # fmt: skip
        except (aiohttp.ClientError, TimeoutError) as e:
            text = f'failed to do request: {method.title()} "{url.with_query(None)}": {str(e) or type(e).__name__}'
            raise RegistryUnreachable(text) from e


async def _refusal(answer: aiohttp.ClientResponse, url: URL, doing: str = '') -> RegistryRefused:
    """The error for a response, with the registry's message."""
    status, text = answer.status, _error_text(await _short_body(answer))
    if status == 404:
        why = f'not found{text and f" ({text})"}'
    elif status == 401:
        why = 'pull access denied, repository does not exist or may require authorization'
        why += text and f': server message: {text}'
    else:
        why = f'unexpected status from {answer.method} request to {url.with_query(None)}: {status} {answer.reason}'
        why += text and f': {text}'
    asked = answer.headers.get('Retry-After', '')
    return RegistryRefused(f'{doing}{why}', status=status, retry_after_s=float(asked) if asked.isdecimal() else 0.0)


async def _short_body(answer: aiohttp.ClientResponse) -> bytes:
    """Read a short body and release the connection."""
    try:
        return await read_prefix(answer, ANSWER_BYTES_MAX)
    except (aiohttp.ClientError, TimeoutError):
        return b''
    finally:
        answer.release()


def _error_text(body: bytes) -> str:
    """`TOOMANYREQUESTS: You have reached your pull rate limit.`"""
    try:
        errors = orjson.loads(body)['errors']
        return '; '.join(f'{e["code"].lower()}: {e["message"]}' for e in errors)[:1000]
    except (ValueError, KeyError, TypeError, AttributeError):
        return ''
