"""Run one of the examples that come with the program."""

import contextlib
import socket
from collections.abc import Iterable
from functools import partial
from pathlib import Path

from kclient.api import Client
from kclient.errors import AlreadyExists, Forbidden, Invalid
from kclient.kubeconfig import load
from kcore import goyaml
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, SECRETS, SERVICES, Resource
from kcore.meta.objects import Obj
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.preparation import holder_of
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.reports.waiting import Watcher, holds
from kubeling.cluster.settings.layout import CONTAINER_FILE, Layout
from kubeling.cluster.settings.systems import IS_LINUX

EXAMPLES = Path(__file__).resolve().parent.parent / 'examples'
KINDS: dict[str, Resource] = {r.kind: r for r in (CONFIGMAPS, SECRETS, SERVICES, DEPLOYMENTS)}
"""The resource of each kind that an example may contain."""


async def run_example(name: str, layout: Layout, env: Env, progress: Progress) -> None:
    """Create what `<name>.yaml` holds, unless it is there, and wait until each Deployment is Available.

    Raises ClusterError; the cluster keeps running, so that one can look why.
    """
    path = EXAMPLES / f'{name}.yaml'
    try:
        objects = list(goyaml.load_all(env.disk.read(path)))
    except FileNotFoundError as e:
        there = ', '.join(p.removesuffix('.yaml') for p in env.disk.listdir(EXAMPLES) if p.endswith('.yaml'))
        raise ClusterError(f'there is no example {name}; there is {there}.') from e
    has_pods_here = IS_LINUX and layout.settings.nodes and not env.disk.exists(layout.data / CONTAINER_FILE)
    if has_pods_here and not layout.settings.is_private:
        _check_ports(name, objects, layout)
    async with Client(load(layout.kubeconfig, env), env, user_agent='kctl') as client:
        for obj in objects:
            obj['metadata'].setdefault('namespace', 'default')
            with contextlib.suppress(AlreadyExists):
                try:
                    await client.create(KINDS[obj['kind']], obj)
                except (Invalid, Forbidden) as e:
                    raise ClusterError(f'example {name} was refused: {e}') from e
        await Watcher(client, progress).until(
            f'example {name} Available',
            DEPLOYMENTS,
            partial(_all_available, _names([o for o in objects if o['kind'] == DEPLOYMENTS.kind])),
            namespace='default',
            hint='see `kubectl describe pods`',
        )


def _check_ports(name: str, objects: Iterable[Obj], layout: Layout) -> None:
    """Raise ClusterError if a process has a port of the example on all addresses: host programs could not bind it."""
    address = layout.cluster_cidr.replace('0.0/16', '255.254')
    templates = [o['spec']['template']['spec'] for o in objects if o['kind'] == DEPLOYMENTS.kind]
    for port in (p['containerPort'] for t in templates for c in t['containers'] for p in c.get('ports') or ()):
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((address, port))
            except OSError:
                raise ClusterError(
                    f'example {name} needs port {port}, which is taken on all addresses{holder_of(port)}. '
                    "A cluster with --pod-network private does not need the machine's ports."
                ) from None


def _names(objects: list[Obj]) -> set[str]:
    return {o['metadata']['name'] for o in objects}


def _all_available(names: set[str], objects: list[Obj]) -> bool:
    return names <= _names([o for o in objects if holds(o, 'Available')])
