"""The server's side of a TLS connection, with the handshake on worker threads.

The event loop's own TLS runs the handshake on the loop, where its public-key operations delay all other connections.
OpenSSL releases the GIL for them, so a thread does them in parallel. A thread only computes one step on bytes that have
arrived; it never waits for a client. Records of an established connection are encrypted on the loop.
"""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Any, cast

RECORD_BYTES = 16 * 1024
"""The most text in one record (RFC 8446, section 5.1)."""
SLICE_BYTES = 4 * RECORD_BYTES
"""Most bytes encrypted at once. OpenSSL's buffer never shrinks, so this bounds the memory of an idle connection."""
CLOSE_S = 30.0
"""After `close`, the client has this long to read the rest and to close its side."""


async def serve(
    sock: socket.socket, factory: Callable[[], asyncio.Protocol], tls: ssl.SSLContext, threads: Executor
) -> None:
    """Do the handshake and hand the connection to a new protocol. Raises OSError after closing the socket."""
    transport = TlsTransport(tls)
    await asyncio.get_running_loop().connect_accepted_socket(lambda: transport, sock)
    try:
        await transport.handshake(threads)
        transport.start(factory())
    except BaseException:
        transport.abort()
        raise


class TlsTransport(asyncio.Transport, asyncio.Protocol):
    """A transport for the application, and the protocol of the TCP transport below it."""

    def __init__(self, context: ssl.SSLContext) -> None:
        super().__init__()
        self._loop = asyncio.get_running_loop()
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._tcp: asyncio.Transport
        self._app = asyncio.Protocol()
        self._early: asyncio.Queue[bytes] | None = asyncio.Queue()
        """The data received during the handshake, while a thread may use the buffers.

        Empty bytes mark the end of input.
        """
        self._paused = self._closing = self._write_paused = False
        self._close_timer: asyncio.TimerHandle | None = None

    # — the handshake —

    async def handshake(self, threads: Executor) -> None:
        assert self._early is not None
        done = False
        while not done:
            if self._early.empty() and not self._closing:
                self._tcp.resume_reading()
            self._incoming.write(await self._early.get())
            try:
                done = self._closing or await self._loop.run_in_executor(threads, self._step)
            except ssl.SSLError:
                self._flush()  # the alert gives the client the reason
                raise
            self._flush()
        if self._closing:
            raise ConnectionResetError('the client left during the handshake')

    def _step(self) -> bool:
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        return True

    def start(self, app: asyncio.Protocol) -> None:
        while self._early is not None and not self._early.empty():
            self._incoming.write(self._early.get_nowait())
        self._app = app
        self._early = None
        app.connection_made(self)
        if self._write_paused:
            app.pause_writing()
        self._read_on()

    # — called by the TCP transport —

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._tcp = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        if self._early is not None:
            self._tcp.pause_reading()
            self._early.put_nowait(data)
        elif not self._closing:
            self._incoming.write(data)
            self._decrypt()

    def eof_received(self) -> None:
        if not self._closing:
            self._app.eof_received()
        self._begin_closing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._closing = True
        if self._close_timer is not None:
            self._close_timer.cancel()
        if self._early is not None:
            self._early.put_nowait(b'')
        app = self._app
        self._app = asyncio.Protocol()
        app.connection_lost(exc)

    def pause_writing(self) -> None:
        self._write_paused = True
        self._app.pause_writing()

    def resume_writing(self) -> None:
        self._write_paused = False
        self._app.resume_writing()

    def _decrypt(self) -> None:
        # OpenSSL takes one record at a time from the buffer, and each read returns a whole one.
        while self._incoming.pending and not (self._paused or self._closing):
            try:
                text = self._tls.read(RECORD_BYTES)
            except ssl.SSLWantReadError:
                break
            except ssl.SSLError:
                self._flush()
                self.abort()
                return
            if text:
                self._app.data_received(text)
            else:  # close_notify
                self._app.eof_received()
                self.close()
                self._tcp.close()
        if self._outgoing.pending:  # OpenSSL's own answer, for example to a key update
            self._flush()

    def _read_on(self) -> None:
        self._decrypt()
        if not (self._paused or self._closing):
            self._tcp.resume_reading()

    def _flush(self) -> None:
        if not self._tcp.is_closing():
            self._tcp.write(self._outgoing.read())

    def _begin_closing(self) -> None:
        if not self._closing:
            self._closing = True
            self._close_timer = self._loop.call_later(CLOSE_S, self.abort)

    # — called by the application —

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if len(data) > SLICE_BYTES:
            for at in range(0, len(data), SLICE_BYTES):
                self.write(memoryview(data)[at : at + SLICE_BYTES])
        elif data and not self._closing:
            try:
                self._tls.write(data)
            except ssl.SSLError:
                self.abort()
            self._flush()

    def close(self) -> None:
        """Send close_notify, and wait for the client to close.

        Closing TCP first could lose the end of the answer: unread input causes a reset, and a uvloop client that has
        paused reading drops its buffer at the end of the stream.
        """
        if self.is_closing():
            return
        self._begin_closing()
        self._incoming.read()  # input is discarded from here on
        with contextlib.suppress(ssl.SSLError):  # it has written close_notify, and wants to read the client's
            self._tls.unwrap()
        self._flush()
        if not self._tcp.is_closing():
            self._tcp.resume_reading()

    def abort(self) -> None:
        self._closing = True
        self._tcp.abort()

    def is_closing(self) -> bool:
        return self._closing or self._tcp.is_closing()

    def pause_reading(self) -> None:
        self._paused = True
        if not self._closing:
            self._tcp.pause_reading()

    def resume_reading(self) -> None:
        if self._paused:
            self._paused = False
            self._loop.call_soon(self._read_on)

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._app = cast(asyncio.Protocol, protocol)

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._app

    def get_write_buffer_size(self) -> int:
        return self._tcp.get_write_buffer_size()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        match name:
            case 'ssl_object':
                return self._tls
            case 'sslcontext':
                return self._tls.context
            case 'peercert':
                return self._tls.getpeercert()
        return self._tcp.get_extra_info(name, default)
