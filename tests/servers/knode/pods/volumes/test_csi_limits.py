"""The number of volumes that a CSI driver allows on its node may change."""

import pytest

from kcore.meta.gvk import CSIDRIVERS, CSINODES, NODES
from knode.pods.csi import protocol
from knode.pods.csi.plugins import Plugins
from kubeling.testing import Cluster


@pytest.mark.kubeling
@pytest.mark.parametrize(('release', 'counts'), [('1.34', [8, 8, 8]), ('1.35', [8, 8, 3])])
async def test_a_driver_is_asked_again_in_the_period_that_it_wants(monkeypatch, release, counts):
    most = 8

    async def call(root, endpoint, method, request, timeout_s):
        answers = {'GetInfo': ((1, 'CSIPlugin'), (2, 'd'), (4, '1.0.0')), 'NodeGetInfo': ((1, 'id'), (2, most))}
        return protocol.encode(*answers.get(method.rpartition('/')[2], ()))

    monkeypatch.setattr(protocol, 'call', call)
    async with Cluster(kubernetes=release, nodes=0, controllers=()) as cluster:
        client = cluster.client
        found = []
        await client.create(NODES, {'metadata': {'name': 'n'}})
        await client.create(CSIDRIVERS, {'metadata': {'name': 'd'}, 'spec': {'nodeAllocatableUpdatePeriodSeconds': 20}})
        plugins = Plugins('n', client, None)
        await plugins._sync([('d.sock', 1, 1)])
        most = 3
        for _ in counts:
            await plugins._recount()
            found.append((await client.get(CSINODES, 'n'))['spec']['drivers'][0]['allocatable']['count'])
            await cluster.clock.advance(11)
    assert found == counts
