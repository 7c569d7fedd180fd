"""The pod's side of port forwarding. Source of the error text: kubelet cri/streaming/portforward/httpstream.go."""

from __future__ import annotations

import asyncio
import contextlib

from knode.errors import os_text
from knode.pods.state import PodState
from knode.runtime.driver import LOCALHOST

CONNECT_TIMEOUT_S = 5.0
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class PodPorts:
    def __init__(self, state: PodState) -> None:
        self._state = state

    def error(self, port: int, reason: str) -> str:
        """The text for the client's error stream. Tools look for its first words."""
        return f'error forwarding port {port} to pod {self._state.uid}, uid : {reason}'

    async def connect(self, port: int) -> Connection:
        """Raises OSError with the text for the client."""
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                return await self._connect(port)
        except TimeoutError:
            reason = 'i/o timeout'
        except OSError as e:
            reason = f'connect: {os_text(e)}'
        target = f'{self._state.address}:{port}'
        raise OSError(self.error(port, f'failed to connect to {target} inside the pod: dial tcp {target}: {reason}'))

    async def _connect(self, port: int) -> Connection:
        """To the pod's localhost if it has one of its own, otherwise to its IP address."""
        if self._state.own_network:
            with contextlib.suppress(ConnectionRefusedError):  # the program may listen on the pod's IP address alone
                return await asyncio.open_connection(sock=await self._state.connect(port, client=LOCALHOST))
        return await asyncio.open_connection(sock=await self._state.connect(port))
