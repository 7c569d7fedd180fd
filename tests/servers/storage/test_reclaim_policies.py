"""When the files of a volume are deleted, recycled or kept. `tests.support.storage.site` describes the nodes."""

import asyncio
import os

import pytest

from kapi.registry.catalog import key_prefix
from kcore.contracts.holders import HOLDER
from kcore.contracts.localvolumes import LOCALVOLUMES, OWN_ROOT, STORE_KEY
from kcore.meta.gvk import NODES, PODS
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS as CLAIMS
from kcore.meta.gvk import PERSISTENTVOLUMES as VOLUMES
from kcore.tasks import stop
from knode.localvolumes import keeper
from knode.localvolumes.store import VolumeStore
from knode.runtime.shim.state import STATE_FILE
from tests.support.kcontrol.fixtures import pki  # noqa: F401 — fixture


def test_retained_data_outlive_every_object_and_can_be_claimed_again(play):
    @play
    async def _(site):
        file = await site.filled()
        volume = await site.volume('c')
        await site.delete(LOCALVOLUMES, volume)
        await site.patch(VOLUMES, volume, persistentVolumeReclaimPolicy='Retain')
        await site.delete(CLAIMS, 'c')
        await site.patch(VOLUMES, volume, claimRef=None)
        await site.claim('again')
        assert await site.use('again', 'a1')
        assert await site.path('again') == file.parent
        for gone in ((PODS, 'again'), (CLAIMS, 'again'), (VOLUMES, volume)):
            await site.delete(*gone)
        assert not (await site.api.list(VOLUMES)).items
        assert file.read_text() == 'first'


def test_a_deleted_volume_that_waited_for_a_claim_keeps_its_files_despite_the_policy_delete(play):
    @play
    async def _(site):
        file = await site.filled()
        volume = await site.volume('c')
        await site.patch(VOLUMES, volume, persistentVolumeReclaimPolicy='Retain')
        await site.delete(CLAIMS, 'c')
        await site.patch(VOLUMES, volume, claimRef={'uid': None})  # as a restore leaves it
        await site.patch(VOLUMES, volume, persistentVolumeReclaimPolicy='Delete')
        await site.delete(VOLUMES, volume)
        assert not (await site.api.list(VOLUMES)).items
        assert file.read_text() == 'first'


def test_recycling_empties_a_volume_once_on_the_machine_that_used_it(play, tmp_path):
    @play
    async def _(site):
        (tmp_path / 'old/deep').mkdir(parents=True)
        spec = {
            'capacity': {'storage': '1Gi'},
            'accessModes': ['ReadWriteOnce'],
            'hostPath': {'path': f'{tmp_path}/old'},
        }
        await site.make(VOLUMES, 'old', spec=spec | {'persistentVolumeReclaimPolicy': 'Recycle'})
        await site.claim('c', storageClassName='')
        await site.use('c', 'b')
        site.agents['b'].cancel()
        await site.delete(PODS, 'c')
        await site.delete(CLAIMS, 'c')
        await site.claim('next', storageClassName='')
        assert (await site.volume('next'), os.listdir(tmp_path / 'old')) == (None, ['deep'])
        site.agent('b', 'b', '20Gi')
        await asyncio.sleep(2)
        assert (await site.volume('next'), os.listdir(tmp_path / 'old')) == ('old', [])
        assert not (await site.api.list(LOCALVOLUMES)).items


@pytest.mark.parametrize('policy', ['Delete', 'Recycle'])
def test_the_files_stay_while_a_pod_that_the_api_has_forgotten_may_still_have_them(play, tmp_path, policy):
    @play
    async def _(site):
        file = await site.hand_made() if policy == 'Recycle' else await site.filled()
        pod = tmp_path / '.a2/pods/forgotten'
        (pod / 'volumes').mkdir(parents=True)
        (pod / 'volumes/v').symlink_to(file.parent)
        (pod / STATE_FILE).write_text('a state that cannot be read')
        VolumeStore(tmp_path / 'a').add_agent('a2', tmp_path / '.a2')
        await site.delete(CLAIMS, 'c')
        assert 'the pod with the uid forgotten has the volume' in await site.events(f'VolumeFailed{policy}')
        assert file.read_text() == 'first'
        (pod / STATE_FILE).unlink()
        await asyncio.sleep(keeper.RETRY_CAP_S)
        assert not file.exists()


@pytest.mark.parametrize(
    ('policy', 'edit'),
    [
        ('Delete', {'persistentVolumeReclaimPolicy': 'Retain'}),
        ('Recycle', {'persistentVolumeReclaimPolicy': 'Retain'}),
        ('Recycle', {'claimRef': {'uid': 'another'}}),
    ],
)
def test_a_returning_node_keeps_the_files_of_a_volume_that_was_edited_after_its_order(play, policy, edit):
    @play
    async def _(site):
        file = await site.hand_made() if policy == 'Recycle' else await site.filled()
        volume = await site.volume('c')
        for name in ('a1', 'a2'):
            site.agents[name].cancel()
        await site.delete(CLAIMS, 'c')
        await stop(site.manager)  # only the node can notice the edit
        await site.patch(VOLUMES, volume, **edit)
        site.agent('a1', 'a', '10Gi')
        await asyncio.sleep(2)
        [order] = (await site.api.list(LOCALVOLUMES)).items
        assert f'PersistentVolume {volume} has changed' in order['status']['error']
        assert file.read_text() == 'first'


def test_a_volume_that_is_set_to_retain_while_its_node_is_away_keeps_its_files(play):
    @play
    async def _(site):
        file = await site.filled()
        volume = await site.volume('c')
        for name in ('a1', 'a2'):
            site.agents[name].cancel()
        await site.delete(CLAIMS, 'c')
        await site.patch(VOLUMES, volume, persistentVolumeReclaimPolicy='Retain')
        assert not (await site.api.list(VOLUMES)).items
        site.agent('a1', 'a', '10Gi')
        await asyncio.sleep(10)
        assert file.read_text() == 'first'


def test_a_pod_recycles_an_nfs_volume_which_is_available_only_once_that_pod_has_succeeded(play):
    @play
    async def _(site):
        async def end_recycler(phase):
            await site.api.patch(
                PODS, 'recycler-for-old', {'status': {'phase': phase}}, 'default', subresource='status'
            )
            await asyncio.sleep(20)

        export = {'server': 'nas', 'path': '/old'}
        spec = {'capacity': {'storage': '1Gi'}, 'accessModes': ['ReadWriteOnce'], 'nfs': export}
        await site.make(VOLUMES, 'old', spec=spec | {'persistentVolumeReclaimPolicy': 'Recycle'})
        await site.claim('c', storageClassName='')
        assert not (await site.api.list(PODS)).items
        await site.delete(CLAIMS, 'c')
        await site.claim('next', storageClassName='')
        assert (await site.get(PODS, 'recycler-for-old'))['spec']['volumes'][0]['nfs'] == export

        await end_recycler('Failed')
        assert 'default/recycler-for-old failed' in await site.events('VolumeFailedRecycle')
        assert await site.volume('next') is None
        await site.delete(PODS, 'recycler-for-old')
        await end_recycler('Succeeded')
        assert await site.volume('next') == 'old'
        assert not (await site.api.list(PODS)).items


def test_a_recycler_pod_is_deleted_when_its_volume_is_to_be_retained(play):
    @play
    async def _(site):
        spec = {'capacity': {'storage': '1Gi'}, 'accessModes': ['ReadWriteOnce'], 'nfs': {'server': 'nas', 'path': '/'}}
        await site.make(VOLUMES, 'old', spec=spec | {'persistentVolumeReclaimPolicy': 'Recycle'})
        await site.claim('c', storageClassName='')
        await site.delete(CLAIMS, 'c')
        await site.patch(VOLUMES, 'old', persistentVolumeReclaimPolicy='Retain')
        assert 'deletionTimestamp' in (await site.get(PODS, 'recycler-for-old'))['metadata']


def test_a_volume_in_the_root_of_a_removed_node_is_not_recycled_and_a_recycled_one_has_no_holder(play):
    @play
    async def _(site):
        file = await site.hand_made()
        store = (await site.api.get(NODES, 'a1'))['metadata']['labels'][STORE_KEY]
        await site.api.patch(VOLUMES, 'old', {'metadata': {'annotations': {HOLDER: f'{store}/node-2'}}})
        await site.delete(CLAIMS, 'c')
        assert 'lies in the folder node-2 of a removed node' in await site.events('VolumeFailedRecycle')
        assert file.exists()
        await site.api.patch(NODES, 'a2', {'metadata': {'annotations': {OWN_ROOT: 'node-2'}}})
        await asyncio.sleep(6)
        volume = await site.api.get(VOLUMES, 'old')
        assert volume['status']['phase'] == 'Available'
        assert HOLDER not in volume['metadata'].get('annotations', {})


def test_recycle_does_not_guess_the_machine_of_an_unused_volume(play, tmp_path):
    @play
    async def _(site):
        (tmp_path / 'old' / 'data').mkdir(parents=True)
        spec = {
            'capacity': {'storage': '1Gi'},
            'accessModes': ['ReadWriteOnce'],
            'hostPath': {'path': f'{tmp_path}/old'},
        }
        await site.make(VOLUMES, 'old', spec=spec | {'persistentVolumeReclaimPolicy': 'Recycle'})
        await site.claim('c', storageClassName='')
        await site.delete(CLAIMS, 'c')
        assert os.listdir(tmp_path / 'old') == ['data']
        assert '2 machines may have its directory' in await site.events('VolumeFailedRecycle')
        term = {'matchExpressions': [{'key': 'kubernetes.io/hostname', 'operator': 'In', 'values': ['a1', 'a2']}]}
        await site.patch(VOLUMES, 'old', nodeAffinity={'required': {'nodeSelectorTerms': [term]}})
        assert os.listdir(tmp_path / 'old') == []


def test_the_files_of_a_volume_stay_if_the_store_has_forgotten_all_its_objects(play):
    @play
    async def _(site):
        file = await site.filled()
        cache = site.plane.server.cache
        for r in (CLAIMS, VOLUMES, LOCALVOLUMES):
            for key in [*cache.resource(key_prefix(r)).keys]:
                await cache.storage.delete(key)
        await cache.load()
        await asyncio.sleep(600)
        assert not (await site.api.list(LOCALVOLUMES)).items
        assert file.read_text() == 'first'
