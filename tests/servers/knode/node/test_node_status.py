"""The Node's status as the real API stores it."""

import pytest

from kcore.meta.gvk import NODES
from kcore.tasks import start_detached, stop
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.keeper import NodeKeeper

DONGLE = 'example.com/dongle'


@pytest.mark.kubeling
async def test_an_address_that_the_node_no_longer_has_is_removed_from_its_status(cluster):
    node = (await cluster.client.list(NODES)).items[0]
    name = node['metadata']['name']
    own = node['status']['addresses']
    stale = {'status': {'addresses': [*own, {'type': 'ExternalIP', 'address': '192.0.2.9'}]}}
    await cluster.client.patch(NODES, name, stale, subresource='status')
    await cluster.clock.advance('15s')
    assert (await cluster.client.get(NODES, name))['status']['addresses'] == own


@pytest.mark.kubeling
async def test_an_extended_resource_is_allocatable_while_it_is_in_the_capacity(cluster):
    name = (await cluster.client.list(NODES)).items[0]['metadata']['name']
    for amount in ('4', '2', None):
        await cluster.client.patch(NODES, name, {'status': {'capacity': {DONGLE: amount}}}, subresource='status')
        await cluster.clock.advance('1s')
        node = await cluster.client.get(NODES, name)
        assert node['status']['allocatable'].get(DONGLE) == amount
        await cluster.clock.advance('30s')
        assert await cluster.client.get(NODES, name) == node


@pytest.mark.kubeling
async def test_a_status_that_the_api_stores_in_another_form_is_not_sent_again(cluster, tmp_path):
    config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path, listen='127.0.0.1:0')
    images = {'images': [{'names': ['stand-in'], 'sizeBytes': 0}]}
    client = cluster.client
    keeper = NodeKeeper(config, client, client.env, AddressPool(), emit=print, details=lambda: images)
    task = start_detached('status', keeper.run_status())
    await keeper.registered.wait()
    await cluster.clock.advance('1s')
    status = (await client.get(NODES, 'n'))['status']
    assert status['images'] == [{'names': ['stand-in']}]
    await cluster.clock.advance('30s')
    assert (await client.get(NODES, 'n'))['status'] == status
    await stop(task)
