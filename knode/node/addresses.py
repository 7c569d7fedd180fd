"""Assigns addresses from the node's podCIDR to its pods. Each pod's checkpoint stores its address."""

import asyncio
from collections.abc import Iterable, Sequence

from kcore.contracts.nat64 import in_family
from kcore.ip import IPV4, Family, IPRange, covers, family_of, ip_address, ip_ranges, join_ranges, within
from knode.node.errors import NoAddress

IPV6_ADDRESSES = 256
"""How many addresses of an IPv6 podCIDR are used. The last byte of its address tells a pod from the node's others."""


class AddressPool:
    """The pod addresses of a node.

    Each pod keeps its address until it is released, and reuse is as late as possible. With two podCIDRs, a pod's second
    address has the same place in its range as the first, so only the first is assigned and stored.
    """

    def __init__(self, *private: IPRange, families: Sequence[Family] = (IPV4,)) -> None:
        """private: the ranges of all pods, if the node has a network of its own. families: those of any other node."""
        self.private = private
        self.families = tuple(map(family_of, private)) or families
        self.node = ''
        """The primary address of the node's own network: the first of its podCIDR, if that lies in `private`."""
        self._networks: tuple[IPRange, ...] = ()
        self._by_uid: dict[str, str] = {}
        self._taken: set[str] = set()
        self._reserved: dict[str, str] = {}
        """The addresses that the API records for pods that have none here yet, by uid."""
        self._postponed: set[str] = set()
        self._next = 0
        self._changed = asyncio.Event()

    def __contains__(self, address: str) -> bool:
        return self.has(address)

    @property
    def cidr(self) -> str:
        """The podCIDRs, with commas."""
        return join_ranges(self._networks)

    @property
    def prefix(self) -> int:
        """The prefix length of the IPv4 podCIDR; 0 if the node has none."""
        return next((network.prefixlen for network in self._networks if family_of(network) is IPV4), 0)

    @property
    def trouble(self) -> str:
        """Why pods get no addresses; empty if they do."""
        if not self._networks:
            return 'the node has no podCIDR yet'
        if self.private and not self.node:
            return f"the node's podCIDR {self.cidr} is not in --cluster-cidr {join_ranges(self.private)}"
        return ''

    def set_cidr(self, cidrs: str) -> None:
        """Set the podCIDRs, which commas separate. Addresses that are already assigned stay. Raises ValueError."""
        networks = tuple(n for n in ip_ranges(cidrs) if self.private or family_of(n) in self.families)
        if networks != self._networks:
            self._networks = networks
            self._next = 0
            fits = len(networks) == len(self.private) and all(map(covers, self.private, networks, strict=False))
            self.node = str(networks[0][1]) if self.private and fits else ''
            self._changed.set()
            self._changed = asyncio.Event()

    async def assigned(self, other_than: str = '') -> str:
        """The podCIDR, once the node has one that is not `other_than`. A node that registers anew may get another."""
        while self.cidr in {'', other_than}:
            await self._changed.wait()
        return self.cidr

    def has(self, address: str) -> bool:
        """Whether a pod of this node, or its own network, has the address."""
        if not address:
            return False
        primary = self.addresses_of(address)[0]
        return primary in self._taken or primary == self.node

    def addresses_of(self, address: str) -> tuple[str, ...]:
        """All addresses of the pod or private node that has this one, the primary one first."""
        for network in self._networks if len(self._networks) > 1 else ():
            if within(address, (network,)):
                offset = int(ip_address(address)) - int(network.network_address)
                if offset < self._size():
                    return tuple(str(each[offset]) for each in self._networks)
        return (address,) if address else ()

    def host_ips(self, machine: str) -> tuple[str, ...]:
        """The InternalIPs of the node whose agent has this address. A private node has none before its podCIDR."""
        if self.private:
            return self.addresses_of(self.node)
        return tuple(in_family(family, machine) for family in self.families)

    def _size(self) -> int:
        return min(n.num_addresses if family_of(n) is IPV4 else IPV6_ADDRESSES for n in self._networks)

    def adopt(self, uid: str, address: str) -> None:
        """Record an address that a previous agent assigned."""
        if address:
            self._by_uid[uid] = address
            self._taken.add(address)

    def reserve(self, uid: str, address: str) -> None:
        """Keep an address for the pod to which Services may still send its traffic."""
        if address and uid not in self._by_uid:
            self._reserved[uid] = address

    def postpone(self, addresses: Iterable[str]) -> None:
        """Pass over each of these addresses once, because a pod of an earlier agent has just used it."""
        self._postponed.update(addresses)

    def take(self, uid: str) -> str:
        """Assign an address to the pod, or return the one it has.

        Raises NoAddress if the podCIDR is missing or full.
        """
        if uid in self._by_uid:
            return self._by_uid[uid]
        if self.trouble:
            raise NoAddress(self.trouble)
        # .0 names the network, .1 is the node's own place in it and the last one is broadcast.
        first = self._networks[0].network_address + 2
        count = self._size() - 3
        recorded = self._reserved.pop(uid, '')
        others = set(self._reserved.values())
        if recorded and recorded not in self._taken and 0 <= int(ip_address(recorded)) - int(first) < count:
            self.adopt(uid, recorded)
            return recorded
        for offset in self._search(count):
            address = str(first + offset)
            if address in self._postponed:
                self._postponed.remove(address)
            elif address not in self._taken and address not in others:
                self._next = (offset + 1) % count
                self.adopt(uid, address)
                return address
        raise NoAddress(f'no address left in {self.cidr}')

    def _search(self, count: int) -> Iterable[int]:
        """The offsets in the order of their use. The second round finds those that the first has passed over."""
        return ((self._next + i) % count for i in range(2 * max(count, 0)))

    def release(self, uid: str) -> None:
        self._reserved.pop(uid, None)
        address = self._by_uid.pop(uid, None)
        if address is not None:
            self._taken.discard(address)
