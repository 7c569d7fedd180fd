"""The options of `kctl server` and `kctl agent`: their defaults, their checks, and the layout that follows."""

import re
import socket
from dataclasses import replace
from pathlib import Path

import psutil

from kapi.storage.urls import DRIVERS
from kcore.env import Env
from kcore.ip import IPV4, ip_address, ip_ranges, within
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.preparation import check_ports, check_registry_port, has_own_store, holder_of
from kubeling.cluster.machines.members import new_id
from kubeling.cluster.settings import backups, network
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout, MachineLayout
from kubeling.cluster.settings.overrides import Overrides, override, with_implied

NAME = re.compile(r'[a-z0-9]([-a-z0-9.]{0,50}[a-z0-9])?')
"""The pattern of a machine's name. `system:node:NAME` must fit the 64 characters of a certificate's common name."""


def new_machine(
    base: Layout, given: Overrides, env: Env, *, server: bool, peer: tuple[str, int] | None = None
) -> MachineLayout:
    """The layout of a new machine.

    base: supplies the defaults. peer: a server of the cluster. Raises ClusterError.
    """
    earlier_name = base.machine if isinstance(base, MachineLayout) else ''
    name = given.values.machine or earlier_name or host_name()
    if not NAME.fullmatch(name):
        raise ClusterError(
            f'{name!r} cannot name a machine; give a --name of at most 52 small letters, digits and hyphens.'
        )
    stores = int(server and not (given.values.storage or base.settings.storage))
    components = override(
        stores=stores,
        apis=int(server),
        managers=int(server),
        nodes=1,
        shared_api_port=False,
        registry=server and base.settings.registry,
    )
    layout = MachineLayout(
        base.data,
        components.applied_to(base.settings),
        machine=name,
        uid=f'{env.rng.getrandbits(64):016x}',
        ip=given.values.address or _own_address(peer, env),
        members=(new_id(env),) * stores,
    )
    layout = applied(layout, given)
    backups.check_if_given(layout, given, env)
    check_addresses(layout)
    return layout


def applied(layout: MachineLayout, given: Overrides) -> MachineLayout:
    """The layout with the settings that may change between starts. Raises ClusterError for the others."""
    given.validate()
    address = given.values.address or layout.ip
    if address != layout.ip and layout.is_server:
        raise ClusterError(f'the --address of this server, {layout.ip}, cannot be changed; {how_to_move(layout)}')
    if given.values.machine not in ('', layout.machine):
        raise ClusterError(f'the --name of this machine is {layout.machine}, and cannot be changed.')
    network.require_same(layout, given)
    given = with_implied(given).without(*network.NAMES)
    for option, present, _ in given.conflicts(layout.settings):
        raise ClusterError(f'the {option} of this machine is {present}, and cannot be changed.')
    if 'storage' in given:
        given |= override(storage=_storage_url(layout, given.values.storage))
    return replace(layout, ip=address).changed(given)


def _storage_url(layout: Layout, url: str) -> str:
    """The URL of `--storage` as it is remembered. Raises ClusterError."""
    schemes = tuple(f'{scheme}://' for scheme in DRIVERS if scheme != 'memory')
    if not url.startswith(schemes):
        raise ClusterError(f'--storage must begin with {" or ".join(schemes)}.')
    if layout.settings.stores:
        raise has_own_store(layout)
    if not url.startswith('etcd:'):
        return url
    from kubeling.cluster.external_store import normalized  # noqa: PLC0415 — loads the etcd driver

    return normalized(url)


def host_name() -> str:
    return socket.gethostname().lower().partition('.')[0]


def how_to_move(layout: MachineLayout) -> str:
    return (
        f'to move it, run `kctl machines remove {layout.machine} --force` on another server, and then '
        '`kctl server --join URL --address NEW` here with a new token. '
        'The only server of a cluster moves with `kctl server --recover --address NEW`.'
    )


def own_addresses() -> list[str]:
    return [address for addresses in _interfaces().values() for address in addresses]


def check_addresses(layout: MachineLayout) -> None:
    """Check that the machine's addresses can be used. Raises ClusterError."""
    own = own_addresses()
    if layout.ip not in own:
        has = ', '.join(own) or 'none'
        raise ClusterError(f'{layout.ip} is not an IPv4 address at which other machines reach this one; it has {has}.')
    for name, cidr in (('pods', layout.cluster_cidr), ('Services', layout.service_cidr)):
        if layout.settings.is_private and within(layout.ip, ip_ranges(cidr)):
            raise ClusterError(f"{layout.ip} lies in {cidr}, the range of the cluster's {name}; use another --address.")
    network.check(layout)
    check_registry_port(layout)
    network.require_namespaces(layout)
    check_ports(layout, all_components(layout))
    network.require_published_ports(layout, holder_of)


def _interfaces() -> dict[str, list[str]]:
    return {
        name: [a.address for a in found if a.family == IPV4.domain and not ip_address(a.address).is_loopback]
        for name, found in psutil.net_if_addrs().items()
    }


def source_address(peer: tuple[str, int]) -> str:
    """The address from which this machine reaches `peer`. Raises OSError."""
    with socket.socket(IPV4.domain, socket.SOCK_DGRAM) as probe:
        probe.connect(peer)  # sends nothing: the kernel chooses the route
        return str(probe.getsockname()[0])


def _own_address(peer: tuple[str, int] | None, env: Env) -> str:
    """This machine's address toward `peer`, or else on the default route.

    Source of the columns: net/ipv4/fib_trie.c.
    """
    if peer is not None:
        return source_address(peer)
    routes = [line.split() for line in env.disk.read(Path('/proc/net/route')).decode().splitlines()[1:]]
    interfaces = _interfaces()
    for route in sorted(routes, key=lambda columns: columns[7] != '00000000'):
        addresses = interfaces.get(route[0])
        if addresses:
            return addresses[0]
    raise ClusterError('this machine has no network; `kctl cluster up` runs a cluster without one.')
