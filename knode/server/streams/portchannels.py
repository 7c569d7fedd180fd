"""Port forwarding over WebSocket channels, as Python's clients do it: two channels for each `ports=` of the query.

Channel 2n carries the data of the n-th port, 2n+1 what went wrong; each begins with the port in two bytes, the lower
one first. The connections to the pod are made at once, and the WebSocket ends with the last of them.
Source: kubelet cri/streaming/portforward/websocket.go.
"""

from __future__ import annotations

import asyncio
import contextlib
import struct

from aiohttp import web

from kcore.tasks import start_detached, stop
from knode.node.errors import BadRequestError
from knode.server.streams.channels import Socket
from knode.server.streams.podports import PodPorts
from knode.server.streams.portforward import Relay

PORTS_MAX = 64
"""Most ports of one request. Channel numbers are one byte, and each port takes two channels."""


def ports_of(request: web.Request) -> list[int]:
    """The ports that the request's query names. Raises BadRequestError."""
    # Upstream's API server renames the client's `ports` to `port`, and ours up to release 0.3.0 does not.
    values = request.query.getall('port', []) or request.query.getall('ports', [])
    texts = [p for value in values for p in value.split(',')]
    if not texts:
        raise BadRequestError('query parameter "ports" is required')
    if len(texts) > PORTS_MAX:
        raise BadRequestError(f'at most {PORTS_MAX} ports can be forwarded at once')
    for text in texts:
        if not text.isdecimal() or not 1 <= int(text) <= 65535:
            raise BadRequestError(f'unable to parse {text!r} as a port')
    return [int(p) for p in texts]


async def serve(request: web.Request, pod: PodPorts) -> web.StreamResponse:
    """Serve a port-forward request over WebSocket channels. Raises BadRequestError."""
    ports = ports_of(request)
    socket = Socket()
    await socket.response.prepare(request)
    relays = [Relay() for _ in ports]
    reading = start_detached('forward input', _read(socket, relays))
    writing = [start_detached(f'forward {p}', _forward(socket, i, relays[i], pod, p)) for i, p in enumerate(ports)]
    ended = start_detached('forward all', _all(writing))
    try:
        await asyncio.wait({reading, ended}, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await stop(reading, ended, *writing)
        await socket.response.close()
    return socket.response


async def _all(tasks: list[asyncio.Task[None]]) -> None:
    await asyncio.wait(tasks)


async def _read(socket: Socket, relays: list[Relay]) -> None:
    while (message := await socket.receive()) is not None:
        channel, data = message
        if channel % 2 == 0 and channel // 2 < len(relays) and data:
            await relays[channel // 2].put(data)


async def _forward(socket: Socket, number: int, relay: Relay, pod: PodPorts, port: int) -> None:
    with contextlib.suppress(ConnectionError):  # the client is gone
        prefix = struct.pack('<H', port)
        await socket.send(2 * number, prefix)
        await socket.send(2 * number + 1, prefix)
        problem = await relay.run(pod, port, lambda data: socket.send(2 * number, data))
        if problem:
            await socket.send(2 * number + 1, problem.encode())
