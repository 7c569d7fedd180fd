"""Assigns addresses from the node's podCIDR to its pods. Each pod's checkpoint stores its address."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from kcore.ip import IPV4, IPRange, covers, ip_address
from knode.node.errors import NoAddress


class AddressPool:
    """The pod addresses of a node.

    Each pod keeps its address until it is released, and reuse is as late as possible.
    """

    def __init__(self, private: IPRange | None = None) -> None:
        """private: the range of all pods, if the node has a network of its own."""
        self.private = private
        self.node = ''
        """The address of the node's own network: the first of its podCIDR, if that lies in `private`."""
        self._network: IPRange | None = None
        self._by_uid: dict[str, str] = {}
        self._taken: set[str] = set()
        self._reserved: dict[str, str] = {}
        """The addresses that the API records for pods that have none here yet, by uid."""
        self._next = 0
        self._changed = asyncio.Event()

    def __contains__(self, address: str) -> bool:
        return self.has(address)

    @property
    def cidr(self) -> str:
        return str(self._network) if self._network else ''

    @property
    def prefix(self) -> int:
        """The prefix length of the podCIDR; 0 while the node has none."""
        return self._network.prefixlen if self._network else 0

    @property
    def trouble(self) -> str:
        """Why pods get no addresses; empty if they do."""
        if self._network is None:
            return 'the node has no podCIDR yet'
        if self.private and not self.node:
            return f"the node's podCIDR {self._network} is not in --cluster-cidr {self.private}"
        return ''

    def set_cidr(self, cidr: str) -> None:
        """Set the podCIDR. Addresses that are already assigned stay. Raises ValueError."""
        network = IPV4.range(cidr)
        if network != self._network:
            self._network = network
            self._next = 0
            self.node = str(network[1]) if self.private and covers(self.private, network) else ''
            self._changed.set()
            self._changed = asyncio.Event()

    async def assigned(self, other_than: str = '') -> str:
        """The podCIDR, once the node has one that is not `other_than`. A node that registers anew may get another."""
        while self.cidr in {'', other_than}:
            await self._changed.wait()
        return self.cidr

    def has(self, address: str) -> bool:
        """Whether a pod of this node, or its own network, has the address."""
        return address in self._taken or (bool(address) and address == self.node)

    def adopt(self, uid: str, address: str) -> None:
        """Record an address that a previous agent assigned."""
        if address:
            self._by_uid[uid] = address
            self._taken.add(address)

    def reserve(self, uid: str, address: str) -> None:
        """Keep an address for the pod to which Services may still send its traffic."""
        if address and uid not in self._by_uid:
            self._reserved[uid] = address

    def take(self, uid: str) -> str:
        """Assign an address to the pod, or return the one it has.

        Raises NoAddress if the podCIDR is missing or full.
        """
        if uid in self._by_uid:
            return self._by_uid[uid]
        if self._network is None or self.trouble:
            raise NoAddress(self.trouble)
        # .0 names the network, .1 is the node's own place in it and the last one is broadcast.
        first = int(self._network.network_address) + 2
        count = self._network.num_addresses - 3
        recorded = self._reserved.pop(uid, '')
        others = set(self._reserved.values())
        if recorded and recorded not in self._taken and 0 <= int(ip_address(recorded)) - first < count:
            self.adopt(uid, recorded)
            return recorded
        for offset in self._search(count):
            address = str(IPV4.address(first + offset))
            if address not in self._taken and address not in others:
                self._next = (offset + 1) % count
                self.adopt(uid, address)
                return address
        raise NoAddress(f'no address left in {self._network}')

    def _search(self, count: int) -> Iterable[int]:
        return ((self._next + i) % count for i in range(max(count, 0)))

    def release(self, uid: str) -> None:
        self._reserved.pop(uid, None)
        address = self._by_uid.pop(uid, None)
        if address is not None:
            self._taken.discard(address)
