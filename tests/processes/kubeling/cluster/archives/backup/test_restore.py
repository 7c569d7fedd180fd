"""Backup files, and what a restore makes of good and bad ones."""

import asyncio
import io
import os
from contextlib import closing
from pathlib import Path

import orjson
import pytest

from kcore.env import Env
from kcore.features.choice import RequestedChoice
from kctl.main import main
from knode.images.reference import parse_reference
from knode.images.registry.manifests import ImageConfig, digest_of
from knode.images.registry.records import Records, StoredImage
from knode.localvolumes import archive
from kstore.client import StoreClient
from kstore.engine.disk import LmdbBackend
from kstore.engine.layers import Engine
from kstore.errors import BadRequest
from kstore.mvcc import operations, txn
from kstore.state.fsm import StoreFsm
from kubeling.cluster import release
from kubeling.cluster.archives.backup.file import contents, writing
from kubeling.cluster.archives.backup.relocation import Relocation
from kubeling.cluster.archives.backup.restore import RestoreOptions, restore
from kubeling.cluster.archives.backup.save import save
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.holdings import HOSTNAME
from kubeling.cluster.lifecycle import ports
from kubeling.cluster.machines import founding, settings
from kubeling.cluster.machines.keys import SharedKeys
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override
from tests.support.paths import TESTS

STORE = 'storage.kubeling.dev/store'


def files(root):
    return {path: path.is_file() and path.read_bytes() for path in root.rglob('*') if path.name != '.lock'}


def write(file, layout, env, /, *volumes, **head):
    """A backup whose volumes each hold the file `value`."""
    source = file.with_suffix('.tree')
    source.mkdir()
    (source / 'value').write_text('saved')
    archive.pack(str(source), stream := io.BytesIO())
    keys = SharedKeys.read(layout.pki, env).files
    head = {'layout': (layout.data / 'cluster.json').read_text(), 'keys': keys} | head
    with writing(file, head, 'secret', env) as writer:
        for volume in volumes:
            about = {'kind': 'volume', 'name': 'v', 'owner': 'a/b', 'store': 's', 'nodes': ['node-1'], 'size': 1}
            writer.begin(about | volume)
            writer.write(stream.getvalue()[: volume.get('cut')])
            writer.end(volume.get('outcome', {}))
    return file


@pytest.fixture
def value(layout):
    """A file in the volume `v` of the cluster."""
    folder = layout.data / 'persistent-volumes/v/data'
    folder.mkdir(parents=True)
    (folder / 'value').write_text('newer')
    return folder / 'value'


async def test_a_restore_keeps_the_data_that_it_replaces_and_skips_the_volumes_that_it_is_told_to(layout, env, value):
    failed = {'name': 'w', 'owner': '', 'cut': 9, 'outcome': {'error': 'silent'}}
    file = write(layout.data.parent / 'backup', layout, env, failed, {})
    for options in (
        RestoreOptions(leave=frozenset({'node-1'})),
        RestoreOptions(leave=frozenset({'a/b'})),
        RestoreOptions(volumes=False),
    ):
        assert not (await restore(file, 'secret', layout.data, options, Env.real())).volumes
        assert value.read_text() == 'newer'
    done = await restore(file, 'secret', layout.data, RestoreOptions(), env)
    [kept] = layout.data.glob('persistent-volumes/.replaced/*')
    assert (value.read_text(), (kept / 'data/value').read_text()) == ('saved', 'newer')
    assert f'The earlier data of v (a/b) are kept in {kept}.' in done.notes
    assert sorted(os.listdir(layout.data / 'persistent-volumes')) == ['.id', '.replaced', 'v']


@pytest.mark.parametrize(
    ('volume', 'head', 'why'),
    [
        ({'name': '../../escaped'}, {}, 'wrong name'),
        ({'name': '.id'}, {}, 'wrong name'),
        ({'name': 'w', 'store': '/etc'}, {}, 'wrong store'),
        ({'name': 'w', 'cut': 9}, {}, 'cannot be unpacked'),
        ({}, {'keys': {}}, 'does not describe a cluster'),
        ({}, {'layout': '{"data": "/"}'}, 'does not describe a cluster'),
        ({}, {'guards': {'node': {'volume-dir': '/'}}}, 'does not describe a cluster'),
        ({}, {'format': 4}, 'has the format 4'),
    ],
)
async def test_a_hostile_backup_changes_nothing(layout, env, value, tmp_path, *, volume, head, why):
    file = write(tmp_path / 'backup', layout, env, {}, volume, **head)
    before = files(tmp_path)
    with pytest.raises(ClusterError, match=why):
        await restore(file, 'secret', layout.data, RestoreOptions(), env)
    assert files(tmp_path) == before


async def test_a_damaged_file_a_wrong_passphrase_and_a_misspelt_name_change_nothing(layout, env, value, tmp_path):
    file = write(tmp_path / 'backup', layout, env, {})
    whole = file.read_bytes()
    before = files(layout.data)
    assert b'PRIVATE KEY' not in whole
    for content, passphrase, leave, why in (
        (whole, 'wrong', (), 'has another passphrase'),
        (whole, 'secret', ('nod-1',), "no volume of 'nod-1'"),
        (whole[:-1], 'secret', (), 'is truncated'),
        (whole[:-60] + bytes([whole[-60] ^ 1]) + whole[-59:], 'secret', (), 'is damaged'),
    ):
        file.write_bytes(content)
        with pytest.raises(ClusterError, match=why):
            await restore(file, passphrase, layout.data, RestoreOptions(leave=frozenset(leave)), env)
        assert files(layout.data) == before


def test_a_damaged_or_missing_layout_is_replaced_but_only_by_force(layout, env, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv('KUBELING_BACKUP_PASSPHRASE', 'secret')
    command = ['restore', str(write(tmp_path / 'backup', layout, env)), f'--data-dir={layout.data}']
    for spoil in (lambda file: file.write_text('{'), Path.unlink):
        spoil(layout.data / 'cluster.json')
        with pytest.raises(SystemExit):
            main(command)
        assert 'add --force' in capsys.readouterr().err
        assert main([*command, '--force']) == 0
        assert Layout.load(layout.data, env) == layout
    assert main([*command, '--force', '--name=']) == 1


async def test_a_restore_keeps_the_earlier_layout_and_roster(env, tmp_path, monkeypatch, quick_keys):
    monkeypatch.setattr(settings, 'check_addresses', lambda layout: None)
    old = founding.new_cluster(tmp_path, override(machine='km1', address='10.99.0.1', storage='kstore://a:1'), env)
    before = {name: (old.data / name).read_text() for name in ('cluster.json', 'roster.json')}
    save(old, tmp_path / 'backup', 'secret', env, volumes=False)
    await restore(tmp_path / 'backup', 'secret', old.data, RestoreOptions(), env)
    assert {file.name: file.read_text() for file in old.data.glob('pki.*/*.json')} == before


async def test_a_backup_of_the_previous_release_is_restored(tmp_path):
    """Release 0.2.0 wrote this backup, with a passphrase from a file that began with a byte order mark."""
    done = await restore(TESTS / 'golden' / 'format-1.backup', 'secret', tmp_path, RestoreOptions(), Env.real())
    engine = Engine(LmdbBackend(done.layout.store_data(1) / 'state'))
    assert b'saved' in StoreFsm(engine).store.current(b'key')
    engine.close()


async def test_an_abandoned_backup_begins_again_and_restores_all_members(tmp_path, base, monkeypatch, quick_keys):
    env = Env.real()
    file = tmp_path / 'backup'
    snapshot = StoreClient.snapshot
    attempts = []

    async def abandoned_once(client):
        attempts.append(client)
        async for chunk in snapshot(client):
            yield chunk
        if len(attempts) == 1:
            raise BadRequest('no backup is under way on this connection: begin again')

    monkeypatch.setattr(StoreClient, 'snapshot', abandoned_once)
    old = ports.choose(Layout(tmp_path / 'old', ClusterSettings(nodes=0, port_base=base)), env, movable=False)
    ClusterPlan(old, env).prepare()
    old.save(env)
    async with founding.running_store(old, ClusterPlan(old, env), env) as store:
        await store.put(b'key', b'saved')
        await store.put(b'/registry/nodes/node-1', orjson.dumps({'metadata': {'name': 'node-1'}}))
        saved = await asyncio.to_thread(save, old, file, 'secret', env)
        later = await store.put(b'key', b'lost')
    assert 'No volume is in the backup' in saved.missing[0] == contents(file, 'secret')[1][2].about['text']
    new = (await restore(file, 'secret', tmp_path / 'new', RestoreOptions(), env)).layout
    async with founding.running_store(new, ClusterPlan(new, env), env) as store:
        found = await store.get(b'key')
        assert (found.kv.value, len((await store.status())['voters'])) == (b'saved', 3)
        assert found.revision > later.revision


def test_only_restored_volumes_and_their_pods_are_relocated():
    def volume(name, key, value):
        terms = [{'matchExpressions': [{'key': key, 'operator': 'In', 'values': [value]}]}]
        spec = {
            'claimRef': {'namespace': 'a', 'name': name},
            'nodeAffinity': {'required': {'nodeSelectorTerms': terms}},
        }
        return {'metadata': {'name': name}, 'spec': spec}

    def pod(name, claim, phase='Running', **meta):
        spec = {'nodeName': 'lost', 'volumes': [{'name': 'v', 'persistentVolumeClaim': {'claimName': claim}}]}
        return {'metadata': {'name': name, 'namespace': 'a', **meta}, 'spec': spec, 'status': {'phase': phase}}

    owned = {'ownerReferences': [{'controller': True}]}
    objects = {
        'persistentvolumes': [volume('one', HOSTNAME, 'lost'), volume('many', STORE, 's'), volume('left', STORE, 's')],
        'pods': [
            pod('bare', 'many'),
            pod('owned', 'one', **owned),
            pod('done', 'one', 'Succeeded'),
            pod('stays', 'left'),
        ],
    }
    changes = dict(
        Relocation({'one', 'many'}, 'new', ['here'], ()).changes(
            lambda plural: ((obj['metadata']['name'], obj) for obj in objects.get(plural, ()))
        )
    )
    assert changes.keys() == {'one', 'many', 'bare', 'owned'}
    assert changes['one']['spec'] == volume('one', HOSTNAME, 'here')['spec']
    assert changes['many']['spec'] == volume('many', STORE, 'new')['spec']
    assert (changes['bare']['spec']['nodeName'], changes['owned']) == ('here', None)


async def test_a_restore_forgets_the_release_of_the_store_that_it_replaces(layout, env):
    release.leave(layout, RequestedChoice('1.36'), env, new=True)
    await restore(write(layout.data.parent / 'backup', layout, env), 'secret', layout.data, RestoreOptions(), env)
    assert not [*layout.release_file.parent.glob('release.*')]


def with_parts(file, layout, env, *parts):
    """A backup of parts without data, from a cluster of two nodes."""
    layout.changed(override(nodes=2)).save(env)
    head = {'layout': (layout.data / 'cluster.json').read_text(), 'keys': SharedKeys.read(layout.pki, env).files}
    with writing(file, head, 'secret', env) as writer:
        for about in parts:
            writer.begin(about)
            writer.end({})
    return file


async def test_a_restore_names_the_loaded_images_that_any_node_lacks(layout, env, tmp_path):
    both, one, none = names = [f'localhost/{name}:1' for name in ('both', 'one', 'none')]
    for node, held in (('node-1', [both, one]), ('node-2', [both])):
        records = Records(env, layout.data / 'images', node)
        env.disk.mkdir(records.directory)
        records.put(StoredImage(digest_of(b''), ImageConfig(()), (), 0), [*map(parse_reference, held)], '')
    file = with_parts(tmp_path / 'backup', layout, env, {'text': 'A note.'}, *({'image': name} for name in names))
    notes = (await restore(file, 'secret', layout.data, RestoreOptions(), env)).notes
    assert notes[0] == 'A note.'
    assert notes[-2] == f'The nodes lack these images: {one}, {none}.'


async def test_a_restore_says_where_the_earlier_keys_are_only_if_there_were_any(layout, env, tmp_path):
    file = with_parts(tmp_path / 'backup', layout, env)
    assert (await restore(file, 'secret', tmp_path / 'new', RestoreOptions(), env)).notes == []
    [note] = (await restore(file, 'secret', layout.data, RestoreOptions(), env)).notes
    [kept] = layout.data.glob('pki.*')
    assert note.endswith(f'these folders of {layout.data}, until you delete them: {kept.name}.')


async def test_a_relocation_changes_and_deletes_the_objects_in_a_members_directory(tmp_path):
    pod = {'metadata': {'name': 'web', 'namespace': 'a'}, 'spec': {'nodeName': 'gone'}}
    objects = {b'/registry/pods/a/web': pod, b'/registry/nodes/gone': {'metadata': {'name': 'gone'}}}
    with closing(Engine(LmdbBackend(tmp_path / 'state'))) as engine:
        fsm = StoreFsm(engine)
        txn.run(fsm.store, [operations.parse_put(key, orjson.dumps(obj)) for key, obj in objects.items()], [])
        await fsm.flush()
    await Relocation((), 'store', ['node-1'], {'gone'}).apply(tmp_path)
    with closing(Engine(LmdbBackend(tmp_path / 'state'))) as engine:
        store = StoreFsm(engine).store
        assert list(store.keys(b'/', b'0')) == [b'/registry/pods/a/web']
        assert b'"nodeName":"node-1"' in store.current(b'/registry/pods/a/web')
