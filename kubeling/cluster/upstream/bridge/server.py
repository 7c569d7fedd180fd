"""The bridge's settings and its process."""

import asyncio
import contextlib
import os
from pathlib import Path

from kapi.server.kubelet import KubeletClient
from kapi.usage.figures import NodeUsageCache
from kclient.api import Client
from kclient.informer import Informer, strip_managed_fields
from kclient.kubeconfig import load
from kcore.contracts.private import PrivateRanges, api_address
from kcore.env import Env
from kcore.ip import ip_range
from kcore.meta.gvk import NODES
from kcore.network.serving import running_app
from kcore.network.tls import Identity
from kcore.process import Ready
from kcore.settings import Config, Field, IpAddress, Networks
from kcore.tasks import start_essential
from kubeling.cluster.upstream.bridge import EGRESS_SOCKET, METRICS_SOCKET, addons
from kubeling.cluster.upstream.bridge.egress import Egress
from kubeling.cluster.upstream.bridge.metrics import MetricsApi

SHUTDOWN_S = 0.1


class BridgeConfig(Config):
    """Join upstream's API server to Kubeling's nodes."""

    env_prefix = 'KBRIDGE_'

    kubeconfig: Path = Field(description="An administrator's kubeconfig.")
    socket_dir: Path = Field(description='Directory of the two sockets. Other users are locked out of it.')
    private_ranges: Networks = Field(description='Address ranges of pods, then those of Services.')
    cluster_dns: IpAddress = Field(description='Address of the Service kube-system/kube-dns.')
    tls_cert: Path = Field(description='Certificate of the metrics API.')
    tls_key: Path = Field(description='Key of --tls-cert.')
    client_ca: Path = Field(description="CA of the API server's front proxy, the only client of the metrics API.")
    kubelet_client_cert: Path = Field(description='Client certificate for the node agents.')
    kubelet_client_key: Path = Field(description='Key of --kubelet-client-cert.')
    kubelet_ca: Path = Field(description='CA of the node agents.')


async def run(config: BridgeConfig, env: Env, ready: Ready) -> None:
    """Serve until cancelled. It is ready when the add-ons are installed."""
    loop = asyncio.get_running_loop()
    async with contextlib.AsyncExitStack() as stack:
        sockets = _short_path(config.socket_dir, stack)
        client = await stack.enter_async_context(
            Client(load(config.kubeconfig, env), env, user_agent='kubeling-bridge')
        )
        kubelets = KubeletClient(config, env)
        stack.push_async_callback(kubelets.close)
        figures = NodeUsageCache(kubelets.summary, env.clock)
        stack.push_async_callback(figures.close)
        nodes = Informer(client, NODES, transform=strip_managed_fields)

        app = MetricsApi(client, nodes, figures).application()
        metrics = await stack.enter_async_context(running_app(app, shutdown_timeout=SHUTDOWN_S))
        tls = Identity(env, (config.tls_cert, config.tls_key), (config.client_ca,)).server()
        stack.callback((await loop.create_unix_server(metrics, f'{sockets}/{METRICS_SOCKET}', ssl=tls)).close)

        group = await stack.enter_async_context(asyncio.TaskGroup())
        egress = Egress(env.net, nodes, kubelets, PrivateRanges(config.private_ranges), f'{sockets}/{METRICS_SOCKET}')
        start_essential(group, 'egress', egress.serve(f'{sockets}/{EGRESS_SOCKET}'))

        await addons.until_served(client)
        start_essential(group, 'watch nodes', nodes.run())
        await addons.install(client, config.cluster_dns, api_address(ip_range(config.private_ranges[0])))
        ready()


def _short_path(folder: Path, stack: contextlib.AsyncExitStack) -> str:
    """Make a private directory, and return a path to it that fits into a socket's address while the stack is open."""
    folder.mkdir(mode=0o700, exist_ok=True)
    folder.chmod(0o700)
    descriptor = os.open(folder, os.O_PATH | os.O_CLOEXEC)
    stack.callback(os.close, descriptor)
    return f'/proc/self/fd/{descriptor}'
