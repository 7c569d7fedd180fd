"""Volumes as streams: what survives the trip, and what a hostile stream can do."""

import io
import json
import os
import stat
from pathlib import Path

import pytest

from knode.localvolumes import ahead, archive, operations, trees
from tests.support.storage.directories import data, listing  # noqa: F401 — fixture

FILE = stat.S_IFREG | 0o666
LINK = stat.S_IFLNK | 0o777
DIRECTORY = stat.S_IFDIR | 0o777


def packed(root):
    archive.pack(str(root), stream := io.BytesIO())
    return stream.getvalue()


def descriptor(path, flags=os.O_RDONLY):
    """Open a descriptor for an operation, which closes it."""
    return os.open(path, flags)


def exported(data, file, *, from_a_copy=False):  # noqa: F811
    home = str(data.parent)
    out = descriptor(file, os.O_WRONLY | os.O_CREAT)
    if not from_a_copy:
        return operations.export(home, None, out)
    os.mkdir(f'{file}.copies')
    operations.copy_ahead(home, f'{file}.copies')
    copy = operations.copy_aside(home, f'{file}.copies', operations.fingerprint(home)['fingerprint'])
    return operations.export_copy(copy.pop('path'), out) | copy


@pytest.mark.parametrize('from_a_copy', [True, False], ids=['from a copy', 'in place'])
def test_an_archived_volume_keeps_owners_modes_times_links_and_holes(data, tmp_path, monkeypatch, from_a_copy):  # noqa: F811
    monkeypatch.setattr(operations, 'FREE_SHARE_MIN', 0)
    monkeypatch.setattr(ahead, 'SETTLED_NS', 0)
    with (data / 'sparse').open('wb') as file:
        file.write(b'data' * 400_000)
        file.seek(8 << 20)
        file.write(b'more')
        file.truncate(12 << 20)
    os.link(data / 'sparse', data / 'dir/hard')
    os.mkfifo(data / os.fsdecode(b'\xff\n'))
    if os.geteuid() == 0:
        os.chown(data / 'sparse', 999, 998)
    (data / 'sparse').chmod(0o4755)
    assert exported(data, tmp_path / 'stream', from_a_copy=from_a_copy) == {'torn': False}
    assert operations.unpack(f'{tmp_path}/new', 1, descriptor(tmp_path / 'stream')) == {'disowned': 0}
    assert listing(tmp_path / 'new/data') == listing(data)
    with (tmp_path / 'new/data/sparse').open('rb') as file:
        assert file.read(1_600_001) == b'data' * 400_000 + b'\0'
        assert os.pread(file.fileno(), 5, 8 << 20) == b'more\0'
        assert file.seek(0, os.SEEK_END) == 12 << 20
    assert trees.used_bytes(f'{tmp_path}/new/data') < 4 << 20


def test_a_large_file_is_copied_during_the_pause_only_if_it_has_changed(data, tmp_path, monkeypatch):  # noqa: F811
    for name in ('resting', 'written'):
        (data / name).write_bytes(bytes(ahead.LARGE_BYTES))
    monkeypatch.setattr(ahead, 'SETTLED_NS', 0)
    ahead.EarlyCopies(f'{tmp_path}/ahead').fill(str(data))
    with (data / 'written').open('ab') as file:
        file.write(b'more')
    trees.copy_tree(str(data), f'{tmp_path}/copy', ahead.EarlyCopies(f'{tmp_path}/ahead').copy_content)
    assert listing(tmp_path / 'copy').keys() == listing(data).keys()
    assert (tmp_path / 'copy/written').read_bytes() == (data / 'written').read_bytes()
    (early,) = (tmp_path / 'ahead').iterdir()
    assert early.samefile(tmp_path / 'copy/resting')


def test_an_early_copy_that_was_cut_short_is_not_used(data, tmp_path, monkeypatch):  # noqa: F811
    def dies(_entry, new):
        Path(new).write_bytes(b'x')
        raise SystemExit

    (data / 'large').write_bytes(b'x' * ahead.LARGE_BYTES)
    monkeypatch.setattr(ahead, 'SETTLED_NS', 0)
    with monkeypatch.context() as helper:
        helper.setattr(trees, 'copy_content', dies)
        with pytest.raises(SystemExit):
            ahead.EarlyCopies(f'{tmp_path}/ahead').fill(str(data))
    trees.copy_tree(str(data), f'{tmp_path}/copy', ahead.EarlyCopies(f'{tmp_path}/ahead').copy_content)
    assert (tmp_path / 'copy/large').stat().st_size == ahead.LARGE_BYTES


def test_a_file_that_shrinks_while_it_is_read_is_reported_and_the_archive_stays_readable(data, tmp_path, monkeypatch):  # noqa: F811
    (data / 'log').write_bytes(b'x' * (3 << 20))
    pread = os.pread
    monkeypatch.setattr(os, 'pread', lambda *where: (pread(*where), os.truncate(data / 'log', 5))[0])
    assert exported(data, tmp_path / 'stream') == {'torn': True}
    operations.unpack(f'{tmp_path}/new', 1, descriptor(tmp_path / 'stream'))
    assert (tmp_path / 'new/data/log').read_bytes() == b'x' * (1 << 20) + bytes(2 << 20)


def entry(path, mode, **more):
    text = json.dumps({'path': path, 'attributes': [mode, 0, 0, 0, 0, {}], 'size': 0, **more}).encode()
    return archive.LENGTH.pack(len(text)) + text + (archive.EXTENT.pack(0, 0) if mode == FILE else b'')


def hostile(outside):
    out = entry('./out', LINK, target=outside)
    to_file = entry('./f', LINK, target=f'{outside}/file')
    yield from (entry(path, FILE) for path in (f'{outside}/new', './../outside/new', '../outside/new', '.', './a\0'))
    yield out + entry('./out/new', FILE)
    yield out + entry('./out', DIRECTORY)
    yield out + entry('./stolen', LINK, same='./out/file')
    yield entry('./stolen', LINK, same='./../outside/file')
    yield to_file + entry('./f', FILE)
    yield to_file + entry('./f', stat.S_IFIFO | 0o777)
    yield entry('./device', stat.S_IFBLK | 0o666)
    yield entry('./a' * 300, FILE)
    yield entry('./big', FILE, size=1 << 80)
    yield archive.LENGTH.pack(1 << 31)
    yield archive.LENGTH.pack(2) + b'[]'


def test_a_hostile_or_truncated_archive_is_refused_and_touches_nothing_outside(data, tmp_path):  # noqa: F811
    whole = packed(data)
    streams = [stream + entry('.', DIRECTORY) for stream in hostile(f'{tmp_path}/outside')]
    for n, stream in enumerate([*streams, *(whole[:at] for at in range(0, len(whole), 17)), whole + b'x']):
        with pytest.raises(OSError, match=r'damaged|Not a directory|File exists'):
            archive.unpack(io.BytesIO(stream), f'{tmp_path}/new-{n}')


def test_a_volume_is_replaced_only_by_a_whole_archive_and_its_data_are_kept(data, tmp_path):  # noqa: F811
    whole = packed(data)
    home = str(data.parent)
    aside = f'{tmp_path}/.replaced/one'
    (data / 'newer').touch()
    before = listing(data)
    (tmp_path / 'stream').write_bytes(whole[:-1])
    with pytest.raises(OSError, match='truncated'):
        operations.replace(home, 1, aside, descriptor(tmp_path / 'stream'))
    assert listing(data) == before
    (tmp_path / 'stream').write_bytes(whole)
    (tmp_path / '.scratch/of-a-killed-transfer').mkdir()
    assert operations.replace(home, 1, aside, descriptor(tmp_path / 'stream'))['kept'] == aside
    assert listing(Path(aside, 'data')) == before
    assert listing(data).keys() == before.keys() - {Path('newer')}
    assert not list(tmp_path.glob('.scratch/*'))
