"""A pod finds the data of a hand-made volume's claim on whichever node it runs, or waits.

The nodes have real root directories and share an API server. They are traced, so that nothing has to be mounted.
"""

import asyncio
import os
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from kclient.errors import Forbidden
from kcore.contracts.holders import HOLDER
from kcore.contracts.localvolumes import OWN_ROOT, STORE_KEY
from kcore.meta.gvk import NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES
from kcore.meta.objects import annotations_of
from knode.localvolumes import holding
from knode.localvolumes.holding import Holders
from knode.localvolumes.store import VolumeStore
from knode.node.config import NodeConfig
from knode.node.errors import VolumeError
from knode.pods.cases import GapCase
from knode.pods.objects import ApiObjects
from knode.pods.paths import PodPaths
from knode.pods.volumes.manager import Volumes
from knode.pods.volumes.types import groups
from knode.runtime.shim.state import STATE_FILE
from knode.runtime.traced_root import TracedNodeRoot
from kubeling.testing import Cluster

pytestmark = pytest.mark.kubeling
DATA = '/mnt/of-a-claim'
DAEMON = [{'kind': 'DaemonSet', 'name': 'd', 'uid': 'd', 'controller': True}]


class Site:
    """The machines `a` and `b`, which are also the ids of their stores. A node is named like `a/node-1`."""

    def __init__(self, client, env, top, make_state):
        self.client = client
        self.top = top
        self.events = []
        self.cases = []
        self._env = env
        self._make_state = make_state
        self._pods = 0

    def host(self, node, *, private=True, mounts=()):
        machine, name = node.split('/')
        network = {'pod_network': 'private', 'node_mounts': mounts} if private else {}
        config = NodeConfig(
            name=name, kubeconfig='x', data_dir=self.top / node, volume_dir=self.top / machine / 'store', **network
        )
        VolumeStore(config.volume_store).open(machine)
        root = TracedNodeRoot(config, self._env, None, machine_id='1', logs=self.top / 'logs') if private else None
        return SimpleNamespace(
            **dict.fromkeys(('volume_view', 'root', 'store', 'log_directory')),
            env=self._env,
            objects=ApiObjects(self.client),
            node_root=root,
            holders=Holders(config, self.client, root),
            node=dict,
            states=tuple,
            node_name=name,
            is_paced=False,
            emit=lambda pod, level, reason, text: self.events.append(f'{reason}: {text}'),
            record_pod_case=lambda case, pod: self.cases.append(case),
        )

    async def volume(self, name='db', path=DATA, *, kind='hostPath', mode='ReadWriteOnce', on=(), **source):
        """Create a volume and its claim. on: the names of the nodes that its affinity selects."""
        common = {'accessModes': [mode], 'storageClassName': ''}
        wanted = common | {'resources': {'requests': {'storage': '1'}}, 'volumeName': name}
        meta = {'name': name, 'namespace': 'default'}
        claim = await self.client.create(PERSISTENTVOLUMECLAIMS, {'metadata': meta, 'spec': wanted})
        status = {'status': {'phase': 'Bound', 'capacity': {'storage': '1'}}}
        await self.client.patch(PERSISTENTVOLUMECLAIMS, name, status, 'default', subresource='status')
        spec = common | {
            kind: {'path': str(path), **source},
            'capacity': {'storage': '1'},
            'claimRef': meta | {'uid': claim['metadata']['uid']},
        }
        if on:
            rule = {'key': 'kubernetes.io/hostname', 'operator': 'In', 'values': list(on)}
            spec['nodeAffinity'] = {'required': {'nodeSelectorTerms': [{'matchExpressions': [rule]}]}}
        await self.client.create(PERSISTENTVOLUMES, {'metadata': {'name': name}, 'spec': spec})

    async def register(self, name, folder):
        labels = {'kubernetes.io/hostname': name, STORE_KEY: 'a'}
        meta = {'name': name, 'labels': labels, 'annotations': {OWN_ROOT: folder}}
        await self.client.create(NODES, {'metadata': meta})

    async def start(self, node, claim='db', *, owners=(), source=None, security=None, **settings):
        """Set up the volume of a new pod, and return what it leads to."""
        self._pods += 1
        spec = {
            'containers': [{'name': 'c', 'volumeMounts': [{'name': 'v', 'mountPath': '/v'}]}],
            'volumes': [{'name': 'v', **(source or {'persistentVolumeClaim': {'claimName': claim}})}],
            'securityContext': security,
        }
        meta = {'name': 'p', 'namespace': 'default', 'uid': f'u{self._pods}', 'ownerReferences': owners}
        state = self._make_state({'metadata': meta, 'spec': spec})
        state.paths = PodPaths(self.top / node / 'pods' / meta['uid'])
        await Volumes(self.host(node, **settings), state).set_up(state.pod)
        return (state.paths.volumes / 'v').readlink()

    async def holder(self, name='db'):
        return annotations_of(await self.client.get(PERSISTENTVOLUMES, name)).get(HOLDER)

    async def annotate(self, value):
        await self.client.patch(PERSISTENTVOLUMES, 'db', {'metadata': {'annotations': {HOLDER: value}}})

    def in_root(self, node, path=DATA):
        return self.top / node / 'root' / str(path).lstrip('/')

    def fill(self, node, path=DATA, *, changed_s=1000):
        return fill(self.in_root(node, path), changed_s)


def fill(directory, changed_s=1000):
    directory.mkdir(parents=True, exist_ok=True)
    (directory / 'file').write_text('data')
    for path in (directory / 'file', directory):
        os.utime(path, (changed_s, changed_s))
    return directory


@pytest.fixture
async def site(env, tmp_path, make_state):
    async with Cluster(nodes=0, controllers=[]) as cluster:
        yield Site(cluster.client, env, tmp_path, make_state)


async def test_each_node_of_the_machine_mounts_the_directory_that_the_first_has_made(site):
    await site.volume()
    first = await site.start('a/node-2')
    assert (first, await site.holder()) == (site.in_root('a/node-2'), 'a/node-2')
    assert await site.start('a/node-1') == first
    assert site.cases == []
    fill(first)
    site.fill('a/node-1', changed_s=2000)  # by a pod with that hostPath
    assert [await site.start(node) for node in ('a/node-1', 'a/node-2')] == [first, first]
    assert (site.cases, site.events) == ([GapCase.SIBLINGS_VOLUME], [])


async def test_a_file_is_found_like_a_directory(site):
    await site.volume(path='/of-a-claim.db', type='FileOrCreate')
    (await site.start('a/node-1')).write_text('data')
    assert (await site.start('a/node-2')).read_text() == 'data'


async def test_files_from_before_the_first_claim_are_found_and_outrank_an_empty_directory(site):
    await site.volume(type='Directory')
    filled = site.fill('a/node-3')
    site.in_root('a/node-1').mkdir(parents=True)
    assert await site.start('a/node-1') == filled
    assert (await site.holder(), site.events) == ('a/node-3', [])


@pytest.mark.parametrize(('is_running', 'taken', 'other'), [(False, 'node-2', 'node-1'), (True, 'node-1', 'node-2')])
async def test_of_two_copies_that_in_use_or_else_the_newer_is_taken_with_a_warning(site, is_running, taken, other):
    await site.volume()
    older = site.fill('a/node-1', changed_s=1000)
    os.utime(site.fill('a/node-2', changed_s=500) / 'file', (2000, 2000))
    if is_running:
        pod = site.top / 'a/node-1/pods/running'
        (pod / 'volumes').mkdir(parents=True)
        (pod / 'volumes/v').symlink_to(older)
        (pod / STATE_FILE).write_text('a state that does not prove the end of its shim')
    assert await site.start(f'a/{other}') == site.in_root(f'a/{taken}')
    [warning] = site.events
    assert f'`kctl annotate pv db --overwrite {HOLDER}=a/{other}`' in warning
    await site.annotate(f'a/{other}')
    assert await site.start(f'a/{taken}') == site.in_root(f'a/{other}')


async def test_pods_that_start_at_once_get_one_directory_also_through_two_volumes(site, monkeypatch):
    look = Holders.copies

    async def look_slowly(*arguments):
        found = await look(*arguments)
        await site.client.list(NODES)  # the other nodes get their turn
        return found

    monkeypatch.setattr(Holders, 'copies', look_slowly)
    await site.volume()
    await site.volume('same', f'{DATA}/')
    found = await asyncio.gather(site.start('a/node-1'), site.start('a/node-2'), site.start('a/node-3', 'same'))
    assert len(set(found)) == 1, found
    assert await site.holder() == await site.holder('same')


async def test_of_two_machines_that_start_at_once_one_waits(site):
    await site.volume()
    found = await asyncio.gather(site.start('a/node-1'), site.start('b/node-1'), return_exceptions=True)
    [error] = (one for one in found if isinstance(one, VolumeError))
    holder = await site.holder()
    assert site.in_root(holder) in found
    assert f'they are on the machine with the volume store {holder[0]}' in str(error)


async def test_a_volume_below_or_above_another_lies_in_the_same_root(site):
    await site.volume(path=f'{DATA}/middle')
    await site.volume('below', f'{DATA}/middle/a/b')
    await site.volume('above')
    middle = await site.start('a/node-1')
    assert await site.start('a/node-2', 'below') == middle / 'a/b'
    assert await site.start('a/node-2', 'above') == middle.parent


@pytest.mark.parametrize('kind', ['hostPath', 'local'])
async def test_only_the_nodes_of_its_affinity_are_searched_for_a_volume(site, kind, monkeypatch):
    async def give_to_group(call, fds):
        regrouped.append(Path(call[1]).resolve())
        return [{}]

    regrouped = []
    monkeypatch.setattr(groups, 'run_operations', give_to_group)
    await site.register('first', 'node-1')
    await site.register('node-2', 'true')
    await site.volume('own', kind=kind, on=['first'])
    await site.volume('both', kind=kind, on=['first', 'node-2'])
    site.in_root('a/node-1').mkdir(parents=True)
    filled = site.fill('a/node-2')
    assert await site.start('a/node-1', 'own') == site.in_root('a/node-1')
    assert await site.start('a/node-1', 'both', security={'fsGroup': 7}) == filled
    assert regrouped == ([filled.resolve()] if kind == 'local' else [])


async def test_a_local_directory_of_a_sibling_is_expanded(site):
    await site.register('node-2', 'node-2')
    await site.volume(kind='local', on=['node-1', 'node-2'])
    await site.client.patch(PERSISTENTVOLUMES, 'db', {'spec': {'capacity': {'storage': '2'}}})
    filled = site.fill('a/node-2')
    assert await site.start('a/node-1') == filled
    claim = await site.client.get(PERSISTENTVOLUMECLAIMS, 'db', 'default')
    assert claim['status']['capacity'] == {'storage': '2'}


async def test_a_pod_waits_for_a_directory_that_has_vanished_until_the_record_is_removed(site):
    await site.volume()
    first = await site.start('a/node-1')
    first.rmdir()
    site.fill('a/node-2')
    for node in ('a/node-1', 'a/node-2'):
        with pytest.raises(VolumeError, match=f'is gone from the root directory of node-1.*annotate pv db {HOLDER}-`'):
            await site.start(node)
    assert not first.exists()
    shutil.rmtree(site.in_root('a/node-2'))
    await site.annotate(None)
    assert list((await site.start('a/node-1')).iterdir()) == []


async def test_a_link_of_the_holder_and_a_forged_record_lead_no_pod_to_the_machine(site):
    secret = fill(site.top / 'secret')
    await site.volume()
    first = await site.start('a/node-1')
    first.rmdir()
    first.symlink_to(secret)
    with pytest.raises(VolumeError, match='is gone'):
        await site.start('a/node-2')
    inside = site.fill('a/node-1', secret)
    assert await site.start('a/node-2') == inside
    site.fill('a/other')
    for folder in ('other', '../a/other'):
        await site.annotate(f'a/{folder}')
        with pytest.raises(VolumeError, match='is gone'):
            await site.start('a/node-2')


async def test_a_daemon_keeps_the_files_of_its_node_and_otherwise_gets_those_of_the_claim(site):
    await site.volume()
    nodes = ('a/node-1', 'a/node-2', 'a/node-3')
    own = [await site.start(node, owners=DAEMON) for node in nodes]
    assert (own, await site.holder()) == ([site.in_root(node) for node in nodes], None)
    fill(await site.start('a/node-1'))
    fill(own[1])
    assert [await site.start(node, owners=DAEMON) for node in nodes] == [own[0], own[1], own[0]]


@pytest.mark.parametrize('path', ['/', '/var/log', '/dev', '/var/run/app', '/mnt/link'])
async def test_a_path_that_describes_a_node_stays_that_of_the_pods_node(site, path):
    await site.volume(path=path)
    site.in_root('a/node-1', '/mnt').mkdir(parents=True)
    site.in_root('a/node-1', '/mnt/link').symlink_to('/dev')
    for node in ('a/node-1', 'a/node-2'):
        assert await site.holder() is None
        assert (await site.start(node)).is_relative_to(site.top / node)


async def test_a_path_of_the_machine_serves_all_its_nodes_and_is_not_made_twice(site):
    path = site.top / 'data'
    await site.volume(path=path)
    assert [await site.start(node, private=False) for node in ('a/node-1', 'a/node-2')] == [path, path]
    assert await site.holder() == 'a'
    with pytest.raises(VolumeError, match='they are on the machine with the volume store a'):
        await site.start('b/node-1', private=False)
    fill(path)  # as if each machine had been given the files
    assert await site.start('b/node-1', private=False) == path
    shutil.rmtree(path)
    with pytest.raises(VolumeError, match=f'{path} is gone from the machine'):
        await site.start('a/node-1', private=False)


async def test_a_pod_waits_if_a_mount_is_taken_from_its_volume_or_covers_it(site):
    (site.top / 'shared').mkdir()
    mounts = (f'{site.top}/shared:/mnt',)
    await site.volume()
    await site.start('a/node-1', mounts=mounts)
    assert (await site.holder(), os.listdir(site.top / 'shared')) == ('a', ['of-a-claim'])
    assert await site.start('a/node-2', mounts=mounts) == site.in_root('a/node-2')
    with pytest.raises(VolumeError, match=f'this node has no --mount at {DATA}'):
        await site.start('a/node-2')
    await site.annotate('a/node-1')
    with pytest.raises(VolumeError, match='they are in the root directory of node-1, not at'):
        await site.start('a/node-1', mounts=mounts)


async def test_a_network_file_system_serves_each_machine_that_has_mounted_it(site, monkeypatch):
    path = site.top / 'nas/data'
    table = [
        SimpleNamespace(mountpoint='/', fstype='ext4'),
        SimpleNamespace(mountpoint=str(path.parent.resolve()), fstype='fuse.sshfs'),
    ]
    monkeypatch.setattr(holding.psutil, 'disk_partitions', lambda **_: table)
    await site.volume(path=path)
    assert [await site.start(node, private=False) for node in ('a/node-1', 'b/node-1')] == [path, path]
    assert await site.holder() == '*'
    table.pop()
    with pytest.raises(VolumeError, match=f'this node has no files at {path}'):
        await site.start('a/node-1', private=False)
    path.rmdir()
    with pytest.raises(VolumeError, match=f'this node has no files at {path}'):
        await site.start('a/node-1', private=False)


@pytest.mark.parametrize('private', [True, False])
async def test_a_volume_that_is_only_read_ties_no_pod_to_a_machine(site, private):
    await site.volume(path=site.top / 'models', mode='ReadOnlyMany')
    first = await site.start('a/node-1', private=private)
    assert await site.holder() is None
    fill(first)
    assert [await site.start('a/node-2', private=private) for _ in range(2)] == [first, first]
    assert await site.holder() == '*'


async def test_a_path_that_is_neither_a_directory_nor_a_file_gets_no_holder(site):
    os.mkfifo(site.top / 'pipe')
    await site.volume(path=site.top / 'pipe')
    assert (await site.start('a/node-1', private=False), await site.holder()) == (site.top / 'pipe', None)


async def test_the_files_are_found_where_the_api_server_refuses_the_record(site, monkeypatch):
    async def refuse(*_):
        raise Forbidden({'code': 403, 'message': 'no'})

    await site.volume()
    monkeypatch.setattr(type(site.client), 'patch', refuse)
    assert await site.start('a/node-1') == await site.start('a/node-2')
    assert await site.holder() is None


async def test_a_pods_own_host_path_stays_its_nodes_with_a_warning_that_the_files_are_elsewhere(site):
    site.fill('a/node-1')
    source = {'hostPath': {'path': DATA}}
    await site.start('a/node-3', source=source, owners=DAEMON)
    await site.start('a/node-2', source={'hostPath': {'path': '/mnt/nowhere'}})
    assert site.events == []
    assert [await site.start('a/node-2', source=source) for _ in range(2)] == [site.in_root('a/node-2')] * 2
    [warning] = site.events
    assert warning.startswith(f'HostPathIsEmpty: {DATA} is new and empty on this node, although node-1 has files')


@pytest.mark.parametrize('is_claim', [True, False])
async def test_a_pod_hears_how_to_get_the_files_that_the_machine_has_at_its_new_path(site, is_claim):
    path = fill(site.top / 'src')
    await site.volume(path=path)
    source = None if is_claim else {'hostPath': {'path': str(path)}}
    assert await site.start('a/node-1', source=source) == site.in_root('a/node-1', path)
    [warning] = site.events
    assert f'although the machine has files there. `kctl cluster restart --mount {path}:{path}`' in warning


@pytest.mark.parametrize(('kind', 'is_kind'), [('', Path.is_dir), ('FileOrCreate', Path.is_file)])
async def test_a_new_host_path_below_dev_is_the_nodes_own_and_one_below_sys_is_refused(site, kind, is_kind):
    source = {'hostPath': {'path': '/dev/of-a-kubeling-test', 'type': kind}}
    first, second = [await site.start('a/node-1', source=source) for _ in range(2)]
    assert first == second == site.in_root('a/node-1', '/run/.new/dev/of-a-kubeling-test')
    assert is_kind(first)
    assert not os.path.lexists('/dev/of-a-kubeling-test')
    with pytest.raises(VolumeError, match='not permitted'):
        await site.start('a/node-1', source={'hostPath': {'path': '/sys/of-a-kubeling-test', 'type': kind}})


async def test_a_volume_that_is_created_again_is_found_on_its_machine_and_its_record_can_be_put_back(site):
    await site.volume()
    first = fill(await site.start('a/node-1'))
    await site.volume('again')
    assert (await site.start('a/node-2', 'again'), await site.holder('again')) == (first, 'a/node-1')
    await site.annotate(None)
    assert list((await site.start('b/node-1')).iterdir()) == []
    await site.annotate('a/node-1')
    assert await site.start('a/node-2') == first
    with pytest.raises(VolumeError, match='they are on the machine with the volume store a'):
        await site.start('b/node-1')
