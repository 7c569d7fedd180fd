"""The built-in provisioner under the name of kind's."""

import pytest

from kcontrol.kinds import STORAGECLASSES
from kcore.contracts.components import BUILT_IN_IMAGE, STORAGE_NAMESPACE, package_behind
from kcore.contracts.localvolumes import LOCAL_PATH
from kcore.meta.gvk import NAMESPACES, PERSISTENTVOLUMECLAIMS, PODS
from kubeling.testing import Cluster

OURS = f'{BUILT_IN_IMAGE}kcontrol'


def pod(name: str, image: str, namespace: str = STORAGE_NAMESPACE) -> dict:
    return {'metadata': {'name': name, 'namespace': namespace}, 'spec': {'containers': [{'name': 'c', 'image': image}]}}


@pytest.mark.kubeling
async def test_claims_are_left_to_the_real_provisioner_unless_a_pod_stands_for_ours():
    spec = {'storageClassName': 'own', 'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
    async with Cluster(nodes=1) as cluster:
        client = cluster.client
        await client.create(NAMESPACES, {'metadata': {'name': STORAGE_NAMESPACE}})
        await client.create(STORAGECLASSES, {'metadata': {'name': 'own'}, 'provisioner': LOCAL_PATH})
        await client.create(PERSISTENTVOLUMECLAIMS, {'metadata': {'name': 'a', 'namespace': 'default'}, 'spec': spec})
        await cluster.clock.advance(1)
        for image, phase in (('local-path-provisioner', 'Pending'), (OURS, 'Bound')):
            await client.create(PODS, pod(phase.lower(), image))
            await cluster.clock.advance(5)
            assert (await client.get(PERSISTENTVOLUMECLAIMS, 'a', 'default'))['status']['phase'] == phase


def test_a_pod_of_a_user_stands_for_no_component():
    assert package_behind(pod('a', OURS, 'default')) == ''
