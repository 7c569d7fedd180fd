"""The event loop of real processes: uvloop, kept from closing a descriptor twice."""

from __future__ import annotations

import socket
from collections.abc import Awaitable
from typing import Any

import uvloop


class Loop(uvloop.Loop):
    """uvloop's loop, on which a socket gives up its descriptor to the connection that is made of it.

    uvloop 0.23 ties a socket to its transport only after `connection_made`. If the transport ends in that call, as when
    the peer resets before the TLS hello is written, both close the descriptor. The socket does so at a later garbage
    collection, when the number belongs to another connection. That one's data then go to the number's next owner.
    Source: uvloop's loop.pyx, `create_connection` and `create_unix_connection`.
    """

    async def create_connection(self, *args: Any, sock: socket.socket | None = None, **options: Any) -> Any:
        return await _handing_over(sock, super().create_connection(*args, sock=sock, **options))

    async def create_unix_connection(self, *args: Any, sock: socket.socket | None = None, **options: Any) -> Any:
        return await _handing_over(sock, super().create_unix_connection(*args, sock=sock, **options))


async def _handing_over(sock: socket.socket | None, connecting: Awaitable[Any]) -> Any:
    try:
        return await connecting
    finally:
        if sock is not None:
            sock.detach()
