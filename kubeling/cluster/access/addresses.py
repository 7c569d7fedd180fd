"""Tells the guard of a test's processes which private addresses a cluster has, and how its nodes are asked."""

from kcore.ip import ip_ranges, join_address
from kubeling.cluster.plan import KUBELET_CLIENT
from kubeling.cluster.settings.layout import Layout
from kubeling.guard.addresses.targets import Target


def target_of(layout: Layout) -> Target | None:
    """None for a cluster with loopback addresses."""
    if not layout.settings.is_private:
        return None
    ranges = (*ip_ranges(layout.cluster_cidr), *ip_ranges(layout.service_cidr))
    agents = (join_address(*layout.address('node', n)) for n in range(1, layout.settings.nodes + 1))
    files = f'{KUBELET_CLIENT.name}.crt', f'{KUBELET_CLIENT.name}.key', 'ca.crt'
    return Target(tuple(map(str, ranges)), tuple(agents), tuple(str(layout.pki / name) for name in files))
