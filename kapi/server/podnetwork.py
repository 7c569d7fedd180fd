"""Connections to one pod, made by its node agent.

All of 127.0.0.0/8 is this machine. If the API server dialled a pod's address at a port where the pod does not listen, a
program of the machine on 0.0.0.0 would answer, and take the caller for localhost. The agent dials inside the pod's
network. It also reaches the ports below 1024, which an ordinary user cannot serve on the machine's side.
"""

from __future__ import annotations

import asyncio
import ssl
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler
from yarl import URL

from kapi.errors import ApiError
from kapi.server.kubelet import Kubelets, url_of
from kapi.storage.cache import Cache
from kcore.env.net import Network, ProtocolFactory, RealNetwork
from kcore.meta.objects import spec_of
from kcore.network import upgrade
from kcore.network.http import CONNECT_TIMEOUT_S, NetworkConnector

REFUSAL_BYTES_MAX = 4096


class PodNetwork(RealNetwork):
    def __init__(self, net: Network, agent: upgrade.Address, namespace: str, pod: str, scheme: str) -> None:
        """With the `scheme` https, the agent speaks TLS to the pod."""
        self._net, self._agent, self._path = net, agent, f'/connect/{namespace}/{pod}/{scheme}'

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        """Connect a protocol to a port of the pod; `host` is ignored. Raises OSError."""
        protocol = factory()
        return (await self.dial(port)).hand_over(protocol), protocol

    async def dial(self, port: int) -> upgrade.Duplex:
        """Open a connection to a port of the pod, through its agent. Raises OSError."""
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
        return answer.connection

    def connector(self, connections: int, idle_s: float) -> aiohttp.BaseConnector:
        return NetworkConnector(self, force_close=True)


class NamedPods(RealNetwork):
    """A network that reaches the host `POD.NAMESPACE`, for HTTPS requests.

    The agent passes the bytes on, so TLS ends in this process.
    """

    def __init__(self, net: Network, cache: Cache, kubelets: Kubelets) -> None:
        self._net, self._cache, self._kubelets = net, cache, kubelets

    async def dial(self, host: str, port: int) -> upgrade.Duplex:
        """Open a connection to a port of the pod that `host` names. Raises OSError."""
        name, _, namespace = host.rpartition('.')
        pod = self._cache.peek(f'/registry/pods/{namespace}/{name}')
        node = self._cache.peek(f'/registry/nodes/{spec_of(pod.obj).get("nodeName")}') if pod else None
        if node is None:
            raise OSError('the pod is on no node')
        try:
            url = URL(url_of(node.obj))
        except ApiError as e:
            raise OSError(str(e)) from e
        agent = upgrade.Address(url.host or '', url.port or 0, self._kubelets.tls)
        return await PodNetwork(self._net, agent, namespace, name, 'http').dial(port)

    def connector(self, connections: int, idle_s: float) -> aiohttp.BaseConnector:
        return _TlsConnector(self, limit=connections, keepalive_timeout=idle_s)


class _TlsConnector(aiohttp.BaseConnector):
    def __init__(self, pods: NamedPods, **options: Any) -> None:
        super().__init__(**options)
        self._pods = pods

    async def _create_connection(self, req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> ResponseHandler:
        assert isinstance(req.ssl, ssl.SSLContext)
        protocol = self._factory()
        try:
            plain = (await self._pods.dial(req.host, req.port or 0)).hand_over(asyncio.Protocol())
            secure = await self._loop.start_tls(plain, protocol, req.ssl, server_hostname=req.server_hostname)
        except ssl.CertificateError as e:
            raise aiohttp.ClientConnectorCertificateError(req.connection_key, e) from e
        except OSError as e:
            raise aiohttp.ClientConnectorError(req.connection_key, e) from e
        if secure is None:
            raise aiohttp.ServerDisconnectedError
        protocol.connection_made(secure)
        return protocol
