"""A cluster is made from a file and saved again, without ever running."""

import hashlib
import os
from pathlib import Path

import pytest

from kcore.env import Env
from kcore.statefile import read_state
from knode.images.layers.removal import remove_tree
from knode.images.layers.store import METADATA, name_of
from knode.node.linux import userns
from kubeling.cluster import external_store
from kubeling.cluster.archives.saved import file, objects, save, trees
from kubeling.cluster.archives.saved.files import SavedFiles
from kubeling.cluster.archives.saved.start import Origin
from kubeling.cluster.archives.store import builtin
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override
from tests.support import loops
from tests.support.kubeling.cluster.archives.saved.craft import Craft

pytestmark = pytest.mark.needs('userns')
ENV = Env.real()


@pytest.fixture
def layout(tmp_path, base):
    """A stopped cluster with the content of `first.kubeling`."""
    layout = Layout(tmp_path / 'cluster', ClusterSettings(stores=1, nodes=2, port_base=base, registry=True))
    with file.opened(Craft().write(tmp_path / 'first.kubeling')) as saved:
        Origin(saved, trust=True, data=layout.data, durable=False)._create(layout)
    yield layout
    remove_tree(layout.data)


async def stored(layout: Layout) -> dict[str, bytes]:
    async with builtin.opened(layout, ENV, running=False) as storage:
        return {item.key: item.value for item in (await storage.list('/registry/')).items}


def test_only_secrets_are_encrypted_in_the_new_store(layout):
    values = loops.run(stored(layout))
    assert b'"password"' not in values['/registry/secrets/default/password']
    assert b'"Namespace"' in values['/registry/namespaces/default']


def unpack(saved: file.SavedFile, folder: Path) -> None:
    (folder / 'volumes').mkdir(parents=True)
    (folder / 'images').mkdir()
    with SavedFiles(saved, folder / 'volumes', folder / 'images', ['node-1'], ENV).unpacking(
        userns.best_user_id_mode(), sync=False
    ):
        saved.verify()


def test_the_second_file_has_the_objects_volumes_and_images_of_the_first(layout, tmp_path):
    save.save(layout.changed(override(devices=('gpu=2', '/devices.yaml'))), tmp_path / 'second.kubeling', ENV, print)
    with file.opened(tmp_path / 'first.kubeling') as first, file.opened(tmp_path / 'second.kubeling') as second:
        assert second.index.images == first.index.images
        assert second.index.choice == first.index.choice
        assert list(second.index.settings.devices) == ['gpu=2']
        unpack(second, layout.data / 'copy')
        with second.reading(second.index.objects) as source:
            found = dict(objects.read(source, second.index.objects.room))
    assert found['/registry/secrets/default/password']['data'] == Craft().one('secrets', 'default/password')['data']
    assert [os.readlink(link) for link in layout.data.glob('copy/volumes/pvc-*/data/link')] == ['db/table']
    assert [tool.read_text() for tool in layout.data.glob('copy/images/layers-*/*/fs/opt/tool')] == ['tool']


@pytest.mark.needs('root')
def test_root_saves_the_real_owners_of_files(layout, tmp_path):
    [table] = layout.volumes.glob('pvc-*/data/db/table')
    os.chown(table, 1234, 5678)
    save.save(layout, tmp_path / 'second.kubeling', ENV, print)
    with file.opened(tmp_path / 'second.kubeling') as second:
        unpack(second, layout.data / 'copy')
    [copy] = layout.data.glob('copy/volumes/pvc-*/data/db/table')
    assert (copy.stat().st_uid, copy.stat().st_gid) == (1234, 5678)


def test_a_cluster_on_etcd_is_read_from_there(tmp_path, monkeypatch):
    def refuse(url, env):
        raise ClusterError(f'{url} does not answer')

    monkeypatch.setattr(external_store, 'connected', refuse)
    with pytest.raises(ClusterError, match='etcd://localhost:1 does not answer'):
        save.save(
            Layout(tmp_path, ClusterSettings(stores=0, storage='etcd://localhost:1')),
            tmp_path / 'x.kubeling',
            ENV,
            print,
        )


def test_the_record_of_a_layer_lists_those_below_it_from_the_top(tmp_path):
    craft = Craft()
    [image] = craft.index['images']
    bottom, middle = image['chain']
    added = image['config']['diff_ids'][0]
    top = 'sha256:' + hashlib.sha256(f'{middle} {added}'.encode()).hexdigest()
    image['config']['diff_ids'].append(added)
    image['chain'].append(top)
    craft.trees[f'layer {top}'] = craft.trees[f'layer {bottom}']
    with file.opened(craft.write(tmp_path / 'x.kubeling')) as saved:
        unpack(saved, tmp_path / 'copy')
    [record] = tmp_path.glob(f'copy/images/layers-*/{name_of(top)}/{METADATA}')
    found = read_state(ENV.disk, record)
    remove_tree(tmp_path / 'copy')
    assert found['below'] == [middle, bottom]


def test_a_tree_that_changes_while_it_is_packed_is_named(tmp_path):
    job = trees.Job('volume a', 'volume', tmp_path)
    with (tmp_path / 'grows').open('wb') as stream, pytest.raises(trees.Changed, match='volume a changed'):
        trees.pack(stream.fileno(), [job], userns.best_user_id_mode())
