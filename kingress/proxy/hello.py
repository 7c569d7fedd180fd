"""Reads the server name of a TLS connection without consuming a byte, so that a backend can get the handshake."""

import asyncio
import contextlib
import socket
import ssl
from functools import cache
from weakref import WeakKeyDictionary

from kcore.env.readiness import wait_readable

HELLO_BYTES_MAX = 32 * 1024
POLL_MIN_S = 0.001
POLL_MAX_S = 0.5
_names: WeakKeyDictionary[ssl.SSLObject, bytes] = WeakKeyDictionary()


def _note_name(connection: ssl.SSLObject, name: str | None, _: ssl.SSLContext) -> int:
    _names[connection] = (name or '').lower().encode()
    return ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME


@cache
def _parser() -> ssl.SSLContext:
    """A context that gives up after the server name. It reads all versions of TLS, since the backend chooses one."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.MINIMUM_SUPPORTED
    context.set_ciphers('ALL:@SECLEVEL=0')
    context.sni_callback = _note_name
    return context


def _server_name(hello: bytes) -> bytes | None:
    """The server name in a ClientHello; None if the message is incomplete. Raises SSLError if it is none."""
    incoming = ssl.MemoryBIO()
    incoming.write(hello)
    connection = _parser().wrap_bio(incoming, ssl.MemoryBIO(), server_side=True)
    try:
        with contextlib.suppress(ssl.SSLWantReadError):
            connection.do_handshake()
    except ssl.SSLError:
        if connection not in _names:
            raise
    return _names.pop(connection, None)


async def peek_server_name(sock: socket.socket) -> bytes:
    """Wait for the ClientHello, and return its server name, which may be empty. Raises OSError."""
    await wait_readable(sock)
    pause_s = POLL_MIN_S
    while True:
        hello = sock.recv(HELLO_BYTES_MAX, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        name = _server_name(hello)
        if name is not None:
            return name
        if len(hello) in {0, HELLO_BYTES_MAX}:
            raise ConnectionError('the client has sent no ClientHello')
        await asyncio.sleep(pause_s)  # the socket stays readable, so no event announces the rest
        pause_s = min(2 * pause_s, POLL_MAX_S)
