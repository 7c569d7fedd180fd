"""Chooses a cluster's address ranges, and checks its network, published ports and mounts against the machine."""

import errno
import os
import socket
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from kcore.contracts import nodemounts
from kcore.contracts.private import NODE_PREFIX, PublishedPort, check_ranges, node_capacity
from kcore.ip import IPV4, IPV6, Family, IPRange, covers, family_of, ip_range, ip_ranges, join_address, join_ranges
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings import reach
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import IP_FAMILIES, PRIVATE, ClusterSettings, family_option
from kubeling.cluster.settings.overrides import Overrides, override
from kubeling.cluster.settings.systems import IS_LINUX

NAMES = ('pod_network', 'pod_range', 'service_range')
"""The settings that `chosen` decides. All machines of a cluster have the same."""
ALLOW_LOW_PORTS = '`sudo sysctl -w net.ipv4.ip_unprivileged_port_start=0`'
SERVICE_PREFIXES = {IPV4: range(12, 28), IPV6: range(48, 124)}


def with_default(given: Overrides, defaults: ClusterSettings) -> Overrides:
    """The settings of a new cluster with real pods: they have private addresses, unless this machine allows none."""
    wanted = given.applied_to(defaults)
    if 'pod_network' in given or not (IS_LINUX and wanted.nodes) or obstacle(wanted):
        return given
    return given | override(pod_network=PRIVATE)


def obstacle(settings: ClusterSettings) -> str:
    """Why a new cluster cannot have private addresses on this machine; empty if it can."""
    from kubeling.cluster.settings.sandbox import why_not_private  # noqa: PLC0415 — Linux only

    return why_not_private(settings.sandbox)


def chosen[L: Layout](layout: L, given: Overrides, *, joins: bool = False) -> L:
    """The layout of a new cluster with the network that the options ask for. Raises ClusterError.

    joins: it is for a node of an existing cluster, whose ranges do not follow the routes of the day.
    """
    has_ranges = 'pod_range' in given or 'service_range' in given
    if given.values.is_upstream or has_ranges:
        given = override(pod_network=PRIVATE) | given
    asked = given.values
    given.only('ip_family').validate()
    needs_private = IPV6 in IP_FAMILIES.get(asked.ip_family, ())
    if needs_private and 'pod_network' in given and not asked.is_private:
        raise ClusterError(
            f'--ip-family {asked.ip_family} needs --pod-network private: IPv6 has only one loopback address.'
        )
    if not (asked.is_private or needs_private):
        if has_ranges:
            raise ClusterError('--cluster-cidr and --service-cidr need --pod-network private.')
        return layout
    taken = reach.interfaces()
    pods = _ranges('--cluster-cidr', asked.pod_range, taken) if 'pod_range' in given else {}
    services = _ranges('--service-cidr', asked.service_range, taken) if 'service_range' in given else {}
    families = _families(asked.ip_family, [*pods], [*services])
    reach.fill_ranges(families, pods, services, taken if joins else reach.networks())
    pod_range = join_ranges(pods[family] for family in families)
    service_range = join_ranges(services[family] for family in families)
    try:
        check_ranges(pod_range, service_range)
    except ValueError as e:
        raise ClusterError(f'--cluster-cidr, --service-cidr: {e}.') from None
    for family, network in services.items():
        allowed = SERVICE_PREFIXES[family]
        if network.prefixlen not in allowed:
            raise ClusterError(f'--service-cidr must be a /{allowed[0]} to a /{allowed[-1]}.')
    return layout.changed(override(pod_network=PRIVATE, pod_range=pod_range, service_range=service_range))


def _families(asked: str, pods: list[Family], services: list[Family]) -> Sequence[Family]:
    """The families of a new cluster, from `--ip-family` and the given ranges. Two ranges decide the order."""
    if len(pods) == len(services) and pods != services and (len(pods) > 1 or not asked):
        raise ClusterError('--cluster-cidr and --service-cidr need the same IP families in the same order.')
    longer = max(pods, services, key=len)
    if not asked:
        return longer or (IPV4,)
    for option, named in (('--cluster-cidr', pods), ('--service-cidr', services)):
        for family in set(named).difference(IP_FAMILIES[asked]):
            raise ClusterError(f'{option} has an {family} range, and --ip-family is {asked}.')
    return longer if len(longer) > 1 else IP_FAMILIES[asked]


def _ranges(option: str, text: str, taken: dict[IPRange, str]) -> dict[Family, IPRange]:
    try:
        networks = {family_of(network): network for network in ip_ranges(text)}
    except ValueError as e:
        raise ClusterError(f'{option} needs a network such as 10.42.0.0/16, or one of each IP family: {e}.') from None
    for family, network in networks.items():
        private = reach.PRIVATE_RANGES[family]
        if not any(covers(ip_range(text), network) for text in private):
            raise ClusterError(f'{option}: {network} is not within {", ".join(private)}.')
        for other in filter(network.overlaps, taken):
            raise ClusterError(f'{option}: {network} overlaps {other} of the interface {taken[other]}; choose another.')
    return networks


def conflict(layout: Layout, given: Overrides) -> str:
    """The network option of an existing cluster, with its value, that differs from the given one; else empty."""
    families = family_option(layout.settings.families)
    if given.values.ip_family not in {'', families}:
        return f'--ip-family {families}'
    for name in ('pod_range', 'service_range'):
        if _repeats(getattr(given.values, name), getattr(layout.settings, name)):
            given = given.without(name)
    in_use = replace(layout.settings, pod_range=layout.cluster_cidr, service_range=layout.service_cidr)
    return next((f'{option} {present}' for option, present, _ in given.only(*NAMES).conflicts(in_use)), '')


def _repeats(given: str, present: str) -> bool:
    """Whether an option names the present ranges in any spelling, or one of them as a first start may have."""
    try:
        return join_ranges(ip_ranges(given)) in {present, *present.split(',')}
    except ValueError:
        return False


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
    for pods in ip_ranges(layout.cluster_cidr) if layout.settings.is_private else ():
        most = node_capacity(pods)
        if layout.settings.nodes > most:
            prefix = NODE_PREFIX[family_of(pods)]
            raise ClusterError(f'each node needs a /{prefix}, so {pods} is too small for more than {most}.')
    if layout.settings.all_mounts and not layout.settings.is_private:
        raise ClusterError("--mount needs --pod-network private; without it a hostPath is the machine's own path.")
    for mount in map(nodemounts.parse, layout.settings.all_mounts):
        if not os.path.exists(mount.machine):
            raise ClusterError(f"--mount: {mount.machine} does not exist; create it, or drop all with --mount ''.")
    of_nodes = map(layout.settings.mounts_of, range(1, max(layout.settings.nodes, 1) + 1))
    for mounts in dict.fromkeys(filter(None, of_nodes)):
        from knode.runtime.door.machine import misfit  # noqa: PLC0415 — slow to import, and few clusters have mounts

        why = misfit([nodemounts.parse(text) for text in mounts])
        if why:
            raise ClusterError(f'--mount: {why}.')
    targets: dict[tuple[str, int, str], int] = {}
    for ip, port, target, protocol in map(PublishedPort.parse, layout.settings.published):
        if targets.setdefault((ip, port, protocol), target) != target:
            raise ClusterError(f'--publish names the port {port} twice.')


def require_namespaces(layout: Layout) -> None:
    """Raise ClusterError if the layout is private or demands tracing, and the machine refuses its sandbox."""
    settings = layout.settings
    if not settings.nodes or not (settings.is_private or settings.sandbox == 'tracing'):
        return
    from kubeling.cluster.settings.sandbox import has_sandbox, require_ipv6  # noqa: PLC0415 — Linux only

    if IPV6 in settings.families:
        require_ipv6(layout)
    if not has_sandbox(settings):
        raise ClusterError(
            '--pod-network private needs user namespaces, which this machine refuses; `kctl help containers` shows '
            'how to allow them. A cluster with --sandbox tracing or --pod-network loopback runs without.'
        )


def require_published_ports(layout: Layout, holder_of: Callable[[int], str], but: Iterable[str] = ()) -> None:
    """Raise ClusterError if the agents could not listen at a published port. but: those that they may have now."""
    held = {(one.port, one.protocol) for one in map(PublishedPort.parse, but)}
    for ip, port, _, protocol in map(PublishedPort.parse, layout.settings.published):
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
