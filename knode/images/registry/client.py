"""Requests to one repository of a registry: authentication, redirects, and retries.

Any request may be redirected, also to another registry. Each host that asks for credentials gets only its own.
Source: distribution/distribution docs/spec/api.md; containerd core/remotes/docker/authorizer.go, and its wording.
"""

import asyncio
import errno
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

import aiohttp
import orjson
import structlog
from yarl import URL

from kcore.env import Env
from kcore.network.http import TooLarge, failure_text, read_all, read_prefix
from kcore.network.proxies import SOCKS_SCHEMES
from knode.images.registry import certificates
from knode.images.registry.hosts import Endpoint, Hosts, host_of
from knode.images.registry.keyring import BEARER_USER, TOKEN_USER, Keyring, Login
from knode.images.registry.manifests import ACCEPTED, MANIFEST_BYTES_MAX
from knode.images.registry.proxies import proxy_of
from knode.images.registry.tokens import Challenge, basic, challenges, grant, scopes
from knode.node.errors import ImageError, RegistryRefused, RegistryUnreachable
from knode.node.localhost import is_machine_local

log = structlog.get_logger('knode.images')

TRIES_MAX = 4
"""Attempts of a request that gets a BUSY status, or whose connection breaks before the answer."""
PAUSE_S = 0.5
"""The pause before the first retry of a request. It doubles each time."""
PAUSE_MAX_S = 10.0
"""The longest `Retry-After` for which a running pull waits."""
REDIRECTS_MAX = 10
ANSWER_BYTES_MAX = 64 * 1024
"""Limit of a token or an error body."""
CONNECT_S = 15.0
SILENCE_S = 60.0
TLS_TRIAL_S = 5.0
"""How long an insecure registry has to answer over TLS, before plain HTTP is used."""
USER_AGENT = 'kubeling'
PULL_DENIED = 'pull access denied, repository does not exist or may require authorization'
_HEADERS = {'User-Agent': USER_AGENT, 'Accept-Encoding': 'identity'}
_TIMEOUT = aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_S, sock_read=SILENCE_S)
BUSY = frozenset((408, 429, 500, 502, 503, 504))
"""HTTP statuses after which the same request may succeed later."""
_DENIED = frozenset((400, 401, 403))
_MOVED = frozenset((301, 302, 303, 307, 308))


@dataclass(frozen=True, slots=True)
class RegistrySession:
    """The HTTP session and the settings that all requests to image registries share."""

    env: Env
    hosts: Hosts
    http: aiohttp.ClientSession
    cluster_tls: ssl.SSLContext | None = None
    """The node's own certificate and authority, if the requests go to another node. They then take no HTTP proxy."""


class Repository:
    """One repository at one endpoint, with one login."""

    def __init__(
        self,
        web: RegistrySession,
        endpoint: Endpoint,
        name: str,
        login: Login | None,
        keyring: Keyring,
        *,
        pushing: bool = False,
    ) -> None:
        """Prepare requests to the repository `name`.

        keyring: the credentials for hosts that the endpoint redirects to.
        pushing: each token has to allow that.
        """
        self._web = web
        self.endpoint = endpoint
        self._login = login
        self._keyring = keyring
        self._hosts = web.hosts
        self._name = f'{endpoint.url.path}/{name}'.strip('/')
        self._authorizations: dict[URL, str] = {}
        """The Authorization header for each origin."""
        self._challenges: dict[URL, Challenge] = {}
        """The last Bearer challenge of each origin."""
        self._authorizing = asyncio.Lock()
        self._pushing = pushing
        self._user_login_file = ''
        """The file of the user's login, once a request has used that."""
        self.refused_login = ''
        """Which login of the user was refused, and how. The later requests of a pull go without the user's logins."""
        self._knows_scheme = False
        self._contexts: dict[str, ssl.SSLContext | bool] = {}
        self.marks: tuple[str, ...] = ()
        """The `Login.marks` of all logins that the requests have needed so far."""

    async def request(
        self, method: str, path: str | URL, headers: Mapping[str, str], body: Callable[[], object] = lambda: None
    ) -> aiohttp.ClientResponse:
        """Send a request; the caller reads or releases the response. Raises RegistryUnreachable, RegistryRefused.

        path:  relative to the repository, or the location that the registry has named for an upload.
        body:  returns the body anew for each attempt.
        """
        had_user_logins = not self.refused_login
        try:
            return await self._request(method, path, headers, body)
        except RegistryRefused as e:
            if e.status not in _DENIED or not self._user_login_file:
                raise
            if self._pushing:
                raise _with_note(e, f'the login is in {self._user_login_file}') from e
            if not had_user_logins:
                raise _with_note(e, self.refused_login) from e
            self._drop_user_logins(e)
        return await self.request(method, path, headers, body)

    def _drop_user_logins(self, refusal: RegistryRefused) -> None:
        """Go on as a node of a real cluster would, which lacks them. An expired one must not block a public image."""
        if not self.refused_login:  # else a concurrent request was first
            self.refused_login = f'the login in {self._user_login_file} was refused: {refusal}'
            self._authorizations.clear()
            log.warning('login not used', err=self.refused_login)

    async def _request(
        self, method: str, path: str | URL, headers: Mapping[str, str], body: Callable[[], object]
    ) -> aiohttp.ClientResponse:
        if not self._knows_scheme:
            await self._choose_scheme()
            self._knows_scheme = True
        if isinstance(path, URL):
            url = path
            await self._check_target(url)
        else:
            url = self.endpoint.url.origin() / 'v2' / self._name / path
        if self.endpoint.stands_for:
            url = url.with_query(ns=self.endpoint.stands_for)
        for attempt in range(TRIES_MAX):
            try:
                answer = await self._follow(url, lambda to: self._authorized(method, to, headers, body))
            except ValueError as e:
                raise RegistryRefused(f'{self.endpoint.url} sent an invalid URL or token: {e}') from e
            except RegistryUnreachable as e:
                if attempt == TRIES_MAX - 1 or not _was_cut(e.__cause__):
                    raise
                continue
            if answer.status < 300:
                return answer
            refused = await _refusal(answer, url)
            if answer.status in BUSY and refused.retry_after_s > PAUSE_MAX_S:
                raise _with_note(refused, f'the registry asks for a pause of {refused.retry_after_s:g} s')
            if answer.status not in BUSY or attempt == TRIES_MAX - 1:
                break
            await asyncio.sleep(refused.retry_after_s or PAUSE_S * 2**attempt * (1 + self._web.env.rng.random()))
        raise refused

    async def document(self, path: str) -> bytes:
        """Read a manifest or a configuration. Raises ImageError."""
        answer = await self.request('GET', path, {'Accept': ACCEPTED})
        try:
            return await read_all(answer, MANIFEST_BYTES_MAX)
        except TooLarge:
            raise ImageError(f'{path} is larger than {MANIFEST_BYTES_MAX} bytes') from None
        except (aiohttp.ClientError, TimeoutError) as e:
            raise RegistryUnreachable(f'{path}: {failure_text(e)}') from e
        finally:
            answer.close()

    async def has_blob(self, digest: str) -> bool:
        """Whether a HEAD of a blob succeeds. A failure drops no login, since a blob's storage may allow only GET."""
        try:
            (await self._request('HEAD', f'blobs/{digest}', {}, lambda: None)).release()
        except RegistryRefused, RegistryUnreachable:
            return False
        return True

    async def _authorized(
        self, method: str, url: URL, headers: Mapping[str, str], body: Callable[[], object]
    ) -> aiohttp.ClientResponse:
        """One request to one host, repeated if that host asks for credentials."""
        origin = url.origin()

        async def send() -> aiohttp.ClientResponse:
            shown = self._authorizations.get(origin)
            return await self._send(method, url, {**headers, 'Authorization': shown} if shown else headers, body())

        used = self._authorizations.get(origin)
        answer = await send()
        if answer.status != 401:
            return answer
        asked = challenges(answer.headers.getall('WWW-Authenticate', []))
        try:
            async with self._authorizing:
                if self._authorizations.get(origin) == used and not await self._authorize(url, asked):
                    return answer
        except BaseException:
            answer.release()
            raise
        answer.release()
        return await send()

    async def _authorize(self, asker: URL, asked: list[Challenge]) -> bool:
        """Answer a host's challenge. Returns whether there are new credentials to try."""
        origin = asker.origin()
        login = self._login_at(asker)
        if login is not None:
            self.marks += login.marks
            self._user_login_file = login.file or self._user_login_file
        if login is None and origin in self._challenges:  # Harbor meets an expired token with a Basic challenge
            asked = [*asked, self._challenges[origin]]
        for challenge in asked:
            if challenge.scheme == 'bearer' and challenge.realm:
                self._challenges[origin] = challenge
                self._authorizations[origin] = f'Bearer {await self._token(asker, challenge, login)}'
                return True
            if challenge.scheme == 'basic' and login is not None and self._authorizations.get(origin) != basic(login):
                self._authorizations[origin] = basic(login)
                return True
        return False

    def _login_at(self, url: URL) -> Login | None:
        if url.origin() == self.endpoint.url.origin():
            logins: tuple[Login, ...] = () if self._login is None else (self._login,)
        elif url.scheme == 'http' and not (self.endpoint.url.scheme == 'http' and self._hosts.plain(url)):
            return None
        else:
            logins = self._keyring.logins(f'{host_of(url)}{url.path.removeprefix("/v2")}')
        return next((login for login in logins if not (login.file and self.refused_login)), None)

    async def _token(self, asker: URL, challenge: Challenge, login: Login | None) -> str:
        """Get a bearer token. Raises RegistryRefused."""
        if login is not None and login.username == BEARER_USER:
            return login.password
        url = URL(challenge.realm)
        await self._check_target(url)
        unprotected = (asker.scheme, url.scheme) == ('https', 'http') and not self._hosts.is_insecure(asker)
        if login is not None and unprotected:
            why = f'{asker.origin()} wants the login sent to {url.origin()}, which is not HTTPS'
            raise RegistryRefused(why, status=401)
        wanted = scopes(challenge, self._name, pushing=self._pushing)
        return await self._fetch_token(url, challenge.service, wanted, login)

    async def _fetch_token(self, url: URL, service: str, wanted: list[str], login: Login | None) -> str:
        """Ask a token service. Some know only GET with a password, others only the POST of OAuth."""
        named = {'service': service} if service else {}

        async def get() -> aiohttp.ClientResponse:
            headers = {'Authorization': basic(login)} if login is not None else {}
            account = {'account': login.username} if login is not None else {}
            return await self._follow(
                url.update_query({**named, **account, 'scope': wanted}),
                lambda to: self._send('GET', to, headers if to.origin() == url.origin() else {}),
            )

        async def post() -> aiohttp.ClientResponse:
            assert login is not None
            form = named | grant(login) | {'client_id': USER_AGENT, 'scope': ' '.join(wanted)}
            return await self._send('POST', url, {}, form)

        first, second = (post, get) if login is not None and login.username == TOKEN_USER else (get, post)
        answer = await first()
        if login is not None and answer.status in {404, 405}:
            answer.release()
            answer = await second()
        if answer.status != 200:
            raise await _refusal(answer, url, 'failed to fetch oauth token: ')
        try:
            given = orjson.loads(await _short_body(answer))
            return str(given.get('token') or given['access_token'])
        except ValueError, KeyError, AttributeError:
            raise RegistryRefused(f'{url} gave no token') from None

    async def _choose_scheme(self) -> None:
        """Switch to HTTPS if an insecure registry speaks it, as Docker does, or if certs.d has files for the host."""
        self._hosts = await self._hosts.resolved(self.endpoint.url)
        host = self.endpoint.host
        secure = Endpoint.of(host, 'https')
        if self._hosts.may_have_either_scheme(self.endpoint):
            self.endpoint = secure if await self._answers(secure) else Endpoint.of(host, 'http')
        elif not self.endpoint.stands_for and certificates.files_of(host):
            self.endpoint = secure

    async def _answers(self, endpoint: Endpoint) -> bool:
        try:
            async with asyncio.timeout(TLS_TRIAL_S):
                (await self._send('HEAD', endpoint.url / 'v2/', {})).release()
        except RegistryUnreachable, TimeoutError:
            return False
        return True

    def _tls(self, url: URL) -> ssl.SSLContext | bool:
        """The TLS settings for a host; True for the usual ones. A token service may share the registry's authority."""
        if url.scheme != 'https':
            return True
        if self._web.cluster_tls:
            return self._web.cluster_tls
        host = host_of(url)
        if host not in self._contexts:
            files = certificates.files_of(host) or certificates.files_of(self.endpoint.host)
            insecure = self._hosts.is_insecure(url)
            is_usual = not (files or insecure)
            self._contexts[host] = is_usual or certificates.context(self._web.env.disk, files, insecure=insecure)
        return self._contexts[host]

    async def _follow(
        self, url: URL, send: Callable[[URL], Awaitable[aiohttp.ClientResponse]]
    ) -> aiohttp.ClientResponse:
        origin = url.origin()
        for _ in range(REDIRECTS_MAX):
            answer = await send(url)
            if answer.status not in _MOVED or 'Location' not in answer.headers:
                return answer
            answer.release()
            url = url.join(URL(answer.headers['Location'], encoded=True))
            await self._check_target(url)
        raise RegistryRefused(f'{origin} redirected more than {REDIRECTS_MAX} times')

    async def _check_target(self, url: URL) -> None:
        """Check the URL of a redirect or token service: a tenant's registry must not lead to the node's own ports."""
        # 0.0.0.0/0 opens none of these ports.
        trusted = is_machine_local(self.endpoint.url.host or '') or self._hosts.is_listed(url)
        if is_machine_local(url.host or '') and not trusted:
            raise RegistryRefused(f'{self.endpoint.url} leads to {url.origin()}, which is an address of the node')
        self._hosts = await self._hosts.resolved(url)
        if url.scheme != 'https' and not (url.scheme == 'http' and self._plain(url)):
            raise RegistryRefused(f'{self.endpoint.url} leads to {url.with_query(None)}, which is not HTTPS')

    def _plain(self, url: URL) -> bool:
        """Whether a redirect may use plain HTTP. A registry without TLS may redirect to other such hosts."""
        return self.endpoint.url.scheme == 'http' or self._hosts.plain(url)

    async def _send(
        self, method: str, url: URL, headers: Mapping[str, str], body: object = None
    ) -> aiohttp.ClientResponse:
        proxy = None if self._web.cluster_tls else proxy_of(url)
        try:
            return await self._web.http.request(
                method,
                url,
                headers={**_HEADERS, **headers},
                data=body,
                allow_redirects=False,
                timeout=_TIMEOUT,
                proxy=proxy if proxy and proxy.scheme not in SOCKS_SCHEMES else None,
                ssl=self._tls(url),
            )
        except (aiohttp.ClientError, TimeoutError) as e:
            text = f'failed to do request: {method.title()} "{url.with_query(None)}": {failure_text(e)}'
            raise RegistryUnreachable(text) from e


def _with_note(refused: RegistryRefused, note: str) -> RegistryRefused:
    return RegistryRefused(f'{refused}; {note}', status=refused.status, retry_after_s=refused.retry_after_s)


def _was_cut(error: BaseException | None) -> bool:
    return isinstance(error, aiohttp.ServerDisconnectedError) or getattr(error, 'errno', 0) == errno.ECONNRESET


async def _refusal(answer: aiohttp.ClientResponse, url: URL, doing: str = '') -> RegistryRefused:
    """The error for a response, with the registry's message."""
    status = answer.status
    text = _error_text(await _short_body(answer))
    if status == 404:
        why = f'not found{text and f" ({text})"}'
    elif status == 401:
        why = PULL_DENIED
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
    except aiohttp.ClientError, TimeoutError:
        return b''
    finally:
        answer.release()


def _error_text(body: bytes) -> str:
    """The message in a registry's error body, such as `TOOMANYREQUESTS: You have reached your pull rate limit.`"""
    try:
        document = orjson.loads(body)
        if 'errors' not in document:  # the token services of Docker Hub, and those of OAuth
            return str(document.get('details') or document['error_description'])[:1000]
        errors = document['errors']
        return '; '.join(f'{e["code"].lower()}: {e["message"]}' for e in errors)[:1000]
    except ValueError, KeyError, TypeError, AttributeError:
        return ''
