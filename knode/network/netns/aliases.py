"""Source addresses of the connections that an agent relays to pods.

A socket of the router cannot use another pod's address, since the replies would go to that pod. Nor can a pod receive
from 127.0.0.0/16, its own loopback. So the socket for a client 127.a.b.c binds the alias 241.a.b.c, and that for a
client in the /8 of private pods binds 242.a.b.c. Both ranges are reserved (RFC 1112). The firewall reads the true
client from the alias, and then the kernel translates it to the client's address.

Servers trust 127.0.0.0/8. So a pod sees the machine's programs, the ingress and the API server at the first address of
its /24, or at GATEWAY where that would be a loopback address or the pod's own.
"""

from __future__ import annotations

from collections.abc import Iterator

from kcore.ip import IPV4, IPV4_LOOPBACK, IPRange
from knode.network.netns import nft
from knode.network.netns.netlink import Message
from knode.network.netns.router import GATEWAY

ALIASES = IPV4.range('241.0.0.0/8')
PRIVATE = IPV4.range('242.0.0.0/8')
MACHINE = IPV4.range('241.0.0.0/16')
API_CLIENT = '127.255.255.3'
"""The client of the connections that an agent makes for the API server. NetworkPolicies admit it as the node."""
TABLE = 'aliases'
CHAIN = 'translate'
DISGUISE = 'disguise'
PRIORITY = 100
_COMPONENTS = IPV4.range('241.255.255.0/24')
_MEMBERS = nft.SOURCE + nft.masked(IPV4.pack('255.224.255.255')) + nft.equal(IPV4.pack('241.224.0.1'))
"""Matches the clients of a federation's other members that are no pods."""


def node_of(pod: str) -> str:
    """The node's address in the pod's /24. NetworkPolicies always admit it."""
    return f'{pod.rpartition(".")[0]}.1'


def alias_of(address: str) -> str:
    first, _, rest = address.partition('.')
    return f'{241 if first == "127" else 242}.{rest}'


def true_source(pods: IPRange) -> bytes:
    """The rule expression that loads a client's real address from its alias, which is in the /8 of these pods."""
    return nft.SOURCE + nft.masked(b'\0\xff\xff\xff', pods[0].packed[:1] + bytes(3))


def source_for(client: str, pod: str, *, client_is_pod: bool, private: bool = False) -> str:
    """The source address to bind when relaying `client` to `pod`. An empty client means the node itself."""
    if client in {'', pod}:
        client = node_of(pod)
        if not private:
            return client
    first = client.partition('.')[0]
    if client != pod and (first == '127' or (private and pod.startswith(f'{first}.'))):
        return alias_of(client)
    return str(MACHINE[1]) if client == pod or client_is_pod or first in {'241', '242'} else client


def rules(private: IPRange | None = None) -> Iterator[Message]:
    """The rules that translate aliases. They are the same for all agents, and committing them again changes nothing.

    private: the range of private pods. Its rule has a table of its own, because the ingress does not know it.
    """
    if private is not None:
        yield from _table('private-aliases')
        yield nft.rule('private-aliases', CHAIN, nft.source_in(PRIVATE), true_source(private), nft.snat())
    yield from (*_table(TABLE), nft.chain(TABLE, DISGUISE), nft.no_rules(TABLE, DISGUISE))
    to_node = nft.DESTINATION + nft.masked(b'\0\0\0\xff') + nft.equal(b'\0\0\0\1')
    for destination in (nft.destination_in(IPV4_LOOPBACK), to_node):
        yield nft.rule(TABLE, DISGUISE, destination, nft.constant(IPV4.pack(GATEWAY)), nft.snat())
    yield nft.rule(TABLE, DISGUISE, nft.DESTINATION, nft.masked(b'\xff\xff\xff\0', b'\0\0\0\1'), nft.snat())
    to_private = nft.source_in(ALIASES) + nft.destination_in(IPV4_LOOPBACK, no=True)
    for outsider in (nft.source_in(MACHINE), nft.source_in(_COMPONENTS), _MEMBERS, to_private):
        yield nft.rule(TABLE, CHAIN, outsider, nft.leaves(), nft.goto(DISGUISE))
    yield nft.rule(TABLE, CHAIN, nft.source_in(ALIASES), true_source(IPV4_LOOPBACK), nft.snat())


def _table(name: str) -> Iterator[Message]:
    yield nft.table(name)
    yield nft.base_chain(name, CHAIN, nft.Hook.POSTROUTING, PRIORITY, 'nat')
    yield nft.no_rules(name, CHAIN)
