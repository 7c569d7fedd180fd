"""Port forwarding over WebSocket channels, as Python's clients do it: two channels for each `ports=` of the query.

Channel 2n carries the data of the n-th port, 2n+1 what went wrong; each begins with the port in two bytes, the lower
one first. The connections to the pod are made at once, and the WebSocket ends with the last of them.
Source: kubelet cri/streaming/portforward/websocket.go.
"""

import asyncio
import contextlib
import struct

from aiohttp import web

from kcore.tasks import first, start_detached, stop
from knode.node.errors import BadRequestError
from knode.server.streams.channels import V4_PROTOCOLS, Socket
from knode.server.streams.podports import PodPorts
from knode.server.streams.portforward import Relay, wind_down
from knode.server.streams.stalls import Stalls

PORTS_MAX = 64
"""Most ports of one request. Channel numbers are one byte, and each port takes two channels."""


def ports_of(request: web.Request) -> list[int]:
    """The ports that the request's query names. Raises BadRequestError."""
    values = request.query.getall('port', [])  # the API server has renamed the client's `ports`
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
    """Serve a port-forward request over WebSocket channels. Raises BadRequestError and ProtocolRefused."""
    ports = ports_of(request)
    socket = Socket(V4_PROTOCOLS)
    await socket.open(request)
    relays = [Relay() for _ in ports]
    stalls = Stalls()
    writing = [start_detached(f'forward {p}', _forward(socket, i, relays[i], pod, p)) for i, p in enumerate(ports)]
    try:
        await first(_read(socket, relays, stalls), stalls.until_lost(socket.response.ping), asyncio.wait(writing))
        await wind_down(dict(zip(relays, writing, strict=True)))
    finally:
        await stop(*writing)
    await socket.response.close()
    return socket.response


async def _read(socket: Socket, relays: list[Relay], stalls: Stalls) -> None:
    while (message := await socket.receive()) is not None:
        channel, data = message
        if channel % 2 == 0 and channel // 2 < len(relays) and data:
            await stalls.watch(relays[channel // 2].put(data))


async def _forward(socket: Socket, number: int, relay: Relay, pod: PodPorts, port: int) -> None:
    with contextlib.suppress(ConnectionError):  # the client has left, and what it has sent is still delivered
        prefix = struct.pack('<H', port)
        await socket.send(2 * number, prefix)
        await socket.send(2 * number + 1, prefix)
    with contextlib.suppress(ConnectionError):
        problem = await relay.run(pod, port, lambda data: socket.send(2 * number, data))
        if problem:
            await socket.send(2 * number + 1, problem.encode())
