"""Kernels that lack a part. The kernel refuses an expression of an unknown name just as one that was not built."""

import asyncio
import socket
from ipaddress import IPv4Network

import pytest

from kcore.env import Env
from knode.network.netns import nft
from knode.network.netns.firewall import Firewall
from knode.network.netns.networks import PodNetworks
from knode.network.netns.node import PrivateNetworkSettings
from knode.network.netns.trial import private_network_refusal
from knode.network.proxy.gate import Gate
from knode.network.proxy.work import Work
from knode.node.errors import NetworkError
from knode.node.linux.permits import Permit
from kubeling.cluster.forks import in_a_fork
from tests.support.knode.network.netns.echo import HOST, A, Echo
from tests.support.knode.network.netns.fixtures import IDS

pytestmark = pytest.mark.needs('userns')
PODS = IPv4Network('127.64.0.0/24')
DNS = '127.96.0.10'


@pytest.fixture
def without(monkeypatch):
    known = nft._expression

    def remove(*names):
        monkeypatch.setattr(nft, '_expression', lambda name, *rest: known('no' if name in names else name, *rest))

    return remove


async def test_a_kernel_without_the_expressions_socket_and_fib_gives_pods_their_networks(networks, pod, without):
    without('socket', 'fib')  # WSL2 lacks the first
    await networks.probe()
    assert networks.features.missing == {'CONFIG_NFT_SOCKET', 'CONFIG_NFT_FIB_IPV4'}
    a = await pod(networks, A)
    loop = asyncio.get_running_loop()
    work = Work(Env.real(), lambda: 24, networks)
    gate = Gate(await networks.outlet(PODS), networks.between, lambda frontend: None, work)
    names, _ = await loop.create_datagram_endpoint(Echo, sock=await networks.listen(DNS, 53, kind=socket.SOCK_DGRAM))
    outside, _ = await loop.create_datagram_endpoint(Echo, (HOST, 0))
    with await networks.netfilter() as sock:
        everything = frozenset({Permit(((0, 2**32 - 1),))})
        await Firewall(sock, PODS, DNS, networks.features).update({}, {A: everything})
    for server in (names, outside):
        assert await a.do('ask', *server.get_extra_info('sockname'), 'hello') == f'{A} hello'
        server.close()
    gate.close()


async def test_a_missing_part_without_a_replacement_is_named(networks, name, without):
    without('tproxy')
    with pytest.raises(NetworkError, match=r'^the kernel lacks CONFIG_NFT_TPROXY$'):
        await networks.probe()
    without('nat')
    private = PodNetworks(
        Env.real(), name, IDS, PrivateNetworkSettings('n', lambda: '', [IPv4Network('10.1.0.0/16')], [PODS])
    )
    with pytest.raises(NetworkError, match=r'^the kernel lacks CONFIG_NFT_NAT$'):
        await private.prepare()
    private.close()


@pytest.mark.parametrize(
    ('lacking', 'said'),
    [
        ((), ''),
        (('socket', 'fib'), ''),
        (('nat',), 'the kernel lacks CONFIG_NFT_NAT'),
        (('tproxy',), 'the kernel lacks CONFIG_NFT_TPROXY'),
    ],
)
def test_a_new_cluster_learns_what_the_kernel_lacks_for_private_addresses(without, lacking, said):
    without(*lacking)
    assert in_a_fork(private_network_refusal) == said
