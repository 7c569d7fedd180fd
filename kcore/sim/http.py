"""aiohttp's connections over a simulated network."""

from __future__ import annotations

from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler

from kcore.net import Network

NEVER_S = 1e9


class SimConnector(aiohttp.BaseConnector):
    """Keeps idle connections for ever: a timer that looks for them would fire through years of virtual time."""

    def __init__(self, net: Network, connections: int, idle_s: float) -> None:
        super().__init__(limit=connections, force_close=not idle_s, keepalive_timeout=NEVER_S if idle_s else None)
        self._net = net

    async def _create_connection(self, req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        protocol = self._factory()
        try:
            await self._net.connect(lambda: protocol, req.host, req.port or 0)
        except OSError as e:
            raise aiohttp.ClientConnectorError(req.connection_key, e) from e
        return protocol
