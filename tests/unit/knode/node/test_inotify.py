"""Watches of directories share one of the few inotify instances that a user has."""

import contextlib
import os
import struct
from pathlib import Path
from unittest import mock

import pytest

from knode.node.linux.inotify import DirectoryAlarms, DirectoryWatch

pytestmark = pytest.mark.needs('linux')

IN_Q_OVERFLOW = 0x4000


def instances():
    with os.scandir('/proc/self/fd') as found:
        return sum('inotify' in Path(entry).readlink().name for entry in found)


async def test_watches_share_an_instance_and_each_sees_only_its_directory(tmp_path):
    before = instances()
    for name in 'ab':
        (tmp_path / name).mkdir()
    with contextlib.ExitStack() as stack:
        *same, other = (stack.enter_context(DirectoryWatch(tmp_path / name)) for name in 'aab')
        with DirectoryWatch(tmp_path / 'a'), pytest.raises(FileNotFoundError), DirectoryWatch(tmp_path / 'c'):
            pass
        assert instances() == before + 1
        (tmp_path / 'a' / 'file').touch()
        for watch in same:
            await watch.changed.wait()
        assert not other.changed.is_set()
        (tmp_path / 'b').rmdir()
    assert instances() == before


@pytest.fixture
async def alarms():
    """Alarms, and the list of the directories that they have reported."""
    reported = []
    with contextlib.closing(DirectoryAlarms(reported.append)) as made:
        yield made, reported


async def test_an_alarm_reports_only_the_first_change_until_it_is_armed_again(alarms, tmp_path):
    made, reported = alarms
    made.poll()
    assert not made.arm(tmp_path / 'missing')
    for _ in range(2):
        assert made.arm(tmp_path)
        made.poll()
        assert reported == []
        for name in 'ab':
            (tmp_path / name).write_text('changed')
            made.poll()
        assert reported == [tmp_path]
        reported.clear()


async def test_after_the_kernel_has_lost_events_every_armed_directory_is_reported(alarms, tmp_path, monkeypatch):
    made, reported = alarms
    directories = [tmp_path / name for name in 'ab']
    for directory in directories:
        directory.mkdir()
        made.arm(directory)
    overflow = struct.pack('iIII', -1, IN_Q_OVERFLOW, 0, 0)
    with monkeypatch.context() as patch:
        patch.setattr(os, 'read', mock.Mock(side_effect=[overflow, BlockingIOError]))
        made.poll()
    assert reported == directories
    (directories[0] / 'file').touch()
    made.poll()
    assert reported == directories
