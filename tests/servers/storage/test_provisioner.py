"""The provisioner in virtual time: real API server, controllers, scheduler and volume keepers, on real directories.

Nodes a1 and a2 share one machine's store of 10Gi. Node b is another machine, with 20Gi.
"""

import asyncio
import errno
import os
from pathlib import Path

import pytest

from kapi.registry.catalog import key_prefix
from kcontrol.controllers import CONTROLLERS
from kcontrol.controllers.localstorage.snapshots import SNAPSHOTS
from kcontrol.kinds import STORAGECLASSES
from kcontrol.scheduler.cycle import run_scheduler
from kcore.contracts.holders import HOLDER
from kcore.contracts.localvolumes import DRIVER, LOCALVOLUMES, OWN_ROOT, SIMULATED_STORE, SNAPSHOTCONTENTS, STORE_KEY
from kcore.meta.gvk import EVENTS, NODES, PODS, SERVICEACCOUNTS
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS as CLAIMS
from kcore.meta.gvk import PERSISTENTVOLUMES as VOLUMES
from kcore.meta.gvk import VOLUMEATTRIBUTESCLASSES as CLASSES
from kcore.meta.objects import condition_is, name_of
from kcore.tasks import stop
from knode.localvolumes import keeper, operations, trees
from knode.localvolumes.store import VolumeStore
from knode.node.config import NodeConfig
from knode.runtime.shim.state import STATE_FILE
from tests.lab.live_files import paths_matching
from tests.support.kcontrol.fixtures import pki  # noqa: F401 — fixture
from tests.support.knode.gaps import NodeGaps, assert_reported
from tests.support.plane import run_virtually

RUNNING = [c.name for c in CONTROLLERS if any(word in c.name for word in ('volume', 'storage', 'protection'))]
FROM_CLAIM = {'kind': 'PersistentVolumeClaim', 'name': 'c'}
FROM_SNAPSHOT = {'apiGroup': SNAPSHOTS.group, 'kind': SNAPSHOTS.kind, 'name': 's'}


class Site:
    def __init__(self, plane, root):
        self.plane = plane
        self.api = plane.admin
        self.root = root
        self.agents = {}
        self.manager = None
        self.gaps = NodeGaps(root / 'gaps')

    async def node(self, name, **labels):
        status = {'allocatable': {'pods': '99'}, 'conditions': [{'type': 'Ready', 'status': 'True'}]}
        meta = {'name': name, 'labels': {'kubernetes.io/hostname': name, **labels}}
        await self.api.create(NODES, {'metadata': meta, 'status': status})
        await self.api.patch(NODES, name, {'spec': {'taints': None}})

    def agent(self, name, store, capacity):
        def announce(labels, annotations):
            self.plane.start(self.api.patch(NODES, name, {'metadata': {'labels': labels, 'annotations': annotations}}))

        config = NodeConfig(
            name=name, kubeconfig='x', data_dir='/none', volume_dir=self.root / store, volume_capacity=capacity
        )
        self.agents[name] = self.plane.start(keeper.VolumeKeeper(config, self.api, announce, self.gaps.recorder).run())

    async def make(self, r, name, wait_s=2, **body):
        await self.api.create(r, {'metadata': {'name': name, 'namespace': 'default'}, **body})
        await asyncio.sleep(wait_s)

    async def get(self, r, name):
        return await self.api.get(r, name, 'default')

    async def patch(self, r, name, **spec):
        await self.api.patch(r, name, {'spec': spec}, 'default')
        await asyncio.sleep(2)

    async def delete(self, r, name):
        await self.api.delete(r, name, 'default', grace_period_s=0)
        await asyncio.sleep(6)

    async def claim(self, name, size='1Gi', mode='ReadWriteOnce', wait_s=2, **spec):
        spec |= {'accessModes': [mode], 'resources': {'requests': {'storage': size}}}
        await self.make(CLAIMS, name, wait_s, spec=spec)

    async def use(self, claim, on='', name=''):
        """Create a pod. Returns its node."""
        spec = {
            'containers': [{'name': 'c', 'image': 'x'}],
            'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': claim}}],
            'nodeSelector': {'kubernetes.io/hostname': on} if on else {},
        }
        await self.make(PODS, name or claim, spec=spec)
        return (await self.get(PODS, name or claim))['spec'].get('nodeName')

    async def volume(self, claim):
        return (await self.get(CLAIMS, claim))['spec'].get('volumeName')

    async def path(self, claim):
        return Path((await self.get(LOCALVOLUMES, await self.volume(claim)))['status']['path'])

    async def filled(self, on='a1', **claim):
        """Provision the claim `c` with data, leave it without a pod, and return its one file."""
        await self.claim('c', **claim)
        assert await self.use('c', on) == on
        await self.delete(PODS, 'c')
        file = await self.path('c') / 'file'
        file.write_text('first')
        return file

    async def hand_made(self):
        """Like `filled`, with the `hostPath` volume `old`, whose policy is Recycle."""
        file = self.root / 'old/file'
        file.parent.mkdir()
        file.write_text('first')
        spec = {
            'capacity': {'storage': '1Gi'},
            'accessModes': ['ReadWriteOnce'],
            'hostPath': {'path': str(file.parent)},
        }
        await self.make(VOLUMES, 'old', spec=spec | {'persistentVolumeReclaimPolicy': 'Recycle'})
        await self.claim('c', storageClassName='')
        await self.use('c', 'a1')
        await self.delete(PODS, 'c')
        return file

    async def snapshot(self, name='s', **source):
        await self.make(SNAPSHOTS, name, spec={'source': source or {'persistentVolumeClaimName': 'c'}})
        return (await self.get(SNAPSHOTS, name))['status']

    async def events(self, reason):
        return '\n'.join(e['message'] for e in (await self.api.list(EVENTS)).items if e['reason'] == reason)

    async def is_empty(self):
        objects = [(await self.api.list(r)).items for r in (VOLUMES, LOCALVOLUMES, SNAPSHOTCONTENTS)]
        return not any(objects) and not paths_matching(self.root, '*/[!.]*')


@pytest.fixture
def play(tmp_path, monkeypatch):
    async def in_process(*calls):
        return operations.perform_all(calls)

    monkeypatch.setattr(keeper, 'run_operations', in_process)
    monkeypatch.setattr(operations, 'sync_file_system', lambda _: None)

    async def given(plane, scenario):
        site = Site(plane, tmp_path)
        await site.make(SERVICEACCOUNTS, 'default')
        await plane.controllers(*RUNNING)
        site.manager = plane._tasks[-1]
        plane.start(run_scheduler(plane.client('scheduler'), plane.env))
        for name, capacity in (('a1', '10Gi'), ('a2', '10Gi'), ('b', '20Gi')):
            await site.node(name)
            site.agent(name, name[0], capacity)
        await scenario(site)

    return lambda scenario: run_virtually(lambda plane: given(plane, scenario), addons=True)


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
