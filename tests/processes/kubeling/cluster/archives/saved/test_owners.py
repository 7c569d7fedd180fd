"""The owners of files on their way between root, one user id and a range."""

import os
import stat
import tarfile
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from knode.images.layers import operations
from knode.images.layers.checksum import checksum
from knode.images.layers.roots import OWNER
from knode.localvolumes.operations import mark_unowned, perform_all
from knode.node.linux import asroot
from knode.node.linux.userns import UserIdMode
from knode.runtime.shim import adoption
from knode.runtime.shim.contract import UNOWNED_FOR_ROOT, UNOWNED_XATTR
from knode.runtime.tracer.filesystem import stored
from kubeling.cluster.archives.saved import copier, parts
from tests.support import subordinate
from tests.support.containers.fixtures import ORDINARY
from tests.support.registry.content import Entry, digest_of, directory, link, tar

pytestmark = pytest.mark.needs('root', 'userns')


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Calls a function as a user with this kind of ids."""
    command = asroot.COMMAND

    def run(ids: str, function, *arguments, fds=()):
        prefix = {'single': ORDINARY, 'traced': ORDINARY, 'range': subordinate.prefix(tmp_path / 'tools')}.get(ids, ())
        monkeypatch.setattr(asroot, 'COMMAND', (*prefix, *command))
        return asroot.RootCall(UserIdMode(ids), partial(function, *arguments), fds=fds).run_blocking()

    return run


def moved(run, tree: Path, kind: str, old: str, new: str) -> Path:
    """Pack a tree with one kind of ids, and unpack it with another."""
    copy = tree.with_name(f'{tree.name}-{new}')
    with tree.with_suffix('.part').open('w+b') as stream:
        fd = stream.fileno()
        (part,) = run(old, copier.pack, fd, [copier.Job('it', kind, tree)], UserIdMode(old), fds=[fd])['parts']
        run(
            new,
            copier.unpack,
            fd,
            [copier.Job('it', kind, copy, part=parts.Part(*part))],
            UserIdMode(new),
            [],
            fds=[fd],
        )
    return copy


def owners(tree: Path) -> dict[str, tuple[int, int, int]]:
    found = {str(path.relative_to(tree)): path.stat() for path in tree.rglob('*')}
    return {name: (s.st_uid, s.st_gid, stat.S_IMODE(s.st_mode)) for name, s in found.items()}


def test_the_owners_of_a_volume_survive_a_range_and_one_id(run, tmp_path):
    tree = tmp_path / 'tree'
    tree.mkdir()
    for name, uid, gid, mode in (('db', 999, 998, 0o400), ('tool', 0, 5, 0o2755), ('far', 1_000_000, 0, 0o600)):
        (tree / name).touch()
        os.chown(tree / name, uid, gid)
        (tree / name).chmod(mode)
    ranged = moved(run, tree, 'volume', 'root', 'range')
    assert owners(ranged)['db'] == (subordinate.FIRST + 998, subordinate.FIRST + 997, 0o400)
    single = moved(run, ranged, 'volume', 'range', 'single')
    (single / 'new').touch(0o600)
    back = moved(run, single, 'volume', 'single', 'root')
    assert owners(back) == owners(tree) | {'new': (0, 0, 0o600)}
    adoption.adopt([{'target': str(back), 'read_only': False}], 70, UNOWNED_FOR_ROOT)
    assert (owners(back)['new'][0], owners(back)['db'][0]) == (70, 999), 'the first user gets what has no owner'


def restored(run, tree: Path, old: str, new: str) -> Path:
    """Like `moved`, but through the archive of a backup."""
    home = tree.with_name(f'home-{new}')
    with home.with_suffix('.archive').open('w+b', buffering=0) as stream:
        fd = stream.fileno()
        assert run(old, perform_all, [('export_copy', str(tree), fd)], UserIdMode(old), fds=[fd]) == [{}]
        stream.seek(0)
        assert run(new, perform_all, [('unpack', str(home), 0, fd)], UserIdMode(new), fds=[fd]) == [{'disowned': 0}]
    return home / 'data'


@pytest.mark.parametrize('way', ['save', 'backup', 'change of sandbox'])
@pytest.mark.parametrize('ids', ['traced', 'single'])
def test_the_owners_of_a_volume_survive_a_time_as_notes(run, tmp_path, way, ids):
    def move(tree, old, new):
        return moved(run, tree, 'volume', old, new) if way == 'save' else restored(run, tree, old, new)

    tree = tmp_path / 'tree'
    (tree / 'db').mkdir(parents=True)
    (tree / 'db/key').touch()
    (tree / 'tool').touch()
    os.mkfifo(tree / 'db/pipe')
    for name, uid, mode in (('db', 999, 0o500), ('db/key', 0, 0o040), ('db/pipe', 7, 0o200), ('tool', 8, 0o4755)):
        os.chown(tree / name, uid, 5)
        (tree / name).chmod(mode)
    back = traced = move(tree, 'root', ids)
    assert os.getxattr(traced / 'db/key', stored.ATTRIBUTE) == b'0:5:40'
    (traced / 'old').touch(0o600)
    if way == 'change of sandbox':
        mark_unowned(str(traced), UNOWNED_FOR_ROOT)
    else:
        back = move(traced, ids, 'root')
    assert owners(back) == owners(tree) | {'old': (0, 0, 0o600)}
    assert os.listxattr(back / 'db') == []
    assert os.listxattr(back) == ([] if way == 'backup' else [UNOWNED_FOR_ROOT])


def test_a_container_of_root_cannot_give_its_files_away_or_ask_for_those_of_root(run, tmp_path):
    tree = tmp_path / 'tree'
    tree.mkdir()
    (tree / 'shell').touch()
    os.chown(tree / 'shell', 1000, 1000)
    os.setxattr(tree / 'shell', OWNER, b'0:0')
    os.setxattr(tree, UNOWNED_XATTR, b'')
    copy = moved(run, tree, 'volume', 'root', 'root')
    assert (owners(copy), {UNOWNED_XATTR, UNOWNED_FOR_ROOT} & {*os.listxattr(copy)}) == (owners(tree), set())


def test_the_owners_of_an_image_that_was_unpacked_with_one_id_reach_root(run, tmp_path):
    layers = {
        'lower': [directory('data', uid=999, gid=998), directory('given', uid=7)],
        'upper': [Entry('data/seed', uid=999, mode=0o440), directory('given')],
    }
    for name, entries in layers.items():
        draft = tmp_path / name
        draft.mkdir()
        blob = tmp_path / f'{name}.tar'
        blob.write_bytes(tar(entries))
        below = ['lower'] if name == 'upper' else []
        request = operations.Unpacking(
            UserIdMode.SINGLE, str(blob), digest_of(tar(entries)), str(draft), str(tmp_path), below, 1 << 20, 10
        )
        run('single', operations.unpack, request)
    expected = {'data': (999, 998, 0o755), 'data/seed': (999, 0, 0o440), 'given': (0, 0, 0o755)}
    assert owners(moved(run, tmp_path / 'upper/fs', 'layer', 'single', 'root')) == expected


def test_a_layer_that_was_saved_with_one_sandbox_equals_the_layer_that_the_other_unpacks(run, tmp_path, monkeypatch):
    capability = {'SCHILY.xattr.security.capability': '\1\0\0\2\0\4' + '\0' * 14}
    layers = {
        'lower': [Entry('gone'), Entry('anew/old')],
        'upper': [
            Entry('.wh.gone'),
            Entry('.wh.anew'),
            directory('anew', mode=0o500, uid=7),
            Entry('anew/su', b'program', mode=0o4111, gid=8, pax=capability),
            Entry('same', kind=tarfile.LNKTYPE, link='anew/su'),
            replace(link('link', 'same'), uid=9),
        ],
    }
    for ids in (UserIdMode.ROOT, UserIdMode.TRACED):
        for name, entries in layers.items():
            draft = tmp_path / ids / name
            draft.mkdir(parents=True)
            (draft / 'blob').write_bytes(tar(entries))
            below = ['lower'] if name == 'upper' else []
            request = operations.Unpacking(
                ids, f'{draft}/blob', digest_of(tar(entries)), str(draft), str(draft.parent), below, 1 << 20, 10
            )
            run(ids, operations.unpack, request)

    def summed(layer):
        monkeypatch.chdir(layer)
        return sorted(map(str, Path().rglob('*'))), checksum('.')

    traced = tmp_path / 'traced/upper/fs'
    overlay = tmp_path / 'root/upper/fs'
    assert summed(moved(run, overlay, 'layer', 'root', 'traced')) == summed(traced)
    assert summed(moved(run, traced, 'layer', 'traced', 'root')) == summed(moved(run, overlay, 'layer', 'root', 'root'))
