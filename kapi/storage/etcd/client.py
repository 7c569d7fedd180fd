"""Calls to an etcd cluster: one connection, the next member when it fails, and a login when the token has expired.

Errors are recognised by their text, as etcd's own client does. Source: etcd's api/v3rpc/rpctypes/error.go.
"""

import asyncio
import os
import ssl
from collections.abc import AsyncGenerator, Callable

from kapi.storage.base import Compacted, FutureRevision, StorageError, StorageFull, StorageUnavailable, ValueTooLarge
from kapi.storage.etcd import messages
from kapi.storage.etcd.settings import Settings
from kcore import textfile
from kcore.backoff import Backoff
from kcore.env import Env
from kcore.etcd import messages as pb
from kcore.ip import join_address
from kcore.network.grpc.client import Channel, Metadata
from kcore.network.grpc.status import Code, GrpcError
from kcore.network.tls import Identity

ATTEMPT_S = 2.0
"""The timeout of a connection, and of the first reply.

etcd itself waits 7 s for a write that a dead leader has dropped.
"""
LIST_S = 60.0
CALLS_MAX = 128
"""The most calls in flight. Further calls wait, so that a burst does not make a healthy member look silent."""
ERRORS: dict[str, type[StorageError]] = {
    'has been compacted': Compacted,
    'is a future revision': FutureRevision,
    'database space exceeded': StorageFull,
    'request is too large': ValueTooLarge,
    'larger than max': ValueTooLarge,
    'too many requests': StorageUnavailable,
    'lease not found': StorageUnavailable,
}
STALE_TOKEN = ('invalid auth token', 'revision of auth store is old', 'user name is empty')
TRANSIENT = (Code.CANCELLED, Code.UNKNOWN, Code.DEADLINE_EXCEEDED, Code.UNAVAILABLE)


class EtcdDenied(StorageError):
    """etcd refuses the user."""


class Client:
    def __init__(self, settings: Settings, env: Env) -> None:
        self._settings = settings
        self._env = env
        pair = (settings.cert, settings.key or settings.cert) if settings.cert else None
        self._identity = Identity(env, pair, (settings.ca,)) if settings.ca else None
        self._channel: Channel | None = None
        self._opening = asyncio.Lock()
        self._slots = asyncio.Semaphore(CALLS_MAX)
        self._turn = -1
        self._address = ''
        self._problems: dict[str, str] = {}
        self._token: bytes | None = None if settings.user else b''
        """The authentication token; None if a login is due."""

    def close(self) -> None:
        if self._channel is not None:
            self._channel.close('the client was closed')

    async def range(
        self,
        key: bytes,
        end: bytes = b'',
        *,
        limit: int = 0,
        revision: int = 0,
        count_only: bool = False,
        patience_s: float = ATTEMPT_S,
    ) -> messages.Range:
        request = messages.range_request(key, end, limit, revision, count_only=count_only)
        return messages.range_reply(await self.call(messages.RANGE, request, patience_s=patience_s))

    async def count(self, key: bytes, end: bytes) -> int:
        return (await self.range(key, end, count_only=True, patience_s=LIST_S)).total

    async def lease_grant(self, ttl_s: int) -> int:
        reply = await self.call(messages.GRANT, pb.LeaseGrantRequest(TTL=ttl_s).SerializeToString())
        return int(pb.LeaseGrantResponse.FromString(reply).ID)

    async def compact(self, revision: int) -> None:
        await self.call(messages.COMPACT, pb.CompactionRequest(revision=revision).SerializeToString())

    async def call(
        self, path: bytes, request: bytes, *, patience_s: float = ATTEMPT_S, on_doubt: Callable[[], None] = lambda: None
    ) -> bytes:
        """Make a call, and repeat it until the deadline.

        `on_doubt` is called when an attempt failed but may have taken effect.
        """
        deadline = asyncio.get_running_loop().time() + self._settings.deadline_s
        async with self._slots:
            return await self._repeat(path, request, deadline, patience_s, on_doubt)

    async def _repeat(
        self, path: bytes, request: bytes, deadline: float, patience_s: float, on_doubt: Callable[[], None]
    ) -> bytes:
        backoff = Backoff(0.02, 0.25, self._env.rng)
        while asyncio.get_running_loop().time() < deadline:
            channel = None
            token = None
            try:
                channel = await self._open(deadline)
                token = self._token
                async with (
                    asyncio.timeout(patience_s),
                    channel.call(path, request, self._metadata(path), unary=True) as call,
                ):
                    reply = await call.only()
            except (OSError, GrpcError) as e:
                self._recover(e, channel, token)
                if channel is not None:
                    on_doubt()
                    patience_s *= 2 if isinstance(e, TimeoutError) else 1
            else:
                self._problems.clear()
                return reply
            await asyncio.sleep(backoff.next())
        problems = '; '.join(f'{address}: {problem}' for address, problem in self._problems.items())
        raise StorageUnavailable(f'etcd is unavailable ({problems or "no reply in time"})')

    async def watch(self, key: bytes, end: bytes, revision: int) -> AsyncGenerator[list[messages.KeyChange]]:
        """Yield etcd's changes from `revision` on, until the member fails or a login is due.

        Raises Compacted, EtcdDenied.
        """
        channel = None
        token = None
        request = messages.watch_request(key, end, revision)
        try:
            channel = await self._open(None)
            token = self._token
            async with channel.call(messages.WATCH, request, self._metadata(messages.WATCH), unary=False) as call:
                while not (reply := messages.watch_reply(await call.read())).cancelled:
                    if reply.changes:
                        yield reply.changes
        except (OSError, GrpcError) as e:
            self._recover(e, channel, token)
            return
        if reply.compacted:
            raise Compacted(oldest=reply.compacted)
        if not reply.reason.endswith((*STALE_TOKEN, 'permission denied')):
            raise StorageUnavailable(f'etcd cancelled the watch: {reply.reason}')
        # etcd refuses a new watch in `cancel_reason` (server/etcdserver/api/v3rpc/watch.go), and 3.4 does not tell a
        # stale token from a lack of rights there. A read of the same keys logs in again, or raises EtcdDenied.
        await self.range(key, end, limit=1, patience_s=LIST_S)

    def _metadata(self, path: bytes) -> Metadata:
        """The gRPC metadata of a call.

        With `hasleader`, a member that is cut off refuses calls and ends its watches.
        """
        leader = [] if path == messages.STATUS else [(b'hasleader', b'true')]
        return [*leader, (b'token', self._token)] if self._token else leader

    def _recover(self, e: Exception, channel: Channel | None, token: bytes | None) -> None:
        """Prepare the next attempt. Raises StorageError if it would fail in the same way."""
        text = str(e)
        user = self._settings.user
        if isinstance(e, GrpcError):
            if text.endswith(STALE_TOKEN):
                if not user:
                    raise EtcdDenied('etcd requires a user; add user=NAME&password_file=FILE to the URL') from e
                if self._token == token:
                    self._token = None
                return
            if 'authentication failed' in text:
                raise EtcdDenied(
                    f'etcd rejects the user {user} with the password in {self._settings.password_file}'
                ) from e
            if 'permission denied' in text:
                raise EtcdDenied(f'etcd denies access; the user needs readwrite on {self._settings.prefix}/') from e
            kind = next((kind for part, kind in ERRORS.items() if part in text), None)
            if kind or (e.code not in TRANSIENT and 'learner' not in text):
                raise (kind or StorageError)(text) from e
        if channel is not None and not channel.failure:
            self._give_up(e)

    def _give_up(self, e: Exception) -> None:
        self._problems[self._address] = _explain(e)
        self.close()

    async def _open(self, deadline: float | None) -> Channel:
        if self._channel is not None and not self._channel.failure and self._token is not None:
            return self._channel
        async with asyncio.timeout_at(deadline), self._opening:
            try:
                if self._channel is None or self._channel.failure:
                    async with asyncio.timeout(ATTEMPT_S):
                        self._channel = await self._connect()
                if self._token is None:
                    async with asyncio.timeout(2 * ATTEMPT_S):  # bcrypt is slow
                        self._token = await self._log_in(self._channel)
            except (OSError, GrpcError) as e:
                self._give_up(e)
                raise
            return self._channel

    async def _connect(self) -> Channel:
        self._turn = (self._turn + 1) % len(self._settings.endpoints)
        host, port = self._settings.endpoints[self._turn]
        self._address = join_address(host, port)
        tls = self._identity.client() if self._identity else None
        if tls is not None:
            tls.set_alpn_protocols(['h2'])
        channel = Channel(self._address, secure=tls is not None)
        await self._env.net.connect(lambda: channel, host, port, tls=tls)
        try:
            await channel.ready()
        except ConnectionError as e:
            hint = 'a client certificate that it trusts (cert, key)' if tls else 'TLS (ca)'
            raise ConnectionError(f'{e}, perhaps because it requires {hint}') from e
        except asyncio.CancelledError:
            channel.close('no reply in time')
            raise
        return channel

    async def _log_in(self, channel: Channel) -> bytes:
        """Log in, and return the token.

        The password file is read each time, so that it can be changed without a restart.
        """
        file = self._settings.password_file
        assert file is not None
        try:
            password = textfile.decode(self._env.disk.read(file), file, 'surrogateescape').rstrip('\r\n')
        except OSError as e:
            raise EtcdDenied(f'{file}: {e.strerror}') from e
        except textfile.NotUtf8 as e:
            raise EtcdDenied(str(e)) from None
        request = messages.login_request(self._settings.user, password.encode(errors='surrogateescape'))
        try:
            reply = await channel.unary(messages.AUTHENTICATE, request, self._metadata(messages.AUTHENTICATE))
            return str(pb.AuthenticateResponse.FromString(reply).token).encode()
        except GrpcError as e:
            if 'authentication is not enabled' not in str(e):
                raise
            return b''


def _explain(e: Exception) -> str:
    if isinstance(e, ssl.SSLCertVerificationError):
        return f'its certificate is not trusted: {e.verify_message}'
    if isinstance(e, ssl.SSLError) and 'ALERT' in str(e):
        return (
            f'TLS failed with {e.reason}, perhaps because it requires a client certificate that it trusts (cert, key)'
        )
    if isinstance(e, ConnectionError):
        return os.strerror(e.errno).lower() if e.errno else str(e) or 'the TLS handshake failed'
    return str(e) or 'no reply in time'
