"""Hand-made volumes through a saved cluster, which may be a stranger's."""

import asyncio
import stat
from pathlib import Path

import pytest

from kcore.contracts.holders import holder_of
from knode.images.layers.removal import remove_tree
from knode.localvolumes import trees
from knode.node.linux.userns import UserIdMode
from knode.runtime.tracer.filesystem import stored as notes
from knode.runtime.tracer.filesystem.layers import OwnerNote
from kubeling.cluster.archives.saved import copier, file, parts, save
from kubeling.cluster.archives.saved.files import unpack_roots
from kubeling.cluster.archives.saved.start import Origin, contents
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override
from kubeling.testing import Cluster
from tests.lab.localcluster import OFFLINE_NODE
from tests.support import loops
from tests.support.kubeling.cluster.archives.hand_made import (
    ENV,
    Api,
    node,
    provisioned,
    running,
    stopped_cluster,
    stored,
    value,
    volume,
    write,
)
from tests.support.kubeling.cluster.archives.saved.craft import Craft, entry

pytestmark = pytest.mark.needs('userns')
LINK, FILE = stat.S_IFLNK | 0o777, stat.S_IFREG | 0o644


def copy_of(path, layout, *, trust=True):
    with file.opened(path) as saved:
        Origin(saved, trust=trust, data=layout.data, durable=False)._create(layout)
    return loops.run(stored(layout, 'persistentvolumes'))


def test_a_copy_with_one_node_has_the_volumes_of_all_machines(tmp_path, base, monkeypatch):
    path = tmp_path / 'x.kubeling'
    write(tmp_path / 'old', 'node-1', '/mnt/data/value', 'first')
    write(tmp_path / 'old', 'node-2', '/mnt/data/value', 'second').chmod(0o640)
    write(tmp_path / 'old', 'node-2', '/mnt/of-a-pod', 'stays')
    write(tmp_path / 'far', 'node-1', '/mnt/data/value', 'far')
    objects = (
        *(node('node-1'), node('node-2'), node('far', 'there', 'node-1')),
        volume('first', '/mnt/data', 'here/node-1'),
        volume('second', '/mnt/data', on='node-2'),
        volume('far', '/mnt/data', 'there/node-1'),
        volume('lost', '/mnt/lost', 'here/node-1'),
        provisioned('pvc', 'far', 'there'),
    )
    (tmp_path / 'far/persistent-volumes/pvc/data').mkdir(parents=True)
    (tmp_path / 'far/persistent-volumes/pvc/data/value').write_text('provisioned')

    async def saved():
        old = await stopped_cluster(tmp_path / 'old', base, *objects)
        monkeypatch.setattr(save.supervisors, 'of', lambda *_: ['supervisor'])
        api = Api(objects)
        async with running(old), api.agent('far', tmp_path / 'far/node-1'):
            return old, await api.used_by(save, monkeypatch, save.save, old, path, ENV, print)

    old, said = loops.run(saved())
    assert said[1:] == ['The data of the hand-made volume lost (/mnt/lost) are not in the file.']
    assert path.read_bytes().startswith(b'kubeling saved cluster 2\n')
    new = Layout(tmp_path / 'new', override(nodes=1).applied_to(old.settings))
    volumes = copy_of(path, new)
    assert str(holder_of(volumes.pop('lost'))) == 'here/node-1'
    assert {name: value(new, one).read_text() for name, one in volumes.items()} == {n: n for n in volumes}
    assert value(new, volumes['second']).stat().st_mode & 0o777 == 0o640
    assert (new.volumes / 'pvc/data/value').read_text() == 'provisioned'
    assert not [*new.data.rglob('of-a-pod'), *new.data.glob('run/.unpacking*')]


def with_roots(tmp_path, *entries, path='/data'):
    craft = Craft()
    craft.index['roots'] = [{'paths': [path]}]
    craft.trees['roots 0'] = b''.join((*entries, entry('.')))
    return craft.write(tmp_path / 'x.kubeling')


async def test_process_pods_get_the_hand_made_volumes_of_a_file(tmp_path):
    path = with_roots(tmp_path, entry('./node-2/root/data/value', FILE, (0, b'saved'), size=5))
    async with Cluster(from_file=path, trust=True, pods='process', nodes=1, settings={'node': OFFLINE_NODE}) as cluster:
        [provisioned] = await cluster.list('persistentvolumes')
        data = Path(provisioned['spec']['local']['path']).parents[2]
        assert (data / 'node-2/root/data/value').read_text() == 'saved'


def test_a_traced_node_saves_the_noted_owners_of_a_volume_and_nothing_beside(tmp_path):
    own = write(tmp_path / 'old', 'node-1', '/mnt/data/value', 'saved')
    write(tmp_path / 'old', 'node-1', '/mnt/of-a-pod', 'stays')
    notes.StoredNotes().write(bytes(own), own.stat(), note := OwnerNote(999, 998, 0o644))
    job = copier.Job('it', 'volume', tmp_path / 'old', only=trees.only_these(['node-1/root/mnt/data']))
    with (tmp_path / 'part').open('w+b', buffering=0) as stream:
        [part] = copier.pack(stream.fileno(), [job], UserIdMode.TRACED)['parts']
        job = copier.Job('it', 'volume', tmp_path / 'new', part=parts.Part(*part), size=None)
        copier.unpack(stream.fileno(), [job], UserIdMode.TRACED, [])
    [copy] = (path for path in tmp_path.glob('new/**/*') if path.is_file())
    assert notes.StoredNotes().read(bytes(copy), copy.stat()) == note


def test_files_for_the_nodes_need_consent(tmp_path, base):
    path = with_roots(tmp_path, entry('./node-1/root/data'))
    with pytest.raises(ClusterError, match='it has files for the root directories of the nodes'):
        copy_of(path, Layout(tmp_path / 'new', ClusterSettings(stores=1, port_base=base)), trust=False)
    assert not [*tmp_path.glob('new/node-*/root')]
    with file.opened(path) as saved:
        assert '2 volumes' in contents(saved)


@pytest.mark.parametrize(
    ('names', 'path', 'why'),
    [
        ({'./node-1': LINK}, '/data', 'it is a link'),
        ({'./node-1/root': LINK}, '/data', 'it is a link'),
        ({'./node-1/root/data': LINK, './node-1/root/data/new': FILE}, '/data', 'is damaged'),
        ({'./pki/root/data': FILE}, '/data', "'pki' is no folder of a node"),
        ({'./node-1/root/etc': LINK, './node-1/root{outside}/data': FILE}, '/etc/data', ''),
        ({'./node-1/data': FILE}, '/../data', ''),
    ],
)
async def test_a_hostile_tree_writes_nowhere(tmp_path, names, path, why):
    outside = tmp_path / 'outside'
    (outside / 'root/data').mkdir(parents=True)
    (outside / 'data').mkdir()
    (tmp_path / 'new').mkdir()
    more = {LINK: {'target': str(outside)}, FILE: {'size': 0}}
    entries = (entry(name.format(outside=outside), mode, **more[mode]) for name, mode in names.items())
    crafted = with_roots(tmp_path, *entries, path=path)
    with file.opened(crafted) as saved:
        unpacking = unpack_roots(saved, tmp_path / 'new', None, ENV, sync=False)
        [error] = await asyncio.gather(unpacking, return_exceptions=True)
    assert why in str(error) if why else error is None
    assert [*tmp_path.glob('new/**/*')] == [tmp_path / 'new/run']
    assert sorted(path.name for path in outside.rglob('*')) == ['data', 'data', 'root']


def test_the_pods_of_a_volume_that_an_earlier_release_has_not_saved_wait(tmp_path, base):
    craft = Craft()
    craft.objects['/registry/persistentvolumes/v'] = volume('v', '/data')
    craft.index['settings']['pod_network'] = 'private'
    del craft.index['roots']
    new = Layout(tmp_path / 'new', ClusterSettings(stores=1, port_base=base))
    volumes = copy_of(craft.write(tmp_path / 'x.kubeling'), new)
    remove_tree(new.data)
    assert str(holder_of(volumes['v'])) == f'{craft.index["store"]}/node-1'
