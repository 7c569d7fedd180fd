"""The network of probes and hooks: the pod's address is reached through its runtime driver."""

from __future__ import annotations

import asyncio
import ssl
from dataclasses import replace
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler

from kcore.env import Env
from kcore.net import ProtocolFactory, RealNetwork
from knode.pods.state import PodState


def toward(pod: PodState, env: Env) -> Env:
    return replace(env, net=_PodNetwork(pod)) if pod.own_network else env


class _PodNetwork(RealNetwork):
    def __init__(self, pod: PodState) -> None:
        self._pod = pod

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        if host != self._pod.address:
            return await super().connect(factory, host, port, tls=tls)
        sock, loop = await self._pod.connect(port), asyncio.get_running_loop()
        return await loop.create_connection(factory, sock=sock, ssl=tls, server_hostname=host if tls else None)

    def connector(self, connections: int, idle_s: float) -> aiohttp.BaseConnector:
        return _Connector(self)


class _Connector(aiohttp.BaseConnector):
    """One connection for each request. Certificates are not verified, as by the kubelet's probes."""

    def __init__(self, net: _PodNetwork) -> None:
        super().__init__(force_close=True)
        self._net = net

    async def _create_connection(self, req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        protocol, tls = self._factory(), None
        if req.is_ssl():
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        try:
            await self._net.connect(lambda: protocol, req.host, req.port or 0, tls=tls)
        except OSError as e:
            raise aiohttp.ClientConnectorError(req.connection_key, e) from e
        return protocol
