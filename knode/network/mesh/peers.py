"""The other nodes, and which of them has a pod address. Pure."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace

from kcore.contracts.machines import MESH_ADDRESS_ANNOTATION, NETWORK_ANNOTATION, ROLE_LABEL
from kcore.contracts.private import machine_address
from kcore.ip import FAMILIES, IPV4, IPV4_LOOPBACK, IPRange, covers, family_of, ip_range, split_address
from kcore.meta.addresses import pod_cidrs
from kcore.meta.objects import Obj, annotations_of, labels_of, name_of

CLUSTER_PREFIX = 16
"""The prefix length of a cluster's range of pod addresses (`kubeling.cluster.settings.layout`)."""
CARRIER_OFFSET = 1
"""The carrier's port is the kubelet's port plus this."""
KERNEL_MODES = ('routes', 'vxlan')


@dataclass(frozen=True, slots=True)
class Peer:
    """Another node: its pod range, and where its agent accepts links."""

    name: str
    pods: IPRange
    address: str
    port: int = 0
    """The port of the node's carrier; 0 if it has none."""
    mode: str = ''
    created: str = ''
    authority: str = ''
    """The certificate authority of a node of another cluster, as PEM."""
    server: bool = False
    secondary: tuple[IPRange, ...] = ()
    """The node's podCIDR of the other IP family, if it has one."""

    @property
    def ranges(self) -> tuple[IPRange, ...]:
        return self.pods, *self.secondary

    def has_link_of(self, other: Peer | None) -> bool:
        return other is not None and replace(other, mode=self.mode, created=self.created, server=self.server) == self


def peer_of(node: Obj, carried: Sequence[IPRange] = (IPV4_LOOPBACK,)) -> Peer | None:
    """The `Peer` for a Node; None without a podCIDR in `carried`. The administrator routes other ranges."""
    notes = annotations_of(node)
    try:
        pods, *secondary = (one for one in map(ip_range, pod_cidrs(node)) if any(covers(c, one) for c in carried))
        host, port = (
            split_address(notes[MESH_ADDRESS_ANNOTATION])
            if MESH_ADDRESS_ANNOTATION in notes
            else (machine_address(node), 0)
        )
        address = str(IPV4.address(host))
    except ValueError:
        return None
    mode = notes.get(NETWORK_ANNOTATION, '')
    created = node['metadata'].get('creationTimestamp', '')
    server = ROLE_LABEL in labels_of(node)
    return Peer(name_of(node), pods, address, port, mode, created, server=server, secondary=tuple(secondary))


def cluster_mode(peers: Iterable[Peer]) -> str:
    """The cluster's network mode: that of the oldest node with a kernel mode. Nodes without root report `carrier`."""
    chosen = [(peer.created, peer.name, peer.mode) for peer in peers if peer.mode in KERNEL_MODES]
    return min(chosen)[2] if chosen else 'carrier'


class Owners:
    """Finds the remote node that has a pod address."""

    def __init__(self, remote: dict[str, Peer], owners: dict[IPRange, str | None]) -> None:
        self.remote = remote
        """Nodes of other machines, by name."""
        self._owners = {(int(n.netmask), int(n.network_address)): name for n, name in owners.items()}
        self._masks = {
            family: sorted({int(n.netmask) for n in owners if family_of(n) is family}, reverse=True)
            for family in FAMILIES
        }

    def owner(self, address: str) -> str | None:
        """The remote node with this pod address; '' for a pod address of no known node; None for other addresses."""
        family = family_of(address)
        number = int.from_bytes(family.pack(address))
        for mask in self._masks[family]:
            if (mask, number & mask) in self._owners:
                return self._owners[mask, number & mask]
        return None


class Table(Owners):
    """Finds the node of each pod address of this cluster."""

    def __init__(self, own: Sequence[IPRange], peers: Iterable[Peer], here: Collection[str]) -> None:
        """own: this node's podCIDRs. here: the addresses of this machine."""
        self.own = own
        self.shares_machine = False
        remote: dict[str, Peer] = {}
        owners: dict[IPRange, str | None] = {cluster_range(pods): '' for pods in own if pods.is_loopback}
        servers: set[str] = set()
        for peer in peers:
            if peer.server:
                servers.add(peer.name)
            owners |= dict.fromkeys(peer.ranges, None if peer.address in here else peer.name)
            if peer.address not in here:
                remote[peer.name] = peer
            elif peer.pods not in own:
                self.shares_machine = True
        owners |= dict.fromkeys(own)
        self.servers = tuple(sorted(servers)) if servers <= remote.keys() else ()
        """The nodes of the servers; empty if this machine is one."""
        super().__init__(remote, owners)


class MappedTable(Owners):
    """Finds the node of another cluster for the address under which its pod appears here."""

    def __init__(self, peers: Iterable[Peer]) -> None:
        remote = {peer.name: peer for peer in peers}
        super().__init__(remote, {peer.pods: name for name, peer in remote.items()})


def cluster_range(own: IPRange) -> IPRange:
    return own.supernet(new_prefix=min(CLUSTER_PREFIX, own.prefixlen))
