"""Watches of directories share one of the few inotify instances that a user has."""

import contextlib
import os
from pathlib import Path

import pytest

from knode.node.linux.inotify import DirectoryWatch

pytestmark = pytest.mark.needs('linux')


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
