"""Source addresses of the connections that an agent relays to pods.

A socket of the router cannot use another pod's address, since the replies would go to that pod. Nor can a pod receive
from 127.0.0.0/16, its own loopback. So the socket for a client 127.a.b.c binds the alias 241.a.b.c, and that for a
client in the /8 of private pods binds 242.a.b.c. Both ranges are reserved (RFC 1112). The firewall admits an alias
as it admits the client, and then the kernel translates it to the client's address.

IPv6 has the same first bytes, which are reserved there too. An alias in f100::/8 stands for the IPv4 client at its end.

Servers trust 127.0.0.0/8. So a pod sees the machine's programs, the ingress and the API server at the first address of
its podCIDR, or at GATEWAY where that would be a loopback address or the pod's own.
It sees a `Masqueraded` client there too.
"""

from collections.abc import Iterable, Iterator

from kcore.ip import IPV4, IPV4_LOOPBACK, IPV4_LOOPBACK_PREFIX, IPV6, Family, IPRange, family_of, pack_address
from knode.network.netns import nft
from knode.network.netns.netlink import Message
from knode.network.netns.router import GATEWAYS
from knode.node.linux.loopback import UNKNOWN_CLIENT
from knode.node.linux.permits import (
    ADDRESS_NUMBERS,
    Ranges,
    clip_ranges,
    merge_ranges,
    node_of,
    span_of,
    subtract_ranges,
)

ALIASES = {IPV4: IPV4.range('241.0.0.0/8'), IPV6: IPV6.range('f100::/8')}
PRIVATE = {IPV4: IPV4.range('242.0.0.0/8'), IPV6: IPV6.range('f200::/8')}
MACHINE = IPV4.range('241.0.0.0/16')
TABLE = 'aliases'
CHAIN = 'translate'
DISGUISE = 'disguise'
PRIORITY = 100
MASQUERADE_MARK = 0x4000
"""The packet mark of a connection whose server must not see its client."""
_MARKED = nft.marked(MASQUERADE_MARK)
_ALIAS_BYTE = 241
_PRIVATE_BYTE = 242
_COMPONENTS = IPV4.range('241.255.255.0/24')
_MEMBERS = nft.source_address(IPV4) + nft.masked(IPV4.pack('255.224.255.255')) + nft.equal(IPV4.pack('241.224.0.1'))
"""Matches the clients of a federation's other members that are no pods."""


class Masqueraded(str):
    """The address of a client that NetworkPolicies judge, but that its server sees as the node."""

    __slots__ = ()


def alias_of(client: str, family: Family) -> str:
    """The alias of a client among the addresses of a family. Only IPv6 has room for those of the other."""
    data = pack_address(client)
    if len(data) < family.size:
        return str(ALIASES[family][int.from_bytes(data)])
    first = _ALIAS_BYTE if client.startswith(IPV4_LOOPBACK_PREFIX) else _PRIVATE_BYTE
    return family.unpack(bytes([first]) + data[1:])


def client_of(source: str) -> str:
    """The IPv4 client that an IPv6 alias stands for. Any other address is returned as it is."""
    return IPV4.unpack(IPV6.pack(source)[-IPV4.size :]) if source.startswith('f100::') else source


def source_for(client: str, pod: str, *, client_is_pod: bool, private: bool = False) -> str:
    """The source address to bind when relaying `client` to `pod`. An empty client means the node itself."""
    family = family_of(pod)
    if client in {'', pod}:
        client = node_of(pod)
        if not private:
            return client
    if client == '::1':  # of a node, for a host port
        client = '127.0.0.1'
    if family_of(client) is not family:
        return alias_of(client if family is IPV6 else UNKNOWN_CLIENT, family)
    first = family.pack(client)[0]
    if client != pod and (client.startswith(IPV4_LOOPBACK_PREFIX) or (private and first == family.pack(pod)[0])):
        return alias_of(client, family)
    is_hidden = client == pod or client_is_pod or first in {_ALIAS_BYTE, _PRIVATE_BYTE}
    return alias_of('127.0.0.1', family) if is_hidden else client


def sources_of(clients: Ranges, pods: IPRange) -> Ranges:
    """The source addresses with which these clients come to these pods: their own, and their aliases."""
    family = family_of(pods)
    aliased = {ALIASES[family]: span_of(IPV4_LOOPBACK) if family is IPV4 else ADDRESS_NUMBERS[IPV4]}
    if not pods.is_loopback:
        aliased[PRIVATE[family]] = span_of(pods.supernet(new_prefix=8))
    found = [
        span
        for plain in subtract_ranges(ADDRESS_NUMBERS[family], map(span_of, aliased))
        for span in clip_ranges(clients, plain)
    ]
    for aliases, originals in aliased.items():
        shift = int(aliases.network_address) - originals[0]
        found += ((first + shift, last + shift) for first, last in clip_ranges(clients, originals))
    return merge_ranges(found)


def rules(private: Iterable[IPRange] = ()) -> Iterator[Message]:
    """The rules that translate aliases. They are the same for all agents, and committing them again changes nothing.

    private: the ranges of private pods. Their rules have tables of their own, because the ingress does not know them.
    """
    for pods in private:
        table = nft.Table(family_of(pods), 'private-aliases')
        yield from _table(table)
        yield from _disguise(table, [_MARKED, nft.source_in(ALIASES[IPV6])] if table.family is IPV6 else [_MARKED])
        yield nft.rule(table, CHAIN, nft.source_in(PRIVATE[table.family]), _to_true_source(pods))
    table = nft.Table(IPV4, TABLE)
    yield from _table(table)
    to_private = nft.source_in(ALIASES[IPV4]) + nft.destination_in(IPV4_LOOPBACK, no=True)
    outsiders = _MARKED, nft.source_in(MACHINE), nft.source_in(_COMPONENTS), _MEMBERS, to_private
    yield from _disguise(table, outsiders, nft.destination_in(IPV4_LOOPBACK))
    yield nft.rule(table, CHAIN, nft.source_in(ALIASES[IPV4]), _to_true_source(IPV4_LOOPBACK))


def _to_true_source(pods: IPRange) -> bytes:
    """The expression that translates an alias to its client's address, which is in the /8 of these pods."""
    family = family_of(pods)
    rest = family.size - 1
    return (
        nft.source_address(family)
        + nft.masked(b'\0' + b'\xff' * rest, pods[0].packed[:1] + bytes(rest))
        + nft.snat(family)
    )


def _disguise(table: nft.Table, outsiders: Iterable[bytes], *as_gateway: bytes) -> Iterator[Message]:
    """The rules that show these clients as the node; to the node, and to the matches `as_gateway`, as the router."""
    family = table.family
    destination = nft.destination_address(family)
    one = (1).to_bytes(family.size)
    yield from (nft.chain(table, DISGUISE), nft.no_rules(table, DISGUISE))
    to_node = destination + nft.masked((255).to_bytes(family.size)) + nft.equal(one)
    for match in (*as_gateway, to_node):
        yield nft.rule(table, DISGUISE, match, nft.constant(family.pack(GATEWAYS[family])), nft.snat(family))
    yield nft.rule(table, DISGUISE, destination, nft.masked(b'\xff' * (family.size - 1) + b'\0', one), nft.snat(family))
    for outsider in outsiders:
        yield nft.rule(table, CHAIN, outsider, nft.leaves(), nft.goto(DISGUISE))


def _table(table: nft.Table) -> Iterator[Message]:
    yield nft.table(table)
    yield nft.base_chain(table, CHAIN, nft.Hook.POSTROUTING, PRIORITY, 'nat')
    yield nft.no_rules(table, CHAIN)
