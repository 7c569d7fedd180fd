"""On macOS a sync asks the drive to empty its cache."""

import errno
import fcntl
import os
from unittest.mock import Mock

import pytest

from kcore.env.disk import full_sync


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
