"""What this machine is known to reach, and the address ranges of a new cluster that hide the least of it.

Pods cannot reach an outside address that lies in a range of their cluster. So a new cluster gets ranges that overlap
nothing known. If routes cover all private addresses, as a VPN's may, it gets ranges that only the broadest overlap.
"""

import os
import socket
from collections.abc import Collection, Iterable, Iterator
from contextlib import closing
from pathlib import Path

from kcore.contracts.private import CLUSTER_CIDRS, SERVICE_CIDRS
from kcore.ip import IPV4, IPV6, Family, IPRange, family_of, ip_address, ip_range, parse_ip
from knode.network.netns import links
from knode.network.netns.netlink import Netlink
from kubeling.cluster.settings.systems import IS_LINUX
from kubeling.guard.addresses.targets import name_servers

PRIVATE_RANGES = {
    IPV4: ('10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10'),
    IPV6: ('fc00::/7', '2001:db8::/32'),
}
"""The ranges of RFC 1918 and RFC 6598; of RFC 4193 and RFC 3849."""
USUAL_PODS = {
    IPV4: (CLUSTER_CIDRS[IPV4], '10.42.0.0/16', '172.28.0.0/16'),
    IPV6: (CLUSTER_CIDRS[IPV6], 'fd42:10:42::/56'),
}
USUAL_SERVICES = {
    IPV4: (SERVICE_CIDRS[IPV4], '10.43.0.0/16', '172.29.0.0/16'),
    IPV6: (SERVICE_CIDRS[IPV6], 'fd42:10:43::/112'),
}
SPARE_RANGES = {IPV4: ('10.0.0.0/8', '172.16.0.0/12', '100.64.0.0/10'), IPV6: ('fd42:11::/44', '2001:db8:10::/44')}
"""Where a range is sought after the usual ones. It is sought from the top, since networks are numbered from below."""
SPARE_PREFIX = {IPV4: 16, IPV6: 48}
BEHIND_STUBS = (Path('/run/systemd/resolve/resolv.conf'), Path('/run/NetworkManager/no-stub-resolv.conf'))
"""The files with the name servers that a resolver on loopback asks."""

around_container: list[IPRange] = []
"""If this process starts a cluster in a container, what the user's machine reaches."""


def interfaces() -> dict[IPRange, str]:
    """The networks that this machine has an address in, with their interfaces."""
    import psutil  # noqa: PLC0415 — a command that only shows its options does not need it

    return {
        _network_of(one.address, one.netmask): name
        for name, addresses in psutil.net_if_addrs().items()
        for one in addresses
        if one.family in {IPV4.domain, IPV6.domain}
    }


def _network_of(address: str, netmask: str | None) -> IPRange:
    length = int(ip_address(netmask)).bit_count() if netmask else family_of(address).bits
    return ip_range(f'{address.partition("%")[0]}/{length}', strict=False)


def routes() -> list[IPRange]:
    """The destinations of this machine's routes, in all tables. Only those of Linux are known."""
    if not IS_LINUX:
        return []
    with closing(Netlink.open(socket.NETLINK_ROUTE)) as kernel:
        return [*filter(None, map(links.reached_by_route, kernel.dump(links.all_routes())))]


def servers() -> list[IPRange]:
    """The addresses of this machine's name servers, and in a pod that of the outer cluster's API."""
    found = [*name_servers(), *(server for file in BEHIND_STUBS for server in name_servers(file))]
    return [ip_range(text) for text in (*found, os.environ.get('KUBERNETES_SERVICE_HOST', '')) if parse_ip(text)]


def networks() -> list[IPRange]:
    """All that this machine is known to reach and a cluster could hide. A VPN's two halves count as a default route."""
    private = [ip_range(text) for texts in PRIVATE_RANGES.values() for text in texts]
    known = dict.fromkeys([*interfaces(), *routes(), *servers(), *around_container])
    return [one for one in known if one.prefixlen > 1 and any(map(one.overlaps, private))]


def fill_ranges(
    families: Iterable[Family], pods: dict[Family, IPRange], services: dict[Family, IPRange], known: Collection[IPRange]
) -> None:
    """Add the ranges of these families that `pods` and `services` lack. known: the networks to avoid."""
    for family in families:
        for own, other, usual in ((pods, services, USUAL_PODS), (services, pods, USUAL_SERVICES)):
            if family not in own:
                possible = (one for one in _candidates(usual[family]) if not any(map(one.overlaps, other.values())))
                own[family] = _hiding_least(possible, known)


def _candidates(usual: tuple[str, ...]) -> Iterator[IPRange]:
    yield from map(ip_range, usual)
    default = ip_range(usual[0])
    family = family_of(default)
    for spare in map(ip_range, SPARE_RANGES[family]):
        for part in reversed([*spare.subnets(new_prefix=SPARE_PREFIX[family])]):
            yield ip_range(f'{part.network_address}/{default.prefixlen}')


def _hiding_least(candidates: Iterable[IPRange], known: Collection[IPRange]) -> IPRange:
    """The first free range, or else the first of those whose narrowest overlapping network is the broadest."""
    narrowest: dict[IPRange, int] = {}
    for candidate in candidates:
        narrowest[candidate] = max((one.prefixlen for one in filter(candidate.overlaps, known)), default=0)
        if not narrowest[candidate]:
            return candidate
    return min(narrowest, key=narrowest.__getitem__)
