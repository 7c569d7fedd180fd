"""Connections to one pod, made by its node agent.

All of 127.0.0.0/8 is this machine. If the API server dialled a pod's address at a port where the pod does not listen, a
program of the machine on 0.0.0.0 would answer, and take the caller for localhost. The agent dials inside the pod's
network.
"""

from __future__ import annotations

import asyncio
import ssl

import aiohttp

from kcore import upgrade
from kcore.http import CONNECT_TIMEOUT_S, NetworkConnector
from kcore.net import Network, ProtocolFactory, RealNetwork

REFUSAL_BYTES_MAX = 4096


class PodNetwork(RealNetwork):
    def __init__(self, net: Network, agent: upgrade.Address, namespace: str, pod: str, scheme: str) -> None:
        """scheme: with https the agent speaks TLS to the pod."""
        self._net, self._agent, self._path = net, agent, f'/connect/{namespace}/{pod}/{scheme}'

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        """Only the port counts. Raises OSError."""
        headers = [('Host', self._agent.host), ('Connection', 'Upgrade'), ('Upgrade', 'tcp')]
        try:
            async with asyncio.timeout(2 * CONNECT_TIMEOUT_S):
                answer = await upgrade.dial(self._net, self._agent, ('POST', f'{self._path}/{port}'), headers)
                if answer.status != 101:
                    try:
                        raise OSError((await answer.body(REFUSAL_BYTES_MAX)).decode(errors='replace'))
                    finally:
                        answer.connection.close()
        except (upgrade.UpgradeError, TimeoutError) as e:
            raise OSError(f'its node did not answer: {e or "i/o timeout"}') from e
        protocol = factory()
        return answer.connection.hand_over(protocol), protocol

    def connector(self, connections: int, idle_s: float) -> aiohttp.BaseConnector:
        return NetworkConnector(self, force_close=True)
