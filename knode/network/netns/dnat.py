"""Kernel rules that lead a node's pods from a Service's address straight to other pods.

Such a connection does not pass the agent, so it is faster and outlives it. One map finds the chain of an address, which
takes the backends in turn. Whatever these rules leave alone comes out at the node's `Outlet`.
"""

from __future__ import annotations

import socket
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from kcore.ip import IPRange, family_of, ip_range
from knode.network.netns import nft
from knode.network.netns.netlink import Message, Netlink

Address = tuple[str, int]
PRIORITY = -100
MAP = 'frontends'
BACKENDS_MAX = 64
"""Most backends of one address. Its rules are tried one after the other."""
NAMESPACE_MAX = 4_096
"""Most backends of all addresses of a namespace. Each rule makes every later change slower."""


class KernelRoute(NamedTuple):
    """Where new TCP connections to an address go. With no backends or too many, they go to the outlet."""

    namespace: str
    backends: Sequence[Address]


NOWHERE = KernelRoute('', ())


class Dnat:
    """The kernel's rules that translate the addresses of Services for one node's pods, in one IP family."""

    def __init__(self, sock: socket.socket, pods: IPRange) -> None:
        """Replaces the rules of the node's previous agent; established connections stay. Raises OSError.

        sock: a NETLINK_NETFILTER socket in the router's namespace.
        """
        self._netlink = Netlink(sock)
        family = family_of(pods)
        self._table = table = nft.Table(family, f'services-{pods.network_address}')
        self._routes: dict[Address, KernelRoute] = {}
        self._counts = Counter[str]()
        dispatch = nft.source_in(pods), nft.protocol(socket.IPPROTO_TCP), nft.tracked(), nft.by_destination(family, MAP)
        nft.commit(
            self._netlink,
            nft.table(table),
            nft.no_table(table),
            nft.table(table),
            nft.destination_map(table, MAP),
            nft.base_chain(table, 'services', nft.Hook.PREROUTING, PRIORITY, 'nat'),
            nft.rule(table, 'services', *dispatch),
            nft.chain(table, 'trial'),
            nft.rule(table, 'trial', nft.one_in(2)),  # a kernel without it refuses now
        )

    def update(self, routes: Mapping[Address, KernelRoute]) -> None:
        """Apply the routes in one transaction, because the kernel checks the whole table each time. Raises OSError."""
        counts = self._counts.copy()
        changed = {}
        messages: list[Message] = []
        for frontend, route in routes.items():
            before = self._routes.get(frontend, NOWHERE)
            counts[before.namespace] -= len(before.backends)
            if not 0 < len(route.backends) <= min(BACKENDS_MAX, NAMESPACE_MAX - counts[route.namespace]):
                route = NOWHERE  # noqa: PLW2901
            counts[route.namespace] += len(route.backends)
            if route != before:
                changed[frontend] = route
                messages += self._change(frontend, before.backends, route.backends)
        if messages:
            nft.commit(self._netlink, *messages)
        self._counts = +counts
        for frontend, route in changed.items():
            self._routes[frontend] = route
            if route is NOWHERE:
                del self._routes[frontend]

    def _change(self, frontend: Address, before: Sequence[Address], wanted: Sequence[Address]) -> Iterator[Message]:
        table = self._table
        chain = f'{frontend[0]}:{frontend[1]}'
        if not wanted:
            yield from (nft.no_destination(table, MAP, frontend), nft.no_chain(table, chain))
        elif before:
            yield nft.no_rules(table, chain)
        else:
            yield from (nft.chain(table, chain), nft.destination(table, MAP, frontend, chain))
        yield from self._rules(chain, wanted)

    def _rules(self, chain: str, backends: Sequence[Address]) -> Iterator[Message]:
        for ip, _ in backends:  # a pod drops packets that come from its own address: the agent relays for backends
            yield nft.rule(self._table, chain, nft.source_in(ip_range(ip)), nft.accept())
        for n, backend in enumerate(backends):
            yield nft.rule(self._table, chain, nft.one_in(len(backends) - n), nft.dnat(*backend))
