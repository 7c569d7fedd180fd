"""Tries whether this machine's kernel can give a node a private network, before a cluster depends on that."""

import os
import socket

from kcore.contracts.private import CLUSTER_CIDR
from kcore.ip import IPV4
from knode.network.netns import aliases, nft
from knode.network.netns.features import Features, examine
from knode.network.netns.netlink import NETLINK_NETFILTER, Netlink
from knode.network.netns.outlet import Outlet
from knode.network.netns.router import PROBE_ADDRESS, Router
from knode.network.netns.spaces import new_network
from knode.node.linux import userns


def private_network_refusal() -> str:
    """Make a router, a link and the packet rules. Returns why that fails, or else nothing.

    The process moves into their namespaces, so call it in a fork.
    """
    ids = userns.best_user_id_mode()
    if ids is None:
        return 'the kernel gives this user no user namespace'
    features = Features()
    try:
        userns.enter(ids if ids is userns.UserIdMode.ROOT else userns.UserIdMode.SINGLE)
        router = Router(new_network())
        router.begin()
        os.close(router.add([PROBE_ADDRESS]))
        try:
            _commit_rules(features)
        except OSError:
            features = examine(Netlink.open(NETLINK_NETFILTER))
            _commit_rules(features)
    except OSError as e:
        return features.explain(e)
    return ''


def _commit_rules(features: Features) -> None:
    pods = IPV4.range(CLUSTER_CIDR)
    queue, rules = (socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER) for _ in range(2))
    with queue, rules, socket.socket(IPV4.domain) as listener, socket.socket(IPV4.domain, socket.SOCK_DGRAM) as udp:
        nft.commit(Netlink(rules), *aliases.rules([pods]))
        Outlet(listener, udp, queue, rules, pods, features=features)
