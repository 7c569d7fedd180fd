"""`kctl cp` beside a container whose `tar` sends what it likes, or stops."""

import io
import os
import tarfile
from pathlib import Path

import pytest

from kclient.blocking.errors import CommandError
from kctl.verbs.cp.packing import Packer
from kctl.verbs.cp.unpacking import unpack
from kctl.verbs.lib.streams import CHUNK
from tests.support.memory import allocations


def file(name, content=b'new', **fields):
    entry = tarfile.TarInfo(name)
    entry.size = len(content)
    for field, value in fields.items():
        setattr(entry, field, value)
    return entry.tobuf() + content + bytes(-len(content) % 512)


def special(name, kind, linkname=''):
    return file(name, b'', type=kind, linkname=linkname)


def archive(*entries):
    return io.BytesIO(b''.join(entries) + bytes(1024))


def tree(folder):
    """The content of each file, and the target of each symbolic link."""
    paths = (path for path in folder.rglob('*') if path.is_symlink() or not path.is_dir())
    return {str(p.relative_to(folder)): p.readlink() if p.is_symlink() else p.read_bytes() for p in paths}


@pytest.fixture
def target(tmp_path):
    """A folder with links to its neighbour, which no test may change."""
    outside = tmp_path / 'outside'
    outside.mkdir()
    (outside / 'kept').write_text('kept')
    target = tmp_path / 'target'
    target.mkdir()
    (target / 'to-folder').symlink_to(outside)
    (target / 'to-file').symlink_to(outside / 'kept')
    (target / 'to-nothing').symlink_to(outside / 'new')
    (target / 'same-file').hardlink_to(outside / 'kept')
    yield target
    assert tree(outside) == {'kept': b'kept'}
    assert sorted(os.listdir(tmp_path)) == ['outside', 'target']


@pytest.mark.parametrize(
    ('entries', 'warning', 'written'),
    [
        ([file('srv/../outside/kept')], 'outside target', {}),
        ([file('srv/a/../../escaped')], 'outside target', {}),
        ([special('srv/../escaped', tarfile.DIRTYPE)], 'outside target', {}),
        ([special('srv/l', tarfile.SYMTYPE, '../outside'), file('srv/l/kept')], 'symlink', {'l/kept': b'new'}),
        ([special('srv/\x1b[2J', tarfile.FIFOTYPE)], r'special file: "TARGET/\u001b[2J"', {}),
        ([special('srv/null', tarfile.CHRTYPE)], 'special file', {}),
        ([file('/srv//./a')], '', {'a': b'new'}),
        ([file('srv/same-file')], '', {'same-file': b'new'}),
        ([file('srv/a'), special('srv/b/c', tarfile.LNKTYPE, 'srv/a')], '', {'a': b'new', 'b/c': b'new'}),
        ([file(f'srv/{"n" * 200}')], '', {'n' * 200: b'new'}),
    ],
)
def test_only_plain_files_below_the_target_are_written(target, capsys, entries, warning, written):
    before = tree(target)
    unpack(archive(*entries), '/srv', str(target))
    assert tree(target) == before | written
    assert warning.replace('TARGET', str(target)) in capsys.readouterr().err


@pytest.mark.parametrize(
    ('entry', 'error'),
    [
        (file('srv/to-folder/kept'), 'symbolic link'),
        (special('srv/to-folder/new', tarfile.DIRTYPE), 'symbolic link'),
        (file('srv/to-file'), 'symbolic link'),
        (file('srv/to-nothing'), 'symbolic link'),
        (file('srv'), 'Is a directory'),
        (file('srv-other/a'), 'corrupted'),
        (file('../outside/kept'), 'corrupted'),
        (special('srv/a', tarfile.LNKTYPE, '../outside/kept'), 'corrupted'),
        (special('srv/a', tarfile.LNKTYPE, 'srv/../outside/kept'), 'corrupted'),
        (special('srv/a', tarfile.LNKTYPE, 'srv/to-file'), 'corrupted'),
        (file('srv/a', pax_headers={'path': 'srv/a\0b'}), 'corrupted'),
        (file('srv/a', pax_headers={'comment': 'x' * (2 << 20)}), 'corrupted'),
        (special('srv', tarfile.DIRTYPE) + b'x' * 512, 'corrupted'),
    ],
    ids=lambda value: value if isinstance(value, str) else '',
)
def test_an_entry_that_would_reach_outside_or_is_damaged_is_an_error(target, entry, error):
    before = tree(target)
    with pytest.raises(CommandError, match=error):
        unpack(archive(entry), '/srv', str(target))
    assert tree(target) == before


def test_an_absolute_name_stays_below_the_target_of_a_whole_root(target):
    name = str(target.parent / 'outside' / 'kept')
    unpack(archive(file(name)), '/', str(target))
    assert tree(target)[name[1:]] == b'new'


@pytest.mark.parametrize('length', [0, 100, 512, 1000, 1536, 1600, 2048, 2050, 2560, 3000])
def test_a_cut_stream_is_an_error_and_leaves_each_file_whole(tmp_path, length):
    (tmp_path / 'a').write_text('old')
    whole = archive(file('srv/a', b'a' * 1000), file('srv/b', b'bbb')).getvalue()
    with pytest.raises(CommandError, match='ended early'):
        unpack(io.BytesIO(whole[:length]), 'srv', str(tmp_path))
    assert tree(tmp_path) in ({'a': b'old'}, {'a': b'a' * 1000}, {'a': b'a' * 1000, 'b': b'bbb'})


def test_a_replaced_file_keeps_its_permissions_and_a_new_one_gets_none_from_the_container(tmp_path):
    (tmp_path / 'secret').touch(0o600)
    unpack(archive(file('secret', mode=0o644), file('tool', mode=0o4755)), '.', str(tmp_path))
    assert (tmp_path / 'secret').stat().st_mode & 0o7777 == 0o600
    assert (tmp_path / 'tool').stat().st_mode & 0o7111 == 0


def test_a_target_that_is_a_pipe_gets_the_file_and_stays_a_pipe(tmp_path):
    os.mkfifo(pipe := tmp_path / 'pipe')
    with os.fdopen(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), 'rb') as reader:
        unpack(archive(file('a')), '../a', str(pipe))
        assert reader.read() == b'new'
    assert pipe.is_fifo()


def test_a_large_file_goes_both_ways_in_little_memory(tmp_path):
    size = 24 << 20
    with (tmp_path / 'large').open('wb') as large:
        large.truncate(size)

    with allocations() as allocated, (tmp_path / 'tar').open('w+b') as stream:
        stream.writelines(iter(Packer(str(tmp_path / 'large'), 'x').read, b''))
        stream.seek(0)
        unpack(stream, 'x', str(tmp_path / 'copy'))
    assert allocated.peak < size / 8
    assert (tmp_path / 'copy').stat().st_size == size


def test_small_files_are_sent_in_one_piece(tmp_path):
    for n in range(50):
        (tmp_path / str(n)).write_bytes(b'small')
    [piece] = iter(Packer(str(tmp_path), 'x').read, b'')
    with tarfile.open(fileobj=io.BytesIO(piece)) as sent:
        assert len(sent.getnames()) == 50


@pytest.mark.parametrize(('size', 'has_the_next'), [(CHUNK - 1024, True), (CHUNK - 512, False), (CHUNK, False)])
def test_a_piece_ends_as_soon_as_it_is_full(tmp_path, size, has_the_next):
    (tmp_path / 'a').write_bytes(bytes(size))  # after a header of 512 bytes
    (tmp_path / 'b').write_bytes(b'')
    piece = Packer(str(tmp_path), 'x').read()
    assert len(piece) == 512 + size + 512 * has_the_next


def test_a_symbolic_link_is_sent_as_a_link(target):
    with tarfile.open(fileobj=io.BytesIO(b''.join(iter(Packer(str(target), 'x').read, b'')))) as sent:
        assert Path(sent.getmember('x/to-file').linkname) == target.parent / 'outside' / 'kept'
        assert sent.getnames() == ['x/same-file', 'x/to-file', 'x/to-folder', 'x/to-nothing']


@pytest.mark.parametrize('content', [b'less', b'more than before'])
def test_a_file_that_changes_its_size_while_it_is_sent_is_a_failure(tmp_path, content):
    (tmp_path / 'a').write_bytes(bytes(2 * CHUNK) + b'at first')
    packer = Packer(str(tmp_path / 'a'), 'a')
    packer.read()
    (tmp_path / 'a').write_bytes(bytes(2 * CHUNK) + content)
    b''.join(iter(packer.read, b''))
    assert 'changed its size' in str(packer.failure)
    assert not packer.is_complete
