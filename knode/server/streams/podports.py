"""The pod's side of port forwarding and of the API server's proxy.

Source of the error text: kubelet cri/streaming/portforward/httpstream.go.
"""

import asyncio
import contextlib
import errno
import os
import socket
import ssl
from collections.abc import Awaitable, Callable
from functools import partial

from aiohttp import web

from kcore.contracts.programs import HELLO, is_stand_in
from kcore.env import openfiles
from kcore.ip import IPV4, join_address
from kcore.network import switching
from kcore.network.endings import connect_socket
from kcore.network.trust import foreign_client
from knode.network.netns.listening import has_listener
from knode.node.errors import os_text
from knode.node.linux.permits import API_CLIENT
from knode.pods.state import PodState
from knode.runtime.driver import LOCALHOST

CONNECT_TIMEOUT_S = 5.0
"""The time for connecting to a pod's port. Port forwarding reports a timeout on its error channel."""


class PodPorts:
    def __init__(self, state: PodState) -> None:
        self._state = state

    def error(self, port: int, reason: str) -> str:
        """The text for the client's error stream. Tools look for its first words."""
        return f'error forwarding port {port} to pod {self._state.uid}, uid : {reason}'

    async def connect(self, port: int) -> switching.DuplexStream:
        """Connect to a port of the pod. Raises OSError with the text for the client."""
        if not openfiles.may_open_for_client():
            raise OSError(self.error(port, f'the node agent {openfiles.SHORTAGE}'))
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                connection = switching.DuplexStream(half_open=True)
                await connect_socket(await self._dial_inside(port), connection)
                return connection
        except TimeoutError:
            reason = 'i/o timeout'
        except OSError as e:
            reason = f'connect: {os_text(e)}'
        target = join_address(LOCALHOST if self._is_at_localhost() else self._state.address, port)
        raise OSError(self.error(port, f'failed to connect to {target} inside the pod: dial tcp {target}: {reason}'))

    def _is_at_localhost(self) -> bool:
        """Whether only a server that listens on localhost is reached, as with containerd.

        Stand-ins and host programs bind the pod's address, as must a pod that has the machine's network unasked.
        """
        state = self._state
        facts = [records[-1].facts for records in state.records().values()]
        runs_images = all(one.own_root and not is_stand_in(one.image_id) and one.image != HELLO for one in facts)
        return runs_images and (state.own_network or bool(state.pod['spec'].get('hostNetwork')))

    async def _dial_inside(self, port: int) -> socket.socket:
        state = self._state
        if state.own_network:
            try:
                return await self._dial(port, LOCALHOST)
            except ConnectionRefusedError:
                if self._is_at_localhost():
                    raise
        # The machine's localhost is not dialled, since any program may listen there.
        elif self._is_at_localhost() and _listens_only_at(state.address, port):
            raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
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


def _listens_only_at(address: str, port: int) -> bool:
    """Whether a server of the machine's network has bound this address, and none has bound localhost."""
    try:
        return IPV4.is_address(address) and has_listener(address, port) and not has_listener(LOCALHOST, port)
    except OSError:  # a kernel without sock_diag
        return False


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
