"""Source addresses of the connections that an agent relays to pods.

A socket of the router cannot use another pod's address, since the replies would go to that pod. Nor can a pod receive
from 127.0.0.0/16, its own loopback. So the socket for a client 127.a.b.c binds the alias 241.a.b.c, which is reserved
(RFC 1112). The firewall reads the true client from it. Then the kernel translates it to the client's address, or for
127.0.0.0/16 to the node's.
"""

from __future__ import annotations

from ipaddress import IPv4Network

from knode.network.netns import nft
from knode.network.netns.netlink import Message

ALIASES = IPv4Network('241.0.0.0/8')
MACHINE = IPv4Network('241.0.0.0/16')
TABLE, CHAIN, PRIORITY = 'aliases', 'translate', 100
TRUE_SOURCE = nft.SOURCE + nft.masked(b'\0\xff\xff\xff', b'\x7f\0\0\0')
"""Loads the client's address from a packet that has an alias."""


def node_of(pod: str) -> str:
    """The node's address in the pod's /24. NetworkPolicies always admit it."""
    return f'{pod.rpartition(".")[0]}.1'


def source_for(client: str, pod: str, *, client_is_pod: bool) -> str:
    """The source address to bind when relaying `client` to `pod`. An empty client means the node itself."""
    if client in {'', pod}:
        return node_of(pod)
    first, _, rest = client.partition('.')
    if first == '127':
        return f'241.{rest}'
    return str(MACHINE[1]) if client_is_pod or first == '241' else client


def rules() -> list[Message]:
    """The rules that translate aliases. They are the same for all agents, and committing them again changes nothing."""
    node = nft.DESTINATION + nft.masked(b'\xff\xff\xff\0', b'\0\0\0\1')
    return [
        nft.table(TABLE),
        nft.base_chain(TABLE, CHAIN, nft.Hook.POSTROUTING, PRIORITY, 'nat'),
        nft.no_rules(TABLE, CHAIN),
        nft.rule(TABLE, CHAIN, nft.source_in(MACHINE), node, nft.snat()),
        nft.rule(TABLE, CHAIN, nft.source_in(ALIASES), TRUE_SOURCE, nft.snat()),
    ]
