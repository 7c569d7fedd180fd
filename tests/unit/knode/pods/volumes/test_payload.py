"""The files of a volume are replaced atomically."""

import errno
import os

import pytest

from knode.node.errors import VolumeError
from knode.pods.volumes import payload
from knode.pods.volumes.payload import File
from tests.support.knode.pods.volumes.fixtures import content


def test_the_files_of_a_volume_change_atomically_and_nothing_is_left_behind(tmp_path):
    payload.write(tmp_path, {'a': File(b'1', 0o644), 'd/b': File(b'1', 0o400)}, 's1')
    (tmp_path / '..torn').mkdir()
    assert (tmp_path / 'd' / 'b').stat().st_mode & 0o777 == 0o400
    assert payload.write(tmp_path, {'a': File(b'2', 0o644), 'c': File(b'2', 0o644)}, 's2')
    assert content(tmp_path) == {'a': '2', 'c': '2'}
    assert sorted(p.name for p in tmp_path.iterdir()) == ['..data', '..s2', 'a', 'c']
    assert os.readlink(tmp_path / 'a') == '..data/a'


def test_unchanged_volume_content_is_not_rewritten(tmp_path):
    files = {'a': File(b'1', 0o600)}
    group = os.getegid()
    assert payload.write(tmp_path, files, 's1', gid=group)
    assert not payload.write(tmp_path, files, 's2', gid=group)
    assert (tmp_path / 'a').stat().st_mode & 0o777 == 0o640


def test_a_write_that_fails_leaves_the_old_files_and_takes_no_room(tmp_path, monkeypatch):
    payload.write(tmp_path, {'a': File(b'1', 0o644)}, 's1')

    def full(fd, data):
        raise OSError(errno.ENOSPC, 'no space')

    monkeypatch.setattr('knode.node.linux.host.write_all', full)
    with pytest.raises(OSError, match='no space'):
        payload.write(tmp_path, {'a': File(b'2', 0o644)}, 's2')
    assert content(tmp_path) == {'a': '1'}
    assert sorted(p.name for p in tmp_path.iterdir()) == ['..data', '..s1', 'a']


@pytest.mark.parametrize('path', ['', '/a', '../a', 'a/../b', '..a'])
def test_no_file_leads_out_of_its_volume(tmp_path, path):
    with pytest.raises(VolumeError):
        payload.write(tmp_path, {path: File(b'', 0o644)}, 's1')


def test_mount_points_are_directories_that_hide_files_and_outlast_every_version(tmp_path):
    nested = {'d/tls', 'key'}
    payload.write(tmp_path, dict.fromkeys(('d/a', 'key', 'old'), File(b'1', 0o644)), 's1', nested=nested)
    payload.write(tmp_path, dict.fromkeys(('d/a', 'new'), File(b'2', 0o644)), 's2', nested=nested)
    found = {str(p.relative_to(tmp_path)): p.is_dir() for p in tmp_path.rglob('*') if '..' not in str(p)}
    assert found == {'d': True, 'd/tls': True, 'key': True, 'new': False}


def test_an_update_keeps_the_mount_points_that_release_0_3_made_for_files(tmp_path):
    payload.write(tmp_path, {'key': File(b'1', 0o644)}, 's1')
    (tmp_path / 'extra').touch()
    payload.write(tmp_path, {'extra': File(b'2', 0o644)}, 's2', nested={'key', 'extra'})
    assert (tmp_path / 'key').is_symlink()
    assert (tmp_path / 'extra').read_bytes() == b''
