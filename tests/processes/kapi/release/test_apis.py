"""A running cluster with and without its optional API groups."""

import pytest

from kapi.release.apis import BUILT_IN, OPTIONAL_GROUPS
from kubeling.testing import Cluster

REVIEWS = 'authentication.k8s.io/v1beta1/selfsubjectreviews'


async def test_the_beta_review_is_not_served(api):
    assert (await api.post(f'/apis/{REVIEWS}', {})).status == 404
    assert [v['version'] for v in (await api.get('/apis/authentication.k8s.io')).json['versions']] == ['v1']


@pytest.mark.kubeling
async def test_a_cluster_works_without_all_optional_groups():
    optional = {kind.resource.api_version for kind in BUILT_IN if kind.resource.group in OPTIONAL_GROUPS}
    async with Cluster(nodes=1, settings={'api': {'runtime_config': [f'{api}=false' for api in optional]}}) as cluster:
        assert not optional & {*(await cluster.kubectl('api-versions')).split()}
        await cluster.kubectl('create', 'deployment', 'web', '--image=nginx')
        await cluster.eventually('deployment/web', 'Available')
        await cluster.delete('deployment/web')
        await cluster.clock.advance('1m')
        assert await cluster.list('pods') == []
