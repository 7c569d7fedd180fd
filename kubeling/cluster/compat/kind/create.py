"""`kind create cluster`: start a local cluster as planned, and give its nodes their labels and taints."""

import asyncio
import contextlib
import os
import re
import socket
import sys
from collections.abc import Iterator
from pathlib import Path

from kclient.api import Client
from kclient.errors import ClientError, Conflict
from kclient.kubeconfig import load
from kcore.contracts.balancer import PORT_SHIFT
from kcore.contracts.private import PublishedPort
from kcore.env import Env
from kcore.features.choice import RequestedChoice
from kcore.ip import join_address
from kcore.meta.gvk import NODES, SERVICEACCOUNTS
from kcore.tasks import causes
from kubeling.cluster import release
from kubeling.cluster.compat.kind import clusters, mounts, system
from kubeling.cluster.compat.kind.plan import ROLE, NodePlan, Plan
from kubeling.cluster.compat.nearest import Warn
from kubeling.cluster.container import lifecycle as containers
from kubeling.cluster.container.engine import Engine
from kubeling.cluster.container.request import StartRequest
from kubeling.cluster.directory import lock, removal
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle import launch, preparation
from kubeling.cluster.lifecycle.readiness import up
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.reports.waiting import Watcher
from kubeling.cluster.settings import systems
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import LOOPBACK, PRIVATE
from kubeling.cluster.settings.network import ALLOW_LOW_PORTS
from kubeling.cluster.settings.overrides import Overrides, override
from kubeling.cluster.settings.sandbox import has_sandbox

TAINT = {'key': ROLE, 'effect': 'NoSchedule'}
FIELDS = {
    '--publish': 'extraPortMappings',
    '--tls-san': 'apiServer.certSANs',
    '--mount': 'extraMounts',
    '--port-base': 'networking.apiServerPort',
    '--ip-family': 'networking.ipFamily',
    '--cluster-cidr': 'networking.podSubnet',
    '--service-cidr': 'networking.serviceSubnet',
}
"""The fields of kind's configuration, by the options of `kctl cluster up` that errors name."""


def settings_of(plan: Plan, warn: Warn, sandbox: str = 'auto', *, in_container: bool = False) -> Overrides:
    """The settings of the cluster on this machine, which may be unable to give it private addresses."""
    given = plan.settings | override(stores=1, nodes=len(plan.nodes), node_names=tuple(n.name for n in plan.nodes))
    if sys.platform != 'linux' and not in_container:
        given |= override(pod_network=PRIVATE)
        with _in_kinds_words(retain=True):
            given = systems.adapted(given, given.values, lambda text: warn(text.strip('! .')))
        warn('simulated nodes do not get the names, labels and taints of the configuration')
        return given.without('node_names')
    given |= override(is_kind=True)
    if given.values.published and not in_container:
        given |= override(published=tuple(_allowed_port(text, warn) for text in given.values.published))
    if in_container or has_sandbox(override(sandbox=sandbox).values):
        for source in mounts.missing_sources(given.values.all_mounts):
            trap = '; variables are not expanded' if '$' in source else ''
            warn(f'extraMounts: {source} does not exist, and is created as an empty directory{trap}')
        return given | override(pod_network=PRIVATE)
    if given.values.all_mounts:
        raise ClusterError('extraMounts need user namespaces, which this machine refuses; see `kctl help install`.')
    if 'ip_family' in given:
        raise ClusterError(
            'networking.ipFamily: IPv6 needs user namespaces, which this machine refuses; see `kctl help install`.'
        )
    warn('this machine refuses user namespaces, so pods get loopback addresses; see `kctl help install`')
    return given.without('pod_range', 'service_range') | override(pod_network=LOOPBACK)


def combined(options: Overrides, planned: Overrides) -> Overrides:
    """The settings of the configuration with those of the user's options, whose mirrors are tried first."""
    registries = override(
        registry_mirrors=options.values.registry_mirrors + planned.values.registry_mirrors,
        insecure_registries=options.values.insecure_registries + planned.values.insecure_registries,
    )
    return options | planned | registries


def _allowed_port(text: str, warn: Warn) -> str:
    """A published port that this user may bind. Docker binds low ports for any user; here they move up."""
    ip, port, target, protocol = PublishedPort.parse(text)
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((ip, port))
        except PermissionError:
            moved = port + PORT_SHIFT
            warn(f'extraPortMappings: port {port} needs root, so {moved} is used; {ALLOW_LOW_PORTS} would allow it')
            return f'{join_address(ip, moved)}:{target}/{protocol.lower()}'
        except OSError:  # the start of the cluster explains any other error
            return text
    return text


def create(
    data: Path, plan: Plan, given: Overrides, requested: RequestedChoice, env: Env, *, progress: Progress, retain: bool
) -> Layout:
    """Create a cluster and wait until it takes pods. One that fails is deleted, unless it is to be retained.

    Raises ClusterError, OSError.
    """
    with lock.exclusive_lock(Layout(data), env, progress.say) as held, contextlib.ExitStack() as cleanup:
        _require_new(data, env)
        if not retain:
            cleanup.callback(removal.remove, data, env)
        with _in_kinds_words(retain=retain):
            for source in mounts.missing_sources(given.values.all_mounts):
                os.makedirs(source, exist_ok=True)
            layout = preparation.layout_for(data, given, env)
            release.leave(layout, requested, env, new=True)
            movable = 'port_base' not in given
            with launch.launched(layout, env, held, progress.say, owner=None, movable=movable) as (layout, reports):
                asyncio.run(_finish(layout, plan, reports, env, progress))
                if layout.settings.is_kind:
                    clusters.introduce(layout, env)
        cleanup.pop_all()
    return layout


def create_in(engine: Engine, data: Path, plan: Plan, request: StartRequest, env: Env, *, retain: bool) -> Layout:
    """Do as `create`, in a container of an engine."""
    _require_new(data, env)
    progress = Progress(env, quiet=request.quiet)
    with contextlib.ExitStack() as cleanup, _in_kinds_words(retain=retain):
        if not retain:
            cleanup.callback(clusters.delete, data, env)
        for source in mounts.missing_sources(request.given.values.all_mounts):
            os.makedirs(source, exist_ok=True)
        layout = containers.start(engine, data, request, env, progress.say).layout
        asyncio.run(_prepare_for_pods(layout, plan, env, progress))
        cleanup.pop_all()
    return layout


def _require_new(data: Path, env: Env) -> None:
    if clusters.exists(data, env):
        raise ClusterError(f'node(s) already exist for a cluster with the name "{data.name}"')


@contextlib.contextmanager
def _in_kinds_words(*, retain: bool) -> Iterator[None]:
    try:
        yield
    except* (ClusterError, ClientError) as e:
        text = re.sub(r", or [\w ]+ with --\w+ ''", '', str(causes(e)[0]))
        text = re.sub('|'.join(FIELDS), lambda option: FIELDS[option[0]], text)
        raise ClusterError(text if retain else re.sub(r'; see /.*', '; --retain keeps the logs.', text)) from e


async def _finish(layout: Layout, plan: Plan, reports: int, env: Env, progress: Progress) -> None:
    await up(layout, reports, env, progress)
    await _prepare_for_pods(layout, plan, env, progress)


async def _prepare_for_pods(layout: Layout, plan: Plan, env: Env, progress: Progress) -> None:
    async with Client(load(layout.kubeconfig, env), env, user_agent='kctl') as client:
        for node in plan.nodes[: layout.settings.nodes]:  # simulated nodes have other names
            while not await _mark(client, node):
                pass
        watcher = Watcher(client, progress)
        if layout.settings.is_kind:
            await system.install(watcher, layout, plan.absent_workloads)
        if not layout.settings.is_upstream:  # the start of that control plane has waited for it
            await watcher.until('the default ServiceAccount', SERVICEACCOUNTS, bool, namespace='default')


async def _mark(client: Client, node: NodePlan) -> bool:
    """Label and taint a node; its agent may not give it a role. False if another writer came between."""
    found = await client.get(NODES, node.name)
    found['metadata']['labels'] |= node.labels
    if node.is_tainted:
        found['spec']['taints'] = [*found['spec'].get('taints', ()), TAINT]
    try:
        await client.update(NODES, found)
    except Conflict:
        return False
    return True
