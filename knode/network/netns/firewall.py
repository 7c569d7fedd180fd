"""NetworkPolicies of one node's pods as kernel rules in the router. They stay in force when the agent dies.

Ingress is checked in postrouting, which forwarded and relayed packets both pass. Egress is checked in prerouting, after
Service addresses are translated. Traffic for the outlet is left to the agent, which picks a Service's backend. Without
an agent that traffic goes nowhere. Only the first packets of a connection are checked.

Chains and lists of ranges never change. An update adds those that it lacks, in as many transactions as that takes, then
switches all pods in one, then deletes the unused ones.
"""

import asyncio
import socket
from collections.abc import Iterator
from itertools import count

from kcore.ip import IPV6, IPRange, family_of, ip_range, of_family, pack_address
from knode.network.netns import aliases, nft
from knode.network.netns.features import Features
from knode.network.netns.links import LOOPBACK
from knode.network.netns.netlink import Message, Netlink
from knode.node.linux.permits import (
    ADDRESS_NUMBERS,
    API_CLIENT,
    EGRESS,
    INGRESS,
    PROTOCOLS,
    Permits,
    PermitsByPod,
    Ranges,
    clip_ranges,
)

EGRESS_PRIORITY = -95
"""The netfilter priority of egress rules, which run between those of `dnat` and `outlet`."""
INGRESS_PRIORITY = 0
"""The netfilter priority of ingress rules, which run before those of `aliases`."""
SET = 'ranges'
PORTS = 'ports'
SOURCES_PRIORITY = -300
"""The netfilter priority of `source_check`, which runs before connections are tracked."""
_POD = {INGRESS: nft.destination_address, EGRESS: nft.source_address}
_PEER = {INGRESS: nft.source_address, EGRESS: nft.destination_address}
_PORT = nft.payload(nft.Header.TRANSPORT, 2, 2, nft.SECOND_WORD)

_List = tuple[str, Ranges]
"""The peers of a direction, or PORTS."""


def source_check() -> Iterator[Message]:
    """The rule that drops IPv6 packets with another pod's source address. For IPv4, `rp_filter` does."""
    table = nft.Table(IPV6, 'sources')
    yield from (nft.table(table), nft.base_chain(table, 'check', nft.Hook.PREROUTING, SOURCES_PRIORITY))
    yield nft.no_rules(table, 'check')
    yield nft.rule(table, 'check', nft.by_link(LOOPBACK, no=True), nft.from_wrong_link(), nft.drop())


class Firewall:
    """The kernel's rules for the NetworkPolicies of one node's pods, in one IP family."""

    def __init__(self, sock: socket.socket, pods: IPRange, cluster_dns: str, features: Features | None = None) -> None:
        """sock: a NETLINK_NETFILTER socket in the router's namespace. Raises OSError."""
        self._netlink = Netlink(sock)
        self._pods = pods
        self._family = family = family_of(pods)
        self._dns = of_family(family, [cluster_dns])
        self._features = features or Features()
        prefix = f'policy-{pods.network_address}-'
        self.inherited = [table for table in nft.tables(self._netlink, family) if table.name.startswith(prefix)]
        """Tables of the node's previous agents. The first update replaces them."""
        candidates = (nft.Table(family, f'{prefix}{n}') for n in count())
        self._table = next(table for table in candidates if table not in self.inherited)
        self._applied: dict[str, PermitsByPod] = {}
        self._chains: dict[tuple[str, Permits], str] = {}
        self._lists: dict[_List, int] = {}
        self._numbers = count()

    async def update(self, ingress: PermitsByPod, egress: PermitsByPod) -> None:
        """Put these permits in force.

        After an OSError complete rules stay in force, and a new Firewall must take over.
        """
        wanted = {INGRESS: ingress, EGRESS: egress} if ingress or egress else {}
        if wanted == self._applied and not self.inherited:
            return
        if wanted:
            used = {(direction, permits) for direction, pods in wanted.items() for permits in pods.values()}
            await self._commit_in_parts(self._additions(used))
            nft.commit(self._netlink, *self._switch(wanted), *map(nft.no_table, self.inherited))
            await self._commit_in_parts(self._removals(used))
        else:
            nft.commit(self._netlink, *map(nft.no_table, self.inherited or [self._table]))
            self._chains = {}
            self._lists = {}
        self._applied = wanted
        self.inherited = []

    async def _commit_in_parts(self, messages: Iterator[Message]) -> None:
        """Commit in several transactions and let other tasks run between them: ten thousand rules take seconds."""
        for part in nft.parts(messages):
            nft.commit(self._netlink, *part)
            await asyncio.sleep(0)

    def _frame(self) -> Iterator[Message]:
        table = self._table
        accept = nft.accept()
        yield from (nft.table(table), nft.range_set(table, SET), nft.chain(table, INGRESS), nft.chain(table, EGRESS))
        yield nft.base_chain(table, 'to-pods', nft.Hook.POSTROUTING, INGRESS_PRIORITY)
        yield nft.base_chain(table, 'from-pods', nft.Hook.PREROUTING, EGRESS_PRIORITY)
        node = [str(self._pods[1]), aliases.alias_of(API_CLIENT, self._family)]
        to_socket = self._features.to_socket()
        if not self._pods.is_loopback:
            node.append(aliases.alias_of(node[0], self._family))
        to_pods = [nft.established() + accept, *(nft.source_in(ip_range(ip)) + accept for ip in node)]
        to_pods.append(nft.goto(INGRESS))
        from_pods = [
            nft.established() + accept,
            # Servers with a socket in the router get their packets without the outlet.
            *([nft.destination_in(ip_range(self._dns)) + nft.goto(EGRESS)] if self._dns else []),
            nft.protocol(socket.IPPROTO_TCP) + to_socket + nft.by_link(LOOPBACK, no=True) + nft.goto(EGRESS),
            self._features.to_local() + accept,
            nft.goto(EGRESS),
        ]
        yield from (nft.rule(table, 'to-pods', rule) for rule in to_pods)
        yield from (nft.rule(table, 'from-pods', rule) for rule in from_pods)

    def _additions(self, used: set[tuple[str, Permits]]) -> Iterator[Message]:
        table = self._table
        if not self._applied:
            yield from self._frame()
        for direction, permits in used - self._chains.keys():
            for listed in _lists_of(direction, permits).difference(self._lists):
                self._lists[listed] = next(self._numbers)
                yield from nft.range_list(table, SET, self._lists[listed], self._values(*listed))
            chain = self._chains[direction, permits] = f'{direction}-{next(self._numbers)}'
            yield nft.chain(table, chain)
            yield from (nft.rule(table, chain, rule) for rule in self._rules(direction, permits))

    def _values(self, role: str, ranges: Ranges) -> Ranges:
        """A list as the packets of this family show it. In the register, zero bytes follow a port."""
        if role == PORTS:
            shift = self._family.bits - 16
            return tuple((first << shift, last << shift) for first, last in ranges)
        return (
            aliases.sources_of(ranges, self._pods)
            if role == INGRESS
            else clip_ranges(ranges, ADDRESS_NUMBERS[self._family])
        )

    def _rules(self, direction: str, permits: Permits) -> Iterator[bytes]:
        peer = _PEER[direction](self._family, nft.SECOND_WORD)
        port = nft.constant(bytes(self._family.size), nft.SECOND_WORD) + _PORT
        for peers, protocol, ports in permits:
            rule = nft.in_list(SET, self._lists[direction, peers], peer)
            if protocol:
                rule += nft.protocol(PROTOCOLS[protocol]) + nft.in_list(SET, self._lists[PORTS, ports], port)
            yield rule + nft.accept()
        yield nft.drop()

    def _switch(self, wanted: dict[str, PermitsByPod]) -> Iterator[Message]:
        for direction, pods in wanted.items():
            yield nft.no_rules(self._table, direction)
            for address, permits in pods.items():
                if family_of(address) is self._family:
                    is_pod = _POD[direction](self._family) + nft.equal(pack_address(address))
                    yield nft.rule(self._table, direction, is_pod, nft.goto(self._chains[direction, permits]))

    def _removals(self, used: set[tuple[str, Permits]]) -> Iterator[Message]:
        unused = self._chains.keys() - used
        if not unused:
            return
        for chain in unused:
            yield nft.no_chain(self._table, self._chains.pop(chain))
        for listed in self._lists.keys() - {listed for chain in used for listed in _lists_of(*chain)}:
            yield from nft.range_list(self._table, SET, self._lists.pop(listed), self._values(*listed), delete=True)


def _lists_of(direction: str, permits: Permits) -> set[_List]:
    return {listed for permit in permits for listed in ((direction, permit.peers), (PORTS, permit.ports))}
