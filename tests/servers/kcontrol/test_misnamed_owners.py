"""A reference with its owner's uid and another name or kind counts as dangling, as on Kubernetes."""

import pytest

from kubeling.testing import Cluster
from tests.support.older_cluster import create_as_0_8_0


async def own(cluster, mistake):
    """Create an owner, and once the collector has seen it, a dependent whose reference has this mistake."""
    [owner] = await cluster.apply({'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': 'owner'}})
    await cluster.caught_up()
    reference = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'owner', 'uid': owner['metadata']['uid']}
    metadata = {'name': 'dependent', 'ownerReferences': [reference | mistake]}
    await cluster.apply({'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': metadata})


@pytest.mark.parametrize('mistake', [{'name': 'other'}, {'kind': 'Secret'}])
async def test_a_dependent_that_misnames_its_owner_is_deleted(cluster, mistake):
    await own(cluster, mistake)
    await cluster.eventually('configmap/dependent', 'deleted')
    assert await cluster.get('configmap/owner')


@pytest.mark.parametrize('mistake', [{}, {'apiVersion': 'a.test/v1', 'kind': 'Unserved'}])
async def test_a_right_reference_and_one_to_an_unserved_kind_keep_their_dependent(cluster, mistake):
    await own(cluster, mistake)
    await cluster.never('configmap/dependent', 'deleted', within='1m')


async def test_an_upgrade_deletes_no_dependent_that_misnames_its_owner(monkeypatch):
    create_as_0_8_0(monkeypatch)
    async with Cluster(nodes=0) as cluster:
        await own(cluster, {'name': 'other'})
        await cluster.never('configmap/dependent', 'deleted', within='1m')
