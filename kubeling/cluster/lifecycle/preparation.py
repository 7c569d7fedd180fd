"""What a local cluster needs before it starts: its settings, free addresses, certificates."""

import contextlib
import errno
import os
import socket
from collections.abc import Iterable
from pathlib import Path

import psutil

from kcore.env import Env
from knode.node.linux import userns
from kubeling.cluster.directory import claims, hints, intact, supervisors, urls
from kubeling.cluster.directory.stopping import stop_leftovers
from kubeling.cluster.directory.supervisors import SUPERVISOR
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.forks import in_a_fork
from kubeling.cluster.settings import configfile, network, systems
from kubeling.cluster.settings.components import Component, all_components
from kubeling.cluster.settings.layout import CONTAINER_FILE, DNS_PORT, HEALTHZ_PORT, Layout, host_and_port
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import Overrides, override, with_implied, with_programs
from kubeling.cluster.supervisor.upkeep import local_plan

TERMINALS = 3
"""The number of terminals in which `kctl cluster server` runs one cluster."""


def layout_for(
    data: Path, given: Overrides, env: Env, *, in_terminals: bool = False, has_pods_here: bool = True
) -> Layout:
    """The layout to start: the given settings, else those that ran here before, else the defaults.

    has_pods_here: its pods are neither simulated nor in a container. Raises ClusterError.
    """
    before = _existing(data, env)
    given = with_implied(given)
    if before is None:
        given = with_programs(given)
        base = network.chosen(Layout(data), network.with_default(given, ClusterSettings()) if has_pods_here else given)
    else:
        network.require_same(before, given)
        base = before
    given = given.without(*network.NAMES)
    if in_terminals and not base.settings.storage:
        given |= override(stores=TERMINALS)
    given.validate()
    for option, present, asked in given.conflicts(before.settings) if before else ():
        raise ClusterError(
            f'{data} holds a cluster with {option} {present}; '
            f'to have one with {option} {asked}, name another --data-dir.'
        )
    if 'storage' in given:
        given |= _external_store(given, before)
    wanted = base.changed(given)
    if wanted.settings.is_kind:
        wanted = wanted.changed(override(node_names=_with_new_workers(wanted.settings)))
    wanted = wanted.changed(_in_terminals() if in_terminals else _in_background(wanted.settings, given))
    if in_terminals:
        systems.require_portable(wanted.settings)
        if wanted.settings.is_private:
            systems.require_linux('in three terminals, --pod-network private')
    network.check(wanted)
    _check_registry(wanted, before)
    network.require_published_ports(wanted, holder_of, but=base.settings.published)  # before `restart` stops anything
    if wanted.settings.is_upstream:
        from kubeling.cluster.upstream.options import completed  # noqa: PLC0415 — other clusters' forks would inherit it

        return completed(wanted, given, env)
    return wanted.changed(override(control_plane_dir=''))


def _with_new_workers(settings: ClusterSettings) -> tuple[str, ...]:
    """The names of the nodes of a kind cluster that may have grown."""
    names = list(settings.node_names)
    while 0 < len(names) < settings.nodes:
        worker = f'{names[0].removesuffix("-control-plane")}-worker'
        count = sum(name.startswith(worker) for name in names)
        names.append(f'{worker}{count + 1}' if count else worker)
    return tuple(names)


def _existing(data: Path, env: Env) -> Layout | None:
    """The local cluster of a directory; None if a new one may be created there. Raises ClusterError."""
    found = Layout.load(data, env)
    if found is None:
        if env.disk.exists(data / 'roster.json'):
            raise ClusterError(intact.lost_layout(data, 'roster.json'))
        why = intact.obstacle(data, env)
        if why:
            raise ClusterError(why)
    elif found.has_peers:
        raise ClusterError(f'{data} belongs to a cluster of several machines; start it with `kctl {found.command}`.')
    return found


def _external_store(given: Overrides, before: Layout | None) -> Overrides:
    from kubeling.cluster.external_store import normalized  # noqa: PLC0415 — loads the etcd driver

    if 'stores' in given:
        raise ClusterError('--stores counts members of the built-in store; leave it out with --storage.')
    if before is not None and before.settings.stores:
        raise has_own_store(before)
    return override(stores=0, storage=normalized(given.values.storage))


def _in_terminals() -> Overrides:
    """The components of `kctl cluster server`: one of each role in each terminal."""
    return override(nodes=TERMINALS, apis=TERMINALS, managers=TERMINALS, shared_api_port=False, single_process=False)


def _in_background(settings: ClusterSettings, given: Overrides) -> Overrides:
    """The API servers and managers of `kctl cluster up`. The cluster may have run in terminals before."""
    apis = settings.apis if 'apis' in given or settings.shared_api_port else 1
    if settings.single_process and apis > 1:
        raise ClusterError(
            f'{apis} API processes do not fit into one; add either --api-processes 1 or --no-single-process.'
        )
    managers = 1 if settings.single_process else 2  # a standby would end together with its leader
    return override(apis=apis, shared_api_port=apis > 1, managers=managers)


def check_registry_port(layout: Layout) -> None:
    """Raise ClusterError if the registry would take the port of another component."""
    address = layout.address('registry', 1)
    if layout.settings.registry and layout.changed(override(registry=False)).owner(*address) not in {'', 'registry'}:
        raise ClusterError(f'--registry-port: {address[1]} is reserved for the components of this cluster.')


def _check_registry(wanted: Layout, before: Layout | None) -> None:
    """Refuse a port that the registry cannot have, before `restart` stops anything."""
    is_unchanged = before and before.settings.registry and before.registry_host == wanted.registry_host
    if is_unchanged or not wanted.settings.registry:
        return
    check_registry_port(wanted)
    if before or wanted.settings.registry_port:  # else the whole cluster may still move to free ports
        check_ports(wanted, (c for c in all_components(wanted) if c.role == 'registry'))


def ask_for_user_ids(kind: str) -> None:
    """Have the node agents that this process starts convert their data. They record the result. Raises ClusterError."""
    if kind == userns.UserIdMode.RANGE and userns.best_user_id_mode() in {None, userns.UserIdMode.SINGLE}:
        raise ClusterError('--user-ids range needs the package uidmap, and a range in /etc/subuid and /etc/subgid.')
    os.environ['KNODE_USER_IDS'] = kind


def has_own_store(layout: Layout) -> ClusterError:
    return ClusterError(
        f'{layout.data} has its own store, whose objects would be missing in --storage; `kctl store move` moves them.'
    )


def check_storage(layout: Layout, env: Env, *, new: bool) -> None:
    """Raises ClusterError if the layout names an etcd that the cluster cannot use."""
    if layout.settings.storage.startswith('etcd:'):
        from kubeling.cluster.external_store import check  # noqa: PLC0415 — loads the etcd driver

        check(layout.settings.storage, env, new=new)


def check_ports(layout: Layout, components: Iterable[Component]) -> None:
    """Raises ClusterError that names the first address in use and who uses it."""
    for component in (c for c in components if layout.listens(c.role)):
        addresses = [layout.address(component.role, component.number)]
        if component.role == 'store':
            addresses.append(layout.store_http(component.number))
        if component.role == 'node' and systems.IS_LINUX:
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
        return f'{component.name} cannot listen on {host_and_port(address)}: {e.strerror}.'
    holder = holder_of(address[1])
    remedy = 'stop that program first' if layout.has_peers else 'name other ports with --port-base'
    if component.role == 'registry':
        remedy = 'name another port with --registry-port'
    return f'{component.name} needs {host_and_port(address)}, which is taken{holder}; {remedy}.'


def holder_of(port: int) -> str:
    """The text ` by process 7 (nginx)` for the process that has a port, if that can be found out."""
    with contextlib.suppress(psutil.Error):
        for c in psutil.net_connections('tcp'):
            if c.status == psutil.CONN_LISTEN and c.laddr and c.laddr.port == port and c.pid:
                return f' by process {c.pid} ({psutil.Process(c.pid).name()})'
    return ''


def prepare(layout: Layout, env: Env, machine: int | None = None) -> list[Component]:
    """Write certificates and kubeconfigs, and return the components to run.

    Refuses components that already run or cannot listen.

    The caller holds the lock until it has claimed what is found free here.
    """
    if env.disk.exists(layout.data / CONTAINER_FILE):
        raise ClusterError(f'this cluster runs in a container; `{hints.cluster(layout, "up")}` starts it.')
    active = supervisors.of(layout, env)
    for name, process in active.items():
        conflict = f'{name} of {layout.data} already runs (process {process.pid})'
        if machine is None or name == SUPERVISOR:
            raise ClusterError(f'{conflict}; stop it first, with `{hints.cluster(layout, "down")}`.')
        if name == f'server-{machine}':
            raise ClusterError(f'{conflict}; give each terminal its own number: 1, 2 or 3.')
    intact.require_majority(layout, env)
    network.require_namespaces(layout)
    plan = local_plan(layout, env)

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
        urls.give_up_taken(layout, env)
    layout.save(env)
    return components
