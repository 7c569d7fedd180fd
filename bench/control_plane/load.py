"""The load generator: clients that send their next request when the last is answered, and watchers that count events.

It runs on callbacks, decodes no object, and is the same for every side.
"""

import math
import select
import socket
import ssl
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial

from bench.common import now
from bench.control_plane.wires import JSON, Call, Connection, Http1, Http2, Wire, WrongAnswer

PATIENCE_S = 60.0
"""How long a server may be silent."""
RECORD_BYTES, RECORDS_MAX = 16 * 1024, 16
"""The size of a full TLS record, and how many of them a connection may deliver before the others have their turn."""
KEPT_BYTES = 32 * 1024
"""How many of a response's first bytes are kept, to check them for `Call.mark`."""


@dataclass(frozen=True)
class Account:
    """An API server on loopback, and the token with which it is loaded."""

    port: int
    authority: str
    """The certificates to trust, as PEM."""
    token: str


class Session:
    """The connections of one measurement, and the loop that reads them. Its methods raise WrongAnswer.

    asyncio's TLS copies each byte several times, which would bound lists and watches. So the sockets are read directly.
    """

    def __init__(self, account: Account, wire: Wire) -> None:
        self.wire = wire
        self._account = account
        self._tls = ssl.create_default_context(cadata=account.authority)
        self._tls.set_alpn_protocols(['h2' if wire.http2 else 'http/1.1'])
        self._poll = select.epoll()
        self._opened: dict[int, tuple[ssl.SSLSocket, Connection]] = {}

    def connect(self, clients: int) -> list[Connection]:
        """A connection for each client. With HTTP/2 they share connections, as the goroutines of client-go do."""
        sharing = Http2.STREAMS if self.wire.http2 else 1
        opened = [self._dial() for _ in range(0, clients, sharing)]
        self.calls(opened, iter([Call(b'GET', b'/livez', b'ok')] * len(opened)))
        return [opened[n // sharing] for n in range(clients)]

    def _dial(self) -> Connection:
        port = self._account.port
        token = self._account.token.encode()
        fields = (b'accept', self.wire.media), (b'user-agent', b'bench/v1'), (b'authorization', b'Bearer ' + token)
        with socket.create_connection(('127.0.0.1', port), PATIENCE_S) as plain:
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock = self._tls.wrap_socket(plain, server_hostname='127.0.0.1')
        sock.setblocking(False)
        connection = (Http2 if self.wire.http2 else Http1)(partial(_write, sock), b'127.0.0.1:%d' % port, fields)
        self._opened[sock.fileno()] = sock, connection
        self._poll.register(sock, select.EPOLLIN)
        return connection

    def calls(self, clients: Sequence[Connection], calls: Iterator[Call], seconds: float = math.inf) -> list[float]:
        """Send calls until they or the seconds run out, and return their latencies."""
        times = list[float]()
        deadline = now() + seconds
        active = len(clients)

        def proceed(caller: Caller) -> None:
            nonlocal active
            if now() < deadline and (call := next(calls, None)):
                caller.send(call)
            else:
                active -= 1

        for connection in clients:
            proceed(Caller(connection, times, proceed))
        self.until(lambda: not active)
        return times

    def until(self, is_done: Callable[[], bool]) -> None:
        """Pass what arrives to the connections."""
        while not is_done():
            ready = self._poll.poll(PATIENCE_S)
            if not ready:
                raise WrongAnswer(f'an answer or an event is missing after {PATIENCE_S:.0f} s')
            for number, _ in ready:
                sock, connection = self._opened[number]
                _read(sock, connection)

    def close(self) -> None:
        self._poll.close()
        for sock, _ in self._opened.values():
            sock.close()


def _read(sock: ssl.SSLSocket, connection: Connection) -> None:
    """Read TLS records while they are full. OpenSSL does not read ahead, so the poll reports any that remain."""
    for _ in range(RECORDS_MAX):
        try:
            data = sock.read(RECORD_BYTES)
        except ssl.SSLWantReadError:
            return
        if not data:
            raise WrongAnswer('the server closed a connection')
        connection.read(data)
        if len(data) < RECORD_BYTES:
            return


def _write(sock: ssl.SSLSocket, data: bytes) -> None:
    while data:
        try:
            data = data[sock.write(data) :]
        except ssl.SSLWantWriteError:
            poll = select.poll()
            poll.register(sock, select.POLLOUT)
            if not poll.poll(PATIENCE_S * 1000):
                raise WrongAnswer(f'the server has read nothing for {PATIENCE_S:.0f} s') from None


class Caller:
    """One client of the load generator. It checks each answer, notes its latency in `times`, and calls `proceed`."""

    def __init__(self, connection: Connection, times: list[float], proceed: Callable[[Caller], None]) -> None:
        self._connection = connection
        self._times = times
        self._proceed = proceed

    def send(self, call: Call) -> None:
        self._call = call
        self._body = b''
        self._size = 0
        self._began = now()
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
        self._proceed(self)


class Audience:
    """Watchers of one collection. All of them get the same events in the same order."""

    def __init__(self, session: Session, on_delivered: Callable[[], None]) -> None:
        self.session = session
        self.on_delivered = on_delivered
        self.size = self.opened = 0
        self.arrivals: list[list[float]] = []
        """For each event, when it reached each watcher."""
        self.delivered = 0
        """How many events have reached all watchers."""

    def watch(self, path: bytes, watchers: int) -> None:
        """Open the watches one by one, so that flow control refuses none."""
        self.size = watchers
        for n, connection in enumerate(self.session.connect(watchers), 1):
            connection.send(Call(b'GET', path), Watcher(self))
            self.session.until(lambda n=n: self.opened == n)


class Watcher:
    """Finds the ends of events: a newline in JSON, and by the length before each event in protobuf."""

    def __init__(self, audience: Audience) -> None:
        self._audience = audience
        self._count = self._lines if audience.session.wire.media == JSON else self._frames
        self._seen = self._missing = 0
        self._prefix = self._last = b''

    def on_head(self) -> None:
        self._audience.opened += 1

    def on_data(self, data: bytes) -> None:
        self._last = data or self._last
        audience = self._audience
        first = self._seen
        at = now()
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
        at = self._missing
        end = len(data)
        count = int(0 < at <= end)
        while at + 4 <= end:
            at += 4 + int.from_bytes(data[at : at + 4])
            count += at <= end
        self._missing = max(at - end, 0)
        self._prefix = data[at:]
        return count


class Broadcast:
    """Writers whose changes go to all watchers.

    A writer goes on when its change has reached every watcher, so no watcher falls behind and is dropped. The n-th
    event counts as that of the n-th write.
    """

    def __init__(self, session: Session, changes: Iterator[Call]) -> None:
        self._session = session
        self._changes = changes
        self._audience = Audience(session, self._write)
        self._idle: list[Caller] = []
        self._sent: list[float] = []
        self._writers = 0
        self._deadline = 0.0

    def open(self, path: bytes, watchers: int, writers: int) -> None:
        self._writers = writers
        self._idle = [Caller(connection, [], self._answered) for connection in self._session.connect(writers)]
        self._audience.watch(path, watchers)

    def run(self, seconds: float) -> None:
        """Write for `seconds`, then wait until all watchers have all events. Raises WrongAnswer."""
        self._deadline = now() + seconds
        self._write()
        audience = self._audience
        sent = self._sent
        self._session.until(lambda: len(self._idle) == self._writers and audience.delivered >= len(sent))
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
            return
        while self._idle and len(self._sent) - self._audience.delivered < self._writers:
            self._sent.append(now())
            self._idle.pop().send(next(self._changes))
