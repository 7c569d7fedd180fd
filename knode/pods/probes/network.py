"""The network of probes and hooks: the pod's address is reached through its runtime driver."""

import asyncio
import ssl
from dataclasses import replace
from functools import partial

import aiohttp

from kcore.env import Env
from kcore.env.connector import NetworkConnector
from kcore.env.net import ProtocolFactory, RealNetwork
from kcore.network.trust import foreign_client
from knode.network.netns.node import NodeNetwork
from knode.pods.state import PodState


def toward(pod: PodState, env: Env, node: NodeNetwork | None = None) -> Env:
    """node: the network of a private node, from which other hosts than the pod are dialled."""
    return replace(env, net=_PodNetwork(pod, node)) if pod.own_network else env


class _PodNetwork(RealNetwork):
    def __init__(self, pod: PodState, node: NodeNetwork | None) -> None:
        self._pod = pod
        self._node = node

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        if host == self._pod.address:
            sock = await self._pod.connect(port)
        elif self._pod.confined:  # the agent would dial for the pod, from the node's network
            raise OSError("the namespace's Pod Security level allows no other host than the pod; remove `host`")
        elif self._node is None:
            return await super().connect(factory, host, port, tls=tls)
        else:
            sock = await self._node.connect(host, port)
        loop = asyncio.get_running_loop()
        return await loop.create_connection(factory, sock=sock, ssl=tls, server_hostname=host if tls else None)

    def connector(self, connections: int, idle_s: float) -> aiohttp.BaseConnector:
        """A connector with one connection per request. Like the kubelet's probes, it verifies no certificates."""
        return NetworkConnector(self, tls=partial(foreign_client, insecure=True), force_close=True)
