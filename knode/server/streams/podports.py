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
from typing import TYPE_CHECKING

from aiohttp import web

from kcore.contracts.gaps import Gap
from kcore.contracts.programs import is_stand_in
from kcore.ip import IPV4, join_address
from kcore.network import upgrade
from kcore.network.endings import connect_socket
from kcore.network.trust import foreign_client
from knode.network.netns.listening import has_listener
from knode.node.errors import os_text
from knode.node.linux import loopback
from knode.node.linux.permits import API_CLIENT
from knode.pods.state import PodState
from knode.runtime.driver import LOCALHOST

if TYPE_CHECKING:  # a running agent of 0.5.0 cannot load it
    from kcore.contracts.gap_recorder import GapRecorder

CONNECT_TIMEOUT_S = 5.0
"""The time for connecting to a pod's port. Port forwarding reports a timeout on its error channel."""
NOT_ON_LOCALHOST = 'Port-forward reached a server that does not listen on localhost. Let it listen on 0.0.0.0.'


class PodPorts:
    def __init__(self, state: PodState, gaps: GapRecorder | None = None) -> None:
        self._state = state
        self._gaps = gaps
        self._reached: set[int] = set()
        """The forwarded ports that have taken a connection. Only the first one is judged."""

    def error(self, port: int, reason: str) -> str:
        """The text for the client's error stream. Tools look for its first words."""
        return f'error forwarding port {port} to pod {self._state.uid}, uid : {reason}'

    async def connect(self, port: int) -> upgrade.DuplexStream:
        """Connect to a port of the pod. Raises OSError with the text for the client."""
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                connection = upgrade.DuplexStream(half_open=True)
                sock = await self._dial_inside(port)
                if port not in self._reached:
                    self._judge(sock, port)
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

    def _judge(self, sock: socket.socket, port: int) -> None:
        """Record a gap if a connection has reached a server that containerd does not find on the pod's localhost."""
        state = self._state
        facts = [records[-1].facts for records in state.records().values()]
        # Stand-ins and host programs bind the pod's address, because they may have the machine's network.
        runs_images = all(one.own_root and not is_stand_in(one.image_id) for one in facts)
        with contextlib.suppress(OSError):  # the server has reset already, or the kernel lacks sock_diag
            if self._gaps and runs_images and self._is_past_localhost(sock.getpeername()[:2]):
                self._gaps.record_case(Gap.CONNECTIONS, NOT_ON_LOCALHOST, f'Pod {state.key}')
            self._reached.add(port)

    def _is_past_localhost(self, server: loopback.Endpoint) -> bool:
        """Whether the server at this end of a connection listens on the pod's address alone. Raises OSError."""
        state = self._state
        if server[0] in {LOCALHOST, '::1'}:
            return False
        if state.own_network:  # a traced server that listens on all addresses is really at the pod's
            return not state.driver.capabilities.is_traced or loopback.is_marked(loopback.exact_mark(server))
        # A pod that shares the machine's network without asking for it has to bind its address.
        is_on_host = bool(state.pod['spec'].get('hostNetwork')) and IPV4.is_address(server[0])
        return is_on_host and has_listener(*server) and not has_listener(LOCALHOST, server[1])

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
            pod = upgrade.DuplexStream()
            await connect_socket(await dial(), pod, foreign_client(insecure=True) if tls else None, address)
    except OSError as e:
        text = str(e) if isinstance(e, ssl.SSLError) else os_text(e)
        return web.Response(status=502, text=text or 'i/o timeout')
    with contextlib.closing(pod):
        client = await upgrade.take_over(request, [('Connection', 'Upgrade'), ('Upgrade', 'tcp')])
        await upgrade.join(client, pod, passes_resets=True)
    return upgrade.UpgradedResponse()
