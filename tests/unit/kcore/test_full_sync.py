"""On macOS a sync asks the drive to empty its cache."""

import errno
import fcntl
import os
from unittest.mock import Mock

import pytest

from kcore.env import Env
from kcore.env.disk import RealAppendFile, full_sync


def test_fsync_stands_in_only_where_the_file_system_lacks_the_request(monkeypatch):
    monkeypatch.setattr(fcntl, 'F_FULLFSYNC', 51, raising=False)
    answers = [0, OSError(errno.ENOTSUP, 'not supported'), OSError(errno.EIO, 'the drive failed')]
    monkeypatch.setattr(fcntl, 'fcntl', Mock(side_effect=answers))
    monkeypatch.setattr(os, 'fsync', Mock())
    full_sync(7)
    full_sync(8)
    with pytest.raises(OSError, match='the drive failed'):
        full_sync(9)
    os.fsync.assert_called_once_with(8)


def test_a_new_file_is_closed_if_its_directory_cannot_be_synced(tmp_path, monkeypatch):
    closed = []
    close = RealAppendFile.close
    monkeypatch.setattr(RealAppendFile, 'close', lambda file: closed.append(close(file)))
    monkeypatch.setattr('kcore.env.disk._sync_directory', Mock(side_effect=OSError(errno.EIO, 'the drive failed')))
    with pytest.raises(OSError, match='the drive failed'):
        Env.real().disk.open_append(tmp_path / 'log')
    assert len(closed) == 1
