"""The event loop of real processes: uvloop, kept from leaking a descriptor or closing it twice."""

import asyncio
import socket
from collections.abc import Callable, Coroutine
from typing import Any

import uvloop


def _handing_over[**P, T](connect: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Wrap a method that connects, so that its argument `sock` no longer owns its descriptor afterwards."""

    async def connect_and_detach(*args: P.args, **options: P.kwargs) -> T:
        try:
            return await connect(*args, **options)
        finally:
            sock = options.get('sock')
            if isinstance(sock, socket.socket):
                sock.detach()

    return connect_and_detach


def _close_unwanted(opening: asyncio.Task[Any]) -> None:
    if not opening.cancelled() and opening.exception() is None:
        transport, _ = opening.result()
        transport.close()


class Loop(uvloop.Loop):
    """uvloop's loop, on which a socket gives up its descriptor to the connection that is made of it.

    uvloop 0.23 ties a socket to its transport only after `connection_made`. If the transport ends in that call, as when
    the peer resets before the TLS hello is written, both close the descriptor. The socket does so at a later garbage
    collection, when the number belongs to another connection. That one's data then go to the number's next owner.
    Source: uvloop's loop.pyx, `create_connection` and `create_unix_connection`.
    """

    # The stubs of uvloop, whose signatures these keep, lack some parameters that asyncio has.
    create_connection = _handing_over(uvloop.Loop.create_connection)  # type: ignore[assignment]
    create_unix_connection = _handing_over(uvloop.Loop.create_unix_connection)  # type: ignore[assignment]

    async def create_datagram_endpoint(self, *args: Any, **options: Any) -> Any:
        """As asyncio's. If the caller is cancelled, uvloop 0.23 leaves the transport open, and it is never freed."""
        opening = self.create_task(super().create_datagram_endpoint(*args, **options))
        try:
            await asyncio.wait([opening])
        except asyncio.CancelledError:
            opening.add_done_callback(_close_unwanted)
            raise
        return opening.result()
