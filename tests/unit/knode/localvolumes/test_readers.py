"""Operations that only read a volume do not wait for each other."""

import fcntl
import os

import pytest

from kcore import filelocks
from knode.localvolumes import ahead, operations


@pytest.fixture
def home(tmp_path, monkeypatch):
    """The home of a volume that another reader has locked. To wait for a lock is an error."""
    flock = fcntl.flock
    monkeypatch.setattr(fcntl, 'flock', lambda fd, kind: flock(fd, kind | fcntl.LOCK_NB))
    monkeypatch.setattr(ahead, 'is_useful', lambda folder: True)
    monkeypatch.setattr(operations, 'FREE_SHARE_MIN', 0)
    (tmp_path / 'volume' / 'data').mkdir(parents=True)
    (tmp_path / 'volume' / 'data' / 'file').write_text('content')
    with filelocks.locked(tmp_path / 'volume', os.O_RDONLY, shared=True):
        yield str(tmp_path / 'volume')


def test_a_volume_is_copied_aside_beside_another_reader(home, tmp_path):
    assert operations.copy_ahead(home, f'{tmp_path}/scratch') == {}
    copy = operations.copy_aside(home, f'{tmp_path}/scratch', operations.fingerprint(home)['fingerprint'])
    assert ((tmp_path / copy['path'] / 'file').read_text(), copy['torn']) == ('content', False)


def test_a_volume_is_exported_beside_another_reader(home, tmp_path):
    assert operations.export(home, None, os.open(tmp_path / 'archive', os.O_WRONLY | os.O_CREAT)) == {'torn': False}
    assert (tmp_path / 'archive').stat().st_size
