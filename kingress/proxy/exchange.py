"""One request on its way: rule, filters, endpoint, retries, both bodies with back pressure, and timeouts."""

import asyncio
import copy
import os
import ssl
from binascii import hexlify
from collections.abc import Awaitable, Iterator

from kcore.tasks import start_detached
from kingress.proxy.http1 import tunnel
from kingress.proxy.peers import Downstream, Upstream
from kingress.proxy.pool import NoRoom
from kingress.proxy.session import IDLE_S, Session
from kingress.routing.messages import (
    METHODS,
    UNKNOWN_LENGTH,
    Filter,
    Malformed,
    Request,
    Response,
    Slot,
    answer,
)
from kingress.routing.nginx import BODY_BYTES, IDLE_WEBSOCKET, LARGE_RESPONSE_HEAD, PLAIN_HTTP2, NginxCheck
from kingress.routing.paths import normalise_path
from kingress.routing.table import Address, Backend, RoutingRule, RuleLimits

HELD_UPLOADS_MAX = 128
"""The most uploads that a listener holds back until they are complete, each up to 1 MiB. Further ones are streamed."""
MIRRORS_MAX = 256
"""The most mirrored requests in flight. Further copies are dropped, so they slow no client."""
MIRROR_BYTES_MAX = 1 << 20
"""The most bytes by which a mirrored request may lag before it is dropped."""
MIRROR_LIMITS = RuleLimits(total_s=30)
_UNROUTED = RoutingRule(())
_FORWARDED = METHODS - {b'CONNECT'}
_IDEMPOTENT = frozenset({b'GET', b'HEAD', b'OPTIONS', b'PUT', b'DELETE', b'TRACE'})


class Exchange:
    """One request and its response, between a client and a backend."""

    _backend: Backend
    _slot: Slot | None = None

    def __init__(self, session: Session, down: Downstream, request: Request) -> None:
        self._session = session
        self._down = down
        self._request = request
        self._rule = _UNROUTED
        self._up: Upstream | None = None
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._tried: tuple[Address, ...] = ()
        self._mirrors: tuple[_Mirror, ...] = ()
        self._failure = 503, 'has no ready endpoint'
        self._passed = 0
        """The number of bytes of the request body that were sent to the backend and are no longer kept."""
        self._quiet_s = 0
        self._reused = self._responding = self._done = self._client_full = False
        self._needs_cleanup = False
        """Whether there is a timer, a mirror or a slot."""

    def start(self) -> None:
        request = self._request
        session = self._session
        own_headers = request.headers
        try:
            if request.method not in _FORWARDED:
                _check_method(request.method)
            normalise_path(request)
            request.headers = b'%bX-Request-ID: %b\r\n%bX-Forwarded-Host: %b\r\n' % (
                own_headers,
                request.id or hexlify(session.listener.rng.getrandbits(128).to_bytes(16)),
                session.forwarded,
                request.authority,
            )
            rule = session.listener.site.find(request.authority, session.server_name, request.path, request)
            if rule is None:
                self.fail(404, 'no rule matches this host and path')
                return
            nginx = rule.limits.nginx
            if nginx is not None:
                nginx.on_request(request, own_headers)
                if session.is_plain_http2:
                    nginx.report(PLAIN_HTTP2)
        except Malformed as e:
            self.refuse(e)
            return
        self.follow(rule)

    def follow(self, rule: RoutingRule) -> None:
        self._rule = rule
        backends = rule.backends
        limits = rule.limits
        if len(backends) > 1:
            try:
                self._backend = self._one_of(backends)
            except Malformed as e:
                self.refuse(e)
                return
        else:
            self._backend = backends[0]
        if limits.body_bytes and self._refused_size():
            return
        if limits.total_s:
            text = f'no complete response within {limits.total_s:g} s'
            self._timer = asyncio.get_running_loop().call_later(limits.total_s, self.fail, 504, text)
            self._needs_cleanup = True
        if self._backend.filters:
            self._request.client = self._session.client
            self._request.tls = self._session.tls
            self._request.certificate = self._session.certificate
            self._filter(iter(self._backend.filters))
        else:
            self._forward()

    def _one_of(self, backends: tuple[Backend, ...]) -> Backend:
        """Choose a backend. As in ingress-nginx, a canary gets requests only while both sides have endpoints."""
        listener = self._session.listener
        canary = self._rule.canary
        if canary is None:
            return listener.rng.choices(backends, [backend.weight for backend in backends])[0]
        is_chosen = all(map(listener.pool.endpoints, backends)) and canary(self._request, listener.rng)
        return backends[1] if is_chosen else backends[0]

    def _filter(self, filters: Iterator[Filter]) -> None:
        for apply in filters:
            result = apply(self._request)
            if result is None:
                continue
            if isinstance(result, Response):
                self.on_response(result)
                return
            if not isinstance(result, Slot):
                self._task = start_detached('filter', self._filter_later(result, filters))
                return
            self._slot = result
            self._needs_cleanup = True
        self._forward()

    def _forward(self) -> None:
        request = self._request
        if not request.ended:
            if request.expects_continue:
                self._down.invite()
            if request.length == UNKNOWN_LENGTH and self._holds_upload():
                return
        for backend, share in self._rule.mirrors:
            if self._session.listener.mirrors < MIRRORS_MAX and self._session.listener.rng.random() < share:
                self._mirrors += (_Mirror(self._session, request, backend),)
                self._needs_cleanup = True
        self._try_next()

    def _holds_upload(self) -> bool:
        """Hold back a body of unknown length, as nginx does. So no backend acts on one that then exceeds the limit."""
        nginx = self._rule.limits.nginx
        held = self._session.listener.held_uploads
        is_buffered = nginx and nginx.enforces and nginx.buffers_uploads and not self._backend.wire.http2
        if is_buffered and len(held) < HELD_UPLOADS_MAX:
            held.add(self)
            self._down.throttle(False)
        return self in held

    async def _filter_later(self, result: Awaitable[Response | None], filters: Iterator[Filter]) -> None:
        response = await result
        self._task = None
        if response is None:
            self._filter(filters)
        else:
            self.on_response(response)

    def _try_next(self) -> None:
        backend = self._backend
        pool = self._session.listener.pool
        address = pool.choose(backend, self._request.affinity, self._tried)
        if address is None or (self._tried and len(self._tried) >= self._rule.limits.tries):
            self._without_endpoint()
            return
        self._request.endpoint = address
        up = pool.take(address, backend.wire, self)
        if up:
            self._reused = True
            self._begin(up)
        else:
            self._task = start_detached('connect', self._connect())

    def _without_endpoint(self) -> None:
        fallback = self._backend.fallback
        if fallback is None or self._tried:
            self.fail(self._failure[0], f'the backend {self._failure[1]}')
            return
        self._backend = fallback
        for edit in fallback.filters:
            edit(self._request)
        self._try_next()

    async def _connect(self) -> None:
        self._reused = False
        timeout_s = self._rule.limits.connect_s
        pool = self._session.listener.pool
        try:
            pool.check_share(self._backend)
            up = await pool.open(self._request.endpoint, self._backend.wire, self, timeout_s)
        except NoRoom as e:
            self._task = None
            self.fail(503, str(e))
        except TimeoutError:
            self._retry(504, f'accepted no connection within {timeout_s:g} s')
        except ssl.SSLCertVerificationError:
            self._retry(502, 'has a certificate that its BackendTLSPolicy does not accept')
        except ssl.SSLError:
            self._retry(502, 'failed the TLS handshake')
        except OSError as e:
            self._retry(502, f'is unreachable ({os.strerror(e.errno) if e.errno and e.errno > 0 else e})')
        else:
            self._task = None
            self._down.throttle(False)
            self._begin(up)

    def _retry(self, status: int, why: str) -> None:
        self._task = None
        self._failure = (status, why)
        self._tried = (*self._tried, self._request.endpoint)
        self._try_next()

    def _begin(self, up: Upstream) -> None:
        """Send the request to the backend. One that is complete by now keeps its body, so that it can be sent again."""
        request = self._request
        self._up = up
        if self._client_full:
            up.throttle(True)
        if request.ended:
            up.begin(request)
        else:
            self._down.throttle(False)
            up.begin(request)
            self._passed = len(request.body)
            request.body = b''

    def on_request_body(self) -> None:
        request = self._request
        if self._done or (self._rule.limits.body_bytes and self._refused_size()):
            request.body = b''
            return
        self._quiet_s = 0
        nginx = self._rule.limits.nginx
        if nginx is not None:
            is_answered = self._responding and not self._backend.wire.http2  # nginx does not buffer gRPC
            nginx.on_upload(request, self._passed + len(request.body), is_answered=is_answered)
        for mirror in self._mirrors:
            mirror.follow(request, self._passed)
        if self._up is not None:
            self._up.send(request)
            self._passed = self._passed + len(request.body)
            request.body = b''
        elif self not in self._session.listener.held_uploads:
            self._down.throttle(not request.ended)
        elif request.ended or len(request.body) > BODY_BYTES:
            self._session.listener.held_uploads.remove(self)
            self._try_next()

    def _refused_size(self) -> bool:
        limit = self._rule.limits.body_bytes
        if max(self._request.length, self._passed + len(self._request.body)) > limit:
            self.fail(413, f'the request body exceeds the limit of {limit} bytes')
        return self._done

    def on_response(self, response: Response) -> None:
        up = self._up
        down = self._down
        self._quiet_s = 0
        if response.ended:
            if self._client_full and up is not None:
                up.throttle(False)
            self._up = None
            self._done = True
            if self._needs_cleanup:
                self._stop()
                if not response.upgrade:  # else the end of the tunnel releases it
                    self._release_slot()
        if self._responding:
            down.send(response)
        else:
            nginx = self._rule.limits.nginx
            if (
                nginx is not None
                and len(response.headers) > nginx.response_headers_bytes
                and self._refused_head(nginx, up, response)
            ):
                return
            self._responding = True
            for change in self._request.after:
                change(response)
            if response.status == 204:  # RFC 9110, section 8.6
                response.length = UNKNOWN_LENGTH
            down.begin(response)
            if response.upgrade:
                tunnel(up, down, self, self._rule.limits.read_s if nginx and nginx.enforces else 0)
        response.body = b''

    def _refused_head(self, nginx: NginxCheck, up: Upstream | None, response: Response) -> bool:
        """Judge a response head that exceeds nginx's buffer. Neither gRPC nor a response of its own needs that."""
        if up is None or self._backend.wire.http2:
            return False
        if not nginx.enforces:
            nginx.report(LARGE_RESPONSE_HEAD)
            return False
        if response.upgrade:
            up.abort()
        self.fail(502, "the backend's headers exceed proxy-buffer-size, which is 4k by default")
        return True

    def after_silence(self, seconds: int) -> None:
        """Called when an upgraded connection carries data again."""
        limits = self._rule.limits
        if limits.nginx is not None and 0 < limits.read_s < seconds:
            limits.nginx.report(IDLE_WEBSOCKET)

    def on_backend_lost(self, why: str, *, unprocessed: bool = False) -> None:
        self._up = None
        if self._responding or self._passed or not (unprocessed or self._request.method in _IDEMPOTENT):
            self.fail(502, f'the backend {why}')
        elif self._reused:  # the connection was stale, which says nothing about the endpoint
            self._task = start_detached('connect', self._connect())
        else:
            self._retry(502, why)

    def on_backend_full(self, full: bool) -> None:
        self._quiet_s = 0
        self._down.throttle(full)

    def on_client_full(self, full: bool) -> None:
        self._client_full = full
        self._quiet_s = 0
        if self._up is not None:
            self._up.throttle(full)

    def tick(self) -> None:
        self._quiet_s += 1
        limits = self._rule.limits
        if self._client_full:
            limit = float(IDLE_S)
            status = 408
            text = 'the client read nothing'
        elif self._request.ended or self._responding or self._backend.wire.http2:  # a gRPC stream may stay open
            limit = limits.read_s
            status = 504
            text = 'the backend sent nothing'
        else:
            limit = limits.send_s
            status = 408
            text = 'the request body made no progress'
        if 0 < limit < self._quiet_s:
            self.fail(status, f'{text} for {limit:g} s')

    def refuse(self, error: Malformed) -> None:
        self.fail(error.status, str(error))

    def fail(self, status: int, text: str) -> None:
        self.cancel()
        if self._responding:
            self._down.abort()
        else:
            self.on_response(answer(status, text))

    def cancel(self) -> None:
        """Stop all work for this request."""
        self._stop()
        self._release_slot()

    def _release_slot(self) -> None:
        if self._slot:
            self._slot.release()
            self._slot = None

    def _stop(self) -> None:
        self._session.listener.held_uploads.discard(self)
        up = self._up
        self._up = None
        self._done = True
        if up is not None:
            up.abort()
        for pending in (self._task, self._timer):
            if pending is not None:
                pending.cancel()
        if not self._request.ended:
            for mirror in self._mirrors:
                mirror.abort()


def _check_method(method: bytes) -> None:
    if method == b'CONNECT':
        raise Malformed('this is no forward proxy', 405)
    if method.upper() in METHODS:  # some backends ignore case
        raise Malformed('the method must be in upper case')


class _Mirror:
    """The client of a copy of a request. It discards the response."""

    def __init__(self, session: Session, original: Request, backend: Backend) -> None:
        self._listener = session.listener
        self._request = copy.copy(original)
        self._request.upgrade = b''
        self._request.after = ()
        self._copied = len(original.body)
        self._lag = 0
        self._throttled = False
        self._open = True
        self._listener.mirrors += 1
        self._exchange = Exchange(session, self, self._request)
        self._exchange.follow(RoutingRule((backend,), MIRROR_LIMITS))

    def follow(self, original: Request, offset: int) -> None:
        """Copy the new part of the original's body. offset: where `original.body` begins in the whole body."""
        new = original.body[self._copied - offset :]
        self._copied += len(new)
        self._lag = self._lag + len(new) if self._throttled else 0
        if self._lag > MIRROR_BYTES_MAX:
            self.abort()
        self._request.body += new
        self._request.ended = original.ended
        self._request.trailers = original.trailers
        self._exchange.on_request_body()

    def begin(self, message: Response) -> None:
        if message.ended:
            self.abort()

    send = begin

    def invite(self) -> None:
        """Do nothing: only the original request sends 100 Continue to the client."""

    def throttle(self, on: bool) -> None:
        self._throttled = on

    def abort(self) -> None:
        self._listener.mirrors -= self._open
        self._open = False
        self._exchange.cancel()
