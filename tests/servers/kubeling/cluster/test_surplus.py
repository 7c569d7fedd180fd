"""A start with fewer nodes names the others, and the claims that only they can use."""

import pytest

from kcore.env import Env
from kcore.meta.gvk import NODES
from kubeling.cluster.lifecycle.surplus import surplus_warnings
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from tests.support.kapi.why.stage import make

pytestmark = pytest.mark.kubeling


def volume(claim: str, *nodes: str) -> dict:
    rule = {'key': 'kubernetes.io/hostname', 'operator': 'In', 'values': list(nodes)}
    spec = {
        'accessModes': ['ReadWriteOnce'],
        'capacity': {'storage': '1Mi'},
        'local': {'path': '/data'},
        'claimRef': {'namespace': 'default', 'name': claim},
        'nodeAffinity': {'required': {'nodeSelectorTerms': [{'matchExpressions': [rule]}]}},
    }
    return make('PersistentVolume', claim, spec=spec)


async def test_a_node_without_an_agent_is_named_with_its_claims_until_it_is_deleted(cluster, tmp_path):
    async def warnings(nodes):
        return await surplus_warnings(Layout(tmp_path, ClusterSettings(nodes=nodes)), cluster.client, Env.real())

    for name in ('node-1', 'node-2'):
        (tmp_path / name).mkdir()
    await cluster.apply(make('Node', 'joined'), volume('stays', 'node-1'), volume('stranded', 'node-2'))
    await cluster.apply(volume('shared', 'node-1', 'node-2'))
    assert await warnings(2) == []
    nodes, claims = await warnings(1)
    assert 'without an agent: node-2. ' in nodes
    assert ' delete node node-2` removes' in nodes
    assert ' --nodes 2` starts them again' in nodes
    assert claims.endswith('bound to them: default/stranded.')
    cluster.nodes['node-2'].crash()
    await cluster.client.delete(NODES, 'node-2')
    assert await warnings(1) == []
