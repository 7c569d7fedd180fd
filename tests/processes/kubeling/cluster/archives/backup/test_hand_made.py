"""Hand-made volumes through a backup and a restore, with a real store and the real handlers of nodes."""

import asyncio
import itertools
import os
import shutil
from unittest.mock import Mock

import orjson
import pytest

from kclient.errors import ApiError
from kcore.bad_setting import BadSetting
from kcore.contracts.holders import holder_of
from knode.localvolumes import ownership
from knode.node.linux import asroot
from knode.node.linux.userns import UserIdMode
from knode.runtime.tracer.filesystem import stored as notes
from kubeling.cluster.archives.backup import save as saving
from kubeling.cluster.archives.backup import unpacked
from kubeling.cluster.archives.backup.file import contents, writing
from kubeling.cluster.archives.backup.hand_made import UnpackedRoots
from kubeling.cluster.archives.backup.restore import RestoreOptions, describe, restore
from kubeling.cluster.archives.backup.volumes import Fleet
from kubeling.cluster.errors import ClusterError
from tests.support.kubeling.cluster.archives.hand_made import (
    ENV,
    Api,
    node,
    pod,
    running,
    stopped_cluster,
    stored,
    value,
    volume,
    write,
)

pytestmark = pytest.mark.usefixtures('quick_keys')
NODES = node('node-1'), node('node-2')


@pytest.fixture
def back_up(tmp_path, base, monkeypatch):
    """Backs up the cluster in `old`. The machine of the node `far` has the directory `far`."""

    async def back_up(*objects, **settings):
        old = await stopped_cluster(tmp_path / 'old', base, *objects, **settings)
        api = Api(objects)
        async with running(old), api.agent('node-1', old.data / 'node-1'), api.agent('far', tmp_path / 'far/node-1'):
            return await api.used_by(saving, monkeypatch, saving.save, old, tmp_path / 'backup', 'secret', ENV)

    return back_up


def restored(tmp_path, directory='new', **options):
    return restore(tmp_path / 'backup', 'secret', tmp_path / directory, RestoreOptions(**options), ENV)


async def test_equal_and_nested_paths_of_three_nodes_come_to_one_node(back_up, tmp_path):
    write(tmp_path / 'old', 'node-1', '/mnt/data/value', 'first')
    write(tmp_path / 'old', 'node-2', '/mnt/data/value', 'second').chmod(0o640)
    write(tmp_path / 'old', 'node-2', '/mnt/data/inner/value', 'nested')
    write(tmp_path / 'old', 'node-2', '/mnt/of-a-pod', 'stays')
    write(tmp_path / 'far', 'node-1', '/mnt/data/value', 'far')
    ordinal = pod('far', 'far')
    ordinal['metadata']['ownerReferences'] = [{'kind': 'StatefulSet', 'controller': True}]
    saved = await back_up(
        *NODES,
        node('far', 'there', 'node-1'),
        volume('first', '/mnt/data', 'here/node-1'),
        volume('second', '/mnt/data', on='node-2'),
        volume('nested', '/mnt/data/inner', 'here/node-2'),
        volume('far', '/mnt/data', 'there/node-1', on='far'),
        volume('unused', '/mnt/unused'),
        ordinal,
    )
    assert (saved.volumes, saved.missing, saved.notes) == (4, [], [])
    assert 'It holds the volume far (default/far) of far.' in describe(tmp_path / 'backup', 'secret')

    done = await restored(tmp_path, nodes=1)
    volumes = await stored(done.layout, 'persistentvolumes')
    assert holder_of(volumes.pop('unused')) is None
    assert {name: value(done.layout, one).read_text() for name, one in volumes.items()} == {n: n for n in volumes}
    assert value(done.layout, volumes['second']).stat().st_mode & 0o777 == 0o640
    for name in ('second', 'far'):
        assert volumes[name]['spec'] == volume(name, '/mnt/data', on='node-1')['spec']
    assert len(done.volumes) == 4
    assert '  far: default/far-on-far' in done.notes
    assert not [*done.layout.data.rglob('of-a-pod'), *done.layout.data.glob('run/restoring')]


async def test_a_restore_in_place_keeps_the_newer_files_and_leaves_what_it_is_told_to(back_up, tmp_path):
    files = [write(tmp_path / 'old', 'node-2', f'/{name}/value', 'saved') for name in ('a', 'a/inner', 'b')]
    await back_up(
        *NODES, *(volume(name.replace('/', '-'), f'/{name}', 'here/node-2') for name in ('a', 'a/inner', 'b'))
    )
    for file in files:
        file.write_text('newer')
    with pytest.raises(ClusterError, match='the volumes at /a/inner and /a share files; leave both'):
        await restored(tmp_path, 'old', leave=frozenset({'a-inner'}))
    done = await restored(tmp_path, 'old', leave=frozenset({'default/b'}))
    assert [file.read_text() for file in files] == ['saved', 'saved', 'newer']
    [aside] = tmp_path.glob('old/node-2/.replaced/*')
    assert (aside / 'a/value').read_text() == 'newer'
    assert f'The earlier files of the hand-made volumes of node-2 are kept in {aside}.' in done.notes


async def test_pods_wait_for_the_data_that_a_restore_does_not_bring(back_up, tmp_path):
    write(tmp_path / 'old', 'node-2', '/data/value', 'saved')
    (tmp_path / 'project/used').mkdir(parents=True)
    volumes = volume('own', '/data'), volume('mounted', '/src/used'), volume('unused', '/src/unused')
    saved = await back_up(*NODES, *volumes, pod('own', 'node-2'), mounts=(f'{tmp_path}/project:/src',))
    assert 'The hand-made volume mounted (/src/used) needs a file backup of your own.' in saved.notes

    async def records(directory):
        done = await restored(tmp_path, directory, volumes=False)
        found = await stored(done.layout, 'persistentvolumes')
        assert os.readlink(done.layout.volumes / '.id') == 'here'
        return {name: str(holder_of(one)) for name, one in found.items()}, ' '.join(done.notes)

    found, said = await records('new')
    assert found == {'own': 'here/node-2', 'mounted': 'here', 'unused': 'None'}
    assert 'do not come from the file: mounted, own. Their pods wait' in said
    shutil.move(tmp_path / 'old/node-2/root', tmp_path / 'old/node-1')
    assert (await records('old'))[0]['own'] == 'here/node-1'


async def test_a_backup_that_lacks_the_data_of_a_bound_volume_is_incomplete(back_up, tmp_path):
    (tmp_path / 'far/node-1').mkdir(parents=True)
    (tmp_path / 'far/node-1/root').symlink_to('/')
    saved = await back_up(
        *NODES,
        node('far', 'there', 'node-1'),
        node('off', 'silent'),
        *(volume(store, '/data', f'{store}/node-1') for store in ('here', 'there', 'silent', 'removed')),
    )
    assert [line.partition(' is not in the backup: ')[::2] for line in saved.missing] == [
        (
            'Volume there (default/there)',
            f"node far: {tmp_path}/far/node-1/root: it is a link, and must be a node's own directory",
        ),
        ('Volume silent (default/silent)', 'node off: no answer'),
        ('Volume removed (default/removed)', 'the machine that holds it is not in the cluster'),
        ('Volume here (/data)', 'its directory is missing'),
    ]
    assert (await restored(tmp_path)).volumes == []


@pytest.mark.needs('root')
async def test_owners_are_real_for_root_and_notes_for_traced_nodes(back_up, tmp_path, monkeypatch):
    file = write(tmp_path / 'old', 'node-2', '/data/value', 'saved')
    os.chown(file, 999, 998)
    file.chmod(0o600)
    await back_up(*NODES, volume('v', '/data', 'here/node-2'))
    for is_traced in (False, True):
        monkeypatch.setattr(unpacked, 'is_traced', lambda _, is_traced=is_traced: is_traced)
        await restored(tmp_path, str(is_traced))
    real, noted = (tmp_path / f'{is_traced}/node-2/root/data/value' for is_traced in (False, True))
    assert (real.stat().st_uid, real.stat().st_gid) == (999, 998)
    assert notes.StoredNotes().read(bytes(noted), noted.stat()) == (999, 998, 0o600)
    assert ownership.recorded(tmp_path / 'True/node-2') is UserIdMode.TRACED


@pytest.mark.needs('root')
@pytest.mark.parametrize(('kind', 'traces'), [(UserIdMode.RANGE, True), (None, BadSetting('it cannot trace'))])
async def test_owners_stay_real_beside_a_range_and_without_tracing(back_up, tmp_path, monkeypatch, kind, traces):
    os.chown(write(tmp_path / 'old', 'node-2', '/data/value', 'saved'), 999, 998)
    await back_up(*NODES, volume('v', '/data', 'here/node-2'))
    monkeypatch.setattr(unpacked, 'ownership', Mock(recorded=lambda _: kind))
    monkeypatch.setattr(unpacked, 'is_traced', Mock(side_effect=itertools.repeat(traces)))
    await restored(tmp_path, 'new')
    assert (tmp_path / 'new/node-2/root/data/value').stat().st_uid == 999


async def test_a_damaged_tree_changes_nothing(back_up, tmp_path):
    await back_up(*NODES, volume('v', '/data'))
    head, parts = contents(tmp_path / 'backup', 'secret')
    (tmp_path / 'backup').unlink()
    with writing(tmp_path / 'backup', head, 'secret', ENV) as writer:
        writer.begin(parts[1].about)
        writer.write(b'cut')
        writer.end({})
    with pytest.raises(
        ClusterError, match=r'the hand-made volumes v \(default/v\) cannot be unpacked: .* is truncated'
    ):
        await restored(tmp_path)
    assert [path.name for path in tmp_path.glob('new/**')] == ['new', 'run']


def test_a_node_of_an_earlier_release_is_asked_again_for_its_provisioned_volumes(monkeypatch):
    def stream(_path, _query, body, **_):
        asked.append(orjson.loads(body))
        raise ApiError({'code': 400, 'message': 'refused'})

    asked = []
    fleet = Fleet(api := Api([node('node-1'), volume('v', '/data')]))
    monkeypatch.setattr(api, 'stream', stream)
    [roots] = fleet.roots()
    provisioned = unpacked.Volume(name='pvc', owner='', store='here', nodes=['node-1'], size=1)
    outcomes = fleet.save([provisioned, roots], None)
    assert asked == [['pvc', {'node': 'node-1', 'paths': ['/data']}], ['pvc']]
    assert outcomes[roots.name] == {'error': 'node node-1: its release sends no hand-made volumes; upgrade it'}


async def test_a_node_refuses_a_malformed_request_and_an_unknown_agent(tmp_path):
    def post(body):
        return asyncio.to_thread(b''.join, api.stream('/api/v1/nodes/a/proxy/volumes/export', {}, body))

    api = Api([])
    items = {'node': '..', 'paths': []}, {'node': 'a', 'paths': ['/a/../..']}, {'node': 'a'}
    async with api.agent('a', tmp_path / 'node-1'):
        for body in (b'[', *(orjson.dumps([item]) for item in items)):
            with pytest.raises(ApiError, match='the body must be'):
                await post(body)
        assert b'{"error":"[Errno 2] No such file' in await post(b'[{"node": "b", "paths": []}]')


async def test_a_tree_that_cannot_be_searched_or_moved_is_an_error(tmp_path, monkeypatch):
    write(tmp_path / 'tree', 'node-1', '/data/value', 'saved')
    (tmp_path / 'node-1').touch()
    tree = UnpackedRoots.of(tmp_path / 'tree', ['/data'])
    with pytest.raises(ClusterError, match=r'cannot be moved into .*node-1: .*File exists'):
        await tree.put_in_place(tmp_path, {'node-1': 'node-1'}, None, ENV)
    monkeypatch.setattr(asroot, 'COMMAND', ('false',))
    with pytest.raises(ClusterError, match='cannot be searched: a helper process ended with code 1'):
        UnpackedRoots.of(tmp_path / 'tree', ['/data'])
