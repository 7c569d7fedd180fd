"""An APIService whose server is gone disturbs only its own group."""

import pytest

from kclient.informer import InformerSet
from kcore.meta.gvk import CRDS, NAMESPACES, Resource
from kcore.meta.objects import name_of
from kubeling.testing import Cluster

pytestmark = pytest.mark.kubeling
APISERVICES = Resource('apiregistration.k8s.io', 'v1', 'apiservices', 'APIService', namespaced=False)


async def register(cluster: Cluster, group: str) -> None:
    spec = {'group': group, 'version': 'v1', 'groupPriorityMinimum': 100, 'versionPriority': 100}
    spec['service'] = {'namespace': 'default', 'name': 'gone'}
    await cluster.client.create(APISERVICES, {'metadata': {'name': f'v1.{group}'}, 'spec': spec})


@pytest.mark.parametrize(('group', 'stays'), [('external.metrics.k8s.io', False), ('stores.example.com', True)])
async def test_a_namespace_waits_only_for_a_group_that_may_have_objects_in_it(group, stays):
    async with Cluster(nodes=0) as cluster:
        await register(cluster, group)
        await cluster.client.create(NAMESPACES, {'metadata': {'name': 'old'}})
        await cluster.client.delete(NAMESPACES, 'old')
        await cluster.clock.advance(30)
        names = [name_of(one) for one in (await cluster.client.list(NAMESPACES)).items]
    assert ('old' in names) is stays, names


async def test_the_collector_stops_watching_a_deleted_kind(monkeypatch):
    dropped = []
    drop = InformerSet.drop
    monkeypatch.setattr(InformerSet, 'drop', lambda self, kind: dropped.append(kind.kind) or drop(self, kind))
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': {'type': 'object'}}}
    spec = {'group': 'a.test', 'scope': 'Cluster', 'names': {'kind': 'Toy', 'plural': 'toys'}, 'versions': [version]}
    async with Cluster(nodes=0) as cluster:
        await register(cluster, 'stores.example.com')
        await cluster.client.create(CRDS, {'metadata': {'name': 'toys.a.test'}, 'spec': spec})
        await cluster.clock.advance(60)
        await cluster.client.delete(CRDS, 'toys.a.test')
        await cluster.clock.advance(60)
    assert dropped == ['Toy']
