"""A custom resource whose version was removed from its definition without a migration."""

from kcore.meta.gvk import Resource
from kubeling.gaps import TEST_CLUSTERS, GapReport
from kubeling.testing import Cluster
from tests.twin.cases._objects import thing, things

CRDS = Resource('apiextensions.k8s.io', 'v1', 'customresourcedefinitions', 'CustomResourceDefinition', namespaced=False)
THINGS = Resource('verbs.example', 'v2', 'things', 'Thing', namespaced=True)


async def test_a_test_cluster_reports_it_as_a_gap(monkeypatch):
    monkeypatch.setattr(TEST_CLUSTERS, 'report', GapReport())
    crd = things()
    first, second = crd['spec']['versions']
    async with Cluster() as cluster:
        await cluster.apply(crd)
        await cluster.apply(thing())
        first['storage'] = False
        second['storage'] = True
        await cluster.apply(crd)
        migrated = {'status': {'storedVersions': ['v2']}}
        await cluster.client.patch(CRDS, crd['metadata']['name'], migrated, subresource='status')
        crd['spec']['versions'] = [second]
        await cluster.apply(crd)
        await cluster.client.list(THINGS)
    assert TEST_CLUSTERS.report.pods['removed-versions'] == ['default/a']


async def test_an_apply_beside_a_manager_of_that_version_is_a_gap_too(monkeypatch):
    monkeypatch.setattr(TEST_CLUSTERS, 'report', GapReport())
    crd = things()
    async with Cluster() as cluster:
        await cluster.apply(crd)
        await cluster.apply(thing('v2', spec={'replicas': 1}))
        del crd['spec']['versions'][1]
        await cluster.apply(crd)
        await cluster.apply(thing())
    assert TEST_CLUSTERS.report.pods['removed-versions'] == ['default/a']
