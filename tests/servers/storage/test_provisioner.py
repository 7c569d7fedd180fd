"""Where and when the provisioner makes volumes. `tests.support.storage.site` describes the nodes."""

import asyncio
import errno
import os

import pytest

from kcontrol.controllers.localstorage.snapshots import SNAPSHOTS
from kcontrol.kinds import STORAGECLASSES
from kcore.contracts.holders import HOLDER
from kcore.contracts.localvolumes import DRIVER, LOCALVOLUMES, SIMULATED_STORE, SNAPSHOTCONTENTS, STORE_KEY
from kcore.meta.gvk import NODES, PODS
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS as CLAIMS
from kcore.meta.gvk import PERSISTENTVOLUMES as VOLUMES
from kcore.meta.gvk import VOLUMEATTRIBUTESCLASSES as CLASSES
from kcore.meta.objects import condition_is, name_of
from knode.localvolumes import trees
from tests.support.kcontrol.fixtures import pki  # noqa: F401 — fixture
from tests.support.knode.gaps import assert_reported

FROM_CLAIM = {'kind': 'PersistentVolumeClaim', 'name': 'c'}
FROM_SNAPSHOT = {'apiGroup': SNAPSHOTS.group, 'kind': SNAPSHOTS.kind, 'name': 's'}


def test_a_volume_is_created_for_the_first_pod_pins_pods_to_its_node_and_is_deleted_with_its_claim(play):
    @play
    async def _(site):
        await site.claim('once')
        await site.claim('many', mode='ReadWriteMany')
        assert await site.is_empty()
        for claim, reached in (('once', ['a2', None, None]), ('many', ['a2', 'a1', None])):
            assert [await site.use(claim, on, claim + on) for on in ('a2', 'a1', 'b')] == reached
        path = await site.path('once')
        await site.delete(VOLUMES, await site.volume('once'))
        await site.delete(CLAIMS, 'once')
        assert path.is_dir(), 'a pod still uses it'
        for pod in ('oncea2', 'manya1', 'manya2'):
            await site.delete(PODS, pod)
        await site.delete(CLAIMS, 'many')
        assert await site.is_empty()


def test_claims_and_expansions_never_add_up_to_more_than_a_store_holds(play):
    @play
    async def _(site):
        await site.claim('big', '15Gi')
        assert [await site.use('big', 'a1', 'misplaced'), await site.use('big')] == [None, 'b']
        await site.make(STORAGECLASSES, 'now', provisioner=DRIVER)
        await asyncio.gather(*(site.claim(f'c{n}', '3Gi', storageClassName='now') for n in range(6)))
        assert [len([*site.root.glob(f'{store}/pvc-*')]) for store in 'ab'] == [3, 2]
        await site.patch(CLAIMS, 'big', resources={'requests': {'storage': '18Gi'}})
        assert '18Gi do not fit into the volume store: other volumes have 3Gi of its 20Gi' in await site.events(
            'VolumeResizeFailed'
        )
        await site.api.delete(STORAGECLASSES, 'now')
        await asyncio.gather(*(site.delete(CLAIMS, f'c{n}') for n in range(6)))
        assert (await site.get(CLAIMS, 'big'))['status']['capacity'] == {'storage': '18Gi'}
        assert (await site.get(VOLUMES, await site.volume('big')))['spec']['capacity'] == {'storage': '18Gi'}


def test_clones_and_restored_snapshots_are_made_beside_their_source(play):
    @play
    async def _(site):
        file = await site.filled('b')
        assert (await site.snapshot()).items() >= {'readyToUse': True, 'restoreSize': '1Gi'}.items()
        file.write_text('second')
        await site.claim('clone', dataSource=FROM_CLAIM)
        await site.claim('restored', dataSource=FROM_SNAPSHOT)
        assert [await site.use('clone', 'a1', 'far'), await site.use('clone')] == [None, 'b']
        await site.delete(CLAIMS, 'c')
        await site.delete(SNAPSHOTS, 's')
        assert await site.use('restored') == 'b'
        for claim, text in (('clone', 'second'), ('restored', 'first')):
            assert (await site.path(claim) / 'file').read_text() == text
            await site.delete(PODS, claim)
            await site.delete(CLAIMS, claim)
        assert await site.is_empty()


def test_a_retained_snapshot_is_imported_by_its_handle_and_only_by_the_named_snapshot(play):
    @play
    async def _(site):
        await site.filled()
        name = (await site.snapshot('old'))['boundVolumeSnapshotContentName']
        await site.patch(SNAPSHOTCONTENTS, name, deletionPolicy='Retain')
        await site.delete(SNAPSHOTS, 'old')
        handle = (await site.get(SNAPSHOTCONTENTS, name))['status']['snapshotHandle']
        await site.delete(SNAPSHOTCONTENTS, name)
        spec = {'source': {'snapshotHandle': handle}, 'volumeSnapshotRef': {'namespace': 'default', 'name': 's'}}
        await site.make(SNAPSHOTCONTENTS, 'imported', spec=spec | {'driver': DRIVER, 'deletionPolicy': 'Delete'})
        other = await site.snapshot('other', volumeSnapshotContentName='imported')
        assert 'bound to another snapshot' in other['error']['message']
        await site.snapshot(volumeSnapshotContentName='imported')
        await site.claim('restored', dataSource=FROM_SNAPSHOT)
        await site.use('restored')
        assert (await site.path('restored') / 'file').read_text() == 'first'


def test_a_claim_says_why_it_gets_no_volume_and_when_it_holds_too_much(play):
    @play
    async def _(site):
        (await site.filled(size='1Mi')).write_bytes(os.urandom(2 << 20))
        mistakes = {
            'volumeMode Block is not supported': {'volumeMode': 'Block'},
            'a claim with a selector': {'selector': {'matchLabels': {'a': 'b'}}},
            'requests 1Ki, less than the 1Mi': {'size': '1Ki', 'dataSource': FROM_CLAIM},
            'VolumeSnapshot default/s was not found': {'dataSource': FROM_SNAPSHOT},
            '1Ti do not fit': {'size': '1Ti'},
        }
        await asyncio.sleep(60)
        assert 'holds 2Mi, more than its capacity of 1Mi' in await site.events('VolumeOverCapacity')
        for number, (text, claim) in enumerate(mistakes.items()):
            await site.claim(f'c{number}', **claim)
            assert text in await site.events('ProvisioningFailed')


@pytest.mark.parametrize(
    ('size', 'used', 'words'),
    [('1Mi', 2 << 20, 'PersistentVolumeClaim default/c: Its volume held more'), ('3Mi', 2 << 20, ''), ('1Ki', 1, '')],
)
def test_a_volume_that_holds_more_than_its_capacity_is_a_gap(play, size, used, words):
    @play
    async def _(site):
        (await site.filled(size=size)).write_bytes(os.urandom(used))
        await asyncio.sleep(60)
        assert_reported(site.gaps, words)


def test_a_failing_copy_keeps_its_source_and_an_abandoned_one_is_removed(play, monkeypatch):
    def full(*_):
        raise OSError(errno.ENOSPC, 'No space left on device')

    @play
    async def _(site):
        await site.filled()
        with monkeypatch.context() as disk:
            disk.setattr(trees, 'copy_content', full)
            assert 'No space left' in (await site.snapshot())['error']['message']
            await site.claim('clone', dataSource=FROM_CLAIM)
            assert await site.use('clone') is None
            await site.delete(CLAIMS, 'clone')
            await site.delete(CLAIMS, 'c')
        await asyncio.sleep(40)
        assert 'error' not in (await site.get(SNAPSHOTS, 's'))['status']
        (home,) = site.root.glob('a/[!.]*')
        assert (home / 'data/file').read_text() == 'first'


def test_a_moved_store_is_served_by_the_node_that_has_it(play):
    @play
    async def _(site):
        await site.filled('b', mode='ReadWriteMany')
        site.agents['b'].cancel()
        await site.delete(NODES, 'b')
        (site.root / 'b').rename(site.root / 'moved')
        await site.node('new')
        site.agent('new', 'moved', '20Gi')
        await asyncio.sleep(2)
        assert await site.use('c') == 'new'
        assert (await site.path('c') / 'file').read_text() == 'first'


def test_simulated_nodes_get_volumes_and_snapshots_without_directories(play):
    @play
    async def _(site):
        await site.node('sim', **{STORE_KEY: SIMULATED_STORE})
        await site.claim('c', '1Ti')
        assert await site.use('c') == 'sim'
        assert (await site.snapshot())['readyToUse']
        for gone in ((PODS, 'c'), (CLAIMS, 'c'), (SNAPSHOTS, 's')):
            await site.delete(*gone)
        assert await site.is_empty()


def test_the_pods_of_a_hand_made_volume_stay_on_the_machine_that_holds_it(play):
    @play
    async def _(site):
        await site.hand_made()
        store = (await site.api.get(NODES, 'a1'))['metadata']['labels'][STORE_KEY]
        await site.api.patch(VOLUMES, 'old', {'metadata': {'annotations': {HOLDER: f'{store}/node-1'}}})
        await site.node('simulated', **{STORE_KEY: SIMULATED_STORE})
        placed = [await site.use('c', node, node) for node in ('a2', 'simulated', 'b')]
        assert placed == ['a2', 'simulated', None]
        assert "not on the machine that has a PersistentVolume's data" in await site.events('FailedScheduling')
        await site.api.patch(VOLUMES, 'old', {'metadata': {'annotations': {HOLDER: '*'}}})
        await asyncio.sleep(12)
        assert (await site.get(PODS, 'b'))['spec']['nodeName'] == 'b'


def test_a_retained_volume_is_given_to_a_waiting_claim_only_on_the_machine_that_holds_it(play):
    @play
    async def _(site):
        late = {'provisioner': 'kubernetes.io/no-provisioner', 'volumeBindingMode': 'WaitForFirstConsumer'}
        await site.make(STORAGECLASSES, 'late', **late)
        spec = {'capacity': {'storage': '1Gi'}, 'accessModes': ['ReadWriteOnce'], 'hostPath': {'path': '/mnt/a'}}
        store = (await site.api.get(NODES, 'b'))['metadata']['labels'][STORE_KEY]
        meta = {'name': 'old', 'annotations': {HOLDER: store}}
        await site.api.create(VOLUMES, {'metadata': meta, 'spec': spec | {'storageClassName': 'late'}})
        await site.claim('c', storageClassName='late')
        assert [await site.use('c', node, node) for node in ('a1', 'b')] == [None, 'b']


def test_a_claim_gets_and_changes_its_attributes_class_which_stays_while_it_is_named(play):
    async def state(site):
        claim = await site.get(CLAIMS, 'c')
        volume = await site.api.get(VOLUMES, claim['spec']['volumeName'])
        status = claim['status']
        unfinished = claim['status'].get('modifyVolumeStatus', {})
        assert volume['spec']['volumeAttributesClassName'] == status['currentVolumeAttributesClassName']
        assert condition_is(claim, 'ModifyVolumeError') == (unfinished.get('status') == 'Infeasible')
        return status['currentVolumeAttributesClassName'], unfinished.get('status')

    async def add_class(site, name, driver=DRIVER):
        await site.api.create(CLASSES, {'metadata': {'name': name}, 'driverName': driver, 'parameters': {'iops': '1'}})
        await asyncio.sleep(2)

    @play
    async def _(site):
        await add_class(site, 'slow')
        await add_class(site, 'foreign', 'example.com')
        await site.claim('refused', volumeAttributesClassName='foreign')
        assert 'VolumeAttributesClass foreign is for example.com' in await site.events('ProvisioningFailed')
        await site.filled(volumeAttributesClassName='slow')
        assert await state(site) == ('slow', None)
        await site.api.delete(CLASSES, 'slow')
        for wanted, unfinished in (('foreign', 'Infeasible'), ('slow', None), ('fast', 'Pending')):
            await site.patch(CLAIMS, 'c', volumeAttributesClassName=wanted)
            assert await state(site) == ('slow', unfinished)
        assert [name_of(one) for one in await site.api.list(CLASSES)] == ['foreign', 'slow']
        await add_class(site, 'fast')
        assert await state(site) == ('fast', None)
        assert [name_of(one) for one in await site.api.list(CLASSES)] == ['fast', 'foreign']


def test_a_node_reports_a_volume_again_if_the_store_has_lost_the_report(play):
    @play
    async def _(site):
        file = await site.filled()
        name = await site.volume('c')
        await site.api.patch(LOCALVOLUMES, name, {'status': None}, subresource='status')
        await site.plane.server.cache.load()  # every informer lists again
        await asyncio.sleep(5)
        assert (await site.get(LOCALVOLUMES, name))['status']['phase'] == 'Ready'
        assert file.read_text() == 'first'
