"""Chooses a cluster's address ranges, and checks its network, published ports and mounts against the machine."""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import TypeVar

from kcore.contracts import nodemounts
from kcore.contracts.private import CLUSTER_CIDR, SERVICE_CIDR, Published, check_ranges
from kcore.ip import IPV4, IPRange, covers, join_address
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import PRIVATE
from kubeling.cluster.settings.overrides import Overrides, override

L = TypeVar('L', bound=Layout)
NAMES = ('pod_network', 'pod_range', 'service_range')
"""The settings that `chosen` decides. All machines of a cluster have the same."""
PRIVATE_RANGES = tuple(map(IPV4.range, ('10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10')))
"""The ranges of RFC 1918 and RFC 6598."""
USUAL_RANGES = ((CLUSTER_CIDR, SERVICE_CIDR), ('10.42.0.0/16', '10.43.0.0/16'), ('172.28.0.0/16', '172.29.0.0/16'))
"""The ranges of pods and Services. A new cluster takes the first ones that the machine's own networks leave free."""
ALLOW_LOW_PORTS = '`sudo sysctl -w net.ipv4.ip_unprivileged_port_start=0`'
SERVICE_PREFIXES = range(12, 28)


def chosen(layout: L, given: Overrides) -> L:
    """The layout of a new cluster with the network that the options ask for. Raises ClusterError."""
    asked = given.values
    if not asked.is_private:
        if 'pod_range' in given or 'service_range' in given:
            raise ClusterError('--cluster-cidr and --service-cidr need --pod-network private.')
        return layout
    taken = machine_networks()
    pods = _range('--cluster-cidr', asked.pod_range, taken) if 'pod_range' in given else None
    services = _range('--service-cidr', asked.service_range, taken) if 'service_range' in given else None
    pods = pods or _first_free((usual for usual, _ in USUAL_RANGES), [*taken, services], '--cluster-cidr')
    services = services or _first_free((usual for _, usual in USUAL_RANGES), [*taken, pods], '--service-cidr')
    try:
        check_ranges(str(pods), str(services))
    except ValueError as e:
        raise ClusterError(f'--cluster-cidr, --service-cidr: {e}.') from None
    if services.prefixlen not in SERVICE_PREFIXES:
        raise ClusterError(f'--service-cidr must be a /{SERVICE_PREFIXES[0]} to a /{SERVICE_PREFIXES[-1]}.')
    return layout.changed(override(pod_network=PRIVATE, pod_range=str(pods), service_range=str(services)))


def _range(option: str, text: str, taken: dict[IPRange, str]) -> IPRange:
    try:
        network = IPV4.range(text)
    except ValueError as e:
        raise ClusterError(f'{option} needs an IPv4 network such as 10.42.0.0/16: {e}.') from None
    if not any(covers(private, network) for private in PRIVATE_RANGES):
        raise ClusterError(f'{option}: {network} is not within {", ".join(map(str, PRIVATE_RANGES))}.')
    for other in filter(network.overlaps, taken):
        raise ClusterError(f'{option}: {network} overlaps {other} of the interface {taken[other]}; choose another.')
    return network


def _first_free(candidates: Iterable[str], taken: Sequence[IPRange | None], option: str) -> IPRange:
    for network in map(IPV4.range, candidates):
        if not any(other and network.overlaps(other) for other in taken):
            return network
    raise ClusterError(f"this machine's networks overlap the usual private ranges; name a free one with {option}.")


def machine_networks() -> dict[IPRange, str]:
    """The networks of this machine with their interfaces. Pods could not reach one that a cluster's range covers."""
    import psutil  # noqa: PLC0415 — a command that only shows its options does not need it

    return {
        IPV4.range(f'{one.address}/{one.netmask or 32}', strict=False): name
        for name, addresses in psutil.net_if_addrs().items()
        for one in addresses
        if one.family == IPV4.domain
    }


def conflict(layout: Layout, given: Overrides) -> str:
    """The network option of an existing cluster, with its value, that differs from the given one; else empty."""
    in_use = replace(layout.settings, pod_range=layout.cluster_cidr, service_range=layout.service_cidr)
    return next((f'{option} {present}' for option, present, _ in given.only(*NAMES).conflicts(in_use)), '')


def require_same(layout: Layout, given: Overrides) -> None:
    """Raise ClusterError if the options ask an existing cluster for another network."""
    have = conflict(layout, given)
    if have:
        raise ClusterError(
            f'{layout.data} holds a cluster with {have}. That cannot change, because its nodes and Services keep their '
            'addresses. For a new cluster, name another --data-dir, or run `kctl cluster delete` first.'
        )


def check(layout: Layout) -> None:
    """Raise ClusterError if the layout's nodes cannot have what it asks for."""
    most = IPV4.range(layout.cluster_cidr).num_addresses // 256
    if layout.settings.is_private and layout.settings.nodes > most:
        raise ClusterError(f'each node needs a /24, so {layout.settings.pod_range} is too small for more than {most}.')
    if layout.settings.mounts and not layout.settings.is_private:
        raise ClusterError("--mount needs --pod-network private; without it a hostPath is the machine's own path.")
    for mount in map(nodemounts.parse, layout.settings.mounts):
        if not os.path.exists(mount.machine):
            raise ClusterError(f"--mount: {mount.machine} does not exist; create it, or drop all with --mount ''.")
    if layout.settings.mounts:
        from knode.runtime.node_root import misfit  # noqa: PLC0415 — slow to import, and few clusters have mounts

        why = misfit([nodemounts.parse(text) for text in layout.settings.mounts])
        if why:
            raise ClusterError(f'--mount: {why}.')
    targets: dict[tuple[str, int, str], int] = {}
    for ip, port, target, protocol in map(Published.parse, layout.settings.published):
        if targets.setdefault((ip, port, protocol), target) != target:
            raise ClusterError(f'--publish names the port {port} twice.')


def require_namespaces(layout: Layout) -> None:
    """Raise ClusterError if the layout is private or demands tracing, and the machine refuses its sandbox."""
    settings = layout.settings
    if not settings.nodes or not (settings.is_private or settings.sandbox == 'tracing'):
        return
    from kubeling.cluster.settings.sandbox import has_sandbox  # noqa: PLC0415 — Linux only

    if not has_sandbox(settings):
        raise ClusterError(
            '--pod-network private needs user namespaces, which this machine refuses; `kctl help install` shows how to '
            'allow them. A cluster with --sandbox tracing or --pod-network loopback runs without.'
        )


def require_published_ports(layout: Layout, holder_of: Callable[[int], str], but: Iterable[str] = ()) -> None:
    """Raise ClusterError if the agents could not listen at a published port. but: those that they may have now."""
    held = {(one.port, one.protocol) for one in map(Published.parse, but)}
    for ip, port, _, protocol in map(Published.parse, layout.settings.published):
        if (port, protocol) in held:
            continue
        with socket.socket(type=socket.SOCK_DGRAM if protocol == 'UDP' else socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, protocol == 'TCP')
            try:
                probe.bind((ip, port))
            except OSError as e:
                why = {
                    errno.EADDRINUSE: f"is taken{holder_of(port)}; name another port, or none with --publish ''",
                    errno.EACCES: f'needs root; choose a port from 1024 on, or run {ALLOW_LOW_PORTS}',
                    errno.EADDRNOTAVAIL: 'is no address of this machine',
                }.get(e.errno or 0, f'cannot be used ({e.strerror})')
                raise ClusterError(f'--publish: {join_address(ip, port)} {why}.') from e
        if layout.owner(ip, port) or layout.owner('127.0.0.1', port):
            raise ClusterError(f'--publish: {join_address(ip, port)} is reserved for the components of this cluster.')
