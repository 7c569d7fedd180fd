"""What a node tells the tracers of its pods, and the other processes of its machine, about its network."""

import os

import pytest

from kcore.ip import ip_range
from knode.network.netns.router import GATEWAY
from knode.network.traced import TracedNetwork
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.linux import loopback


@pytest.fixture
def network_of(tmp_path, monkeypatch):
    monkeypatch.setattr(loopback, '_MARKS', f'\0test/{os.getpid()}/')
    made = []

    def make(mode):
        config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path, pod_network=mode, loopback_block=7)
        pool = AddressPool(ip_range(config.cluster_cidr)) if mode == 'private' else AddressPool()
        pool.set_cidr('10.244.1.0/24' if mode == 'private' else '127.71.1.0/24')
        made.append(TracedNetwork(config, pool))
        return made[-1]

    yield make
    for network in made:
        network.marks.clear()


@pytest.mark.parametrize(
    ('mode', 'address', 'gateway', 'is_node'),
    [
        ('own', '127.71.1.2', GATEWAY, False),
        ('private', '10.244.1.2', '10.244.1.1', False),
        ('private', '10.244.1.1', GATEWAY, True),
    ],
)
def test_a_private_node_is_the_gateway_of_the_pods_that_do_not_share_its_address(
    network_of, mode, address, gateway, is_node
):
    settings = network_of(mode).settings(address)
    assert (settings['address'], settings['gateway'], settings['is_node']) == (address, gateway, is_node)


@pytest.mark.parametrize(('mode', 'is_mapped'), [('own', False), ('private', True)])
def test_only_a_private_cluster_marks_its_block_as_mapped(network_of, mode, is_mapped):
    network_of(mode)
    marked = [block for block in range(loopback.BLOCKS) if loopback.is_marked(loopback.block_mark(block))]
    assert marked == ([7] if is_mapped else [])
