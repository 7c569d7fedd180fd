"""The load generator: clients that send their next request when the last is answered, and watchers that count events.

It runs on callbacks, decodes no object, and is the same for every side.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from dataclasses import dataclass

from bench.common import now
from bench.control_plane.wires import JSON, Call, Connection, Http1, Http2, Wire, WrongAnswer

PATIENCE_S = 120.0
"""How long a measurement may overrun."""
KEPT_BYTES = 32 * 1024
"""An answer's mark is sought in this many of its first bytes."""


@dataclass(frozen=True)
class Account:
    """An API server on loopback, and the token with which it is loaded."""

    port: int
    authority: str
    """The certificates to trust, as PEM."""
    token: str


class Session:
    """The connections of one measurement."""

    def __init__(self, account: Account, wire: Wire) -> None:
        self.wire = wire
        self._account = account
        self._tls = ssl.create_default_context(cadata=account.authority)
        self._tls.set_alpn_protocols(['h2' if wire.http2 else 'http/1.1'])
        self._opened: list[Connection] = []
        self._changed = asyncio.Event()
        self._error: Exception | None = None

    async def connect(self, clients: int) -> list[Connection]:
        """A connection for each client. With HTTP/2 they share connections, as the goroutines of client-go do."""
        kind, sharing = (Http2, Http2.STREAMS) if self.wire.http2 else (Http1, 1)
        port, token = self._account.port, self._account.token.encode()
        fields = (b'accept', self.wire.media), (b'user-agent', b'bench/v1'), (b'authorization', b'Bearer ' + token)
        first = len(self._opened)
        for _ in range(0, clients, sharing):
            connection = kind(b'127.0.0.1:%d' % port, fields, self._fail)
            await asyncio.get_running_loop().create_connection(lambda c=connection: c, '127.0.0.1', port, ssl=self._tls)
            self._opened.append(connection)
        await self.calls(self._opened[first:], iter([Call(b'GET', b'/livez', b'ok')] * (len(self._opened) - first)))
        return [self._opened[first + n // sharing] for n in range(clients)]

    async def calls(self, clients: Sequence[Connection], calls: Iterator[Call], seconds: float = 1e6) -> list[float]:
        """Send calls until they or the seconds run out, and return their latencies. Raises WrongAnswer."""
        times, deadline = list[float](), now() + seconds

        def proceed(caller: Caller) -> None:
            if now() < deadline and (call := next(calls, None)):
                caller.send(call)
            else:
                self.wake()

        callers = [Caller(connection, times, proceed) for connection in clients]
        for caller in callers:
            proceed(caller)
        await self.until(lambda: not any(caller.is_waiting for caller in callers), times)
        return times

    async def until(self, is_done: Callable[[], bool], progress: Sequence[object] = ()) -> None:
        """Wait for a state that `wake` announces, as long as `progress` grows. Raises WrongAnswer."""
        while not (self._error or is_done()):
            self._changed.clear()
            before = len(progress)
            try:
                await asyncio.wait_for(self._changed.wait(), PATIENCE_S)
            except TimeoutError:
                if len(progress) == before:
                    raise WrongAnswer(f'an answer or an event is missing after {PATIENCE_S:.0f} s') from None
        if self._error:
            raise WrongAnswer(str(self._error)) from self._error

    def wake(self) -> None:
        self._changed.set()

    def _fail(self, error: Exception) -> None:
        self._error = self._error or error
        self.wake()

    def close(self) -> None:
        for connection in self._opened:
            connection.transport.abort()


class Caller:
    """One client. It checks each answer, notes its latency in `times`, and calls `proceed`."""

    def __init__(self, connection: Connection, times: list[float], proceed: Callable[[Caller], None]) -> None:
        self._connection, self._times, self._proceed = connection, times, proceed
        self.is_waiting = False

    def send(self, call: Call) -> None:
        self._call, self._body, self._size, self._began, self.is_waiting = call, b'', 0, now(), True
        self._connection.send(call, self)

    def on_head(self) -> None:
        pass

    def on_data(self, data: bytes) -> None:
        if self._size < KEPT_BYTES:
            self._body += data
        self._size += len(data)

    def on_end(self) -> None:
        call = self._call
        if call.mark not in self._body or self._size < call.size_min:
            asked = (call.method + b' ' + call.path).decode()
            raise WrongAnswer(f'{asked} was answered with {self._size} bytes: {self._body[:500]!r}')
        self._times.append(now() - self._began)
        self.is_waiting = False
        self._proceed(self)


class Audience:
    """Watchers of one collection. All of them get the same events in the same order."""

    def __init__(self, session: Session, on_delivered: Callable[[], None]) -> None:
        self.session, self.on_delivered = session, on_delivered
        self.size = self.opened = 0
        self.arrivals: list[list[float]] = []
        """For each event, when it reached each watcher."""
        self.delivered = 0
        """How many events have reached all watchers."""

    async def watch(self, path: bytes, watchers: int) -> None:
        """Open the watches one by one, so that flow control refuses none."""
        self.size = watchers
        for n, connection in enumerate(await self.session.connect(watchers), 1):
            connection.send(Call(b'GET', path), Watcher(self))
            await self.session.until(lambda n=n: self.opened == n)


class Watcher:
    """Finds the ends of events: a newline in JSON, and by the length before each event in protobuf."""

    def __init__(self, audience: Audience) -> None:
        self._audience = audience
        self._count = self._lines if audience.session.wire.media == JSON else self._frames
        self._seen = self._missing = 0
        self._prefix = self._last = b''

    def on_head(self) -> None:
        self._audience.opened += 1
        self._audience.session.wake()

    def on_data(self, data: bytes) -> None:
        self._last = data or self._last
        audience, first, at = self._audience, self._seen, now()
        self._seen += self._count(data)
        for number in range(first, self._seen):
            if number == len(audience.arrivals):
                audience.arrivals.append([])
            arrivals = audience.arrivals[number]
            arrivals.append(at)
            if len(arrivals) == audience.size:
                audience.delivered += 1
                audience.on_delivered()

    def on_end(self) -> None:
        raise WrongAnswer(f'a watch ended after {self._seen} events, with {self._last[-500:]!r}')

    def _lines(self, data: bytes) -> int:
        count = at = 0
        while at := data.find(10, at) + 1:
            count += 1
        return count

    def _frames(self, data: bytes) -> int:
        data = self._prefix + data
        at, end = self._missing, len(data)
        count = int(0 < at <= end)
        while at + 4 <= end:
            at += 4 + int.from_bytes(data[at : at + 4])
            count += at <= end
        self._missing, self._prefix = max(at - end, 0), data[at:]
        return count


class Broadcast:
    """Writers whose changes go to all watchers.

    A writer goes on when its change has reached every watcher, so no watcher falls behind and is dropped. The n-th
    event counts as that of the n-th write.
    """

    def __init__(self, session: Session, changes: Iterator[Call]) -> None:
        self._session, self._changes = session, changes
        self._audience = Audience(session, self._write)
        self._idle: list[Caller] = []
        self._sent: list[float] = []
        self._writers, self._deadline = 0, 0.0

    async def open(self, path: bytes, watchers: int, writers: int) -> None:
        self._writers = writers
        self._idle = [Caller(connection, [], self._answered) for connection in await self._session.connect(writers)]
        await self._audience.watch(path, watchers)

    async def run(self, seconds: float) -> None:
        """Raises WrongAnswer."""
        self._deadline = now() + seconds
        self._write()
        audience, sent = self._audience, self._sent
        await self._session.until(lambda: len(self._idle) == self._writers and audience.delivered >= len(sent), sent)
        if len(audience.arrivals) != len(sent):
            raise WrongAnswer(f'{len(sent)} writes caused {len(audience.arrivals)} events')

    def latencies(self) -> list[float]:
        """For each event and watcher, the time from the write's start to the delivery."""
        return [at - began for began, times in zip(self._sent, self._audience.arrivals, strict=True) for at in times]

    def _answered(self, caller: Caller) -> None:
        self._idle.append(caller)
        self._write()

    def _write(self) -> None:
        if now() > self._deadline:
            self._session.wake()
            return
        while self._idle and len(self._sent) - self._audience.delivered < self._writers:
            self._sent.append(now())
            self._idle.pop().send(next(self._changes))


@contextlib.asynccontextmanager
async def session(account: Account, wire: Wire) -> AsyncIterator[Session]:
    with contextlib.closing(Session(account, wire)) as opened:
        yield opened
