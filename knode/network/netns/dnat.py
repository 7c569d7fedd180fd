"""Kernel rules that lead a node's pods from a Service's address straight to other pods.

Such a connection does not pass the agent, so it is faster and outlives it. One map finds the chain of an address, which
picks a backend at random. Whatever these rules leave alone comes out at the node's `Outlet`.
"""

import socket
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from kcore.ip import IPRange, family_of, ip_range
from knode.network.netns import nft
from knode.network.netns.aliases import MASQUERADE_MARK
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
    masquerades: bool = False


NOWHERE = KernelRoute('', ())


def _without_routes(table: nft.Table, pods: IPRange) -> Iterator[Message]:
    """The messages that create the table, in the place of any that has its name."""
    yield from (nft.table(table), nft.no_table(table), nft.table(table))
    yield nft.destination_map(table, MAP)
    yield nft.base_chain(table, 'services', nft.Hook.PREROUTING, PRIORITY, 'nat')
    from_pods = nft.source_in(pods), nft.protocol(socket.IPPROTO_TCP), nft.tracked()
    yield nft.rule(table, 'services', *from_pods, nft.by_destination(table.family, MAP))


class Dnat:
    """The kernel's rules that translate the addresses of Services for one node's pods, in one IP family."""

    def __init__(self, sock: socket.socket, pods: IPRange) -> None:
        """The rules of the node's previous agent stay until the first `update`. Raises OSError.

        sock: a NETLINK_NETFILTER socket in the router's namespace.
        """
        self._netlink = Netlink(sock)
        family = family_of(pods)
        self._table = nft.Table(family, f'services-{pods.network_address}')
        self._routes: dict[Address, KernelRoute] = {}
        self._counts = Counter[str]()
        self._replacement = [*_without_routes(self._table, pods)]
        """What the first transaction begins with."""
        trial = nft.Table(family, f'trial-{pods.network_address}')
        nft.commit(  # a kernel that lacks something refuses now
            self._netlink,
            *_without_routes(trial, pods),
            nft.chain(trial, 'trial'),
            nft.rule(trial, 'trial', nft.one_in(2)),
            nft.no_table(trial),
        )

    def update(self, routes: Mapping[Address, KernelRoute]) -> None:
        """Apply the routes in one transaction, because the kernel checks the whole table each time.

        The first call also removes the rules of the previous agent. Established connections stay. Raises OSError.
        """
        counts = self._counts.copy()
        changed = {}
        messages = [*self._replacement]
        for frontend, route in routes.items():
            before = self._routes.get(frontend, NOWHERE)
            counts[before.namespace] -= len(before.backends)
            if not 0 < len(route.backends) <= min(BACKENDS_MAX, NAMESPACE_MAX - counts[route.namespace]):
                route = NOWHERE  # noqa: PLW2901
            counts[route.namespace] += len(route.backends)
            if route != before:
                changed[frontend] = route
                messages += self._change(frontend, before.backends, route)
        if messages:
            nft.commit(self._netlink, *messages)
        self._replacement = []
        self._counts = +counts
        for frontend, route in changed.items():
            self._routes[frontend] = route
            if route is NOWHERE:
                del self._routes[frontend]

    def _change(self, frontend: Address, before: Sequence[Address], wanted: KernelRoute) -> Iterator[Message]:
        table = self._table
        chain = f'{frontend[0]}:{frontend[1]}'
        if not wanted.backends:
            yield from (nft.no_destination(table, MAP, frontend), nft.no_chain(table, chain))
        elif before:
            yield nft.no_rules(table, chain)
        else:
            yield from (nft.chain(table, chain), nft.destination(table, MAP, frontend, chain))
        yield from self._rules(chain, wanted)

    def _rules(self, chain: str, route: KernelRoute) -> Iterator[Message]:
        backends = route.backends
        for ip, _ in backends:  # a pod drops packets that come from its own address: the agent relays for backends
            yield nft.rule(self._table, chain, nft.source_in(ip_range(ip)), nft.accept())
        if route.masquerades:
            yield nft.rule(self._table, chain, nft.set_mark(MASQUERADE_MARK))
        for n, backend in enumerate(backends):
            yield nft.rule(self._table, chain, nft.one_in(len(backends) - n), nft.dnat(*backend))
