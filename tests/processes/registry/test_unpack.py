"""Unpacking: what layers do to each other, and that hostile ones are refused and touch nothing outside the store."""

import gzip
import json
import os
import stat
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

from knode.images.layers.plain import PlainRoot
from knode.images.layers.roots import DirectoryRoot
from knode.images.layers.store import Layer
from knode.images.layers.tree import remove
from knode.node.errors import ImageError
from knode.node.linux.userns import UserIdMode
from knode.runtime.tracer.filesystem.layers import NOTES_FILE
from tests.support.registry.content import Entry, digest_of, directory, header, link, tar, zstd
from tests.support.registry.node import KINDS

pytestmark = [pytest.mark.needs('userns'), pytest.mark.repetition('any_node')]


def hard(name, target):
    return Entry(name, kind=tarfile.LNKTYPE, link=target)


async def unpacked(node, served, *layers, **more):
    served.content.image('x', '1', layers, **more)
    image = await node.pull(f'{served.address}/x:1')
    return node.files(image), [node.store.path(chain) for chain in image.chain]


def kinds(root):
    """Whether each name of a layer is a whiteout: a character device, or in a plain layer a file with `.wh.`."""
    paths = [path for path in root.rglob('*') if path.name != NOTES_FILE]
    return {str(p.relative_to(root)).replace('.wh.', ''): p.is_char_device() or '.wh.' in p.name for p in paths}


def view(node, layer):
    """One layer with the owners, modes and attributes that containers see."""
    return PlainRoot([str(layer)]) if node.ids is UserIdMode.TRACED else DirectoryRoot(str(layer))


async def test_a_layer_is_unpacked_on_top_of_the_layers_below_it(any_node, served):
    low = [
        directory('etc'),
        Entry('etc/a', b'low'),
        link('out', '/etc'),
        directory('d'),
        Entry('d/old', b'o'),
        Entry('gone', b'g'),
        directory('whole/tree'),
    ]
    high = [
        Entry('out/new', b'!'),
        hard('hard', 'etc/a'),
        Entry('.wh.gone'),
        Entry('.wh.whole'),
        Entry('.wh.never'),
        Entry('d/new', b'n'),
        Entry('d/.wh..wh..opq'),
        Entry('.wh..wh.plnk'),
    ]
    _, (_, top) = await unpacked(any_node, served, low, high)
    assert kinds(top) == {
        'etc': False,
        'etc/new': False,
        'etc/a': False,
        'hard': False,
        'gone': True,
        'whole': True,
        'd': False,
        'd/new': False,
        'd/old': True,
    }
    assert (top / 'hard').read_bytes() == b'low'
    assert (top / 'hard').samefile(top / 'etc' / 'a')


async def test_a_later_entry_replaces_an_earlier_one_of_another_kind(any_node, served):
    first = [directory('a/b'), Entry('f', b'1'), link('l', 'f'), Entry('g', b'1')]
    then = [Entry('a', b'file'), directory('f'), Entry('l', b'own'), hard('g', 'l')]
    files, _ = await unpacked(any_node, served, [*first, *then])
    assert {n: Path(p).read_bytes() for n, p in files.items()} == {'a': b'file', 'l': b'own', 'g': b'own'}
    assert not os.path.islink(files['l'])


async def test_owners_modes_times_and_long_names_are_kept(any_node, served):
    long = '/'.join(['n' * 200] * 4)
    entries = [
        directory('closed', mode=0o500),
        Entry('closed/in', b'x'),
        Entry('s', mode=0o4755, uid=7, gid=8),
        Entry(long, b'long'),
        Entry('ü\udcff', b'bytes'),
        Entry('odd', uid=4_000_000_000),
        Entry('pipe', kind=tarfile.FIFOTYPE),
        Entry('x', pax={'SCHILY.xattr.user.word': 'yes', 'mtime': '12.5'}),
    ]
    _, [root] = await unpacked(any_node, served, entries)
    assert (root / long).read_bytes() == b'long'
    assert (root / 'ü\udcff').read_bytes() == b'bytes'
    s = view(any_node, root).status('/s')
    assert stat.S_IMODE(s.st_mode) == 0o4755
    if any_node.ids is not UserIdMode.SINGLE:
        assert (s.st_uid, s.st_gid) == (7, 8)
        assert stat.S_IMODE(view(any_node, root).status('/closed').st_mode) == 0o500
    assert stat.S_ISFIFO((root / 'pipe').lstat().st_mode)
    assert (os.getxattr(root / 'x', 'user.word'), (root / 'x').stat().st_mtime) == (b'yes', 12.5)


async def test_file_capabilities_are_kept_where_the_kernel_lets_them(any_node, served):
    capability = b'\x01\x00\x00\x02\x00\x04\x00\x00' + bytes(12)
    text = capability.decode('latin-1')
    _, [root] = await unpacked(any_node, served, [Entry('ping', pax={'SCHILY.xattr.security.capability': text})])
    assert view(any_node, root).attributes('/ping')['security.capability'][4:8] == capability[4:8]


@pytest.mark.parametrize('packing', ['gzip', ''])
async def test_nothing_is_written_outside_of_the_store(any_node, served, tmp_path, packing):
    outside = tmp_path / 'outside'
    outside.mkdir(mode=0o777)
    away = f'{outside}'.lstrip('/')
    low = [link('abs', str(outside)), link('up', '../' * 20 + away)]
    high = [
        Entry(f'{"../" * 20}{away}/dots', b'!'),
        Entry(f'{outside}/absolute', b'!'),
        Entry('abs/through', b'!'),
        Entry('up/through', b'!'),
        directory('abs/directory'),
        Entry('abs/.wh..wh..opq'),
    ]
    inside = directory(away)  # where the links lead within the image
    await unpacked(any_node, served, [inside, *low], high, packing=packing)
    assert list(outside.iterdir()) == []
    (outside / 'secret').touch()
    with pytest.raises(ImageError, match='No such file'):
        await unpacked(any_node, served, [inside, hard('secret', f'{outside}/secret')])


async def test_a_link_may_lead_to_a_missing_directory_and_a_pax_record_may_be_empty(node, served):
    entries = [replace(link('var/run', '../run'), mtime=7), Entry('var/run/app/pid', pax={'mtime': '', 'uid': ''})]
    files, [root] = await unpacked(node, served, entries)
    assert list(files) == ['run/app/pid']
    assert (root / 'var/run').lstat().st_mtime == 7


async def test_device_nodes_are_left_out(any_node, served):
    disk = Entry('dev/sda', kind=tarfile.BLKTYPE, device=(8, 0))
    null = Entry('dev/null', kind=tarfile.CHRTYPE, device=(1, 3))
    _, [root] = await unpacked(any_node, served, [disk, null, hard('dev/too', './dev/null'), Entry('a')])
    assert sorted(p.name for p in root.rglob('*')) == ['a', 'dev']


async def test_extended_attributes_of_overlayfs_in_a_layer_are_dropped(any_node, served):
    entry = directory('d', pax={'SCHILY.xattr.user.overlay.opaque': 'y', 'SCHILY.xattr.trusted.overlay.opaque': 'y'})
    _, [root] = await unpacked(any_node, served, [entry])
    assert os.listxattr(root / 'd') == []


SPARSE = header('huge', 1 << 40, tarfile.GNUTYPE_SPARSE) + bytes(1024)
HOSTILE = {
    'a huge file': (gzip.compress(header('big', 1 << 40) + bytes(1 << 20), 1), 'unpacks to 1099511628288 bytes'),
    'endless gzip': (gzip.compress(bytes(1 << 20)) * 1000, '16777216 bytes follow the end'),
    'endless zstd': (zstd(header('a', 1 << 20) + bytes(1 << 20)) * 1000, 'the limit for its packed size'),
    'many entries': (gzip.compress(header('d/') * 3000, 1), 'the layer has more than 1... entries'),
    'many unlisted directories': (tar([Entry(f'{n}/' * 600 + 'f') for n in range(3)]), 'more than 1... entries'),
    'a file as the root': (header('a/..'), 'replaces the root directory'),
    'a whiteout of the parent': (header('a/b/.wh...'), 'whiteout names no file'),
    'a loop of links': (tar([link('a', 'a'), Entry('a/f')]), '/a: File exists'),
    'a huge header': (header('x', 1 << 30, b'x') + bytes(1 << 21), 'has a header of 1073741824 bytes'),
    'a sparse file': (SPARSE, 'sparse file'),
    'no archive': (b'hello' * 1000, 'not a tar archive'),
    'half an archive': (tar([Entry('a', bytes(5000))])[:2000], 'truncated'),
    'half a stream': (gzip.compress(tar([Entry('a', os.urandom(1 << 16))]))[:-5000], 'truncated'),
    'a damaged stream': (b'\x1f\x8b\x08\0' + b'x' * 100, 'cannot be decompressed'),
    'a negative size': (header('x', -5), 'negative size'),
    'a wrong digest': (tar([Entry('a')]), 'the unpacked layer is sha256:'),
}


@pytest.mark.parametrize('name', HOSTILE)
async def test_a_hostile_layer_is_refused_and_leaves_nothing(any_node, served, name, monkeypatch):
    data, why = HOSTILE[name]
    monkeypatch.setattr('knode.images.layers.limits.BYTES_FREE', 1 << 22)
    monkeypatch.setattr('knode.images.layers.limits.ENTRIES_FREE', 1000)
    served.content.image('x', '1', [b'an honest layer'], packing='')
    layer = served.content.blob(data, '')
    media_type, text = served.content.manifests['x', '1']
    manifest = {**json.loads(text), 'layers': [layer]}
    served.content.manifests['x', '1'] = media_type, json.dumps(manifest).encode()
    with pytest.raises(ImageError, match=why):
        await any_node.pull(f'{served.address}/x:1')
    places = {p.relative_to(any_node.store.root).parts[0] for p in any_node.store.root.rglob('*') if p.is_file()}
    assert places <= {'lock', 'nodes'}
    assert any_node.records.all() == ()


@pytest.mark.parametrize('any_node', [kind for kind in KINDS if kind is not UserIdMode.TRACED], indirect=True)
async def test_trees_deeper_than_the_longest_path_are_removed(any_node, served):
    deep = '/'.join(['d' * 100] * 35)
    entries = [directory(deep), link('a', deep), directory(f'a/{deep}'), link('b', f'a/{deep}'), directory(f'b/{deep}')]
    served.content.image('x', '1', [entries])
    image = await any_node.pull(f'{served.address}/x:1')
    top = any_node.store.path(image.chain[0]).parent
    assert await any_node.store.remove([top]) > 100 * 4096
    assert not top.exists()


def test_a_removal_that_was_interrupted_is_taken_up_again(tmp_path):
    root = tmp_path / 'x'
    (root / '.removed-0' / 'deep').mkdir(parents=True)
    (root / 'a' / 'b' / 'c').mkdir(parents=True)
    (root / 'a' / 'f').write_bytes(b'x' * 5000)
    assert remove(str(root)) >= 5000
    assert remove(str(root)) == 0
    assert list(tmp_path.iterdir()) == []


async def test_an_opaque_marker_keeps_new_files_in_unlisted_directories(node, served):
    files, _ = await unpacked(node, served, [Entry('d/sub/old')], [Entry('d/sub/new'), Entry('d/.wh..wh..opq')])
    assert list(files) == ['d/sub/new']


async def test_the_127th_layer_is_unpacked(node, tmp_path):
    below = tuple(digest_of(bytes(n)) for n in range(126))
    for chain in below:
        node.store.path(chain).mkdir(parents=True)
    (node.store.path(below[-1]) / 'lowest').write_text('seen')
    (tmp_path / 'blob').write_bytes(data := tar([hard('top', 'lowest')]))
    await node.store.unpack(Layer(digest_of(data), digest_of(data), below), tmp_path / 'blob')
    assert (node.store.path(digest_of(data)) / 'top').read_text() == 'seen'


async def test_other_users_cannot_reach_set_uid_files_even_in_a_store_that_was_open(node, served):
    for path in (node.store.root, *node.store.root.rglob('*')):
        path.chmod(0o755)
    await node.store.prepare()
    _, [root] = await unpacked(node, served, [directory('..'), Entry('su', mode=0o4755)])
    closed = (root.parent, root.parent.parent, node.store.root / 'drafts' / node.name)
    assert [stat.S_IMODE(path.stat().st_mode) for path in (root, *closed)] == [0o755, 0o700, 0o700, 0o700]
