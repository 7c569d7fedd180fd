"""A node gets a token only for a pod of its own, and only for an audience that the pod needs."""

import pytest

from kapi.admission.chain import Attributes
from kapi.admission.plugins.node_restriction import NodeRestriction
from kapi.authn.user import User
from kapi.errors import Forbidden, NotFound
from kcore.features.gates import DEFAULT
from tests.support.kapi.cached import cache, store
from tests.support.kapi.exact_rights import Rights, near_misses
from tests.support.kapi.kinds.valid import STORED

__all__ = ['cache']
OAK = User('system:node:oak', ('system:nodes',))
REF = {'apiVersion': 'v1', 'kind': 'Pod', 'name': 'web', 'uid': '1'}
PROJECTED = {'projected': {'sources': [{'configMap': {}}, {'serviceAccountToken': {'audience': 'vault'}}]}}
CLAIM = {'persistentVolumeClaim': {'claimName': 'web-data'}}
CSI = {'csi': {'driver': 'disk.example.com'}}


async def put_pod(cache, volume, *, node='oak'):
    metadata = {'name': 'web', 'namespace': 'shop', 'uid': '1'}
    spec = {'nodeName': node, 'volumes': [{'name': 'data', **volume}]}
    await store(cache, 'pods/shop/web', {'metadata': metadata, 'spec': spec})
    await cache.fresh()


async def refusal(cache, *, ref=REF, audiences=('vault',), namespace='shop', user=OAK, rights=()):
    """Why a request for a token of the account `app` is refused; empty if it is admitted."""
    request = {'spec': {'boundObjectRef': ref, 'audiences': list(audiences)}}
    attributes = Attributes('CREATE', STORED['serviceaccounts'], namespace, 'app', request, None, user, 'token')
    try:
        await NodeRestriction(cache, Rights(OAK, rights), DEFAULT).mutate(attributes)
    except (Forbidden, NotFound) as e:
        return str(e)
    return ''


@pytest.mark.parametrize(('change', 'why'), [
    ({'ref': None}, 'not bound to a pod'),
    ({'ref': REF | {'kind': 'Secret'}}, 'not bound to a pod'),
    ({'ref': REF | {'kind': 'Node', 'name': 'oak'}}, 'not bound to a pod'),
    ({'ref': REF | {'apiVersion': 'example.com/v1'}}, 'not bound to a pod'),
    ({'ref': REF | {'name': ''}}, 'not bound to a pod'),
    ({'ref': REF | {'name': 'db'}}, 'pod "db" not found'),
    ({'ref': REF | {'uid': ''}}, 'without a uid'),
    ({'ref': REF | {'uid': '2'}}, 'does not match the UID in record'),
    ({'namespace': 'bank'}, 'pod "web" not found'),
    ({'user': User('system:node:elm', OAK.groups)}, 'scheduled on a different node'),
    ({'audiences': ['cloud']}, 'audience "cloud" not found in pod spec volume'),
    ({'audiences': []}, 'audience "" not found in pod spec volume'),
    ({'audiences': ['vault', 'cloud']}, 'only request 0 or 1 audiences'),
])  # fmt: skip
async def test_a_request_for_a_token_is_refused_with_one_thing_changed(cache, change, why):
    await put_pod(cache, PROJECTED)
    assert await refusal(cache) == ''
    assert why in await refusal(cache, **change)


async def test_a_pod_without_a_node_gives_no_node_a_token(cache):
    await put_pod(cache, PROJECTED, node='')
    assert 'scheduled on a different node' in await refusal(cache)


@pytest.mark.parametrize(('volume', 'source', 'driver'), [
    (CSI, {}, 'disk.example.com'),
    (CLAIM, CSI, 'disk.example.com'),
    ({'ephemeral': {}}, CSI, 'disk.example.com'),
    ({'awsElasticBlockStore': {}}, {}, 'ebs.csi.aws.com'),
    (CLAIM, {'gcePersistentDisk': {}}, 'pd.csi.storage.gke.io'),
])  # fmt: skip
async def test_the_driver_of_a_volume_opens_its_audiences_and_no_others(cache, volume, source, driver):
    await store(
        cache,
        'persistentvolumeclaims/shop/web-data',
        {'metadata': {'name': 'web-data'}, 'spec': {'volumeName': 'disk'}},
    )
    await store(cache, 'persistentvolumes/disk', {'metadata': {'name': 'disk'}, 'spec': source})
    await put_pod(cache, volume)
    assert f'csidriver.storage.k8s.io "{driver}" not found' in await refusal(cache)
    spec = {'tokenRequests': [{'audience': 'vault'}]}
    await store(cache, f'storage.k8s.io/csidrivers/{driver}', {'metadata': {'name': driver}, 'spec': spec})
    assert await refusal(cache) == ''
    assert 'not found in pod spec volume' in await refusal(cache, audiences=['cloud'])
    await put_pod(cache, {'emptyDir': {}})
    assert 'not found in pod spec volume' in await refusal(cache)


async def test_a_role_opens_one_audience_for_one_account(cache):
    await put_pod(cache, {'emptyDir': {}})
    right = ('request-serviceaccounts-token-audience', '', 'vault', 'shop', 'app')
    assert await refusal(cache, rights=[right]) == ''
    assert 'is not authorized to request tokens' in await refusal(cache, rights=near_misses(right))
    await put_pod(cache, {'emptyDir': {}}, node='elm')
    assert 'scheduled on a different node' in await refusal(cache, rights=[right])
