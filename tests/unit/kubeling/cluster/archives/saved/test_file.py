"""The file of a saved cluster: its stored version opens, and a damaged or hostile one is refused."""

import os
import random
import stat
from pathlib import Path

import pytest

from kcore.env import Env
from knode.node.linux import userns
from kubeling.cluster.archives.saved import consent, file, parts
from kubeling.cluster.archives.saved.files import SavedFiles
from kubeling.cluster.archives.saved.index import Index
from kubeling.cluster.errors import ClusterError
from tests.support.kubeling.cluster.archives.saved.craft import EXAMPLE, Craft, entry
from tests.support.kubeling.cluster.archives.saved.unpacking import unpacked

FILE = stat.S_IFREG | 0o644
LINK = stat.S_IFLNK | 0o777


def read(path: Path) -> Index:
    with file.opened(path) as saved:
        saved.verify()
        return saved.index


def test_every_cut_and_every_flipped_bit_is_refused(tmp_path):
    whole = EXAMPLE.read_bytes()
    rng = random.Random(1)
    path = tmp_path / 'x.kubeling'
    ends = [*range(40), *range(len(whole) - 40, len(whole))]
    damaged = [whole[:at] for at in (*ends, *rng.sample(range(len(whole)), 50))] + [whole + b'\n']
    flips = (*ends, *rng.sample(range(len(whole)), 150))
    damaged += (whole[:at] + bytes([whole[at] ^ 1 << rng.randrange(8)]) + whole[at + 1 :] for at in flips)
    for content in damaged:
        path.write_bytes(content)
        with pytest.raises(ClusterError, match=r'x\.kubeling (is damaged: |is no file of|has the format)'):
            read(path)


@pytest.mark.parametrize(
    ('content', 'words'),
    [
        (b'kubeling-sealed-1\n', 'it is a backup, which `kctl restore` reads'),
        (b'kubeling saved cluster 3\n', 'has the format 3, which needs a newer Kubeling'),
        (b'apiVersion: v1\n', 'is no file of `kctl cluster save`.'),
        (None, 'is not a regular file'),
    ],
)
def test_another_kind_of_file_is_named(tmp_path, content, words):
    path = tmp_path / 'x'
    os.mkfifo(path) if content is None else path.write_bytes(content)
    with pytest.raises(ClusterError, match=words):
        read(path)


def test_an_index_that_is_a_bomb_is_refused(tmp_path):
    with (path := tmp_path / 'x').open('w+b', buffering=0) as stream:
        fd = stream.fileno()
        file.begin(fd)
        stream.write(file.TRAILER.pack(*parts.write(fd, lambda out: out.write(b' ' * (17 << 20))), file.END))
    with pytest.raises(ClusterError, match='its index has more than 16 MiB'):
        read(path)


def rename_volume(index, name):
    index['volumes'] = {name: index['volumes'].popitem()[1]}


@pytest.mark.parametrize(
    ('change', 'words'),
    [
        (lambda i: rename_volume(i, '../pki'), 'index.volumes'),
        (lambda i: rename_volume(i, 'a\n'), 'index.volumes'),
        (lambda i: i['images'][0].update(id='sha256:../../x'), r'index.images\[0\].id'),
        (lambda i: i['layers'].popitem(), 'its layers are not those of its images'),
        (lambda i: i['images'][0].update(tags=['a'] * 5000), 'more than 5000 images and names'),
        (lambda i: i.update(store='../x'), 'index.store'),
        (lambda i: i['settings'].update(devices=['/etc/devices.yaml']), 'index.settings.devices'),
        (lambda i: i['settings'].update(nodes=10**6), 'index.settings.nodes'),
        (lambda i: i.update(options=['\x1b[2J']), 'index.options'),
        (lambda i: i.update(registry=i['objects']), 'its parts do not follow each other'),
        (lambda i: i['choice'].update(release='1.99'), 'Kubernetes 1.99 .* which this Kubeling does not serve'),
    ],
)
def test_an_index_cannot_name_a_path_or_another_part(tmp_path, change, words):
    with pytest.raises(ClusterError, match=words):
        read(Craft().write(tmp_path / 'x.kubeling', change=change))


def test_settings_of_the_machine_in_an_index_are_not_read(tmp_path):
    more = {'mounts': ['/:/host'], 'published': ['0.0.0.0:80:80'], 'backup_command': 'true', 'storage': 'etcd://x'}
    index = read(Craft().write(tmp_path / 'x.kubeling', change=lambda index: index['settings'].update(more)))
    assert all(getattr(index.settings, name, None) != value for name, value in more.items()), index.settings


@pytest.mark.parametrize(('rooms', 'asks'), [({}, False), ({'volume': 2 << 30}, True), ({'objects': 99 << 20}, True)])
def test_a_file_that_unpacks_to_far_more_needs_consent(tmp_path, rooms, asks):
    with file.opened(Craft().write(tmp_path / 'x.kubeling', rooms)) as saved:
        assert any('unpack to' in reason for reason in consent.of_sizes(saved)) == asks


def test_a_file_that_does_not_fit_on_the_disk_is_refused_before_anything_is_written(tmp_path):
    new = tmp_path / 'new'
    new.mkdir()
    with (
        file.opened(Craft().write(tmp_path / 'x.kubeling', {'volume': 1 << 59})) as saved,
        pytest.raises(ClusterError, match=r'needs [\d,]+ MB, and .* MB free'),
        SavedFiles(saved, new, new, [], Env.real()).unpacking(userns.best_user_id_mode(), sync=False),
    ):
        pass
    assert not os.listdir(new)


@pytest.mark.parametrize(
    ('kind', 'entries', 'words'),
    [
        ('volume', [entry('./../../outside/x', FILE, size=0)], 'is not a path inside'),
        ('volume', [entry('/outside', FILE, size=0)], 'is not a path inside'),
        ('volume', [entry('./a', LINK, target='../../outside'), entry('./a/x', FILE, size=0)], 'Not a directory'),
        ('layer', [entry('./a', LINK, target='../../outside'), entry('./a')], 'Not a directory'),
        ('volume', [entry('./a', LINK, target='../../outside/file'), entry('./a', FILE, size=0)], 'File exists'),
        ('volume', [entry('./a', LINK, target='../../outside'), entry('./b', FILE, same='./a/file')], 'Not a direc'),
        ('volume', [entry('.', LINK, target='../outside')], 'is not a path inside'),
        ('volume', [entry('./null', stat.S_IFCHR | 0o666)], 'a file has the mode 20666'),
        ('layer', [entry('./disk', stat.S_IFBLK | 0o666)], 'a file has the mode 60666'),
        ('files', [entry('./blobs', LINK, target='/etc')], 'it has a link'),
        ('volume', [entry('./a', FILE, *[(n << 12, b'x') for n in range(300)], size=1)], 'larger than was announced'),
        ('volume', [entry(f'./{n}', FILE, size=0) for n in range(300)], 'larger than was announced'),
        ('volume', [entry(f'./{n}' + '/d' * 100) for n in range(3)], 'larger than was announced'),
    ],
)
def test_a_hostile_tree_is_refused_and_touches_nothing_outside(tmp_path, kind, entries, words):
    outside = tmp_path / 'outside'
    outside.mkdir(0o700)
    (outside / 'file').write_text('mine')
    before = outside.stat(), (outside / 'file').stat()
    assert words in unpacked(tmp_path, b''.join([*entries, entry('.')]), kind)['damaged']
    assert (outside.stat(), (outside / 'file').stat()) == before


def test_fuzzed_trees_are_unpacked_or_refused(tmp_path):
    rng = random.Random(2)
    originals = list(Craft().trees.values())
    outcomes = set()
    for number in range(200):
        content = bytearray(rng.choice(originals))
        for _ in range(rng.randrange(1, 3)):
            at = rng.randrange(len(content))
            content[at : at + 1] = bytes([rng.choice(b'./0179-"[\\\0\xff')])
        outcomes |= unpacked(folder := tmp_path / str(number), content, 'layer').keys() or {'unpacked'}
        assert (sorted(os.listdir(folder)), os.listdir(folder / 'home')) == (['home', 'part'], ['tree'])
        for top, directories, _ in os.walk(folder):  # so that they can be removed
            for path in filter(lambda path: not path.is_symlink(), (Path(top, name) for name in directories)):
                path.chmod(0o700)
    assert outcomes == {'damaged', 'unpacked'}
