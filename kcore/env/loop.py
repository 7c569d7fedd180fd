"""The event loop of real processes: uvloop, kept from closing a descriptor twice."""

from __future__ import annotations

import socket
from typing import Any

import uvloop


class Loop(uvloop.Loop):
    """uvloop's loop, on which a socket gives up its descriptor to the connection that is made of it.

    uvloop 0.23 ties a socket to its transport only after `connection_made`. If the transport ends in that call, as when
    the peer resets before the TLS hello is written, both close the descriptor. The socket does so at a later garbage
    collection, when the number belongs to another connection. That one's data then go to the number's next owner.
    Source: uvloop's loop.pyx, `create_connection`.
    """

    async def create_connection(self, *args: Any, sock: socket.socket | None = None, **options: Any) -> Any:
        try:
            return await super().create_connection(*args, sock=sock, **options)
        finally:
            if sock is not None:
                sock.detach()
