"""Upgraded connections: two-way byte streams after `101 Switching Protocols`.

`take_over` takes such a connection from the HTTP server that accepted it, `dial_upgrade` asks another server for one.
Both give a `DuplexStream`: reading stops while received data are unread, writing waits while the other side does not
read. Source: RFC 9110 §7.8; apimachinery pkg/util/proxy/upgradeaware.go.
"""

import asyncio
import contextlib
import re
import ssl
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import cast

from aiohttp import web
from multidict import CIMultiDict

from kcore import tasks
from kcore.env.net import Network, keep_alive
from kcore.network.endings import InputEnding, close_in_order, connect, reset, until_sent

READ_BUFFER_BYTES = 256 * 1024
"""Most received bytes that are buffered. More is left in the kernel, which slows the sender."""
HEAD_BYTES_MAX = 64 * 1024
"""Longest answer head taken from a dialled server."""
Headers = Iterable[tuple[str, str]]


class UpgradeError(Exception):
    """The other side closed the connection or answered nonsense."""


class DuplexStream(asyncio.Protocol):
    """A two-way byte stream on an upgraded connection."""

    ending: InputEnding

    def __init__(self, *, half_open: bool = False) -> None:
        """half_open: sending may go on after the other side has ended its own. TLS does not allow that."""
        self._half_open = half_open
        self._transport: asyncio.Transport | None = None
        self._before: asyncio.BaseProtocol | None = None
        self._buffer = bytearray()
        self._arrived = asyncio.Event()
        self._writable = asyncio.Event()
        self._writable.set()
        self._discards = False
        self.ended = asyncio.Event()
        """All input has arrived. Some may not have been received yet."""
        self.lost = asyncio.Event()
        """The connection is gone. While reading is paused, only a write detects that."""

    # — the loop's side —

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.ending = InputEnding(transport)

    def data_received(self, data: bytes) -> None:
        if self._discards:
            return
        self._buffer += data
        if len(self._buffer) >= READ_BUFFER_BYTES and self._transport is not None:
            self._transport.pause_reading()
        self._arrived.set()

    def eof_received(self) -> bool:
        self.ending.on_eof()
        self._end()
        return self._half_open and not self.ending.is_cut

    def connection_lost(self, exc: Exception | None) -> None:
        self._buffer += self.ending.on_lost(exc)
        self._end()
        self._transport = None
        self._writable.set()
        self.lost.set()
        if self._before is not None:
            self._before.connection_lost(exc)

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def _end(self) -> None:
        self.ended.set()
        self._arrived.set()

    # — the user's side —

    def adopt(self, transport: asyncio.Transport, before: asyncio.BaseProtocol) -> None:
        """Take over a transport from another protocol, which is still told when the connection ends."""
        self._before = before
        self.connection_made(transport)
        transport.set_protocol(self)
        transport.resume_reading()

    def hand_over(self, protocol: asyncio.Protocol) -> asyncio.Transport:
        """Let another protocol go on in this one's place. Raises ConnectionResetError."""
        if self._transport is None:
            raise ConnectionResetError('the connection is closed')
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        if self._buffer:
            protocol.data_received(bytes(self._buffer))
        return self._transport

    async def receive(self) -> bytes:
        """Everything that has arrived, at least a byte; empty at the end."""
        while not self._buffer and not self.ended.is_set():
            self._arrived.clear()
            await self._arrived.wait()
        return self.receive_nowait()

    def receive_nowait(self) -> bytes:
        """Everything that has arrived, which may be nothing."""
        data = bytes(self._buffer)
        self._buffer.clear()
        if self._transport is not None and not self.ended.is_set():
            self._transport.resume_reading()
        return data

    def unreceive(self, data: bytes) -> None:
        """Put data back, to be received again first."""
        self._buffer[:0] = data

    async def send(self, data: bytes) -> None:
        """Send data, and wait while too much is unsent. Raises ConnectionResetError when the other side is gone."""
        self.send_nowait(data)
        await self.drain()

    def send_nowait(self, data: bytes) -> None:
        """Send data, however much is unsent. Raises ConnectionResetError when the other side is gone."""
        if self._transport is None or self._transport.is_closing():
            raise ConnectionResetError('the connection is closed')
        self._transport.write(data)

    async def drain(self) -> None:
        """Wait while too much is unsent."""
        await self._writable.wait()

    async def finish(self, *, by_reset: bool = False) -> None:
        """Wait until all data are sent, and end the connection. Input is dropped from now on."""
        self._discards = True
        self.receive_nowait()
        if self._transport is not None:
            await until_sent(self._transport)
        if self._transport is not None:
            (reset if by_reset else close_in_order)(self._transport)

    def close(self) -> None:
        """Close the connection. If the other side still sends, it may miss the last data; see `finish`."""
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()


class UpgradedResponse(web.StreamResponse):
    """The response that a handler returns after its connection was taken over. It writes nothing."""

    def __init__(self) -> None:
        super().__init__(status=101)
        self.force_close()

    async def prepare(self, request: web.BaseRequest) -> None:
        return None

    async def write_eof(self, data: bytes = b'') -> None:
        return None


def head(first_line: str, headers: Headers) -> bytes:
    lines = [first_line, *(f'{name}: {value}' for name, value in headers)]
    return ('\r\n'.join(lines) + '\r\n\r\n').encode('latin-1')


async def take_over(request: web.BaseRequest, headers: Headers) -> DuplexStream:
    """Answer 101 with these headers. Raises ConnectionResetError when the client has left.

    The handler then returns `UpgradedResponse()`, after it has closed the connection.
    """
    transport = request.transport
    if transport is None:
        raise ConnectionResetError('the client has left')
    duplex = DuplexStream()
    duplex.adopt(transport, request.protocol)
    await duplex.send(head('HTTP/1.1 101 Switching Protocols', headers))
    return duplex


def unchunked(raw: bytes) -> tuple[bytes, bool]:
    """Decode a chunked body so far, and tell whether it is complete. Malformed data ends it."""
    found = b''
    rest = raw
    while b'\r\n' in rest:
        size, _, rest = rest.partition(b'\r\n')
        try:
            length = int(size.partition(b';')[0], 16)
        except ValueError:
            return found, True
        if length <= 0:
            return found, True
        found = found + rest[:length]
        rest = rest[length:].removeprefix(b'\r\n')
    return found, False


@dataclass(frozen=True, slots=True)
class Answer:
    """A server's response to an upgrade request. The connection is upgraded only with status 101."""

    status: int
    headers: CIMultiDict[str]
    connection: DuplexStream

    async def body(self, bytes_max: int) -> bytes:
        """Read the body of a refusal, up to its end or the limit."""
        if 'chunked' in self.headers.get('Transfer-Encoding', '').lower():
            return await self._chunked(bytes_max)
        length = self.headers.get('Content-Length', '')
        want = min(int(length), bytes_max) if length.isdecimal() else bytes_max
        found = b''
        while len(found) < want and (data := await self.connection.receive()):
            found += data
        return found[:want]

    async def _chunked(self, bytes_max: int) -> bytes:
        raw = b''
        while True:
            found, ended = unchunked(raw)
            if ended or len(found) >= bytes_max:
                return found[:bytes_max]
            data = await self.connection.receive()
            if not data:
                return found[:bytes_max]
            raw += data


@dataclass(frozen=True, slots=True)
class Address:
    host: str
    port: int
    tls: ssl.SSLContext | None = None


async def dial_upgrade(network: Network, address: Address, request: tuple[str, str], headers: Headers) -> Answer:
    """Ask for an upgrade.

    request:  method and target.
    Raises:   OSError (also for TLS), UpgradeError.
    """
    duplex = DuplexStream()
    transport = await connect(network, duplex, address.host, address.port, address.tls)
    try:
        sock = transport.get_extra_info('socket')
        if sock is not None:
            keep_alive(sock, address.host, backpressure=True)  # a command need not read its input
        await duplex.send(head(f'{request[0]} {request[1]} HTTP/1.1', headers))
        return await _answer(duplex)
    except BaseException:
        duplex.abort()
        raise


async def _answer(duplex: DuplexStream) -> Answer:
    found = b''
    while not (end := re.search(rb'\r?\n\r?\n', found)):  # Go takes LF alone for the end of a line
        data = await duplex.receive()
        if not data or len(found) > HEAD_BYTES_MAX:
            raise UpgradeError(
                'the connection was closed before a response' if not data else 'the response is too long'
            )
        found += data
    first, *lines = found[: end.start()].decode('latin-1').split('\n')
    version, _, status = first.partition(' ')
    if not version.startswith('HTTP/1.') or not status[:3].isdecimal():
        raise UpgradeError(f'the response is not HTTP: {first[:80]!r}')
    headers = CIMultiDict((name.strip(), value.strip()) for name, _, value in (line.partition(':') for line in lines))
    duplex.unreceive(found[end.end() :])
    return Answer(int(status[:3]), headers, duplex)


async def join(
    a: DuplexStream,
    b: DuplexStream,
    *,
    split: Callable[[bytes], Iterable[bytes]] | None = None,
    passes_resets: bool = False,
) -> None:
    """Pass bytes between two connections until either ends. Then deliver what was received, and close both.

    split:          cuts the writes to `a`.
    passes_resets:  if one connection breaks off, the other is reset. Upstream's API server closes it in order.
    """

    def write(sink: DuplexStream, data: bytes) -> None:
        for piece in split(data) if split and sink is a else (data,):
            sink.send_nowait(piece)

    async def pump(source: DuplexStream, sink: DuplexStream) -> None:
        try:
            while data := await source.receive():
                write(sink, data)
                await sink.drain()
        except ConnectionError:
            await sink.ended.wait()  # its last data arrive after the failed write

    try:
        await tasks.first(pump(a, b), pump(b, a))
        for source, sink in ((a, b), (b, a)):
            with contextlib.suppress(ConnectionError):
                write(sink, source.receive_nowait())
        by_reset = passes_resets and (a.ending.is_cut or b.ending.is_cut)
        await asyncio.gather(a.finish(by_reset=by_reset), b.finish(by_reset=by_reset))
    finally:
        a.close()
        b.close()
