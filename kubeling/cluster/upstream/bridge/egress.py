"""The HTTP CONNECT proxy through which upstream's API server reaches nodes, pods and Services.

Their private addresses do not exist on the machine's network, so a node agent makes the connection.
Source: tunnelHTTPConnect in k8s.io/apiserver, pkg/server/egressselector.
"""

import asyncio
import contextlib
import re
from dataclasses import dataclass

from kapi.server.kubelet import KubeletClient, has_real_kubelet
from kapi.server.podnetwork import PodNetwork, agent_of, node_for
from kclient.informer import Informer
from kcore.contracts.private import PrivateRanges
from kcore.env.net import Network
from kcore.ip import ip_address, split_address
from kcore.meta.addresses import internal_ips
from kcore.network import switching
from kcore.network.switching import DuplexStream
from kcore.tasks import start
from kubeling.cluster.upstream.bridge import METRICS_HOST

OPEN_TIMEOUT_S = 30.0
"""The time for reading a request and connecting to its target. It is that of the API server's own dialer."""


@dataclass(frozen=True, slots=True)
class Egress:
    net: Network
    nodes: Informer
    kubelets: KubeletClient
    private: PrivateRanges
    metrics_socket: str

    async def serve(self, path: str) -> None:
        """Serve at a Unix socket until cancelled."""

        def accept() -> DuplexStream:
            client = DuplexStream()
            start(group, 'tunnel', self._tunnel(client))
            return client

        async with asyncio.TaskGroup() as group:
            with contextlib.closing(await asyncio.get_running_loop().create_unix_server(accept, path)):
                await asyncio.Event().wait()

    async def _tunnel(self, client: DuplexStream) -> None:
        with contextlib.closing(client), contextlib.suppress(ConnectionError):  # the API server may give up first
            try:
                async with asyncio.timeout(OPEN_TIMEOUT_S):
                    target = await self._dial(*await _read_request(client))
            except (OSError, ValueError) as e:
                # The API server shows its user the status line, but not the body.
                reason = re.sub(r'[^ -~]+', ' ', str(e)).strip() or 'i/o timeout'
                await client.send(switching.head(f'HTTP/1.1 502 {reason}', ()))
                return
            with contextlib.closing(target):
                await client.send(switching.head('HTTP/1.1 200 OK', ()))
                # The API server drops a tunnel on which bytes come with this answer, as the first ones of HTTP/2 may.
                client.unreceive(await client.receive())
                await switching.join(client, target)

    async def _dial(self, host: str, port: int) -> DuplexStream:
        """Open a connection for the API server. Raises OSError."""
        connection = DuplexStream()
        if host == METRICS_HOST:
            await asyncio.get_running_loop().create_unix_connection(lambda: connection, self.metrics_socket)
            return connection
        if host in self.private:
            await self.nodes.synced()
            node = node_for(ip_address(host), self.nodes.store.list())
            agent = agent_of(node, self.kubelets)
            if host in internal_ips(node) and port == agent.port:
                host = agent.host  # the target is the agent itself
            elif not has_real_kubelet(node):
                return await PodNetwork(self.net, agent, host, 'http').dial(port)
        await self.net.connect(lambda: connection, host, port)
        return connection


async def _read_request(client: DuplexStream) -> tuple[str, int]:
    """Read a CONNECT request, and return its host and port. Raises ValueError."""
    head = b''
    while b'\r\n\r\n' not in head:
        data = await client.receive()
        if not data or len(head) > switching.HEAD_BYTES_MAX:
            raise ValueError('the request has no end')
        head += data
    found = re.match(rb'CONNECT (\S+) HTTP/1\.', head)
    if not found:
        raise ValueError('only CONNECT is served')
    return split_address(found[1].decode())
