"""The network namespace of a node with `--pod-network private`.

It is linked to the router as a pod is, at the first address of the node's podCIDR. So the routes, the carrier and the
outlet of the node's pods serve it too. Pods with `hostNetwork` run in it, and the agent listens there for node ports,
host ports and its own API. The holder keeps it while the agent restarts, and the agent while the holder restarts.
"""

import asyncio
import errno
import os
from collections.abc import Callable, Sequence
from functools import partial
from socket import SOCK_STREAM, SocketKind
from socket import socket as Socket  # the class has a method of that name
from typing import NamedTuple, Protocol

from kcore.env.net import connect_or_close
from kcore.ip import Family, IPRange, family_of, within
from knode.network.netns.client import HolderClient, addressed
from knode.network.netns.pool import Then, awaited, pools
from knode.node.errors import NetworkError


class PrivateNetworkSettings(NamedTuple):
    """The settings of a node with a network of its own."""

    name: str
    address: Callable[[], str]
    """Returns the node's primary address, which is empty while it has no podCIDR."""
    pods: Sequence[IPRange]
    services: Sequence[IPRange]
    addresses_of: Callable[[str], Sequence[str]] = lambda address: (address,)
    """Returns all addresses of the node or of one of its pods, given the primary one."""


class NodeNetwork(Protocol):
    """Reaches the private addresses of a cluster as its node does."""

    def covers(self, address: str) -> bool: ...

    async def connect(self, host: str, port: int) -> Socket: ...


class NodeNamespace:
    """The `NodeNetwork` of a node with namespaces."""

    def __init__(self, holder: HolderClient, settings: PrivateNetworkSettings) -> None:
        self._holder = holder
        self._settings = settings
        self.pods = settings.pods
        self.addresses_of = settings.addresses_of
        self._ranges = *settings.pods, *settings.services
        self._namespace: int | None = None
        self._address = ''
        """The address of the node's namespace."""
        self._registered = False
        """Whether the present holder has the node's namespace."""
        self._opening = asyncio.Lock()
        self._pools = pools(self._fetch)

    @property
    def address(self) -> str:
        return self._settings.address()

    def covers(self, address: str) -> bool:
        """Whether the address is in the range of pods or Services. The machine's network may use it for others."""
        return within(address, self._ranges)

    async def open(self) -> int:
        """Find or create the namespace, and return a descriptor that stays ours. Raises NetworkError."""
        async with self._opening:
            self._follow()
            if self._namespace is None or not self._registered:
                if not self._address:
                    raise NetworkError('the node has no podCIDR yet')
                ours = [] if self._namespace is None else [self._namespace]
                [self._namespace] = await self._holder.ask(
                    'node', ours, name=self._settings.name, **addressed(self.addresses_of(self._address))
                )
                self._registered = True
                for fd in ours:
                    os.close(fd)
            return self._namespace

    def _follow(self) -> None:
        """Drop the namespace of an earlier podCIDR."""
        if self._address != self.address:
            self._address = self.address
            self.close()

    async def register_again(self) -> None:
        """Hand the namespace to a new holder. Raises NetworkError."""
        self._registered = False
        if self._namespace is not None:
            await self.open()

    def take(self, family: Family, kind: SocketKind, then: Then) -> None:
        """Call `then`, at once or soon, with a non-blocking socket of the namespace, or with None."""
        if not self._opening.locked():
            self._follow()
        self._pools[family, kind].take(then)

    async def socket(self, family: Family, kind: SocketKind) -> Socket:
        """A non-blocking socket of the namespace, which reaches pods and Services. Raises NetworkError."""
        return await awaited(partial(self.take, family, kind))

    async def connect(self, host: str, port: int) -> Socket:
        """Open a TCP connection from the namespace. Raises OSError."""
        try:
            sock = await self.socket(family_of(host), SOCK_STREAM)
        except NetworkError as e:
            raise OSError(errno.ENETUNREACH, str(e)) from e
        return await connect_or_close(sock, host, port)

    async def _fetch(self, family: Family, kind: int, count: int) -> list[int]:
        return await self._holder.sockets(family.domain, kind, count=count, inside=await self.open())

    def close(self) -> None:
        for pool in self._pools.values():
            pool.drain()
        if self._namespace is not None:
            os.close(self._namespace)
            self._namespace = None
