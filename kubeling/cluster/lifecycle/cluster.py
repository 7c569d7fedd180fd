"""What a local cluster needs before it starts: its shape, free addresses, certificates."""

from __future__ import annotations

import contextlib
import errno
import os
import re
import socket
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

import psutil

from kcore.contracts import simulation
from kcore.env import Env
from knode.node.linux import userns
from kubeling.cluster.directory import claims, clusters, hints, intact
from kubeling.cluster.directory.clusters import SUPERVISOR
from kubeling.cluster.directory.processes import in_a_fork
from kubeling.cluster.directory.stopping import stop_leftovers
from kubeling.cluster.plan import Plan
from kubeling.cluster.settings import configfile, network
from kubeling.cluster.settings.components import Component, everyone
from kubeling.cluster.settings.images import parse_sources
from kubeling.cluster.settings.layout import (
    API_PROCESSES_MAX,
    APIS_MAX,
    DNS_PORT,
    HEALTHZ_PORT,
    NODES_MAX,
    OPTIONAL,
    PORT_BASE_MAX,
    STORES_MAX,
    ClusterError,
    Layout,
    join,
)

NAME = re.compile(r'[a-z](?:[-a-z0-9]{0,48}[a-z0-9])?')
"""The pattern of a cluster's name."""
NUMBERS = {
    'stores': range(1, STORES_MAX + 1),
    'nodes': range(NODES_MAX + 1),
    'simulated_nodes': range(simulation.NODES_MAX + 1),
    'api_processes': range(1, API_PROCESSES_MAX + 1),
    'port_base': range(1024, PORT_BASE_MAX + 1),
}


def shape(
    data: Path,
    env: Env,
    *,
    stores: int | None,
    nodes: int | None,
    port_base: int | None,
    machines: int | None = None,
    api_processes: int | None = None,
    simulated_nodes: int | None = None,
    name: str | None = None,
    storage: str | None = None,
    image_sources: str | None = None,
    without: str | None = None,
    pod_network: str | None = None,
    pod_range: str | None = None,
    service_range: str | None = None,
    **saved: Any,
) -> Layout:
    """The layout to start: what the flags say, else what ran here before, else the defaults.

    The number of members, the ports and the network are part of the data (a store's membership, addresses), so a
    directory keeps them; the number of nodes may change. Raises ClusterError.

    saved: further fields of the layout, which may change at each start; None: not given.
    """
    before = Layout.load(data, env)
    if before is None:
        if env.disk.exists(data / 'roster.json'):
            raise ClusterError(intact.lost_layout(data, 'roster.json'))
        why = intact.obstacle(data, env)
        if why:
            raise ClusterError(why)
    elif before.has_peers:
        raise ClusterError(f'{data} belongs to a cluster of several machines; start it with `kctl {before.command}`.')
    else:
        network.require_same(before, pod_network=pod_network, pod_range=pod_range, service_range=service_range)
    base = before or network.chosen(Layout(data), pod_network, pod_range, service_range)
    if machines is not None and base.storage:
        stores = None
    _check_numbers(
        stores=stores, nodes=nodes, simulated_nodes=simulated_nodes, api_processes=api_processes, port_base=port_base
    )
    if name is not None and not NAME.fullmatch(name):
        raise ClusterError(f'--name: {name!r} is no name: small letters, digits and hyphens, beginning with a letter.')
    for flag, value, have in (('--stores', stores, base.stores), ('--port-base', port_base, base.port_base)):
        if before is not None and value not in (None, have):
            raise ClusterError(
                f'{data} holds a cluster with {flag} {have}; to have one with {flag} {value}, name another --data-dir.'
            )
    if saved.get('registry_port') and saved.get('registry') is None:
        saved['registry'] = True
    wanted = replace(
        base,
        stores=stores or base.stores,
        port_base=port_base or base.port_base,
        name=name or base.name,
        simulated_nodes=base.simulated_nodes if simulated_nodes is None else simulated_nodes,
        image_sources=base.image_sources if image_sources is None else parse_sources(image_sources),
        without=base.without if without is None else _optional_parts(without),
        **{field: value for field, value in saved.items() if value is not None},
    )
    if storage is not None:
        if stores is not None:
            raise ClusterError('--stores counts members of the built-in store; leave it out with --storage.')
        if before is not None and before.stores:
            raise has_own_store(before)
        from kubeling.cluster.external_store import normalized  # noqa: PLC0415 — loads the etcd driver

        wanted = replace(wanted, stores=0, storage=normalized(storage))
    if machines is not None:
        wanted = replace(wanted, nodes=machines, apis=min(machines, APIS_MAX), shared_api_port=False, managers=machines)
        wanted = replace(wanted, single_process=False)
    else:
        wanted = _on_one_machine(wanted, nodes, api_processes)
    network.check(wanted)
    _check_registry(wanted, before)
    network.require_published_ports(wanted, holder_of, but=base.published)  # before `restart` stops anything
    return wanted


def _on_one_machine(layout: Layout, nodes: int | None, api_processes: int | None) -> Layout:
    apis = api_processes or (layout.apis if layout.shared_api_port else 1)
    if layout.single_process and apis > 1:
        raise ClusterError(
            f'{apis} API processes do not fit into one; add either --api-processes 1 or --no-single-process.'
        )
    managers = 1 if layout.single_process else 2  # a standby would end together with its leader
    nodes = layout.nodes if nodes is None else nodes
    return replace(layout, nodes=nodes, apis=apis, shared_api_port=apis > 1, managers=managers)


def _check_numbers(**given: int | None) -> None:
    for name, value in given.items():
        if value is not None and value not in (allowed := NUMBERS[name]):
            flag = f'--{name.replace("_", "-")}'
            raise ClusterError(f'{flag} must be between {allowed[0]} and {allowed[-1]}, not {value}.')


def _check_registry(wanted: Layout, before: Layout | None) -> None:
    """Refuse a port that the registry cannot have, before `restart` stops anything."""
    if not wanted.registry or (before and before.registry and before.registry_host == wanted.registry_host):
        return
    if replace(wanted, registry=False).owner(*wanted.address('registry', 1)) not in {'', 'registry'}:
        raise ClusterError(f'--registry-port: {wanted.registry_port} is reserved for the components of this cluster.')
    if before or wanted.registry_port:  # else the whole cluster may still move to free ports
        check_ports(wanted, (c for c in everyone(wanted) if c.role == 'registry'))


def _optional_parts(text: str) -> tuple[str, ...]:
    named = {part.strip() for part in text.split(',')} - {''}
    if not named <= set(OPTIONAL):
        raise ClusterError(f'--without must be controllers, scheduler or both with a comma between, not {text!r}.')
    return tuple(sorted(named))


def ask_for_user_ids(kind: str) -> None:
    """Have the node agents that this process starts convert their data. They record the result. Raises ClusterError."""
    if kind == userns.Ids.RANGE and userns.available() in {None, userns.Ids.SINGLE}:
        raise ClusterError('--user-ids range needs the package uidmap, and a range in /etc/subuid and /etc/subgid.')
    os.environ['KNODE_USER_IDS'] = kind


def has_own_store(layout: Layout) -> ClusterError:
    return ClusterError(
        f'{layout.data} has its own store, whose objects would be missing in --storage; `kctl store move` moves them.'
    )


def check_storage(layout: Layout, env: Env, *, new: bool) -> None:
    """Raises ClusterError if the layout names an etcd that the cluster cannot use."""
    if layout.storage.startswith('etcd:'):
        from kubeling.cluster.external_store import check  # noqa: PLC0415 — loads the etcd driver

        check(layout.storage, env, new=new)


def check_ports(layout: Layout, components: Iterable[Component]) -> None:
    """Raises ClusterError that names the first address in use and who uses it."""
    for component in (c for c in components if c.role != 'simulator'):
        addresses = [layout.address(component.role, component.number)]
        if component.role == 'store':
            addresses.append(layout.store_http(component.number))
        if component.role == 'node':
            addresses += [(addresses[0][0], layout.agent_port(port)) for port in (HEALTHZ_PORT, DNS_PORT)]
        common = [layout.common_api] if component.role == 'api' and layout.in_terminals else []
        for address in addresses + common:
            with socket.socket() as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, address in common)
                try:
                    probe.bind(address)
                except OSError as e:
                    raise ClusterError(_port_trouble(layout, component, address, e)) from e


def _port_trouble(layout: Layout, component: Component, address: tuple[str, int], e: OSError) -> str:
    if e.errno != errno.EADDRINUSE:
        return f'{component.name} cannot listen on {join(address)}: {e.strerror}.'
    holder = holder_of(address[1])
    remedy = 'stop that program first' if layout.has_peers else 'name other ports with --port-base'
    if component.role == 'registry':
        remedy = 'name another port with --registry-port'
    if layout.in_terminals and address == layout.common_api and component.number > 1:
        remedy = f'if terminal 1 runs an earlier release, restart it first, or else {remedy}'
    return f'{component.name} needs {join(address)}, which is taken{holder}; {remedy}.'


def holder_of(port: int) -> str:
    """The text ` by process 7 (nginx)` for the process that has a port, if that can be found out."""
    with contextlib.suppress(psutil.Error):
        for c in psutil.net_connections('tcp'):
            if c.status == psutil.CONN_LISTEN and c.laddr and c.laddr.port == port and c.pid:
                return f' by process {c.pid} ({psutil.Process(c.pid).name()})'
    return ''


def prepare(layout: Layout, env: Env, machine: int | None = None) -> list[Component]:
    """Certificates, kubeconfigs and the components to run; refuses what already runs or cannot listen.

    The caller holds the lock until it has claimed what is found free here.
    """
    active = clusters.of(layout, env)
    for name, process in active.items():
        conflict = f'{name} of {layout.data} already runs (process {process.pid})'
        if machine is None or name == SUPERVISOR:
            raise ClusterError(f'{conflict}; stop it first, with `{hints.cluster(layout, "down")}`.')
        if name == f'server-{machine}':
            raise ClusterError(f'{conflict}; give each terminal its own number: 1, 2 or 3.')
    intact.require_majority(layout, env)
    network.require_namespaces(layout)
    plan = Plan(layout, env)

    def certified() -> list[Component]:
        plan.prepare()
        return plan.components(machine)

    components = in_a_fork(certified)  # `cryptography` would add 4 MB to each component that is forked from here
    configfile.check(layout.data, components, env)
    stop_leftovers(layout, (c.name for c in components), env)
    claims.check(layout, env)
    check_ports(layout, components)
    if not active:  # the agents of the other terminals have them
        network.require_published_ports(layout, holder_of)
    layout.save(env)
    return components
