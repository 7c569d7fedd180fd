"""Runs a command of `kctl shell` in a cluster that traces its pods: under a tracer with the network of a node."""

import asyncio
import os
import signal
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NoReturn

from kclient.api import Client
from kclient.errors import ClientError
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.addresses import internal_ips
from kcore.meta.gvk import NODES
from knode.network.traced import ROUTES, tracer_settings
from knode.node.linux.loopback import AddressMap
from knode.runtime.door.commands import run_with_network
from kubeling.cluster.access import foreground
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.components import name_of
from kubeling.cluster.settings.layout import Layout


def run(layout: Layout, node: int, files: Mapping[Path, bytes], execute: Callable[[], NoReturn], env: Env) -> int:
    """Call `execute` in a traced child, and return its exit code. Raises ClusterError, OSError.

    files: what it sees in place of these files of the machine.
    """
    network = asyncio.run(_network(layout, node, env))
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, foreground.AWAITED)

    def start() -> NoReturn:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        execute()

    with tempfile.TemporaryDirectory(dir=layout.data / 'run', prefix='shell-') as folder:
        for path, content in files.items():
            env.disk.replace(Path(folder, path.name), content)
        covers = {os.fspath(path): os.path.join(folder, path.name) for path in files}
        return run_with_network(folder, network, covers, start, foreground.wait)


async def _network(layout: Layout, node: int, env: Env) -> dict[str, Any]:
    name = layout.node_name(node)
    try:
        async with Client(load(layout.kubeconfig, env), env, user_agent='kctl') as client:
            addresses = internal_ips(await client.get(NODES, name))
    except ClientError as e:
        raise ClusterError(f'cannot read the address of {name}: {e}.') from e
    if not addresses:
        raise ClusterError(f'{name} has no address yet.')
    mapped = AddressMap(layout.block, (layout.cluster_cidr, layout.service_cidr))
    routes = layout.data / name_of('node', node) / ROUTES
    return tracer_settings(addresses[0], addresses[0], mapped, routes, layout.policies)
