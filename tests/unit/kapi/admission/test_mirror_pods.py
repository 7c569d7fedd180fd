"""What a node's mirror pod may refer to in Kubernetes 1.33."""

import pytest

from kapi.admission.chain import Attributes
from kapi.admission.plugins.node_restriction import NodeRestriction
from kapi.authn.user import User
from kapi.errors import Forbidden
from kcore.features.gates import gates_of
from tests.support.kapi.cached import cache, store
from tests.support.kapi.exact_rights import Rights
from tests.support.kapi.kinds.valid import STORED

__all__ = ['cache']
OAK = User('system:node:oak', ('system:nodes',))


async def test_in_1_33_a_mirror_pod_may_refer_to_a_csi_driver_but_to_no_secret(cache):
    await store(cache, 'nodes/oak', {'metadata': {'name': 'oak', 'uid': '1'}})
    owner = {'apiVersion': 'v1', 'kind': 'Node', 'name': 'oak', 'uid': '1', 'controller': True}
    metadata = {'name': 'm', 'annotations': {'kubernetes.io/config.mirror': 'x'}, 'ownerReferences': [owner]}
    plugin = NodeRestriction(cache, Rights(OAK, ()), gates_of('1.33'))

    async def create(volume):
        pod = {'metadata': metadata, 'spec': {'nodeName': 'oak', 'volumes': [{'name': 'v', **volume}]}}
        await plugin.mutate(Attributes('CREATE', STORED['pods'], 'shop', 'm', pod, None, OAK, ''))

    await create({'csi': {'driver': 'disk.example.com'}})
    with pytest.raises(Forbidden, match='can not create pods that reference secrets'):
        await create({'secret': {'secretName': 's'}})
