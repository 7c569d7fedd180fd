"""The options of `kctl server` and `kctl agent`: their defaults, their checks, and the layout that follows."""

from __future__ import annotations

import ipaddress
import re
import socket
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

import psutil

from kapi.storage.urls import DRIVERS
from kcore.env import Env
from kcore.meta import names
from kubeling.cluster.lifecycle.cluster import check_ports, has_own_store, holder_of
from kubeling.cluster.machines.members import new_id
from kubeling.cluster.settings import backups, network
from kubeling.cluster.settings.components import everyone
from kubeling.cluster.settings.images import parse_sources
from kubeling.cluster.settings.layout import ClusterError, Layout, MachineLayout

NAME = re.compile(r'[a-z0-9]([-a-z0-9.]{0,50}[a-z0-9])?')
"""The pattern of a machine's name. `system:node:NAME` must fit the 64 characters of a certificate's common name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The options of a machine's command line. None means that an option was not given."""

    name: str | None = None
    address: str | None = None
    port_base: int | None = None
    tls_sans: tuple[str, ...] | None = None
    storage: str | None = None
    network: str | None = None
    pod_network: str | None = None
    pod_range: str | None = None
    service_range: str | None = None
    published: tuple[str, ...] | None = None
    mounts: tuple[str, ...] | None = None
    labels: str | None = None
    taints: tuple[str, ...] | None = None
    disable_agent: bool | None = None
    component_pods: bool | None = None
    devices: tuple[str, ...] | None = None
    machine_programs: str | None = None
    image_sources: str | None = None
    registry_mirrors: tuple[str, ...] | None = None
    insecure_registries: tuple[str, ...] | None = None
    backup_schedule: str | None = None
    backup_dir: str | None = None
    backup_keep: int | None = None
    backup_passphrase_file: str | None = None
    backup_copy_dir: str | None = None
    backup_command: str | None = None

    def new_machine(
        self, base: Layout, env: Env, *, server: bool, peer: tuple[str, int] | None = None
    ) -> MachineLayout:
        """The layout of a new machine.

        base: supplies the defaults. peer: a server of the cluster. Raises ClusterError.
        """
        known = asdict(base)
        name = self.name or known.get('machine') or socket.gethostname().lower().partition('.')[0]
        if not NAME.fullmatch(name):
            raise ClusterError(
                f'{name!r} cannot name a machine; give a --name of at most 52 small letters, digits and hyphens.'
            )
        stores = int(server and not (self.storage or known.get('storage')))
        own = {
            'machine': name,
            'uid': f'{env.rng.getrandbits(64):016x}',
            'ip': self.address or _own_address(peer, env),
            'stores': stores,
            'apis': int(server),
            'managers': int(server),
            'nodes': 1,
            'agent_ports': 0,
            'members': (new_id(env),) * stores,
            'shared_api_port': False,
            'registry': False,
        }
        layout = self.applied(MachineLayout(**known | own))
        self.check_backups(layout, env)
        check_addresses(layout)
        return layout

    def applied(self, layout: MachineLayout) -> MachineLayout:
        """The layout with the options that may change between starts. Raises ClusterError for the others."""
        self._check()
        given: dict[str, Any] = {name: value for name, value in asdict(self).items() if value is not None}
        address = given.pop('address', layout.ip)
        if address != layout.ip and layout.is_server:
            raise ClusterError(f'the --address of this server, {layout.ip}, cannot be changed; {how_to_move(layout)}')
        for name, have in (('name', layout.machine), ('port_base', layout.port_base)):
            if given.pop(name, have) != have:
                raise ClusterError(f'the --{name.replace("_", "-")} of this machine is {have}, and cannot be changed.')
        network.require_same(layout, **{name: given.pop(name, None) for name in network.FIXED})
        if self.storage and layout.stores:
            raise has_own_store(layout)
        if self.storage and self.storage.startswith('etcd:'):
            from kubeling.cluster.external_store import normalized  # noqa: PLC0415 — loads the etcd driver

            given['storage'] = normalized(self.storage)
        if self.image_sources is not None:
            given['image_sources'] = parse_sources(self.image_sources)
        return replace(layout, ip=address, **given)

    def check_backups(self, layout: Layout, env: Env) -> None:
        """Check the given backup options.

        Saved ones never stop a start: their directory may be mounted later. Raises ClusterError.
        """
        if any(name.startswith('backup_') and value is not None for name, value in asdict(self).items()):
            backups.check(layout, env)

    def _check(self) -> None:
        schemes = tuple(f'{scheme}://' for scheme in DRIVERS if scheme != 'memory')
        if self.storage is not None and not self.storage.startswith(schemes):
            raise ClusterError(f'--storage must begin with {" or ".join(schemes)}.')
        pairs = (pair.partition('=') for pair in (self.labels or '').split(',') if pair)
        for text, complaint in names.labels({key: value for key, _, value in pairs}):
            raise ClusterError(f'--labels: {text!r}: {complaint}.')
        for name in self.tls_sans or ():
            if names.ip_address(name) and names.dns_subdomain(name.lower().removeprefix('*.')):
                raise ClusterError(f'--tls-san: {name!r} is neither a host name nor an IP address.')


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
    if layout.ip not in (own := own_addresses()):
        has = ', '.join(own) or 'none'
        raise ClusterError(f'{layout.ip} is not an IPv4 address at which other machines reach this one; it has {has}.')
    for name, cidr in (('pods', layout.cluster_cidr), ('Services', layout.service_cidr)):
        if layout.is_private and ipaddress.IPv4Address(layout.ip) in ipaddress.IPv4Network(cidr):
            raise ClusterError(f"{layout.ip} lies in {cidr}, the range of the cluster's {name}; use another --address.")
    network.check(layout)
    network.require_namespaces(layout)
    check_ports(layout, everyone(layout))
    network.require_published_ports(layout, holder_of)


def _interfaces() -> dict[str, list[str]]:
    return {
        name: [
            a.address for a in found if a.family == socket.AF_INET and not ipaddress.ip_address(a.address).is_loopback
        ]
        for name, found in psutil.net_if_addrs().items()
    }


def source_address(peer: tuple[str, int]) -> str:
    """The address from which this machine reaches `peer`. Raises OSError."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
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
