"""The pod's side of port forwarding and of the API server's proxy.

Source of the error text: kubelet cri/streaming/portforward/httpstream.go.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Awaitable, Callable
from functools import partial

from aiohttp import web

from kcore.ip import join_address
from kcore.network import switching
from kcore.network.endings import connect_socket
from kcore.network.trust import foreign_client
from knode.node.errors import os_text
from knode.node.linux.permits import API_CLIENT
from knode.pods.state import PodState
from knode.runtime.driver import LOCALHOST

CONNECT_TIMEOUT_S = 5.0
"""The time for connecting to a pod's port. Port forwarding reports a timeout on its error channel."""
OnForwarded = Callable[[PodState, socket.socket], None]
"""Gets the first connection to each forwarded port."""


class PodPorts:
    def __init__(self, state: PodState, on_forwarded: OnForwarded | None = None) -> None:
        self._state = state
        self._on_forwarded = on_forwarded
        self._reached: set[int] = set()
        """The forwarded ports that have taken a connection."""

    def error(self, port: int, reason: str) -> str:
        """The text for the client's error stream. Tools look for its first words."""
        return f'error forwarding port {port} to pod {self._state.uid}, uid : {reason}'

    async def connect(self, port: int) -> switching.DuplexStream:
        """Connect to a port of the pod. Raises OSError with the text for the client."""
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                connection = switching.DuplexStream(half_open=True)
                sock = await self._dial_inside(port)
                if self._on_forwarded and port not in self._reached:
                    self._reached.add(port)
                    self._on_forwarded(self._state, sock)
                await connect_socket(sock, connection)
                return connection
        except TimeoutError:
            reason = 'i/o timeout'
        except OSError as e:
            reason = f'connect: {os_text(e)}'
        target = join_address(self._state.address, port)
        raise OSError(self.error(port, f'failed to connect to {target} inside the pod: dial tcp {target}: {reason}'))

    async def _dial_inside(self, port: int) -> socket.socket:
        """Connect to the pod's localhost if it has its own, and otherwise to its IP address."""
        if self._state.own_network:
            with contextlib.suppress(ConnectionRefusedError):  # the program may listen on the pod's IP address alone
                return await self._dial(port, LOCALHOST)
        return await self._dial(port)

    async def _dial(self, port: int, client: str = '') -> socket.socket:
        """Connect to a pod.

        A confined pod without its own network is refused: a program of the machine might answer.
        """
        state = self._state
        if state.has_forbidden_network or (state.confined and not state.sandbox):
            raise OSError('the pod has no network of its own')
        return await state.connect(port, client=client)

    async def relay(self, request: web.Request, port: int, *, tls: bool) -> web.StreamResponse:
        """Upgrade the request to a connection to the pod's address."""
        client = API_CLIENT if self._state.own_network else ''
        return await relay(request, self._state.address, partial(self._dial, port, client), tls=tls)


async def relay(
    request: web.Request, address: str, dial: Callable[[], Awaitable[socket.socket]], *, tls: bool
) -> web.StreamResponse:
    """Upgrade the request to the connection that `dial` opens. As upstream, the certificate is not verified."""
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            pod = switching.DuplexStream()
            await connect_socket(await dial(), pod, foreign_client(insecure=True) if tls else None, address)
    except OSError as e:
        text = str(e) if isinstance(e, ssl.SSLError) else os_text(e)
        return web.Response(status=502, text=text or 'i/o timeout')
    with contextlib.closing(pod):
        client = await switching.take_over(request, [('Connection', 'Upgrade'), ('Upgrade', 'tcp')])
        await switching.join(client, pod, passes_resets=True)
    return switching.UpgradedResponse()
