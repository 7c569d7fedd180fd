"""Reading tar streams and image archives, well-formed and not."""

import gzip
import io
import random
import tarfile
from collections import Counter

import pytest

from knode.images.archive import open_archive
from knode.images.layers.errors import LayerError
from knode.images.layers.stream import LayerStream
from knode.images.layers.tar import TarReader
from knode.node.errors import ImageError
from tests.support.memory import allocations
from tests.support.registry.archives import docker_save, document, oci_layout
from tests.support.registry.content import INDEX, PACKERS, Content, Entry, directory, header, link, tar, zstd

LAYERS = [Entry('a', b'one')], [Entry('b', b'two')], [Entry('a', b'one')]
SAVED = docker_save(['app:1'], LAYERS)
SEEDS = range(2000)


def entries(data):
    reader = TarReader(LayerStream(io.BytesIO(data), 1 << 24))
    found = [(entry, b''.join(reader.content())) for entry in reader]
    reader.drain()
    return found


def read(path):
    with open_archive(path) as images:
        return [(i.names, i.platform, [b''.join(layer.chunks()) for layer in i.layers]) for i in images]


def write(tmp_path, files, form):
    if form == 'directory':
        with tarfile.open(fileobj=io.BytesIO(tar(files))) as archive:
            archive.extraction_filter = lambda member, path: member
            archive.extractall(tmp_path / 'x')
    else:
        (tmp_path / 'x').write_bytes(PACKERS[form](tar(files)))
    return tmp_path / 'x'


@pytest.mark.parametrize('form', [*PACKERS, 'directory'])
def test_the_older_form_of_docker_save_is_read(tmp_path, form):
    assert read(write(tmp_path, SAVED, form)) == [(('app:1',), 'linux/amd64', [tar(layer) for layer in LAYERS])]


@pytest.mark.parametrize('form', ['', 'gzip', 'directory'])
@pytest.mark.parametrize(
    ('annotations', 'names'),
    [
        ({'io.containerd.image.name': 'a.io/app:1', 'org.opencontainers.image.ref.name': '1'}, ('a.io/app:1',)),
        ({'org.opencontainers.image.ref.name': 'localhost/app:1'}, ('localhost/app:1',)),
        ({'org.opencontainers.image.ref.name': '1'}, ()),
    ],
)
def test_an_oci_layout_yields_the_platforms_that_were_saved(tmp_path, form, annotations, names):
    content = Content()
    platforms = {
        'linux/arm64': Content().image('app', '', LAYERS, architecture='arm64'),
        'linux/amd64': content.image('app', '', LAYERS, packing=''),
    }
    files = [*oci_layout(content, content.index('app', '', platforms), annotations), *SAVED]
    assert read(write(tmp_path, files, form)) == [(names, 'linux/amd64', [tar(layer) for layer in LAYERS])]


def nested(depth, width):
    content = Content()
    entry = content.image('app', '', LAYERS)
    for _ in range(depth):
        entry = content.document('app', '', {'mediaType': INDEX, 'manifests': [entry] * width})
    return oci_layout(content, entry, {})


BAD_ARCHIVES = {
    'no image found': lambda: tar(LAYERS[0]),
    'not a tar archive': lambda: b'hello' * 200,
    'truncated': lambda: tar(SAVED)[:5000],
    'cannot be decompressed': lambda: zstd(b'x')[:4] + b'\xff' * 100,
    'the limit for its packed size': lambda: gzip.compress(header('big', 1 << 40)),
    'more than 100 entries': lambda: gzip.compress(header('a') * 101),
    'more than 8 extended headers': lambda: header('x', 0, b'x') * 100,
    'PAX records per entry': lambda: header('x', 6 * 20_000, b'x') + b'6 a=b\n' * 20_000,
    'negative size': lambda: tar([Entry('a', pax={'size': '-1'})]),
    'NUL byte': lambda: tar([Entry('a', pax={'path': 'a\0b'})]),
    'name of 5000 bytes': lambda: tar([Entry('a' * 5000)]),
    'owner outside': lambda: tar([Entry('a', uid=1 << 40)]),
    'invalid time': lambda: tar([Entry('a', pax={'mtime': 'nan'})]),
    'sparse file': lambda: tar([Entry('a', pax={'GNU.sparse.major': '1'})]),
    'the limit is 4194304': lambda: zstd(tar([Entry('manifest.json', bytes(20 << 20))])),
    'not a list of images': lambda: tar([document('manifest.json', {'a': 1})]),
    'names no layers': lambda: tar([*SAVED, document('config.json', {'rootfs': [1]})]),
    "no file '0/layer.tar'": lambda: tar([link('0/layer.tar', 'layer.tar'), *SAVED[1:]]),
    'has the digest': lambda: tar([*nested(0, 0), Entry(nested(0, 0)[0].name, b'{}')]),
    'nested more than 4': lambda: tar(nested(5, 1)),
    'bytes of manifests': lambda: tar(nested(4, 100)),
}


@pytest.mark.parametrize('why', BAD_ARCHIVES)
def test_a_bad_archive_is_refused_in_little_memory(tmp_path, why, monkeypatch):
    monkeypatch.setattr('knode.images.archive.ENTRIES_MAX', 100)
    (tmp_path / 'x').write_bytes(BAD_ARCHIVES[why]())
    with allocations() as allocated, pytest.raises(ImageError, match=why):
        read(tmp_path / 'x')
    assert allocated.peak < 8 << 20


@pytest.mark.parametrize('form', ['', 'directory'])
@pytest.mark.parametrize('name', ['../private', 'link'])
def test_an_archive_cannot_name_files_outside_itself(tmp_path, form, name):
    (tmp_path / 'private').write_text('mine')
    manifest = document('manifest.json', [{'Config': 'config.json', 'Layers': [name]}])
    with pytest.raises(ImageError, match='has no file'):
        read(write(tmp_path, [*SAVED, link('link', '../private'), manifest], form))


@pytest.mark.parametrize(('pack', 'between'), [(gzip.compress, b''), (zstd, b'\x50\x2a\x4d\x18\x01\0\0\0x')])
def test_a_stream_of_many_members_is_read_as_one(pack, between):
    data = random.Random(1).randbytes(300_000)
    plain = tar([Entry('a', data)])
    [(_, content)] = entries(b''.join(between + pack(plain[at : at + 700]) for at in range(0, len(plain), 700)))
    assert content == data


def mutated(rng, data):
    """Changes a few fields, and usually repairs the header checksums so that the parser reads on."""
    data = bytearray(data)
    headers = [at for at in range(0, len(data), 512) if data[at + 257 : at + 262] == b'ustar']
    for _ in range(rng.randint(1, 3)):
        at = rng.choice(headers) + rng.choice([0, 100, 108, 116, 124, 136, 156, 157, 345, 512 + rng.randrange(90)])
        word = rng.choice([*b'-1 \x80 \xff \0 77777777777 nan 1e999 x g L K S = \n'.split(b' '), rng.randbytes(3)])
        data[at : at + len(word)] = word
    for at in headers if rng.random() < 0.9 else ():
        data[at + 148 : at + 156] = b' ' * 8
        data[at + 148 : at + 155] = b'%06o\0' % sum(data[at : at + 512])
    packed = bytearray(rng.choice(list(PACKERS.values()))(bytes(data)))
    if rng.random() < 0.2:
        packed[rng.randrange(len(packed))] ^= 0xFF
    return bytes(packed[: rng.randrange(len(packed))] if rng.random() < 0.1 else packed)


def test_a_fuzzed_stream_yields_valid_entries_or_a_refusal():
    pax = {'size': '003', 'uid': '100', 'mtime': '1.5', 'path': 'd/name', 'SCHILY.xattr.user.a': 'b'}
    original = tar([directory('d'), Entry('f', b'abc', pax=pax), link('l', 'n' * 200), Entry('g', bytes(600))])
    outcomes = Counter()
    for seed in SEEDS:
        try:
            found = entries(mutated(random.Random(seed), original))
        except LayerError:
            outcomes['refused'] += 1
            continue
        except Exception as e:
            raise AssertionError(f'seed {seed}') from e
        outcomes['read'] += 1
        for entry, content in found:
            assert len(content) == entry.size, seed
            assert b'\0' not in entry.name + entry.link, seed
            assert 0 <= entry.uid < 1 << 32, seed
    assert min(outcomes['read'], outcomes['refused']) > len(SEEDS) // 10


def test_the_platform_of_an_archived_image_is_that_of_its_entry(tmp_path):
    content = Content()
    index = content.index('app', '', {'linux/arm64': content.image('app', '', LAYERS)})
    [(_, platform, _)] = read(write(tmp_path, oci_layout(content, index, {}), ''))
    assert platform == 'linux/arm64'
