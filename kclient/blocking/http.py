"""HTTP for a command that lives for a second: synchronous, standard library only.

`kclient` serves long-lived processes; importing its asynchronous stack costs more time than a whole `kctl get` should.
Requests go to the first server that accepts a connection; 429 and 503 are retried a few times if the server asks.
Credentials are renewed before each request. After a 401, the request is repeated once if there are new ones.
"""

from __future__ import annotations

import http.client
import json
import re
import socket
import ssl
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode, urlsplit

from kclient.blocking.errors import CommandError, Unreachable, error_of_response
from kclient.blocking.responses import OnKeptConnection, WithoutReadAhead, is_spent, tcp_of
from kclient.errors import ConfigError
from kclient.kubeconfig import ClientConfig
from kclient.proxies import proxy_for
from kclient.servers import without_login
from kcore import __version__
from kcore.contracts import causes
from kcore.env import Env, RealClock
from kcore.env.net import keep_alive
from kcore.ip import join_address
from kcore.meta.objects import Obj
from kcore.network.trust import SelfIssued

if TYPE_CHECKING:
    from kclient.blocking.http2 import Http2Exchange

type Response = http.client.HTTPResponse | Http2Exchange
Headers = tuple[tuple[str, str], ...]

CONNECT_S = 5.0
"""The timeout for connecting to a server."""
ANSWER_S = 60.0
"""Longest silence of the server before a command gives up; streams have no such limit."""
TRIES_MAX = 5
"""Most attempts of a request that is answered with `Retry-After`."""
RETRY_AFTER_MAX_S = 10.0
JSON = 'application/json'


class Http:
    """An HTTP client for one cluster.

    Raises ApiError for a status of 400 and above, Unreachable for no answer, and CommandError if an exec plugin fails.
    """

    def __init__(self, config: ClientConfig, headers: Iterable[tuple[str, str]]) -> None:
        self.config = config
        """The configuration, with the credentials of the last request."""
        self.why_refused: Callable[[], str] = lambda: ''
        """Gives the sentence that explains a refused connection, if the cause is known."""
        self._own_headers = tuple(headers)
        self._env = Env.real()
        self._renewal = threading.Lock()
        """Lets threads that read `headers` share one run of an exec plugin."""
        self._tls = config.ssl_context()
        self.timeout_s = 0.0
        """The time limit of each request, also of a stream; 0: none. The server is told it."""
        self.log: Callable[[str], None] = lambda line: None
        """Gets a line for each response."""
        self.warnings: set[str] = set()
        """The server's warnings so far."""
        self._silent: set[str] = set()
        """The servers that could not be reached. They are tried last, since each may cost CONNECT_S."""
        self._kept: http.client.HTTPConnection | None = None
        self.server = config.servers[0]
        """The server of the last connection."""

    @property
    def headers(self) -> Headers:
        """The headers of a request, with current credentials. A name may occur several times.

        Read `config` afterwards, since the client certificate may be new too.
        """
        self.renew()
        return self._headers()

    def _headers(self) -> Headers:
        token = self.config.token
        return (*self._own_headers, ('Authorization', f'Bearer {token}')) if token else self._own_headers

    def renew(self, *, was_refused: bool = False) -> bool:
        """Get new credentials if they have expired or got a 401, and return whether they differ."""
        with self._renewal:
            old = self.config
            try:
                new = old.renewed(self._env, was_refused=was_refused)
                if new.client_cert != old.client_cert:
                    self._tls = new.ssl_context()
                    self.close()  # a connection keeps the certificate of its handshake
            except ConfigError as e:
                raise CommandError(f'getting credentials: {e}') from None
            self.config = new
            return new != old

    def close(self) -> None:
        if self._kept is not None:
            self._kept.close()

    def get(self, path: str, params: Mapping[str, Any] | None = None, *, accept: str = JSON) -> Obj:
        return self.call('GET', path, params, headers={'Accept': accept})

    def call(
        self,
        method: str,
        path: str,
        params: Mapping[str, Any] | None = None,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
    ) -> Obj:
        """Send a request and return the decoded JSON answer."""
        raw = self.raw(method, path, params, body, headers)
        try:
            decoded = json.loads(raw)
        except ValueError:
            raise Unreachable(f'{method} {path}: the server did not answer with JSON') from None
        return decoded if isinstance(decoded, dict) else {'items': decoded}

    def raw(
        self,
        method: str,
        path: str,
        params: Mapping[str, Any] | None = None,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
    ) -> bytes:
        is_renewed = False
        for attempt in range(TRIES_MAX):
            if not is_renewed:
                self.renew()
            connection = self._connection()
            try:
                response = self._send(connection, method, self._url(path, params), body, headers)
                raw = _read(response)
            except (http.client.HTTPException, ConnectionError, TimeoutError, ssl.SSLError) as e:
                connection.close()
                self._kept = None
                if method == 'GET' and attempt == 0:  # anything else may have been done
                    continue
                raise Unreachable(f'{method} {path}: {self._why(e)}') from None
            may_repeat = attempt < TRIES_MAX - 1 and not isinstance(body, Iterator)
            if may_repeat and response.status in {429, 503} and response.getheader('Retry-After'):
                asked = response.getheader('Retry-After', '1')
                threading.Event().wait(min(RETRY_AFTER_MAX_S, float(asked) if asked.isdigit() else 1.0))
                continue
            if response.status == 401 and not is_renewed and self.renew(was_refused=True) and may_repeat:
                is_renewed = True
                continue
            self._warn(response)
            if response.status >= 400:
                raise error_of_response(response.status, raw)
            return raw
        raise Unreachable(f'{method} {path}: the server closed the connection')

    def _warn(self, response: http.client.HTTPResponse) -> None:
        """Print each of the server's warnings once, as kubectl does."""
        for header in response.headers.get_all('Warning') or ():
            match = re.match(r'299 \S+ "(.*)"', header.encode('latin-1').decode(errors='replace'))
            if match and header not in self.warnings:
                self.warnings.add(header)
                print('Warning:', re.sub(r'\\(.)', r'\1', match[1]), file=sys.stderr, flush=True)

    def stream(
        self,
        path: str,
        params: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        body: Any = None,
        *,
        silence_s: float | None = None,
    ) -> Iterator[bytes]:
        """Chunks as they arrive, until the server ends the answer. With a body the request is a POST.

        silence_s:  the longest time between two chunks. Without it, pings show whether the server is still there.
        """
        self.renew()
        method = 'GET' if body is None else 'POST'
        clock = RealClock()
        give_up = clock.monotonic() + self.timeout_s
        exchange = partial(self._exchange, method, self._url(path, params), body, headers, pings=silence_s is None)
        try:
            with ExitStack() as opened:
                response, set_timeout = opened.enter_context(exchange())
                if response.status == 401 and self.renew(was_refused=True) and not isinstance(body, Iterator):
                    opened.close()
                    response, set_timeout = opened.enter_context(exchange())
                if response.status >= 400:
                    raise error_of_response(response.status, response.read())
                set_timeout(silence_s)
                while True:
                    if self.timeout_s:
                        if (left_s := give_up - clock.monotonic()) <= 0:
                            raise TimeoutError('timed out')
                        set_timeout(left_s)
                    if not (chunk := _read(response, 65_536)):
                        return
                    yield chunk
        except (http.client.HTTPException, ConnectionError, TimeoutError, ssl.SSLError) as e:
            if self.timeout_s and clock.monotonic() >= give_up and (params or {}).get('watch'):
                return  # the server ends it at the same time
            self.close()  # the kept connection may lead to the same failed server
            raise Unreachable(f'{method} {path}: {self._why(e)}') from None

    def wait_for(self, path: str, params: Mapping[str, Any], *, within_s: float) -> None:
        """Get a path whose answer may take longer than ANSWER_S, and discard its body."""
        self.renew()
        try:
            with self._exchange('GET', self._url(path, params), pings=True, within_s=within_s) as (response, _):
                if response.status >= 400:
                    raise error_of_response(response.status, response.read())
        except (http.client.HTTPException, ConnectionError, TimeoutError, ssl.SSLError) as e:
            raise Unreachable(f'GET {path}: {self._why(e)}') from None

    @contextmanager
    def _exchange(
        self,
        method: str,
        url: str,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
        *,
        pings: bool,
        within_s: float = 0,
    ) -> Iterator[tuple[Response, Callable[[float | None], None]]]:
        """Send a request on a new connection. Yields the response, and a function that sets the timeout of its reads.

        pings:  use HTTP/2 if the server has it and the request has no body, and else the probes of TCP.
        """
        offers_http2 = pings and body in (None, b'')
        with closing(self._open(offers_http2=offers_http2)) as connection:
            sock = connection.sock  # the connection forgets it if the answer says that it will be closed
            if within_s:
                sock.settimeout(within_s)
            if not (hasattr(sock, 'selected_alpn_protocol') and sock.selected_alpn_protocol() == 'h2'):
                if pings:
                    keep_alive(tcp_of(sock), connection.host, backpressure=True)
                with self._send(connection, method, url, body, headers) as response:
                    yield response, sock.settimeout
                return
            from kclient.blocking.http2 import Http2Exchange  # noqa: PLC0415 — most commands have no stream

            authority = join_address(_encoded(connection.host).decode(), connection.port)
            pseudo = {':method': method, ':scheme': 'https', ':authority': authority, ':path': url}
            named = (*pseudo.items(), *self._headers(), *(headers or {}).items())
            request = [(name.lower().encode(), value.strip().encode(errors='surrogateescape')) for name, value in named]
            connection.sock = None
            with closing(Http2Exchange(sock, request)) as exchange:
                exchange.begin()
                self._log(method, url, exchange)
                yield exchange, exchange.settimeout

    def upgrade(
        self, path: str, params: Mapping[str, Any], protocol: str, headers: Mapping[str, str]
    ) -> tuple[socket.socket, dict[str, str]]:
        """Switch a new connection to a protocol. Returns its socket, and the answer's headers by lower-case names."""
        self.renew()
        connection = self._open()
        connection.response_class = WithoutReadAhead
        url = urlsplit(self.server).path + _url(path, params)  # the time limit is not for what follows the upgrade
        try:
            response = self._send(
                connection, 'GET', url, None, {'Connection': 'Upgrade', 'Upgrade': protocol, **headers}
            )
            if response.status != 101:
                raise error_of_response(response.status, response.read())
            sock, connection.sock = connection.sock, None
            return sock, {name.lower(): value for name, value in response.getheaders()}
        except (http.client.HTTPException, ConnectionError, TimeoutError, ssl.SSLError) as e:
            raise Unreachable(f'GET {path}: {self._why(e)}') from None
        finally:
            connection.close()

    def lines(
        self,
        path: str,
        params: Mapping[str, Any] | None = None,
        *,
        accept: str = JSON,
        body: Any = None,
        silence_s: float | None = None,
    ) -> Iterator[bytes]:
        """The stream cut at newlines (watch frames)."""
        rest = b''
        for chunk in self.stream(path, params, {'Accept': accept}, body, silence_s=silence_s):
            *whole, rest = (rest + chunk).split(b'\n')
            yield from (line for line in whole if line.strip())

    def _send(
        self,
        connection: http.client.HTTPConnection,
        method: str,
        url: str,
        body: Any,
        headers: Mapping[str, str] | None,
    ) -> http.client.HTTPResponse:
        chunked = isinstance(body, Iterator)
        data = body if body is None or chunked or isinstance(body, bytes) else json.dumps(body).encode()
        if chunked:
            content = {'Content-Type': 'application/octet-stream', 'Transfer-Encoding': 'chunked'}
        else:
            content = {'Content-Type': JSON, 'Content-Length': str(len(data))} if data is not None else {}
        connection.putrequest(method, url, skip_accept_encoding=True)
        for name, value in (*self._headers(), *{**content, **(headers or {})}.items()):
            connection.putheader(name, value.encode(errors='surrogateescape'))
        connection.endheaders(data, encode_chunked=chunked)
        response = connection.getresponse()
        self._log(method, url, response)
        return response

    def _log(self, method: str, url: str, response: Response) -> None:
        self.log(f'{method} {without_login(self.server)}{url} {response.status} {response.reason}')

    def _connection(self) -> http.client.HTTPConnection:
        """The kept connection, or a new one if the server has closed it meanwhile."""
        if self._kept is None or self._kept.sock is None or is_spent(self._kept.sock):
            self.close()
            self._kept = self._open()
            self._kept.response_class = OnKeptConnection
        return self._kept

    def _url(self, path: str, params: Mapping[str, Any] | None) -> str:
        """The request's URL path, below any path in the server's own URL."""
        limit = {'timeout': f'{self.timeout_s:g}s'} if self.timeout_s else {}
        return urlsplit(self.server).path + _url(path, {**(params or {}), **limit})

    def _open(self, *, offers_http2: bool = False) -> http.client.HTTPConnection:
        problem = ''
        tls = self.config.ssl_context() if offers_http2 else self._tls
        if tls and offers_http2:
            tls.set_alpn_protocols(('h2', 'http/1.1'))
        for server in sorted(self.config.servers, key=self._silent.__contains__):
            url = urlsplit(server)
            host = url.hostname or ''
            port = url.port or (443 if url.scheme == 'https' else 80)
            try:
                proxy = proxy_for(server, self.config.proxy)
                connection = self._connect(host, port, tls if url.scheme == 'https' else None, proxy)
                self.server = server
                return connection
            except ConfigError as e:
                raise CommandError(str(e)) from None
            except ssl.SSLCertVerificationError as e:
                why = f'failed to verify certificate: {e.verify_message}'
                problem = problem or f'Unable to connect to the server: tls: {why}'
            except ConnectionRefusedError:
                problem = problem or self._refusal(join_address(host, port))
            except ssl.SSLError as e:
                problem = problem or self._expiry(e) or f'Unable to connect to the server: tls: {e.reason or e}'
            except OSError as e:
                self._silent.add(server)
                problem = problem or f'Unable to connect to the server: {join_address(host, port)}: {e}'
        raise Unreachable(problem or 'the kubeconfig names no server')

    def _why(self, e: Exception) -> str:
        """Describe a connection error. With TLS 1.3, a server refuses a client certificate only after the request."""
        if isinstance(e, ssl.SSLError):
            return self._expiry(e) or f'the server closed the connection: tls: {e.reason or e}'
        return (isinstance(e, ConnectionError) and self._expiry(e)) or str(e) or type(e).__name__

    def _expiry(self, e: OSError) -> str:
        """The date and the remedy if the client certificate has expired; else empty. Some servers send no alert."""
        if not self.config.client_cert or isinstance(e, ssl.SSLCertVerificationError):
            return ''
        from kclient.certificates import validity_period  # noqa: PLC0415 — it loads `cryptography`, which a command can spare

        _, end = validity_period(self.config.client_cert)
        if end > RealClock().wall():
            return ''
        return (
            f"the kubeconfig's client certificate expired on {end:%Y-%m-%d}. "
            'For a Kubeling cluster, `kctl cluster kubeconfig --user NAME` on its server prints a new kubeconfig'
        )

    def _refusal(self, address: str) -> str:
        refused = f'The connection to the server {address} was refused'
        why = self.why_refused()
        return f'{refused}. {why}' if why else f'{refused} - did you specify the right host or port?'

    def _connect(self, host: str, port: int, tls: ssl.SSLContext | None, proxy: str) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection(host, port, timeout=ANSWER_S)
        connect_s = min(CONNECT_S, self.timeout_s or CONNECT_S)
        try:
            raw = self._dial(host, port, tls, proxy=proxy, within_s=connect_s)
        except SelfIssued as e:
            if not e.trust_if_signed(self._env.clock.wall()):
                raise
            raw = self._dial(host, port, tls, proxy=proxy, within_s=connect_s)
        raw.settimeout(self.timeout_s or ANSWER_S)
        connection.sock = raw
        return connection

    def _dial(self, host: str, port: int, tls: ssl.SSLContext | None, *, proxy: str, within_s: float) -> socket.socket:
        name = self.config.server_name or host
        if proxy:
            from kclient.blocking.proxied import through  # noqa: PLC0415 — most commands meet no proxy

            return through(proxy, (host, port), tls, name, within_s, proxy_tls=tls and self._tls)
        raw = socket.create_connection((_encoded(host), port), timeout=within_s)
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return tls.wrap_socket(raw, server_hostname=_encoded(name)) if tls else raw  # a failure closes the socket


def http_for_command(config: ClientConfig, command: str, acting_as: Headers = ()) -> Http:
    """A connection whose writes name the command as their cause."""
    own = ('User-Agent', f'kctl/{__version__}'), (causes.CAUSE_HEADER, causes.Cause(command).header())
    return Http(config, [*own, *acting_as])


def _encoded(host: str) -> Any:
    """A host's name as sockets take it. For a string they load the tables of IDNA, even if it is ASCII."""
    return host.encode('ascii' if host.isascii() else 'idna')


def _read(response: Response, bytes_max: int = 0) -> bytes:
    """The whole body; with a limit, the next piece, which is empty at the end. Raises ConnectionError if it was cut."""
    try:
        data = response.read1(bytes_max) if bytes_max else response.read()
        if data or not response.length:  # `read1` does not compare the body with its Content-Length
            return data
    except http.client.IncompleteRead:
        pass
    response.close()
    raise ConnectionError('unexpected EOF')


def _url(path: str, params: Mapping[str, Any] | None) -> str:
    given = {k: v for k, v in (params or {}).items() if v not in (None, '', False)}
    given = {k: 'true' if v is True else v for k, v in given.items()}
    url = quote(path, safe="/:@!$&'()*+,;=~", errors='surrogateescape')
    query = urlencode(given, doseq=True, errors='surrogateescape')
    return f'{url}?{query}' if query else url
