"""A call that means one object never reaches the collection or the namespace, whatever the name is."""

import pytest

from kclient.errors import BadRequest, NotFound
from kcore.meta.gvk import CONFIGMAPS, NAMESPACES
from kubeling.testing import Cluster, UsageError

KEPT = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': 'kept', 'namespace': 'shop'}}


async def test_no_name_deletes_more_than_one_object(cluster: Cluster):
    await cluster.client.create(NAMESPACES, {'metadata': {'name': 'shop'}})
    await cluster.client.create(CONFIGMAPS, KEPT)
    for name in ('', None, '.', '..', 'a/..', '%2e'):
        with pytest.raises(BadRequest, match='resource name'):
            await cluster.client.delete(CONFIGMAPS, name, 'shop')
        with pytest.raises(BadRequest, match='resource name'):
            await cluster.client.get(CONFIGMAPS, name, 'shop')
    for name, namespace in (('?', 'shop'), ('#', 'shop'), ('kept?', 'shop'), ('kept', 'shop?')):
        with pytest.raises(NotFound):
            await cluster.client.delete(CONFIGMAPS, name, namespace)
    for namespace in ('', None):
        with pytest.raises(NotFound):
            await cluster.client.delete(CONFIGMAPS, 'kept', namespace)
    with pytest.raises(BadRequest, match='namespace may not be empty'):
        await cluster.client.delete_collection(CONFIGMAPS, '')
    with pytest.raises(UsageError, match='names no manifest'):
        await cluster.apply('')  # the working directory, with all below it
    assert 'deletionTimestamp' not in (await cluster.client.get(NAMESPACES, 'shop'))['metadata']
    assert await cluster.client.get(CONFIGMAPS, 'kept', 'shop')
