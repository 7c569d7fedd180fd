"""What a traced container sees when files change under its mounts, or under the layer of a stand-in."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from knode.runtime.tracer.settings import Mount
from tests.support.tracer.running import traced


@pytest.fixture
def volume(tmp_path):
    (tmp_path / 'volume').mkdir()
    return tmp_path / 'volume'


def test_a_mounted_file_outlasts_its_replacement_and_stays_read_only(tmp_path, volume):
    def replace():
        Path('/v/new').write_text('second')
        os.rename('/v/new', '/v/key')
        fd = os.open('/key', os.O_RDONLY | os.O_NOFOLLOW)
        with pytest.raises(OSError, match='Read-only file system'):
            os.fchmod(fd, 0o600)
        return os.read(fd, 100)

    (volume / 'key').write_text('first')
    with open(volume / 'key') as key:
        mounts = [Mount(str(volume), '/v'), Mount(key.name, '/key', read_only=True, descriptor=key.fileno())]
        assert traced(tmp_path, [], replace, mounts=mounts, layer_over_machine=True) == b'first'


def test_a_stand_in_sees_a_program_of_the_machine_appear_and_change(tmp_path, volume):
    def install_and_run():
        """The volume is the way in which the machine changes."""
        seen = [os.listdir(volume)]
        for interpreter in ('/bin/true', '/bin/false'):
            Path('/v/tool').write_text(f'#!{interpreter}')
            os.chmod('/v/tool', 0o700)
            seen.append((subprocess.call(volume / 'tool'), os.path.getsize(volume / 'tool')))
        return seen

    seen = traced(tmp_path, [], install_and_run, mounts=[Mount(str(volume), '/v')], layer_over_machine=True)
    assert seen == [[], (0, len('#!/bin/true')), (1, len('#!/bin/false'))]


def test_a_stand_in_that_removes_the_machines_path_of_its_volume_keeps_the_volume(tmp_path, volume):
    """That is what `rm -rf /tmp/*` does if the data directory lies there."""

    def remove():
        shutil.rmtree(volume)
        os.fchmod(os.open('/v/a', os.O_RDONLY), 0o600)
        return volume.exists(), sorted(os.listdir('/v'))

    for name in 'abc':
        (volume / name).touch()
    seen = traced(tmp_path, [], remove, mounts=[Mount(str(volume), '/v')], layer_over_machine=True)
    assert seen == (False, ['a', 'b', 'c'])
