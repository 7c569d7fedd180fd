"""Tries whether this machine's kernel can give a node a private network, before a cluster depends on that."""

from __future__ import annotations

import contextlib

from kcore.contracts.private import CLUSTER_CIDR, SERVICE_CIDR
from kcore.env import Env
from kcore.ip import ip_ranges
from knode.network.netns.networks import PodNetworks
from knode.network.netns.node import PrivateNetworkSettings
from knode.node.errors import NetworkError
from knode.node.linux import userns


async def private_network_refusal(env: Env) -> str:
    """Take an agent's first steps in namespaces that end with the trial. Returns why they fail, or else nothing."""
    node = PrivateNetworkSettings('trial', str, ip_ranges(CLUSTER_CIDR), ip_ranges(SERVICE_CIDR))
    with contextlib.closing(PodNetworks(env, env.new_uid(), userns.best_user_id_mode(), node)) as networks:
        try:
            await networks.prepare()
            await networks.probe()
        except (NetworkError, OSError) as e:
            return str(e)
    return ''
